"""Reviews a custom template for `rosterd check`: renders the samples, looks at this machine, and collects findings."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from ipaddress import IPv4Address
from typing import NamedTuple

from rosterd.config.renderer import Renders
from rosterd.config.review.host_names import fatal_names, needed_names
from rosterd.config.review.join_reloads import join_reloads
from rosterd.config.review.lost_values import lost_values, samples_with
from rosterd.config.review.old_lines import differences
from rosterd.config.review.overridden_lines import overridden_description, overridden_json_log
from rosterd.config.review.proxies import Finding
from rosterd.config.review.repeated_writes import repeated_writes
from rosterd.config.review.server_lines import fixed_choices, second_writer, unequal_weights
from rosterd.config.review.sticky_clients import cutting_drains, missing_cookies, moving_clients
from rosterd.config.revision import ConfigRevision
from rosterd.config.samples import sample_backends
from rosterd.config.template import Template
from rosterd.config.template_rules import place_of_line
from rosterd.config.template_variables import SAMPLES
from rosterd.errors import ProxyError, TemplateError
from rosterd.haproxy_check import master_of
from rosterd.model import Desired
from rosterd.proxy.config_check import version_of_binary
from rosterd.proxy.config_text.proxies import Proxy, proxies_in
from rosterd.proxy.runtime_api.master import Version, version_of
from rosterd.proxy.start_forecast import competitors, lost_logs, start_problems
from rosterd.settings import ProxySettings, ServiceSettings
from rosterd.system.file_reader import FilesHang, read_within
from rosterd.system.resolver import followed_names

_CANNOT_START = "HAProxy cannot start here"

_NEWCOMER = replace(SAMPLES[0], name="sample-new", id=4, address=IPv4Address("192.0.2.4"))
"""It sorts before the samples, and so moves each of them to another position."""


class Review(NamedTuple):
    """The findings, each with its place in the template. `obstacles` are those with which HAProxy cannot start."""

    obstacles: Sequence[str] = ()
    warnings: Sequence[str] = ()


async def review(renderer: Renders, revision: ConfigRevision, *, is_strict: bool) -> Review:
    """Review the template. The shipped one is reviewed only for `sticky = "source"`, and with `is_strict`."""
    template, proxy = revision.template, revision.settings.proxy
    predicts_start = template.has_own_lines or is_strict
    if not predicts_start and all(each.sticky != "source" for each in revision.services):
        return Review()
    version = await version_of_binary(proxy.binary, proxy.validate_timeout_s)
    sampled = await renderer.desired(revision, sample_backends(revision))
    obstacles: list[Finding] = []
    warnings: list[Finding] = []
    try:
        if predicts_start:
            obstacles, warnings = read_within(partial(_of_machine, sampled.text, proxy, version_of(version)))
    except FilesHang as error:
        if is_strict:
            raise ProxyError(f"cannot tell whether HAProxy starts: its files were {error}") from error
    proxies = proxies_in(sampled.text)
    if template.has_own_lines:
        warnings += await _of_own_lines(renderer, revision, proxies, sampled, version)
    for section, service in _with_services(proxies, revision):
        warnings += moving_clients(section, service, version_of(version))
    return Review(_placed(obstacles, template), _placed(warnings, template))


def _placed(findings: Iterable[Finding], template: Template) -> list[str]:
    return [f"{place_of_line(each.line, template)}: {each.text}" for each in dict.fromkeys(findings)]


def _with_services(proxies: Iterable[Proxy], revision: ConfigRevision) -> Iterator[tuple[Proxy, ServiceSettings]]:
    for proxy in proxies:
        if proxy.head.has_servers and (service := revision.table.by_name.get(proxy.name)):
            yield proxy, service


def _of_machine(text: str, proxy: ProxySettings, version: Version) -> tuple[list[Finding], list[Finding]]:
    """Return the obstacles to a start, and the warnings."""
    lines, running = text.split("\n"), master_of(proxy).process_context()
    problems, warnings = start_problems(text, proxy, running, version), []
    for (number, words), port, who, is_sharing in competitors(text, proxy, running, version):
        if is_sharing:
            effect = f"{who} listens on port {port} too, and takes a share of the clients of `{words}`"
            warnings.append(Finding(f"{effect}: stop it once this balancer runs", lines[number - 1]))
        else:
            problems.append(((number, words), f"{who} has port {port}: stop it before this balancer starts"))
    warnings += (Finding(why, lines[number - 1]) for (number, _), why in lost_logs(text, proxy))
    obstacles = [Finding(f"{_CANNOT_START} with `{words}`: {why}", lines[at - 1]) for (at, words), why in problems]
    return obstacles, warnings


async def _of_own_lines(
    renderer: Renders, revision: ConfigRevision, proxies: Sequence[Proxy], sampled: Desired, version: str
) -> list[Finding]:
    findings, joined = [], sampled
    try:
        joined = await renderer.desired(revision, sample_backends(revision, (_NEWCOMER, *SAMPLES)))
    except TemplateError as error:
        findings.append(Finding(f"cannot be rendered with four servers: {error}"))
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
    for proxy, service in _with_services(proxies, revision):
        yield from unequal_weights(proxy, service)
        yield from missing_cookies(proxy)
        yield from cutting_drains(proxy, service)
        yield from second_writer(proxy)
        yield from differences(proxy, service, proxies)
        yield from fixed_choices(proxy)
    if sampled.contents and joined.contents:
        yield from overridden_description(sampled.contents)
        # Server lines that break a rule would pass for lines that depend on the servers.
        if settings.proxy.apply_mode == "runtime" and not revision.broken_rules:
            with_servers = [each for each in proxies if each.has_any_server]
            yield from join_reloads(sampled.contents, joined.contents, with_servers, version, settings.reload)
