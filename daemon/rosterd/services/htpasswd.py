"""Parses a password file, and refuses the hashes that HAProxy cannot use. Pure.

HAProxy calls crypt(3) for each request, and its thread serves nobody else meanwhile. No message repeats a part of a
line: it may be a password.
"""

import re
from typing import Final

from rosterd_node.shared import advice

MAX_BCRYPT_COST: Final = 6
"""Cost 5, the default of `htpasswd -B`, takes 2 ms; each further step doubles that."""

MAX_SHA_ROUNDS: Final = 10_000
"""Twice the default, which takes 2 ms."""

MAX_PASSWORD_LENGTH: Final = 255
"""In bytes. The template refuses a longer password without a check."""

_USER = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._@+-]{0,127}")
_BCRYPT = re.compile(r"\$2[aby]\$(?P<cost>0[4-9]|[12][0-9]|3[01])\$[./A-Za-z0-9]{53}")
_SHA = r"(?:rounds=(?P<rounds>[1-9][0-9]{3,8})\$)?[./A-Za-z0-9]{1,16}\$[./A-Za-z0-9]"
_SHA_256 = re.compile(rf"\$5\${_SHA}{{43}}")
_SHA_512 = re.compile(rf"\$6\${_SHA}{{86}}")
_FURTHER_USER = re.compile(r"[${][^:,]*,[^:]+:[${]")


def users_in(text: str, path: str) -> tuple[tuple[str, str], ...]:
    """Return the names and hashes in a file. Raises `ValueError` with the first bad line and its remedy."""
    users: dict[str, str] = {}
    for number, written in enumerate(text.split("\n"), 1):
        if (line := written.strip()) and not line.startswith("#"):
            name, _, rest = line.partition(":")
            hashed = rest.partition(":")[0]  # Apache and nginx allow a comment in a third field
            if mistake := _traefik_syntax(rest):
                raise ValueError(f"{path}:{number}: {mistake}")
            if problem := "names a user for the second time" if name in users else _problem(name, hashed):
                raise ValueError(f"{path}:{number}: {problem}: remove the line, and run `{advice.passwd(str(path))}`")
            users[name] = hashed
    return tuple(users.items())


def check_user(name: str) -> None:
    if not _USER.fullmatch(name):
        raise ValueError(f"{name[:80]!r} is not the name of a user: write up to 128 letters, digits and ._@+-")


def with_user(text: str, path: str, name: str, hashed: str) -> str:
    """Return a file with this hash for a user. Raises `ValueError` if the line of another user is bad."""
    lines = text.removesuffix("\n").split("\n") if text else []
    kept = [line for line in lines if line.strip().partition(":")[0] != name]
    users_in("\n".join(line if line in kept else "" for line in lines), path)  # with the file's line numbers
    return "\n".join((*kept, f"{name}:{hashed}", ""))


def _traefik_syntax(rest: str) -> str:
    """Return the cause and the remedy if what follows a name was copied from Traefik's label `basicauth.users`."""
    if _FURTHER_USER.match(rest):
        doubled = ", and each $$ as one $" if rest.startswith("$$") else ""
        return f"has several users with a comma between them, as in a label of Traefik: write one on each line{doubled}"
    if rest.startswith("$$"):
        return "has each $ doubled, as a Compose file needs it: write each $$ as one $"
    return ""


def _problem(name: str, hashed: str) -> str:
    if not (_USER.fullmatch(name) and hashed):
        return "is not USER:HASH, with a name of letters, digits and ._@+-"
    if found := _BCRYPT.fullmatch(hashed):
        is_slow = int(found["cost"]) > MAX_BCRYPT_COST
    elif found := _SHA_256.fullmatch(hashed) or _SHA_512.fullmatch(hashed):
        is_slow = int(found["rounds"] or 0) > MAX_SHA_ROUNDS
    elif hashed.startswith(("$apr1$", "{SHA}")):
        return "has a kind of hash that only Apache knows, and that HAProxy would never accept"
    else:
        return "has no complete bcrypt, SHA-256 or SHA-512 hash"
    return "has a hash so costly that checking it would stall other requests" if is_slow else ""
