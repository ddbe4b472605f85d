"""The facts of each service: what the rendered file says, and the settings where it does not tell. Pure."""

from collections.abc import Iterable, Mapping
from dataclasses import fields, replace
from typing import Final, NamedTuple

from rosterd.config.templates.template import Template
from rosterd.config.templates.template_variables import SAMPLES, Trial
from rosterd.model.backend_facts import TCP_CHECK, BackendFacts, CheckFacts
from rosterd.model.memo import once_for_each
from rosterd.proxy.config_text.backend_facts import backend_facts, tracked_sections
from rosterd.proxy.config_text.health_rules import backends_read_by_rules
from rosterd.proxy.config_text.parser import ParsedSection
from rosterd.proxy.config_text.shipped_check import shipped_timeout
from rosterd.settings import ServiceSettings

_SAMPLE_NAMES: Final = frozenset(each.name for each in SAMPLES)
_OF_NO_SERVICE: Final = BackendFacts()


class _Reads(NamedTuple):
    """Which keys of `services.check` a template reads."""

    check: bool
    interval: bool
    interval_in_own_lines: bool


@once_for_each
def assumed_facts(service: ServiceSettings) -> BackendFacts:
    """Return the facts that the shipped template would give a service; `service` has its effective values."""
    check = service.check
    is_http_check = service.mode == "http" and check.type == "request"
    return BackendFacts(
        mode=service.mode,
        balance="source" if service.sticky == "source" else service.balance,
        persistence="cookie" if service.sticky == "cookie" else "",
        maxconn=service.server_maxconn,
        check=CheckFacts(
            name=f"{check.method} {check.path}" if is_http_check else TCP_CHECK,
            port=check.port,
            host=(check.host or "") if is_http_check else "",
            expects=str(check.status) if is_http_check else "",
            interval_s=_as_written(check.interval_s),
            fast_interval_s=_as_written(check.fast_interval_s),
            fall=check.fall,
            timeout_s=check.timeout_s,
            written_timeout=shipped_timeout(service),
        ),
        check_follows_settings=True,
        is_paced=True,
    )


def _as_written(seconds: float) -> float:
    """Templates write whole milliseconds."""
    return max(1, round(seconds * 1000)) / 1000


def facts_in(template: Template, trial: Trial, services: Iterable[ServiceSettings]) -> Mapping[str, BackendFacts]:
    """Return the facts of each service, and of each other section with servers; `services` have effective values."""
    found = {each.name: assumed_facts(each) for each in services}
    tracked = tracked_sections(trial.sampled, _SAMPLE_NAMES)
    reads = _Reads(template.uses_checks, template.uses_intervals, template.own_lines.uses_intervals)
    sections = {each.head.name: each for each in trial.sampled_sections if each.head.has_servers}
    for name, section in sections.items():
        found[name] = _of_section(section, found.get(name, _OF_NO_SERVICE), reads, name in tracked)
    for name in backends_read_by_rules(trial.sampled) & found.keys():
        found[name] = replace(found[name], is_read_by_rule=True)
    return found


@once_for_each
def _of_section(section: ParsedSection, assumed: BackendFacts, reads: _Reads, is_tracked: bool) -> BackendFacts:  # noqa: FBT001  memoized by position
    facts = backend_facts(section, assumed, is_tracked=is_tracked)
    written = facts.check
    meant = assumed.check
    has_same_request = (written.label, written.host, written.expects) == (meant.label, meant.host, meant.expects)
    has_same_interval = written.interval_s == meant.interval_s
    return replace(
        facts,
        check_follows_settings=reads.check and has_same_request,
        is_paced=reads.interval_in_own_lines or (reads.interval and has_same_interval),
    )


@once_for_each
def after_changes(service: ServiceSettings, tried: BackendFacts, assumed_then: BackendFacts) -> BackendFacts:
    """Return the facts with which the template was `tried`, and what has changed in the service since.

    A declared service was tried as its block's sample, and its members' tags may give it another check.
    """
    assumed = assumed_facts(service)
    if assumed == assumed_then:
        return tried
    check = tried.check
    if tried.check_follows_settings:
        check = _with_changes(check, assumed_then.check, assumed.check)
    return replace(_with_changes(tried, assumed_then, assumed), check=check)


def _with_changes[Facts: (BackendFacts, CheckFacts)](facts: Facts, before: Facts, after: Facts) -> Facts:
    """Return the facts with each value in which `after` differs from `before`."""
    changed = (each.name for each in fields(facts) if getattr(before, each.name) != getattr(after, each.name))
    return replace(facts, **{name: getattr(after, name) for name in changed})


def as_weighted(service: ServiceSettings, facts: BackendFacts) -> ServiceSettings:
    """Return the service without the keys that change weights, if its algorithm takes none."""
    return _without_weights(service) if service.has_own_weights and not facts.takes_weights else service


@once_for_each
def _without_weights(service: ServiceSettings) -> ServiceSettings:
    return service.with_keys({"prefer": None, "slow_start_s": 0.0, "error_limit": 0.0})


def as_checked(service: ServiceSettings, facts: BackendFacts) -> ServiceSettings:
    """Return the service with the file's check, as far as the daemon can make it; it only connects for other kinds."""
    if facts.check_follows_settings:
        return service
    written = facts.check
    values: dict[str, object] = {"port": written.port, "type": "connect"}
    if written.is_http:
        method, _, path = written.name.partition(" ")
        has_statuses = written.expects.replace(",", "").replace("-", "").isdecimal()
        status = written.expects if has_statuses else "200-399"
        values |= {"type": "request", "method": method, "path": path, "host": written.host or None, "status": status}
    mode = "http" if written.is_http else service.mode
    return service.with_keys({"mode": mode, "check": service.check.model_copy(update=values)})
