"""The folder `acme` in the state directory. Each file is private, and replaced in one step.

| file                    | content                                                                  |
|-------------------------|--------------------------------------------------------------------------|
| `account.key`           | the account key, unless the settings name one                            |
| `ledger.json`           | the format version and the `OrderLedger` of the present CA                    |
| `certificates/NAME.pem` | a line of JSON with the format version, then certificate, chain and key  |
| `other-cas/HOST-DIGEST` | the ledger and the replaced certificates of a CA that was used before    |

An account key or a ledger that is damaged, and any file of a later format, is reported and never replaced.
All methods block, and raise `AcmeError`.
"""

import json
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import structlog
from pydantic import TypeAdapter

from rosterd import compat
from rosterd.certificates.acme.account import AccountKey, configured_key, new_private_key, read_account_key
from rosterd.certificates.acme.budget import Budget
from rosterd.certificates.acme.ledger import OrderLedger
from rosterd.certificates.acme.names import domain_of
from rosterd.certificates.acme.schedule import Issued
from rosterd.certificates.changes import BadCertificate
from rosterd.certificates.pem import read_certificate
from rosterd.errors import AcmeError
from rosterd.system.files import flush, parse_json, read_regular, replace_file

log = structlog.get_logger(__name__)

VERSION: Final = 1

_LEDGER = TypeAdapter(OrderLedger)
_TIMES = TypeAdapter(list[float])
_TIME_BY_NAME = TypeAdapter(dict[str, float])


class Store:
    def __init__(self, state_dir: Path) -> None:
        self._folder = state_dir / "acme"
        self.key_file = self._folder / "account.key"
        self._ledger_file = self._folder / "ledger.json"
        self._certificates = self._folder / "certificates"

    def account_key(self, configured: Path | None) -> AccountKey:
        """Return the key that the settings name, or else our own, which is made on first use."""
        if configured is not None:
            return configured_key(configured)
        if not os.path.lexists(self.key_file):
            self._write(self.key_file, new_private_key())
        return read_account_key(self.key_file, str(self.key_file))

    def replace_account_key(self, key: AccountKey) -> Path | None:
        """Store another balancer's key. Return where the previous one is kept; None if there was no other."""
        kept = None
        with _explained(self.key_file, "read"):
            if self.key_file.exists() and (old := read_regular(self.key_file)) != key.pem:
                kept = self.key_file.with_name(f"account.key.{self.key_file.stat().st_mtime_ns}")
                self._write(kept, old)
        self._write(self.key_file, key.pem)
        return kept

    def ledger(self) -> OrderLedger:
        return _read_ledger(self._ledger_file)

    def save_ledger(self, ledger: OrderLedger) -> None:
        self._write_ledger(self._ledger_file, ledger)

    def certificates(self) -> dict[str, Issued]:
        """Return the certificates by name, without damaged ones: those are ordered again."""
        return _read_certificates(self._certificates)

    def save_certificate(self, name: str, issued: Issued) -> None:
        """Store a certificate. One of another CA that it replaces is kept for a return to that CA."""
        path = self._certificates / f"{name}.pem"
        replaced = _read_certificate(path) if os.path.lexists(path) else None
        if replaced is not None and replaced.directory != issued.directory:
            self._write_certificate(self._folder_of(replaced.directory) / path.name, replaced)
        self._write_certificate(path, issued)

    def switch_to(self, directory: str, now: float) -> OrderLedger:
        """Put the ledger aside, and bring back the ledger and the unexpired certificates of this CA.

        The ledger changes last, so that a crash repeats the rest. Records that are left to remove belong to no CA.
        """
        before = self.ledger()
        folder = self._folder_of(directory)
        if before.directory == directory:
            return before
        if before.directory:
            self._write_ledger(self._folder_of(before.directory) / self._ledger_file.name, before)
        present = self.certificates()
        for name, kept in _read_certificates(folder).items():
            has_newer = name in present and present[name].directory == directory
            if now < kept.certificate.expires_at and not has_newer:
                self.save_certificate(name, kept)
            with _explained(folder / f"{name}.pem", "removed"):
                (folder / f"{name}.pem").unlink()
        ledger = replace(_read_ledger(folder / self._ledger_file.name), directory=directory, records=before.records)
        self.save_ledger(ledger)
        return ledger

    def remove_certificate(self, name: str) -> None:
        with _explained(path := self._certificates / f"{name}.pem", "removed"):
            path.unlink(missing_ok=True)

    def _folder_of(self, directory: str) -> Path:
        host = re.sub(r"[^a-z0-9.-]", "-", urlsplit(directory).hostname or "")[:100]
        return self._folder / "other-cas" / f"{host}-{sha256(directory.encode()).hexdigest()[:12]}"

    def _write_ledger(self, path: Path, ledger: OrderLedger) -> None:
        content = {"version": VERSION, **_LEDGER.dump_python(ledger, mode="json")}
        self._write(path, f"{json.dumps(content, indent=1)}\n".encode())

    def _write_certificate(self, path: Path, issued: Issued) -> None:
        heading = json.dumps({"version": VERSION, "directory": issued.directory, "obtained_at": issued.obtained_at})
        self._write(path, f"{heading}\n".encode() + issued.certificate.pem)

    def _write(self, path: Path, content: bytes) -> None:
        with _explained(path, "written"):
            for folder in reversed(path.parents):
                if folder.is_relative_to(self._folder) and not folder.is_dir():
                    folder.mkdir(0o700)
                    flush(folder.parent)
            replace_file(path, content)


