"""Mutual TLS between holders of the gossip key, without a certificate authority.

Each gossip key yields one Ed25519 key and a self-signed certificate. Both sides present that certificate, and trust no
other. The client names its key by a digest in SNI, so a server accepts every key of its keyring during a rotation.
Python has pre-shared keys for TLS only from 3.13 on.
"""

from __future__ import annotations

import base64
import functools
import hmac
import os
import ssl
import subprocess
import sys
from typing import TYPE_CHECKING

from rosterd_node import memory_file

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable


def server_name(key: str) -> str:
    return f"{_derived(key, b'name')[:8].hex()}.rosterd.invalid"


def client_context(key: str) -> ssl.SSLContext:
    """The first call for a key waits for a program, and raises OSError if that fails."""
    return _context(key, ssl.PROTOCOL_TLS_CLIENT)


def server_context(keys: Callable[[], Iterable[str]]) -> ssl.SSLContext:
    """Return a context that admits the holders of `keys`, which is called for each connection."""

    def choose(connection: ssl.SSLObject | ssl.SSLSocket, name: str | None, _context_so_far: object) -> int | None:
        for key in keys():
            if server_name(key) == name:
                connection.context = _context(key, ssl.PROTOCOL_TLS_SERVER)
                return None
        return ssl.ALERT_DESCRIPTION_UNRECOGNIZED_NAME

    context = _strict(ssl.PROTOCOL_TLS_SERVER)
    context.sni_callback = choose
    context.num_tickets = 0  # a resumed session would outlive its key
    return context


def _strict(protocol: int) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.verify_mode = ssl.CERT_REQUIRED
    return context


@functools.lru_cache(maxsize=16)
def _context(key: str, protocol: int) -> ssl.SSLContext:
    context = _strict(protocol)
    # The module `ssl` reads a private key only from a file.
    with os.fdopen(memory_file.create("rosterd-tls"), "wb", buffering=0) as file:
        file.write(key_and_certificate(key))
        path = f"/proc/self/fd/{file.fileno()}"
        context.load_cert_chain(path)
        context.load_verify_locations(path)
    return context


@functools.lru_cache(maxsize=16)
def key_and_certificate(key: str) -> bytes:
    """Return both as PEM. Raises OSError if the program that makes them fails."""
    command = [sys.executable, "-P", "-m", "rosterd_node.hosts.certificate", server_name(key)]
    environ = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    seed = _derived(key, b"key")
    done = subprocess.run(command, input=seed, env=environ, capture_output=True, check=False)  # noqa: S603  our own
    if done.returncode:
        reason = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise OSError(f"cannot make the certificate of a gossip key: {reason or f'exit code {done.returncode}'}")
    return done.stdout


def _derived(key: str, purpose: bytes) -> bytes:
    """Return 32 bytes by HKDF-SHA256 without a salt (RFC 5869)."""
    extracted = hmac.digest(b"", base64.b64decode(key), "sha256")
    return hmac.digest(extracted, b"rosterd host list " + purpose + b"\x01", "sha256")
