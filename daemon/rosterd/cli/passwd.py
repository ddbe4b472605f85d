"""`rosterd passwd`, which sets a user's password in a file for `basic_auth_file`."""

import ctypes
import ctypes.util
import errno
import secrets
import sys
from pathlib import Path
from typing import Final

import click

from rosterd.errors import RosterdError
from rosterd.services.htpasswd import MAX_PASSWORD_LENGTH, check_user, with_user
from rosterd.system.files import MIB, Rights, decoded, not_utf8, read_text, replace_file, rights_of

_OF_NEW_FILE: Final = Rights(0o644)
"""As by `htpasswd`: the daemon runs as another user."""


def passwd(file: Path, user: str) -> int:
    try:
        check_user(user)
        before = read_text(file, MIB) if file.exists() else ""
        after = with_user(before, str(file), user, _hashed(_read_password()))
        _write(file.resolve(), after.encode())
    except UnicodeDecodeError as error:
        raise RosterdError(f"{file}: {not_utf8(error)}") from None
    except ValueError as error:
        raise RosterdError(str(error)) from None
    except OSError as error:
        raise RosterdError(f"{file}: {error.strerror}: name a file in a directory that you can write to") from None
    click.echo(f"set the password of {user} in {file}")
    return 0


def _read_password() -> bytes:
    if sys.stdin.isatty():
        password = str(click.prompt("Password", hide_input=True, confirmation_prompt=True, err=True))
    else:
        password = _piped_line()
    if not password:
        raise ValueError("the password is empty: type it in a terminal, or pipe it into this command")
    if len(password.encode()) > MAX_PASSWORD_LENGTH or min(password) < " ":
        raise ValueError(f"the password is not one line of at most {MAX_PASSWORD_LENGTH} bytes: choose another one")
    if surplus := _surplus_in(password):
        click.echo(f"warning: the password includes {surplus}: if that is a mistake, set it again", err=True)
    return password.encode()


def _piped_line() -> str:
    try:
        return decoded(sys.stdin.buffer.read(MIB)).strip("\n")
    except UnicodeDecodeError:
        raise ValueError("the password is not UTF-8, which browsers send: save it as UTF-8, or type it") from None


def _surplus_in(password: str) -> str:
    """Return what a paste or the `echo` of Windows may have added. It stays, since it may be meant."""
    if password != password.strip():
        return "a blank at its start or end"
    if not password.isprintable():
        return "an invisible character"
    if password[0] == password[-1] and password[0] in "\"'":
        return "the quotes around it"
    return ""


def _hashed(password: bytes) -> str:
    """Return a SHA-512 hash by crypt(3), with which HAProxy checks it. Python 3.13 has no module for that."""
    try:
        crypt = ctypes.CDLL(ctypes.util.find_library("crypt") or "libcrypt.so.1").crypt
    except OSError as error:
        raise RosterdError(
            f"the library libcrypt cannot be loaded ({error}): install it, or use `htpasswd -B`"
        ) from None
    crypt.argtypes = (ctypes.c_char_p, ctypes.c_char_p)
    crypt.restype = ctypes.c_char_p
    hashed: bytes | None = crypt(password, f"$6${secrets.token_hex(8)}$".encode())
    if hashed is None or not hashed.startswith(b"$6$"):
        raise RosterdError("this system's libcrypt makes no SHA-512 hashes: use `htpasswd -B`")
    return hashed.decode()


def _write(file: Path, content: bytes) -> None:
    try:
        replace_file(file, content, rights_of(file, _OF_NEW_FILE))
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        file.write_bytes(content)  # a file that is mounted into a container cannot be replaced
