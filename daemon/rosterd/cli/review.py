"""Reviews a custom template for `rosterd check`: renders the samples, looks at this machine, and collects findings."""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from ipaddress import IPv4Address

from rosterd.config.rendering.renderer import Renders
from rosterd.config.review.contradicted_keys import contradicted_keys, static_weights
from rosterd.config.review.finding import Finding, fact_and_remedy
from rosterd.config.review.host_names import fatal_names, moving_slots, needed_names
from rosterd.config.review.idle_connections import lasting_idle_connections
from rosterd.config.review.join_reloads import join_reloads
from rosterd.config.review.kinds import Kind
from rosterd.config.review.lost_values import lost_values, samples_with
from rosterd.config.review.old_lines import client_ports_by_backend, differences
from rosterd.config.review.overridden_lines import overridden_description, overridden_json_log
from rosterd.config.review.repeated_writes import repeated_writes
from rosterd.config.review.server_lines import fixed_choices, second_writer, unchecked_members, unequal_weights
from rosterd.config.review.stick_tables import emptied_tables, open_peers
from rosterd.config.review.sticky_clients import (
    cutting_drains,
    failing_leaves,
    has_unknown_algorithm,
    missing_cookies,
    moving_clients,
)
from rosterd.config.revision import ConfigRevision
from rosterd.config.samples import sample_backends
from rosterd.config.templates.service_facts import as_weighted, assumed_facts
from rosterd.config.templates.template_variables import SAMPLES
from rosterd.errors import ProxyError, TemplateError
from rosterd.haproxy_check import master_of
from rosterd.model import Desired
from rosterd.proxy.config_check import version_of_binary
from rosterd.proxy.config_text.lines import config_lines
from rosterd.proxy.config_text.proxies import Proxy, proxies_in
from rosterd.proxy.config_text.start_requirements import Line
from rosterd.proxy.runtime_api.master import Version, version_of
from rosterd.proxy.start_forecast import competitors, failing_sources, lost_logs, missing_addresses, start_problems
from rosterd.settings import ProxySettings, ServiceSettings
from rosterd.system.file_reader import FilesHang, read_within
from rosterd.system.resolver import followed_names

_CANNOT_START = "HAProxy cannot start here"

_NEWCOMER = replace(SAMPLES[0], name="sample-new", id=4, address=IPv4Address("192.0.2.4"))
"""It sorts before the samples, and so moves each of them to another position."""


async def review(
    renderer: Renders, revision: ConfigRevision, *, is_strict: bool, is_for_init: bool = False
) -> list[Finding]:
    """Review the template. The shipped one is reviewed only for `sticky = "source"`, and with `is_strict`."""
    template = revision.template
    proxy = revision.settings.proxy
    predicts_start = template.has_own_lines or is_strict
    if not predicts_start and all(each.sticky != "source" for each in revision.services):
        return []
    version = await version_of_binary(proxy.binary, proxy.validate_timeout_s)
    sampled = await renderer.desired(revision, sample_backends(revision))
    findings: list[Finding] = []
    try:
        if predicts_start:
            findings = read_within(partial(_of_machine, sampled.text, proxy, version_of(version), is_for_init))
    except FilesHang as error:
        if is_strict:
            raise ProxyError(f"cannot tell whether HAProxy starts: its files were {error}") from error
    proxies = proxies_in(sampled.text)
    if template.has_own_lines:
        findings += await _of_own_lines(renderer, revision, proxies, sampled, version)
    for section, service in _with_services(proxies, revision):
        findings += moving_clients(section, service, version_of(version))
    origins = template.origins()
    return [each._replace(place=origins.place_of(each.line)) for each in dict.fromkeys(findings)]


def _with_services(proxies: Iterable[Proxy], revision: ConfigRevision) -> Iterator[tuple[Proxy, ServiceSettings]]:
    for proxy in proxies:
        if proxy.head.has_servers and (service := revision.table.by_name.get(proxy.name)):
            yield proxy, service


def _of_machine(text: str, proxy: ProxySettings, version: Version, is_for_init: bool) -> list[Finding]:  # noqa: FBT001
    """Return the obstacles to a start, and then the warnings. `init` itself deals with an old HAProxy."""
    lines = text.split("\n")
    running = master_of(proxy).process_context()

    def obstacle(kind: Kind, line: Line, why: str) -> Finding:
        (number, words) = line
        (cause, remedy) = fact_and_remedy(why)
        return Finding(kind, f"{_CANNOT_START} with `{words}`: {cause}", remedy, lines[number - 1])

    problems = start_problems(text, proxy, running, version, removes_sockets=is_for_init)
    obstacles = [obstacle(Kind.CANNOT_START, *each) for each in problems]
    obstacles += (obstacle(Kind.MISSING_ADDRESS, *each) for each in missing_addresses(text, running))
    warnings = []
    for (number, words), port, who, is_sharing in () if is_for_init else competitors(text, proxy, running, version):
        if is_sharing:
            effect = f"{who} listens on port {port} too, and takes a share of the clients of `{words}`"
            warnings.append(Finding(Kind.PORT_SHARED, effect, "stop it once this balancer runs", lines[number - 1]))
        else:
            why = f"{who} has port {port}: stop it before this balancer starts"
            obstacles.append(obstacle(Kind.PORT_TAKEN, (number, words), why))
    for (number, words), why in lost_logs(text, proxy):
        warnings.append(Finding(Kind.LOST_LOG, *fact_and_remedy(why), lines[number - 1], harm=words))
    for (number, words), why in failing_sources(text, proxy, running):
        warnings.append(Finding(Kind.USESRC_FAILS, *fact_and_remedy(why), lines[number - 1], harm=words))
    return [*obstacles, *warnings]


