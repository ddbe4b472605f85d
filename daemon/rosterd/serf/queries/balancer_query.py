"""The Serf query for the state of all balancers. Pure.

The JSON has short keys, because Serf limits a response to 1,024 bytes. Any member can forge one, so states are only
displayed, never used for routing.
"""

import contextlib
import json
import re
from collections.abc import Mapping
from typing import Final

from rosterd.model.member import Applied, BalancerState

QUERY: Final = "rosterd-balancer"

MAX_PAYLOAD: Final = 800
"""Maximum length of a response in bytes; the rest of Serf's 1,024 is for the name of the sender and the like."""

MAX_MEMBERS: Final = 10_000_000
MAX_AGE_S: Final = 1e9
MAX_MISSING_SETS: Final = 3
MAX_TIME: Final = 10**10
MAX_USER: Final = 32

_WORD: Final = re.compile(r"[A-Za-z0-9._+~-]{0,64}", re.ASCII)
"""Versions, digests, and names of services."""


class InvalidPayload(Exception):
    """A payload is malformed; the text says how."""


def payload_of(state: BalancerState) -> bytes:
    required: dict[str, object] = {
        "v": state.version,
        "h": state.haproxy,
        "r": state.is_ready,
        "m": state.members,
        "d": state.servers_digest,
        "a": round(state.serving_for_s, 1),
    }
    optional: dict[str, object] = {
        "o": state.routes_digest,
        "t": state.acme_thumbprint,
        "u": state.rules_digest,
        "e": state.settings_digest,
        "x": state.missing_sets[:MAX_MISSING_SETS],
        "f": state.applied and _fields_of(state.applied),
        "j": state.has_rejected_edit,
    }
    present = {key: value for key, value in optional.items() if value}
    return with_digests(required | present, state.digests)


def _fields_of(applied: Applied) -> Mapping[str, object]:
    digest, user = (re.sub(r"[^A-Za-z0-9._-]", "_", each[:MAX_USER]) for each in (applied.digest, applied.by))
    return {"d": digest, "a": min(max(applied.at, 0), MAX_TIME), "b": user}


def _applied_in(fields: object) -> Applied:
    if not isinstance(fields, dict):
        raise InvalidPayload("its field f is not a JSON object")
    return Applied(_word(fields, "d"), int(_number(fields, "a", MAX_TIME)), _word(fields, "b"))


def with_digests(response: dict[str, object], by_service: Mapping[str, str]) -> bytes:
    """Encode a response with as many of the services' digests as fit, in the order of their names.

    The digests are in the field `s`. The field `c` is 1 if some are left out.
    """
    room = MAX_PAYLOAD - len(_encoded(response | {"s": {}, "c": 0}))
    digests: dict[str, str] = {}
    for service, digest in sorted(by_service.items()):
        if not _is_word(service):  # a backend of a custom template, which would make the whole response invalid
            continue
        room -= len(_encoded({service: digest})) - 1  # one of its braces is the comma between two services
        if room < 0:
            break
        digests[service] = digest
    is_cut = len(digests) < len(by_service)
    return _encoded(response | {"s": digests, "c": int(is_cut)})


def _encoded(response: Mapping[str, object]) -> bytes:
    return json.dumps(response, separators=(",", ":")).encode()


def object_in(payload: bytes) -> Mapping[str, object]:
    """Parse a payload as a JSON object. Raises InvalidPayload."""
    if len(payload) > MAX_PAYLOAD:
        raise InvalidPayload(f"it has {len(payload)} bytes, more than {MAX_PAYLOAD}")
    try:
        response = json.loads(payload)
    except ValueError, RecursionError:
        raise InvalidPayload("it is not JSON") from None
    if not isinstance(response, dict):
        raise InvalidPayload("it is not a JSON object")
    return response


def digests_in(response: Mapping[str, object]) -> Mapping[str, str]:
    """Return the digests that `with_digests` has put into a response. Raises InvalidPayload."""
    digests = response.get("s")
    if not isinstance(digests, dict) or not all(_is_word(word) for pair in digests.items() for word in pair):
        raise InvalidPayload("its digests are invalid")
    return digests


def state_in(payload: bytes) -> BalancerState:
    """Parse a response. Raises InvalidPayload."""
    response = object_in(payload)
    digests = digests_in(response)
    return BalancerState(
        version=_word(response, "v"),
        haproxy=_word(response, "h"),
        is_ready=response.get("r") is True,
        members=int(_number(response, "m", MAX_MEMBERS)),
        servers_digest=_word(response, "d"),
        digests=digests,
        serving_for_s=_number(response, "a", MAX_AGE_S),
        is_cut=response.get("c") == 1,
        routes_digest=_optional_word(response, "o"),
        acme_thumbprint=_optional_word(response, "t"),
        rules_digest=_optional_word(response, "u"),
        settings_digest=_optional_word(response, "e"),
        missing_sets=_words(response.get("x", [])),
        applied=_applied_in(response["f"]) if "f" in response else None,
        has_rejected_edit=response.get("j") is True,
    )


def states_in(responses: Mapping[str, bytes]) -> Mapping[str, BalancerState]:
    """Parse the responses, skipping invalid ones."""
    states = {}
    for name, payload in responses.items():
        with contextlib.suppress(InvalidPayload):
            states[name] = state_in(payload)
    return states


def _is_word(value: object) -> bool:
    return isinstance(value, str) and _WORD.fullmatch(value) is not None


def _words(value: object) -> tuple[str, ...]:
    if not isinstance(value, list) or not all(map(_is_word, value)):
        raise InvalidPayload("its list of names is invalid")
    return tuple(value)


def _word(response: Mapping[str, object], key: str) -> str:
    if not _is_word(value := response.get(key)):
        raise InvalidPayload(f"its field {key} is not a word of at most 64 letters, digits and signs")
    return str(value)


def _optional_word(response: Mapping[str, object], key: str) -> str:
    return _word(response, key) if key in response else ""


def _number(response: Mapping[str, object], key: str, maximum: float) -> float:
    value = response.get(key)
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value <= maximum:
        raise InvalidPayload(f"its field {key} is not a number from 0 to {maximum:g}")
    return value
