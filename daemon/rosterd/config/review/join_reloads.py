"""Finds what makes a join or a leave reload HAProxy, and says what such a reload does to open sessions."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import partial

from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.escaping import first_few
from rosterd.model import ParsedConfig
from rosterd.proxy.config_text.add_server import loses_reuse, obstacles
from rosterd.proxy.config_text.parser import frame_changes
from rosterd.proxy.config_text.proxies import Proxy
from rosterd.settings import ReloadSettings
from rosterd_node.shared.server_keywords import keywords_of

MAX_NAMES = 5

_reloads = partial(Finding, Kind.JOIN_RELOADS)
"""Causes and effect are of one kind, so that an operator accepts them together."""


def join_reloads(
    before: ParsedConfig, after: ParsedConfig, proxies: Sequence[Proxy], version: str, reload: ReloadSettings
) -> Iterator[Finding]:
    """Yield a finding for each cause, and then one for the effect. Between the configurations, a server has joined."""
    causes: defaultdict[str, list[str]] = defaultdict(list)
    without_reuse = []
    for service, server in sorted(after.options.keys() - before.options.keys()):
        found = obstacles(after, service, server, version)
        for obstacle in found:
            causes[obstacle].append(service)
        if not found and loses_reuse(after, service, server, version):
            without_reuse.append(service)
    if without_reuse:
        yield Finding(
            Kind.NO_CONNECTION_REUSE,
            "until the next reload, this HAProxy opens a connection for each HTTP/2 or FastCGI request to a member "
            f"that joins {_some(without_reuse)}",
            'use HAProxy 2.8 or newer, or set proxy.apply_mode = "reload"',
        )
    remedy = "change that in the template, or accept the reloads"
    findings = [
        _reloads(f"each join of {_some(names)} reloads HAProxy: {cause}", remedy) for cause, names in causes.items()
    ]
    findings += _resolved_servers(after)
    if reload.on_text != "warn":
        findings += _dependent_lines(before, after)
    if findings:
        yield from findings
        yield _effect(after, proxies, reload)


def _resolved_servers(config: ParsedConfig) -> Iterator[Finding]:
    services = {service for (service, _), options in config.options.items() if "resolvers" in keywords_of(options)}
    if services:
        cause = "it cannot delete a server whose line has `resolvers`"
        remedy = "a member has an address, so write that option only on the lines that have a host name"
        yield _reloads(f"a leave of {_some(sorted(services))} can reload HAProxy: {cause}", remedy)


def _dependent_lines(before: ParsedConfig, after: ParsedConfig) -> Iterator[Finding]:
    added = {change.section: change.line for change in frame_changes(before, after) if change.is_added}
    services = {service for service, _ in after.options.keys() - before.options.keys()}
    for section, line in added.items():
        keyword = line.partition(" ")[0]
        text = f"each join reloads HAProxy: a `{keyword}` line of {section} depends on which servers there are"
        remedy = "use what HAProxy looks up at run time, such as `nbsrv` or a map, or accept the reloads"
        if keyword == "server" and section.partition(" ")[2] in services:
            text += ", and a drain does not reach it"
            remedy = "give that line a service of its own, with the same `match`"
        elif keyword == "server" and section.startswith(("backend", "listen")):
            remedy = "make this section a service too, with the same `match`"
        yield _reloads(text, remedy, line)
    for service, backups in after.backups.items():
        if sum((service, name) in after.options for name in backups.rest) > 1:
            cause = "only a reload puts a `backup` server before another one"
            yield _reloads(
                f"a join of {service} can reload HAProxy: {cause}", "if their order matters, accept the reloads"
            )
    changed = {key[0] for key, options in before.options.items() if after.options.get(key, options) != options}
    if changed:
        yield _reloads(
            f"a join of {_some(sorted(changed))} can reload HAProxy: it changes the options of other servers",
            "let each line depend on its own server alone, or accept the reloads",
        )


def _effect(config: ParsedConfig, proxies: Sequence[Proxy], reload: ReloadSettings) -> Finding:
    sessions = "WebSockets and long requests"
    if tcp := [each.name for each in proxies if each.head.has_servers and not each.is_http]:
        sessions = f"the TCP sessions of {_some(tcp)}"
    limits = [line for section, line in config.frame if section == "global" and line.startswith("hard-stop-after ")]
    if limits:
        return _reloads(
            f"after each such reload, `{limits[-1]}` cuts the sessions of all backends that are still open, "
            f"such as {sessions}",
            "choose a time that they do not outlast",
            limits[-1],
        )
    at_limit = "further joins wait" if reload.on_worker_limit == "wait" else "the oldest is ended with its sessions"
    return _reloads(
        f"without `hard-stop-after`, each such reload leaves an old worker for open sessions, such as {sessions}. "
        f"With {reload.max_old_workers} old workers, {at_limit}",
        "see reload.max_old_workers and reload.on_worker_limit",
    )


def _some(names: Sequence[str]) -> str:
    return first_few(names, MAX_NAMES)
