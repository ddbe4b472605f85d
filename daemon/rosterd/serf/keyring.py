"""The file in which this machine's agent keeps the gossip keys (Serf's `keyring_file`), and the next key beside it.

The agent alone writes its file, each time that the keys are changed. The next key is on the disk before any member gets
it, so that a rotation that was interrupted continues with the same key.
"""

from __future__ import annotations

import base64
import hashlib
import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from rosterd.errors import KeysError
from rosterd.system.bounded_input import decoded, parse_json
from rosterd.system.regular_file import read_regular
from rosterd.system.whole_file import replace_file

KEY_BYTES: Final = 32
_SHOWN_DIGITS: Final = 8
_MAX_BYTES: Final = 1_024


def digest_of(key: str) -> str:
    """Return a short digest, by which people compare keys without seeing them."""
    return hashlib.sha256(key.encode()).hexdigest()[:_SHOWN_DIGITS]


def _is_key(text: bytes) -> bool:
    try:
        return len(base64.b64decode(text, validate=True)) == KEY_BYTES
    except ValueError:  # binascii.Error is one too
        return False


class Keyring:
    """The keyring of this machine's agent."""

    def __init__(self, path: Path) -> None:
        """Name the file; it is not read yet."""
        self._path = path
        self._next = path.with_name(f"{path.name}.next")

    def read(self) -> tuple[str, ...]:
        """Return the keys, the one in use first.

        Raises:
            KeysError: the file is absent, may not be read, or is no keyring.
        """
        with self._errors(self._path):
            content = read_regular(self._path)
        try:
            found = parse_json(decoded(content))
        except ValueError:
            found = None
        if not isinstance(found, list) or not found or not all(isinstance(key, str) for key in found):
            raise KeysError(f"{self._path} is no keyring of a Serf agent")
        return tuple(found)

    def next_key(self) -> str | None:
        """Return the new key of a rotation that has begun and not ended; None if there is none.

        Raises:
            KeysError: the file may not be read, or is a link.
        """
        with self._errors(self._next):
            try:
                # The agent's user owns the directory. A link there could name a file of root's, which all members get.
                descriptor = os.open(self._next, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
            except FileNotFoundError:
                return None
            with os.fdopen(descriptor, "rb") as file:
                content = file.read(_MAX_BYTES).strip()
        return content.decode("ascii") if _is_key(content) else None

    def make_next_key(self) -> str:
        """Make a new key, save it, and return it."""
        key = base64.b64encode(secrets.token_bytes(KEY_BYTES)).decode()
        with self._errors(self._next):
            replace_file(self._next, f"{key}\n".encode())
        return key

    def remove_next_key(self) -> None:
        """Remove the saved new key at the end of a rotation: the agent's own file has it."""
        with self._errors(self._next):
            self._next.unlink(missing_ok=True)

    def __str__(self) -> str:
        return str(self._path)

    @contextmanager
    def _errors(self, path: Path) -> Iterator[None]:
        try:
            yield
        except PermissionError:
            raise KeysError(f"{path} is for root and the agent: run this as root") from None
        except FileNotFoundError:
            raise KeysError(
                f"{path} does not exist: run this on a balancer that `rosterd init` has made, or name the agent's "
                "`keyring_file` with --keyring"
            ) from None
        except OSError as error:
            raise KeysError(f"{path}: {error.strerror or error}") from error
