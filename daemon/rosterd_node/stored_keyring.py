"""The keyring of a container that keeps a rotated gossip key for its next start, in SERF_STORED_KEYRING_FILE.

Such a container gets its key as a secret, which it cannot write. The stored keyring counts for as long as that secret
stays the same. A secret that the operator has changed wins.

A digest of the last secret lies beside the keyring, and another in the container. The container's own comes first:
after a replacement that was given up, the volume has the digest of the other container's secret.
"""

from __future__ import annotations

import hashlib
import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from rosterd_node.agent_settings import keys_of, read_small_file
from rosterd_node.serf_agent import write_private

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

VARIABLE = "SERF_STORED_KEYRING_FILE"


class Start(NamedTuple):
    """What a container finds at its start."""

    secret: str
    stored: Sequence[str] = ()
    last_digest: str = ""
    """The digest of the secret at the last start."""

    @property
    def has_new_secret(self) -> bool:
        return digest_of(self.secret) != self.last_digest

    @property
    def keys(self) -> tuple[str, ...]:
        """Return the keys for the agent, the one in use first."""
        if self.stored and not self.has_new_secret:
            return tuple(self.stored)
        if self.secret in self.stored:  # a rotation was interrupted, and some members may use the other key
            return tuple(dict.fromkeys((self.secret, *self.stored)))
        return (self.secret,)


def digest_of(secret: str) -> str:
    return hashlib.sha256(secret.encode()).hexdigest()


def read_start(environ: Mapping[str, str]) -> Start:
    """Read the secret and what is stored, and change nothing. Raises OSError."""
    secret = read_small_file(Path(environ["SERF_ENCRYPT_KEY_FILE"])).strip()
    if not environ.get(VARIABLE):
        return Start(secret)
    keyring = Path(environ[VARIABLE])
    last_digest = _digest_in(_own_digest_file(environ)) or _digest_in(_digest_file(keyring))
    return Start(secret, _stored_keys(keyring), last_digest)


def prepare(environ: Mapping[str, str]) -> Path:
    """Bring the stored keyring up to date, and return its path. Raises OSError or ValueError."""
    keyring = Path(environ[VARIABLE])
    start = read_start(environ)
    try:
        keys_of(json.dumps(start.keys))
    except ValueError:
        secret_file = environ["SERF_ENCRYPT_KEY_FILE"]
        raise ValueError(f"{secret_file} has no gossip key: write the output of `serf keygen` into it") from None
    if start.keys != tuple(start.stored):
        write_private(keyring, start.keys)
    if start.has_new_secret:
        write_private(_digest_file(keyring), digest_of(start.secret))
    if _digest_in(_own_digest_file(environ)) != digest_of(start.secret):
        write_private(_own_digest_file(environ), digest_of(start.secret))
    return keyring


def _stored_keys(keyring: Path) -> tuple[str, ...]:
    """Return the keys of a keyring; none if it is absent, or if a crash of the agent has cut it short."""
    try:
        return keys_of(read_small_file(keyring))
    except FileNotFoundError:
        return ()
    except ValueError:
        sys.stderr.write(f"container: {keyring} is damaged, so the key in SERF_ENCRYPT_KEY_FILE is used\n")
        return ()


def _digest_file(keyring: Path) -> Path:
    return keyring.with_name(f"{keyring.name}.secret-digest")


def _own_digest_file(environ: Mapping[str, str]) -> Path:
    return _digest_file(Path(environ["NODE_RUN"]) / "keyring")


def _digest_in(path: Path) -> str:
    return read_small_file(path).strip('"') if path.exists() else ""
