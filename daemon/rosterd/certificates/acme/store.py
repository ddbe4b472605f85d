"""The folder `acme` in the state directory. Each file is private, and replaced in one step.

| file                    | content                                                                  |
|-------------------------|--------------------------------------------------------------------------|
| `account.key`           | the account key, unless the settings name one                            |
| `ledger.json`           | the format version and the `Ledger`                                      |
| `certificates/NAME.pem` | a line of JSON with the format version, then certificate, chain and key  |

An account key or a ledger that is damaged, and any file of a later format, is reported and never replaced.
All methods block, and raise `AcmeError`.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import structlog
from pydantic import TypeAdapter

from rosterd import compat
from rosterd.certificates.acme.account import AccountKey, configured_key, new_private_key, read_account_key
from rosterd.certificates.acme.ledger import Ledger
from rosterd.certificates.acme.schedule import Issued
from rosterd.certificates.changes import BadCertificate
from rosterd.certificates.pem import read_certificate
from rosterd.errors import AcmeError
from rosterd.system.files import flush, parse_json, read_regular, replace_file

log = structlog.get_logger(__name__)

VERSION: Final = 1

_LEDGER = TypeAdapter(Ledger)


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

    def ledger(self) -> Ledger:
        path = self._ledger_file
        with _explained(path, "read"):
            if not path.exists():
                return Ledger()
            try:
                return _LEDGER.validate_python(_versioned(read_regular(path), path))
            except ValueError:  # its text would quote the keys of open orders
                raise AcmeError(f"{path}: is damaged: remove it, and rosterd writes a new one") from None

    def save_ledger(self, ledger: Ledger) -> None:
        content = {"version": VERSION, **_LEDGER.dump_python(ledger, mode="json")}
        self._write(self._ledger_file, f"{json.dumps(content, indent=1)}\n".encode())

    def certificates(self) -> dict[str, Issued]:
        """Return the certificates by name, without damaged ones: those are ordered again."""
        found = {}
        with _explained(self._certificates, "read"):
            paths = sorted(self._certificates.iterdir()) if self._certificates.exists() else []
        for path in (each for each in paths if each.suffix == ".pem"):
            with _explained(path, "read"):
                heading, _, pem = read_regular(path).partition(b"\n")
            try:
                facts = _versioned(heading, path)
                found[path.stem] = Issued(read_certificate(pem), str(facts["directory"]), float(facts["obtained_at"]))
            except (ValueError, TypeError, KeyError, BadCertificate):
                log.warning("acme.file_damaged", file=str(path), effect="its certificate is ordered again")
        return found

    def save_certificate(self, name: str, issued: Issued) -> None:
        heading = json.dumps({"version": VERSION, "directory": issued.directory, "obtained_at": issued.obtained_at})
        self._write(self._certificates / f"{name}.pem", f"{heading}\n".encode() + issued.certificate.pem)

    def remove_certificate(self, name: str) -> None:
        with _explained(path := self._certificates / f"{name}.pem", "removed"):
            path.unlink(missing_ok=True)

    def _write(self, path: Path, content: bytes) -> None:
        with _explained(path, "written"):
            for folder in self._folder, path.parent:
                if not folder.is_dir():
                    folder.mkdir(0o700)
                    flush(folder.parent)
            replace_file(path, content)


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
