"""Reviews a custom template for `rosterd check`: renders the samples, looks at this machine, and collects findings."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from ipaddress import IPv4Address

from rosterd.config.renderer import Renders
from rosterd.config.review.join_reloads import join_reloads
from rosterd.config.review.overridden_lines import overridden_description, overridden_json_log
from rosterd.config.review.proxies import Finding, proxies_in
from rosterd.config.review.repeated_writes import repeated_writes
from rosterd.config.review.server_lines import (
    fixed_choices,
    missing_checks,
    missing_cookies,
    second_writer,
    unequal_weights,
)
from rosterd.config.revision import ConfigRevision
from rosterd.config.template_rules import place_of_line
from rosterd.config.template_variables import SAMPLES, in_each_service
from rosterd.errors import TemplateError
from rosterd.haproxy_check import master_of
from rosterd.model import Desired
from rosterd.proxy.config_check import version_of_binary
from rosterd.proxy.runtime_api.master import version_of
from rosterd.proxy.start_forecast import lost_logs, start_problems
from rosterd.settings import ProxySettings
from rosterd.system.file_reader import FilesHang, read_within

CANNOT_START = "HAProxy cannot start here"

_NEWCOMER = replace(SAMPLES[0], name="sample-new", id=4, address=IPv4Address("192.0.2.4"))
"""It sorts before the samples, and so moves each of them to another position."""


async def review(renderer: Renders, revision: ConfigRevision) -> list[str]:
    """Return the warnings, each with its place in the template."""
    proxy = revision.settings.proxy
    version = await version_of_binary(proxy.binary, proxy.validate_timeout_s)
    sampled = joined = await renderer.desired(revision, in_each_service(revision.services, SAMPLES))
    findings: list[Finding] = []
    try:
        joined = await renderer.desired(revision, in_each_service(revision.services, (_NEWCOMER, *SAMPLES)))
    except TemplateError as error:
        findings.append(Finding(f"cannot be rendered with four servers: {error}"))
    with suppress(FilesHang):
        findings += read_within(lambda: list(_of_machine(sampled.text, proxy, version)))
    findings += _of_text(revision, sampled, joined, version)
    return [f"{place_of_line(each.line, revision.template)}: {each.text}" for each in dict.fromkeys(findings)]


def _of_machine(text: str, proxy: ProxySettings, version: str) -> Iterator[Finding]:
    lines, running = text.split("\n"), master_of(proxy).process_context()
    for (number, words), why in start_problems(text, proxy, running, version_of(version)):
        yield Finding(f"{CANNOT_START} with `{words}`: {why}", lines[number - 1])
    for (number, _), why in lost_logs(text, proxy):
        yield Finding(why, lines[number - 1])


def _of_text(revision: ConfigRevision, sampled: Desired, joined: Desired, version: str) -> Iterator[Finding]:
    settings, proxies = revision.settings, proxies_in(sampled.text)
    yield from repeated_writes(proxies, meant={each.name for each in revision.services if each.retry_on == "all"})
    for proxy in proxies:
        yield from overridden_json_log(proxy)
        if proxy.head.has_servers and (service := revision.table.by_name.get(proxy.name)):
            yield from unequal_weights(proxy, service)
            yield from missing_cookies(proxy)
            yield from second_writer(proxy)
            yield from missing_checks(proxy)
            yield from fixed_choices(proxy)
    if sampled.contents and joined.contents:
        yield from overridden_description(sampled.contents)
        # Server lines that break a rule would pass for lines that depend on the servers.
        if settings.proxy.apply_mode == "runtime" and not revision.broken_rules:
            yield from join_reloads(sampled.contents, joined.contents, proxies, version, settings.reload)