def _read_ledger(path: Path) -> OrderLedger:
    with _explained(path, "read"):
        if not path.exists():
            return OrderLedger()
        try:
            stored = _versioned(read_regular(path), path)
            ledger = _LEDGER.validate_python(stored)
            return ledger if "order_budget" in stored else _with_budgets(ledger, stored)
        except ValueError:  # its text would quote the keys of open orders
            raise AcmeError(f"{path}: is damaged: remove it, and rosterd writes a new one") from None


def _with_budgets(ledger: OrderLedger, stored: dict[str, Any]) -> OrderLedger:
    """Convert the lists of times that 0.3.0 has stored. All of a list counts as spent at its last time."""
    ordered_at = _TIMES.validate_python(stored.get("ordered_at", []))
    domains: dict[str, Budget] = {}
    for name, at in _TIME_BY_NAME.validate_python(stored.get("first_issued_at", {})).items():
        before = domains.get(domain_of(name), Budget())
        domains[domain_of(name)] = Budget(before.spent + 1, max(before.at, at))
    return replace(ledger, order_budget=Budget(len(ordered_at), max(ordered_at, default=0.0)), domain_budgets=domains)


def _read_certificates(folder: Path) -> dict[str, Issued]:
    with _explained(folder, "read"):
        paths = sorted(folder.iterdir()) if folder.exists() else []
    found = {}
    for path in (each for each in paths if each.suffix == ".pem"):
        issued = _read_certificate(path)
        if issued is None:
            log.warning("acme.file_damaged", file=str(path), effect="its certificate is ordered again")
        else:
            found[path.stem] = issued
    return found


def _read_certificate(path: Path) -> Issued | None:
    """Return None for a damaged file."""
    with _explained(path, "read"):
        heading, _, pem = read_regular(path).partition(b"\n")
    try:
        facts = _versioned(heading, path)
        return Issued(read_certificate(pem), str(facts["directory"]), float(facts["obtained_at"]))
    except ValueError, TypeError, KeyError, BadCertificate:
        return None


def _versioned(content: bytes, path: Path) -> dict[str, Any]:
    """Return a JSON object. Raises ValueError if it is damaged, and `AcmeError` if it is of a later format."""
    found = parse_json(content.decode())
    if not isinstance(found, dict):
        raise ValueError("not an object")  # noqa: TRY004  a damaged file, not a wrong argument
    if problem := compat.version_error(found.get("version"), VERSION):
        raise AcmeError(f"{path}: {problem}")
    return found


@contextmanager
def _explained(path: Path, participle: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise AcmeError(f"{path}: cannot be {participle}: {error.strerror}") from None
