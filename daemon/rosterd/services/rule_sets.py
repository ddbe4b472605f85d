"""Named sets of rules, `[rules.NAME]`, and what a service gets by naming some. Pure.

A set adds to the rules of a service and never lifts one. So the result does not depend on the order of the sets, and
applying a set twice changes nothing.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, Literal, Self, TypeAlias

from pydantic import Field, model_validator

from rosterd.model.watched_file import WatchedFile
from rosterd.services import logins, rules
from rosterd.services.networks import intersection
from rosterd.services.spec import ServiceSettings
from rosterd.values import Networks, Section

_USUAL_BURST: Final = 100


class RuleSet(Section):
    """Rules that services, `[[declared]]` blocks and members select by name."""

    allow: rules.Allow = None
    basic_auth_file: rules.BasicAuthFile = None
    forward_auth: logins.ForwardAuth = None
    auth_exempt_paths: logins.AuthExemptPaths = ()
    auth_exempt_methods: logins.AuthExemptMethods = ()
    rate_limit_per_s: rules.RateLimit = None
    rate_limit_burst: rules.RateLimitBurst = None
    request_headers: rules.RequestHeaders = Field({})
    response_headers: rules.ResponseHeaders = Field({})
    compress: rules.Compress = False
    maintenance_file: rules.MaintenanceFile = None

    @model_validator(mode="after")
    def _ask_for_a_rule(self) -> Self:
        if not self.model_fields_set:
            raise ValueError('has no rule, and would leave its sites open: add one, such as allow = ["10.0.0.0/8"]')
        return self

    def with_keys(self, values: Mapping[str, object]) -> Self:
        return self.model_copy(update=values)


@dataclass(frozen=True, slots=True)
class RuleProblem:
    """Why a service cannot have the rules that it asks for. `unenforced` rules are ignored by a custom template."""

    kind: Literal["unknown", "conflict", "unenforced"]
    reason: str
    remedy: str

    @property
    def text(self) -> str:
        return f"{self.reason}: {self.remedy}"


@dataclass(frozen=True, slots=True)
class Rulebook:
    """The sets of the settings. A template that ignores one is rejected, but it may ignore a member's `allow`."""

    sets: Mapping[str, RuleSet] = field(default_factory=dict)
    enforces_allow: bool = True

    def apply[Service: ServiceSettings](
        self, service: Service, names: Iterable[str], allow: Networks | None = None
    ) -> Service | RuleProblem:
        """Return the service with the rules of these sets as well, and only for the clients in `allow`."""
        names = sorted(set(names))
        if unknown := [name for name in names if name not in self.sets]:
            remedy = f"add [rules.{unknown[0]}] to the settings, or correct the name"
            return RuleProblem("unknown", f"there is no rule set {', '.join(unknown)}", remedy)
        if allow is not None and not self.enforces_allow:
            return RuleProblem("unenforced", "the template ignores allow", 'make it extend "rosterd:shipped"')

        added: dict[str, _Rules] = {f"rules.{name}": self.sets[name] for name in names}
        if allow is not None:
            added["the tag allow"] = RuleSet.model_construct(allow=allow)
        if not added:
            return service
        try:
            keys = _merged({"the service": service, **added})
        except _ConflictError as error:
            return RuleProblem("conflict", *error.args)

        changed = {key: value for key, value in keys.items() if value != getattr(service, key)}
        if service.mode == "tcp" and (of_http := sorted(changed.keys() - {"allow"})):
            return RuleProblem("conflict", f"{of_http[0]} is for mode http", "name only sets that have just allow")
        return service.with_keys({**changed, "rules": tuple(sorted({*service.rules, *names}))})


_Rules: TypeAlias = RuleSet | ServiceSettings

_Sources: TypeAlias = Mapping[str, _Rules]
"""By their names in a message."""


class _ConflictError(Exception):
    """Has the reason and the remedy."""


def _merged(sources: _Sources) -> dict[str, object]:
    tables = list(sources.values())
    return {
        "allow": _common_networks(sources),
        "basic_auth_file": _only_value(sources, "basic_auth_file"),
        "forward_auth": _only_value(sources, "forward_auth"),
        "maintenance_file": _only_value(sources, "maintenance_file"),
        "request_headers": _all_headers(sources, "request_headers"),
        "response_headers": _all_headers(sources, "response_headers"),
        "compress": any(each.compress for each in tables),
        **_lowest_limit(tables),
        **_common_exemptions(tables),
    }


def _given(sources: _Sources, key: str) -> dict[str, Any]:
    return {name: getattr(each, key) for name, each in sources.items() if getattr(each, key) is not None}


def _only_value(sources: _Sources, key: str) -> object:
    given = _given(sources, key)
    first = next(iter(given), "")
    for name, value in given.items():
        if _identity(value) != _identity(given[first]):
            raise _ConflictError(f"{first} and {name} differ in {key}", "a site can have only one, so leave one out")
    return given.get(first)


def _identity(value: object) -> object:
    return value.path if isinstance(value, WatchedFile) else value


def _common_networks(sources: _Sources) -> Networks | None:
    given = _given(sources, "allow")
    if not given:
        return None
    common, *others = given.values()
    for networks in others:
        common = intersection(common, networks)
    if not common:
        raise _ConflictError(f"no client is in the networks of {' and '.join(given)}", "widen allow in one of them")
    return tuple(common)


def _all_headers(sources: _Sources, key: str) -> Mapping[str, str]:
    headers: dict[str, str] = {}
    first_given: dict[str, tuple[str, str]] = {}
    for source, given in _given(sources, key).items():
        for name, value in given.items():
            if name.lower() not in first_given:
                first_given[name.lower()] = source, value
                headers[name] = value
            first_source, first_value = first_given[name.lower()]
            if value != first_value:
                raise _ConflictError(f"{first_source} and {source} differ in {key}.{name}", "remove it from one")
    if rules.header_bytes(headers) > rules.MAX_HEADER_BYTES:
        raise _ConflictError(f"the {key} need more than {rules.MAX_HEADER_BYTES:,} bytes together", "shorten them")
    return headers


def _lowest_limit(tables: Sequence[_Rules]) -> dict[str, object]:
    limits = [(each.rate_limit_per_s, each.rate_limit_burst) for each in tables if each.rate_limit_per_s]
    if not limits:
        return {}
    lowest_rate = min(rate for rate, _ in limits)
    lowest_burst = min(burst or _default_burst(rate) for rate, burst in limits)
    is_default = lowest_burst == _default_burst(lowest_rate)
    return {"rate_limit_per_s": lowest_rate, "rate_limit_burst": None if is_default else lowest_burst}


def _default_burst(rate: float) -> int:
    return max(_USUAL_BURST, int(rate))


def _common_exemptions(tables: Sequence[_Rules]) -> dict[str, object]:
    """A request is exempt only if each table with a password or a login exempts it."""
    asking = [each for each in tables if each.basic_auth_file or each.forward_auth]
    if not asking:
        return {}
    paths = {path for each in asking for path in each.auth_exempt_paths}
    methods = set(asking[0].auth_exempt_methods)
    for each in asking:
        paths = {path for path in paths if any(logins.is_below(path, prefix) for prefix in each.auth_exempt_paths)}
        methods &= set(each.auth_exempt_methods)
    return {"auth_exempt_paths": tuple(sorted(paths)), "auth_exempt_methods": tuple(sorted(methods))}
