"""Settings of services that decide how much of the traffic each server gets.

Types with their limits and descriptions; `sections.ServiceSettings` has the keys, in an order in which each type finds
the values that it depends on.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated

from pydantic import AfterValidator, BeforeValidator, Field, ValidationInfo

from rosterd.settings.values import Seconds, TagName, TagPattern, Word

ANY_VALUE = "[A-Za-z0-9._:/-]{1,64}"
"""The values of the tag `prefer`, unless `tags` has another expression for it."""


DEFAULT_SPILL_BELOW = 0.7

SHARE_SETTINGS = "prefer, panic_ratio, slow_start_s or error_limit"
"""The keys that change servers at run time by themselves."""


def _empty_is_none(value: object) -> object:
    return None if value == "" else value


Preference = Annotated[
    TagName | None,
    BeforeValidator(_empty_is_none),
    Field(
        description="A tag, such as zone. The servers with the same value of it as the agent of this balancer take all "
        "traffic while enough of them answer (`spill_below`)"
    ),
]


_NEEDS_PREFER = 'has a meaning only with prefer: name the tag of the zones there, as in prefer = "zone"'


def _ask_for_a_preference(value: float, info: ValidationInfo) -> float:
    if info.data.get("prefer", "") is None and value != DEFAULT_SPILL_BELOW:
        raise ValueError(_NEEDS_PREFER)
    return value


def _ask_for_zones(value: tuple[str, ...], info: ValidationInfo) -> tuple[str, ...]:
    if value and info.data.get("prefer", "") is None:
        raise ValueError(_NEEDS_PREFER)
    if twice := sorted({zone for zone in value if value.count(zone) > 1}):
        raise ValueError(f"names {', '.join(twice)} more than once")
    return value


SpillBelow = Annotated[
    float,
    Field(
        gt=0,
        le=1,
        description="When the preferred servers that answer have less than this part of the weight of all preferred "
        "servers, the other servers get a part of the traffic. Only with `prefer`",
    ),
    AfterValidator(_ask_for_a_preference),
]


SpillPriority = Annotated[
    tuple[Word, ...],
    Field(
        description="The order in which other zones get the traffic that the balancer's own zone cannot take, such as "
        '["eu-2", "us-1"]; zones that are not named come last. Empty orders them by the round-trip times that Serf '
        "measures. Only with `prefer`"
    ),
    AfterValidator(_ask_for_zones),
]


PanicRatio = Annotated[
    float,
    Field(
        ge=0,
        le=1,
        description="When less than this part of the servers pass their health checks, such as 0.5, the checks are "
        "ignored (panic mode): all servers take traffic, unless they accept no connection or have never passed a "
        "check. 0 disables this",
    ),
]


SlowStart = Annotated[
    Seconds,
    Field(
        description="Time in which the traffic of a server grows from a tenth of its share to all of it, when the "
        "server is new, or comes back from a drain, from maintenance or from being down. 0 disables this"
    ),
]


def _refuse_without_responses(error_limit: float, info: ValidationInfo) -> float:
    if error_limit and info.data.get("mode") == "tcp":
        raise ValueError("is for mode http: HAProxy sees no errors in other protocols")
    return error_limit


ErrorLimit = Annotated[
    float,
    Field(
        ge=0,
        le=1,
        description="When at least this part of a server's requests, such as 0.2, and at least 5 of them get a 5xx "
        "response or none, and its peers clearly do better, the server gets next to no traffic for 10 s. The time "
        "doubles, up to 300 s, each time that this happens again soon. 0 disables this",
    ),
    AfterValidator(_refuse_without_responses),
]

MaxEjectedRatio = Annotated[
    float,
    Field(
        gt=0,
        le=1,
        description="Maximum part of the servers that are out at the same time because of `error_limit`; at least one "
        "server, but never all",
    ),
]


def _with_preferred(tags: Mapping[str, str], info: ValidationInfo) -> Mapping[str, str]:
    """Return the tags of the servers with the one by which they are preferred."""
    prefer = info.data.get("prefer")
    return tags if prefer is None else {prefer: ANY_VALUE, **tags}


Tags = Annotated[Mapping[TagName, TagPattern], AfterValidator(_with_preferred)]


def _refuse_without_weights(balance: str, info: ValidationInfo) -> str:
    needed_by = [key for key in ("prefer", "slow_start_s", "error_limit") if info.data.get(key)]
    if balance == "first" and needed_by:
        raise ValueError(f"first ignores the weights of servers, which {needed_by[0]} needs: choose another one")
    return balance


HeedsWeights = AfterValidator(_refuse_without_weights)
"""The algorithm heeds the weights of servers, where a setting lowers these."""
