"""`python -m rosterd_node.hosts.certificate NAME <SEED`: prints an Ed25519 key and its self-signed certificate as PEM.

It is a program because its library takes 8 MiB, and is needed once for each gossip key. Peers trust only a certificate
that equals their own, so every release has to print the same bytes.
"""

from __future__ import annotations

import sys
from datetime import UTC, datetime

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

_ALWAYS = datetime(1970, 1, 1, tzinfo=UTC), datetime(9999, 12, 31, tzinfo=UTC)
"""A wrong clock must not cut a host off. The certificate ends with its gossip key."""


def key_and_certificate(name: str, seed: bytes) -> bytes:
    private = Ed25519PrivateKey.from_private_bytes(seed)
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    builder = x509.CertificateBuilder(subject, subject, private.public_key(), 1, *_ALWAYS)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
    certificate = builder.sign(private, None).public_bytes(Encoding.PEM)
    return private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()) + certificate


if __name__ == "__main__":
    sys.stdout.buffer.write(key_and_certificate(sys.argv[1], sys.stdin.buffer.read()))
