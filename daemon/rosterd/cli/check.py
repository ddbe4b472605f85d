"""`rosterd check`: validates the settings and template on disk, and warns of what is valid but doubtful."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import click

from rosterd.admin.http.certificate import certificate_of
from rosterd.api.problems import OPEN_GOSSIP, SOON_S
from rosterd.api.status import day_of
from rosterd.certificates.admission import Admission, uncovered
from rosterd.certificates.changes import Wanted, covers
from rosterd.certificates.folder import NOTHING_FOUND
from rosterd.cli.dry_run import check_against_daemon, revision_of
from rosterd.cli.review import review
from rosterd.config.files import load_within
from rosterd.config.ignored_settings import ignored_settings
from rosterd.config.older_templates import outdated_lines
from rosterd.config.render_child import RenderChild
from rosterd.config.renderer import Renderer
from rosterd.config.review.server_lines import unequal_static_weights
from rosterd.config.review.sticky_clients import has_own_stickiness
from rosterd.config.review.unwatched import unwatched_parts
from rosterd.config.revision import ConfigRevision
from rosterd.config.rule_files import ignored_heads
from rosterd.config.samples import sample_backends
from rosterd.config.template_types import Loops
from rosterd.errors import (
    ProxyError,
    SerfError,
)
from rosterd.haproxy_check import check_texts
from rosterd.model import (
    Backend,
)
from rosterd.paths import override_files
from rosterd.policy.candidates import ambiguous_ports
from rosterd.proxy.config_text.proxies import proxies_in
from rosterd.proxy.config_text.state_file import reads_server_state
from rosterd.serf.rpc import gossip_encryption
from rosterd.services.routes import unintended_default
from rosterd.settings import Settings, doubtful_values, ignored_variables
from rosterd.settings.overridden_keys import overridden_keys
from rosterd.system import mounts
from rosterd.system.file_reader import FilesHang, read_within

AGENT_WITHIN_S = 1.0
"""How long `check` waits for the agent; without a response, it checks the files alone."""


def check(settings_file: Path | None, child: RenderChild, *, is_strict: bool = False) -> int:
    """Read settings and template, and let `haproxy -c` check the rendered text, without servers and with samples.

    With `is_strict`, it is an error too if HAProxy could not start here.
    """
    renderer = Renderer(child)
    loaded = load_within(settings_file)
    revision = asyncio.run(revision_of(loaded, settings_file, renderer))
    certificate_of(loaded.admin)
    if loaded.notify.is_on:
        from rosterd.cli.notify import checked_receivers  # noqa: PLC0415  without [notify], none of it is loaded

        # No error: upgrades depend on this command, and 0.8.0 has accepted these URLs.
        _warn(checked_receivers(loaded.notify).misread)
    certificates = asyncio.run(Admission().checked(loaded))
    sampled = revision.with_samples()
    samples = [sample_backends(sampled, ()), sample_backends(sampled)]
    texts = [asyncio.run(_text_of(renderer, sampled, backends)) for backends in samples]
    # An error ends the command, so these come first: one run shows all that a file needs.
    obstacles, warnings = asyncio.run(review(renderer, sampled, is_strict=is_strict))
    _warn((*obstacles, *warnings))
    revision.check_rules()
    check_against_daemon(revision)
    of_haproxy = check_texts(loaded.proxy, texts, revision.template.source, certificates.copies)
    with suppress(FilesHang):
        _warn(map(str, read_within(partial(overridden_keys, settings_file))))
    with suppress(FilesHang, OSError):
        _warn(read_within(partial(_stale_mounts, settings_file, loaded.proxy.template_file)))
    _warn(_settings_warnings(revision))
    _warn(certificate_warnings(loaded, certificates))
    _warn(_template_warnings(revision, texts[0]))
    _warn(of_haproxy)
    loops = Loops(frozenset(sampled.table.by_name), sampled.variables(samples[1]).services)
    if why := asyncio.run(renderer.separated(sampled, sampled.without_servers, loops)).obstacle:
        click.echo(f"note: each change renders the whole template, which is slow with thousands of servers: {why}")
    _note_unwatched(sampled, texts[1])
    if obstacles:
        click.echo("rosterd: HAProxy will not start until you remove the causes that are named first above", err=True)
        return ProxyError.exit_code if is_strict else 0
    click.echo(f"settings, template {loaded.proxy.template_file} and the configuration made from them are valid")
    return 0


def _warn(warnings: Iterable[str]) -> None:
    for warning in warnings:
        click.echo(f"rosterd: warning: {warning}", err=True)


def _note_unwatched(revision: ConfigRevision, text: str) -> None:
    proxy = revision.settings.proxy
    if proxy.watch_all or not revision.template.has_own_lines:
        return
    if parts := dict.fromkeys(unwatched_parts(proxies_in(text), revision.table.by_name, str(proxy.tls_dir))):
        click.echo(f"note: the status and the alerts do not watch {', '.join(parts)}: set watch_all = true in [proxy]")


def _stale_mounts(settings_file: Path | None, template_file: Path) -> list[str]:
    """Return a warning for each file whose edit the check has not seen."""
    edited = filter(None, (settings_file, *override_files(os.environ), template_file))
    return [
        f"{each.file} is mounted alone, and the host has replaced it, so this check has read the old file: "
        "restart the container, and mount the file's folder instead of the file"
        for each in mounts.MountedFiles().stale_among(edited, mounts.TABLE.read_bytes())
    ]


def _settings_warnings(revision: ConfigRevision) -> Iterator[str]:
    settings = revision.settings
    for variable in ignored_variables():
        yield f"{variable} is ignored: a container platform set it; it is not a setting"
    yield from ambiguous_ports(settings.services)
    yield from doubtful_values(settings.services, settings.proxy.last_server_grace_s)
    yield from unequal_static_weights(settings.services)
    yield from unintended_default(settings.services, settings.proxy.unrouted)
    yield from ignored_heads(settings)
    if not settings.policy.networks and asyncio.run(_gossip_is_open(settings)):
        yield OPEN_GOSSIP


def _template_warnings(revision: ConfigRevision, text: str) -> Iterator[str]:
    template, proxy = revision.template, revision.settings.proxy
    services = {each.name: each for each in revision.settings.trial_services}
    sections = (each for each in proxies_in(text) if each.name in services)
    sticky = {each.name for each in sections if has_own_stickiness(each, services[each.name])}
    yield from ignored_settings(template, revision.settings, sticky_sections=sticky)
    if template.may_ignore_lines:
        from rosterd.config.template_engine import ignored_lines  # noqa: PLC0415  most templates need no parser here

        yield from ignored_lines(template)
    yield from outdated_lines(template, revision.without_servers.default_service)
    if not reads_server_state(text, str(proxy.server_state_file)):
        yield (
            f"{proxy.template_file}: has a server-state-file or load-server-state-from-file line of its own, so "
            "a reload forgets which servers were down: remove the line, and rosterd adds what is needed"
        )


async def _text_of(renderer: Renderer, revision: ConfigRevision, backends: tuple[Backend, ...]) -> str:
    return (await renderer.desired(revision, backends)).text


async def _gossip_is_open(loaded: Settings) -> bool:
    """Return True if the agent reports that gossip is not encrypted; False if it does not respond in time."""
    try:
        async with asyncio.timeout(AGENT_WITHIN_S):
            encrypted = await gossip_encryption(loaded.serf.host_port, loaded.serf.plain_auth_key)
    except (SerfError, TimeoutError):
        return False
    return encrypted is False


def certificate_warnings(loaded: Settings, found: Wanted) -> tuple[str, ...]:
    """Return warnings about the certificates that were found."""
    if not loaded.tls.is_on:
        return ()
    files, key = found.files, f"tls.certificates {loaded.tls.certificates}"
    if not files and not loaded.tls.acme:
        return (f"{key}: {NOTHING_FOUND}",)
    soon = time.time() + SOON_S
    expiring = ((each.file, each.expires_at) for each in files if each.expires_at is not None)
    names = frozenset(name.lower() for each in files for name in each.names)
    return (
        *(f"{key}/{file}: the certificate expires on {day_of(at)}" for file, at in expiring if at < soon),
        *(warning for host in _hosts(loaded) if not covers(names, host) for warning in uncovered(host, loaded.acme)),
    )


def _hosts(loaded: Settings) -> Iterator[str]:
    return (host.lower() for service in loaded.services for host in (*service.hosts, *service.redirect_from))
