"""The Serf user event by which every balancer learns what an operator has done, and the form of its payload. No I/O.

The commands send it after their work. Serf delivers it to each member, and the daemons log it. Any member can send one,
so it is a note for people and no proof.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from typing import Final

from rosterd.escaping import escaped

EVENT: Final = "rosterd-act"

MAX_LENGTH: Final = 128
"""Maximum length of each text in characters."""

MAX_PAYLOAD: Final = 463
"""Serf limits an event to 512 bytes after encoding. Its fields and the name take 41, and its clock up to 8 more."""

MAX_RECEIVED: Final = 512


@dataclass(frozen=True, slots=True)
class Act:
    """What an operator has done: `user` has run the command `act` at the agent of `node`.

    `reason` is the text of the option `--reason`, or empty.
    """

    act: str
    user: str
    node: str
    reason: str


def payload_of(act: Act) -> bytes:
    """Return the payload for an act; its longest texts are cut until it has room."""
    texts = {key: text[:MAX_LENGTH] for key, text in asdict(act).items()}
    while len(payload := json.dumps(texts, ensure_ascii=False).encode("utf-8", "replace")) > MAX_PAYLOAD:
        longest = max(texts, key=lambda key: len(texts[key]))
        texts[longest] = texts[longest][:-8]
    return payload


def act_in(payload: bytes) -> Act | None:
    """Return the act that a payload has, in printable text; None if it has none."""
    try:
        found = json.loads(payload[:MAX_RECEIVED])
    except (ValueError, RecursionError):
        return None
    if not isinstance(found, dict):
        return None
    texts = [found.get(key) for key in ("act", "user", "node", "reason")]
    if not all(isinstance(text, str) for text in texts):
        return None
    act, user, node, reason = (escaped(str(text)[:MAX_LENGTH]) for text in texts)
    return Act(act, user, node, reason)
