"""`rosterd check --without-secrets`: a temporary stand-in for each secret file that this machine lacks."""

import os
from collections.abc import Iterator, Mapping
from functools import cached_property
from pathlib import Path
from typing import Any, Final

from rosterd.certificates.pem import stand_in
from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.proxy.referenced_files import references
from rosterd.settings import ProxySettings

_TEXTS: Final = {
    "auth_key_file": "stand-in",
    "eab_hmac_key_file": "c3RhbmQtaW4",
    "dns_token_file": "stand-in",
    "urls_file": "json://localhost",
    "heartbeat_url_file": "http://localhost/",
    "basic_auth_file": f"stand-in:$2b$05${'.' * 53}",
}
"""By the name of a key, in whichever table."""

_PEM_FILES: Final = ("account_key_file", "certificate_file", "tls_certificate_file", "tls_key_file")
_ADMIN_PAIR: Final = ("tls_certificate_file", "tls_key_file")


class StandIns:
    """Writes them into `folder`, and remembers what they replace."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._missing: dict[str, str] = {}

    @property
    def replaces_certificates(self) -> bool:
        return "tls.certificates" in self._missing.values()

    def findings(self) -> Iterator[Finding]:
        for path, place in self._missing.items():
            fact = f"{path} is missing here, so a stand-in was checked"
            yield Finding(Kind.MISSING_SECRET, fact, "provide it on the balancer", place=place)

    def in_settings(self, content: Any, place: str = "") -> Any:  # noqa: ANN401  what a TOML file may contain
        """Return parsed settings, or a part of them, with the paths of stand-ins."""
        if isinstance(content, list):
            return [self.in_settings(each, f"{place}[{number}]") for number, each in enumerate(content)]
        if not isinstance(content, Mapping):
            return content
        table = {key: self.in_settings(value, f"{place}.{key}".lstrip(".")) for key, value in content.items()}
        for key, path in content.items():
            if isinstance(path, str) and (replaced := self._replacing(key, content)) and _is_missing(path):
                self._missing[path] = f"{place}.{key}"
                table |= replaced
        return table

    def _replacing(self, key: str, table: Mapping[str, Any]) -> Mapping[str, str | None]:
        """Return the keys that take the place of a secret one; none for any other key."""
        if key in _TEXTS:
            return {key: self._written(key, f"{_TEXTS[key]}\n".encode())}
        if key in _PEM_FILES:
            keys = _ADMIN_PAIR if key in _ADMIN_PAIR else (key,)  # a real certificate would not fit the key
            return dict.fromkeys(keys, self._written("stand-in.pem", self._pem))
        if key == "certificates":
            file = self._written("certificates/stand-in.pem", self._pem)
            default = {"default_certificate": None} if "default_certificate" in table else {}
            return {key: str(Path(file).parent), **default}
        if key == "dns_options_file":  # only the provider knows which options it needs
            return {key: None, "dns_provider": None, "dns_hook": "/bin/true"}
        return {}

    def in_text(self, text: str, proxy: ProxySettings) -> str:
        """Return a configuration with a stand-in for each missing `crt`."""
        copies = {}
        for name, each in references.references_in(text, proxy.config_file, Path.cwd(), os.environ).items():
            is_own = each.kind is references.Kind.CERTIFICATE and not each.path.is_relative_to(proxy.tls_dir)
            if is_own and _is_missing(each.path):
                self._missing[str(each.path)] = str(proxy.template_file)
                copies[name] = self._written("stand-in.pem", self._pem)
        return references.with_copies(text, copies)

    @cached_property
    def _pem(self) -> bytes:
        return stand_in().pem

    def _written(self, name: str, content: bytes) -> str:
        path = self._folder / name
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(content)
        for each in (self._folder, path.parent, path):  # the check asks whether HAProxy's user could read it
            each.chmod(0o755 if each.is_dir() else 0o644)
        return str(path)


def _is_missing(path: str | Path) -> bool:
    return not os.access(path, os.R_OK)
