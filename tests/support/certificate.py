"""Certificates for tests, made by `openssl`: self-signed by default, so a client that trusts one trusts no other."""

import ssl
import subprocess
from dataclasses import dataclass
from pathlib import Path

_DEADLINE_S = 60.0


@dataclass(frozen=True, slots=True)
class Certificate:
    """A certificate and its key, each a PEM file."""

    certificate: Path
    key: Path

    @classmethod
    def make(cls, directory: Path, name: str, address: str, issuer: Certificate | None = None) -> Certificate:
        """Make a certificate for a name and an address; its files have this name."""
        made = cls(directory / f"{name}.crt", directory / f"{name}.key")
        signed_by = ("-CA", str(issuer.certificate), "-CAkey", str(issuer.key)) if issuer else ()
        subprocess.run(
            [
                *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"),
                *("-days", "2", "-subj", f"/CN={name}", "-addext", f"subjectAltName=DNS:{name},IP:{address}"),
                *("-keyout", str(made.key), "-out", str(made.certificate), *signed_by),
            ],
            check=True,
            capture_output=True,
            timeout=_DEADLINE_S,
        )
        return made

    @property
    def bundle(self) -> str:
        """Certificate and key in one text, as HAProxy reads them."""
        return self.certificate.read_text(encoding="ascii") + self.key.read_text(encoding="ascii")

    def server_context(self) -> ssl.SSLContext:
        """Return the context of a server with this certificate."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.certificate, self.key)
        return context

    def client_context(self) -> ssl.SSLContext:
        """Return the context of a client that trusts only this certificate."""
        return ssl.create_default_context(cafile=str(self.certificate))