async def _of_own_lines(
    renderer: Renders, revision: ConfigRevision, proxies: Sequence[Proxy], sampled: Desired, version: str
) -> list[Finding]:
    findings = []
    joined = sampled
    try:
        joined = await renderer.desired(revision, sample_backends(revision, (_NEWCOMER, *SAMPLES)))
    except TemplateError as error:
        remedy = "make it work with any number of servers"
        findings.append(Finding(Kind.JOIN_FAILS, f"cannot be rendered with four servers: {error}", remedy))
    if lost := await _lost_values_by_tag(renderer, revision, proxies):
        findings += (finding for of_tag in lost.values() for finding in of_tag)
        # Without those tags, the samples' lines would seem to lack the options that follow.
        proxies = await _with_tags(renderer, revision, *lost) or proxies
    in_dns = await asyncio.to_thread(followed_names, {name for each in proxies for name in needed_names(each)})
    for proxy in proxies:
        findings += fatal_names(proxy, in_dns)
    return [*findings, *_of_text(revision, proxies, sampled, joined, version)]


async def _lost_values_by_tag(
    renderer: Renders, revision: ConfigRevision, without_tags: Sequence[Proxy]
) -> dict[str, list[Finding]]:
    lost = {}
    for tag in sorted({tag for service in revision.services for tag in service.tags}):
        if findings := list(lost_values(tag, await _with_tags(renderer, revision, tag), without_tags)):
            lost[tag] = findings
    return lost


async def _with_tags(renderer: Renders, revision: ConfigRevision, *tags: str) -> Sequence[Proxy]:
    """Return the sections for samples with these tags; none if the template cannot use the samples' value."""
    try:
        tagged = await renderer.desired(revision, sample_backends(revision, samples_with(tags)))
    except TemplateError:
        return ()
    return list(proxies_in(tagged.text))


def _of_text(
    revision: ConfigRevision, proxies: Sequence[Proxy], sampled: Desired, joined: Desired, version: str
) -> Iterator[Finding]:
    settings = revision.settings
    yield from repeated_writes(proxies, meant={each.name for each in revision.services if each.retry_on == "all"})
    for proxy in proxies:
        yield from overridden_json_log(proxy)
        yield from moving_slots(proxy)
        yield from lasting_idle_connections(proxy)
    client_ports = client_ports_by_backend(proxies)
    assumed = {each.name: assumed_facts(each) for each in revision.services}
    for proxy, service in _with_services(proxies, revision):
        facts = revision.facts[service.name]
        if not has_unknown_algorithm(proxy):
            yield from contradicted_keys(proxy, service, assumed[service.name], facts)
            yield from static_weights(proxy, service, facts)
        yield from failing_leaves(proxy, service, facts, settings.proxy.drain_timeout_s)
        yield from unequal_weights(proxy, as_weighted(service, facts))
        yield from missing_cookies(proxy)
        yield from cutting_drains(proxy, service)
        yield from second_writer(proxy)
        yield from differences(proxy, service, client_ports[proxy.name])
        yield from fixed_choices(proxy)
    with_members = [proxy for proxy, service in _with_services(proxies, revision) if service.match]
    for proxy in with_members:
        yield from unchecked_members(proxy)
    if sampled.contents and joined.contents:
        yield from overridden_description(sampled.contents)
    of_joins = list(_of_joins(revision, proxies, sampled, joined, version))
    yield from of_joins
    joins_reload = _reloads_by_design(revision) or any(each.kind is Kind.JOIN_RELOADS for each in of_joins)
    yield from emptied_tables(proxies, _peers_section(sampled.text), joins_reload=joins_reload)
    yield from open_peers(sampled.text)


def _of_joins(
    revision: ConfigRevision, proxies: Sequence[Proxy], sampled: Desired, joined: Desired, version: str
) -> Iterator[Finding]:
    settings = revision.settings
    # Server lines that break a rule would pass for lines that depend on the servers.
    has_error = revision.broken_rules or any(map(has_unknown_algorithm, proxies))
    if sampled.contents and joined.contents and settings.proxy.apply_mode == "runtime" and not has_error:
        with_servers = [each for each in proxies if each.has_any_server]
        yield from join_reloads(sampled.contents, joined.contents, with_servers, version, settings.reload)


def _reloads_by_design(revision: ConfigRevision) -> bool:
    """Return whether a join can reload HAProxy whatever the server lines are: it may bring a service, or a balancer."""
    settings = revision.settings
    has_balancers = revision.template.own_lines.may_name_balancers
    return settings.proxy.apply_mode != "runtime" or bool(settings.declared) or has_balancers


def _peers_section(text: str) -> str:
    """Return the name of the first section `peers`; empty if there is none."""
    sections = (line.section for line in config_lines(text))
    return next((each.name for each in sections if each.keyword == "peers"), "")
