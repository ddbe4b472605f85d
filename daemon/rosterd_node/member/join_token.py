"""The token that admits a node to a cluster: where to join, the gossip key, and until when it may be used.

    rosterd1.BASE64     of JSON: {"expires": seconds since 1970, "key": "…", "seeds": ["10.0.0.1"]}

A token is a secret, because it has the key. It expires, so that a token left in a chat or a script is not used by
mistake. The key itself stays valid: only another key for the cluster excludes the holder of an old token.
"""

from __future__ import annotations

import base64
import contextlib
import json
import re
import time
from dataclasses import dataclass, field
from typing import IO

from rosterd_node.shared import advice

PREFIX = "rosterd1."
"""The digit is the version of the format."""

MAX_BYTES = 8192

_DEBRIS = re.compile(r"""[^!-~]|["'`]""")
"""What mail, chat and editors add: line breaks, quotes, byte order marks, and the zero bytes of UTF-16."""

_SEED = re.compile(r"[A-Za-z0-9._:\[\]-]+")
"""A host, perhaps with a port. A line break would add a variable to the agent's environment, which has the seeds."""


class TokenError(ValueError):
    """The text is not a token, or the token has expired or is damaged."""


@dataclass(frozen=True, slots=True)
class Token:
    """What a node needs to join. The token for a Docker host with a balancer has the ACME account key, in PEM."""

    seeds: tuple[str, ...]
    key: str = field(repr=False)
    expires: int
    account_key: str = field(default="", repr=False)


def encode(token: Token) -> str:
    """Return the token as one word.

    Raises:
        TokenError: it has no key, so a node could not join with it.
    """
    if not token.key:
        raise TokenError(
            "this machine has no gossip key, so no token can be made: run `rosterd-node token` on another balancer"
        )
    content = {"expires": token.expires, "key": token.key, "seeds": token.seeds}
    if token.account_key:
        content["account_key"] = token.account_key
    text = json.dumps(content, separators=(",", ":"), sort_keys=True)
    return PREFIX + base64.urlsafe_b64encode(text.encode()).decode().rstrip("=")


def read(stream: IO[bytes], now: float) -> Token:
    """Read a token, which may be wrapped over several lines. The stream need not end after it.

    Raises:
        TokenError: as `decode`.
    """
    text = ""
    while line := stream.readline(MAX_BYTES + 1 - len(text)):
        text += line.decode("latin-1")
        with contextlib.suppress(TokenError):
            _parse(text)
            break
        if stream.isatty():  # a person waits for the error
            break
    return decode(text, now)


def _parse(text: str) -> Token:
    if len(text) > MAX_BYTES:
        raise TokenError(f"this is no token of rosterd: it is longer than {MAX_BYTES} bytes; copy only the token")
    word = _DEBRIS.sub("", text)
    if not word.startswith(PREFIX):
        if version := re.match(r"rosterd([0-9]{1,4})\.", word):
            raise TokenError(f"the token has format {version[1]}, of a newer rosterd: upgrade rosterd-node here")
        raise TokenError(f"this is no token of rosterd: it does not begin with {PREFIX}; copy the whole word")
    body = word[len(PREFIX) :].rstrip("=")
    try:
        content = json.loads(base64.b64decode(body + "=" * (-len(body) % 4), altchars=b"-_", validate=True))
        seeds = tuple(map(str, content["seeds"]))
        expires = int(float(content["expires"]))
        token = Token(seeds, str(content["key"]), expires, str(content.get("account_key", "")))
        if not all(map(_SEED.fullmatch, token.seeds)):
            raise ValueError("a seed is no host")  # noqa: TRY301  as any other damage
    except (ValueError, KeyError, TypeError, OverflowError, RecursionError):
        raise TokenError("the token is damaged: copy the whole word") from None
    return token


def decode(text: str, now: float) -> Token:
    """Return the token that a text encodes.

    Raises:
        TokenError: the message says what is wrong and what to do, and never quotes the text, which may have the key.
    """
    token = _parse(text)
    if now > token.expires:
        hours = (now - token.expires) / 3600
        clock = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(now))
        raise TokenError(
            f"the token expired {hours:.1f} hours ago by this machine's clock, {clock}: if the clock is right, run "
            f"`rosterd-node token` on a balancer, or `{advice.on_host('token')}` on a Docker host"
        )
    return token
