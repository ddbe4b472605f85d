"""The audit log's Serf user event, and its payload.

Commands send it after their work, and every daemon logs it. Any member can send one, so it is not proof.
"""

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
"""Bytes of a received payload that are parsed. Any member can send one."""


@dataclass(frozen=True, slots=True)
class Act:
    """An entry of the audit log: `user` ran the command `act` on `node`. `reason` may be empty."""

    act: str
    user: str
    node: str
    reason: str


def payload_of(act: Act) -> bytes:
    """Encode an entry, truncating its longest texts until it fits."""
    texts = {key: text[:MAX_LENGTH] for key, text in asdict(act).items()}
    while True:
        payload = json.dumps(texts, ensure_ascii=False).encode("utf-8", "replace")
        if len(payload) <= MAX_PAYLOAD:
            return payload
        longest = max(texts, key=lambda key: len(texts[key]))
        texts[longest] = texts[longest][:-8]


def act_in(payload: bytes) -> Act | None:
    """Decode an entry into printable text; None if the payload is invalid."""
    try:
        found = json.loads(payload[:MAX_RECEIVED])
    except ValueError, RecursionError:
        return None
    if not isinstance(found, dict):
        return None
    texts = [found.get(key) for key in ("act", "user", "node", "reason")]
    if not all(isinstance(text, str) for text in texts):
        return None
    act, user, node, reason = (escaped(str(text)[:MAX_LENGTH]) for text in texts)
    return Act(act, user, node, reason)
