"""`rosterd check`: validates the settings and template on disk, and warns of what is valid but doubtful."""

import asyncio
import os
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any, NamedTuple

from rosterd.admin.http.certificate import certificate_of
from rosterd.api.problems import OPEN_GOSSIP, SOON_S
from rosterd.api.status import day_of
from rosterd.certificates.admission import Admission, uncovered
from rosterd.certificates.changes import Wanted, covers
from rosterd.certificates.folder import NOTHING_FOUND
from rosterd.cli.check_report import USUAL, Options, Report, check_accepted
from rosterd.cli.dry_run import check_against_daemon, revision_of
from rosterd.cli.new_harms import reviewed
from rosterd.compat import OldName
from rosterd.config.editing.files import load_within
from rosterd.config.editing.rule_files import ignored_heads
from rosterd.config.ignored_settings import ignored_settings
from rosterd.config.rendering.render_child import RenderChild
from rosterd.config.rendering.renderer import Renderer
from rosterd.config.review.binds import closed_check_port, contradicted_binds
from rosterd.config.review.finding import Finding, fact_and_remedy, of_sentences
from rosterd.config.review.kinds import Kind
from rosterd.config.review.sticky_clients import has_own_stickiness
from rosterd.config.revision import ConfigRevision
from rosterd.config.samples import sample_backends
from rosterd.config.templates.older_templates import outdated_lines
from rosterd.config.templates.template_types import Loops
from rosterd.errors import (
    SerfError,
)
from rosterd.haproxy_check import check_texts
from rosterd.model import (
    Backend,
)
from rosterd.paths import override_files
from rosterd.policy.candidates import ambiguous_ports
from rosterd.proxy.config_text.proxies import proxies_in
from rosterd.proxy.config_text.state_file import has_replaced_state_file
from rosterd.serf.rpc import gossip_encryption
from rosterd.settings import Settings, doubtful_values, ignored_variables
from rosterd.settings.load import overridden
from rosterd.settings.overridden_keys import overridden_keys
from rosterd.system import mounts
from rosterd.system.file_reader import FilesHang, read_within
from rosterd.system.keepalived import read_checked_endpoint

if TYPE_CHECKING:
    from rosterd.cli.stand_ins import StandIns

AGENT_WITHIN_S = 1.0
"""How long `check` waits for the agent; without a response, it checks the files alone."""


def check(settings_file: Path | None, child: RenderChild, options: Options = USUAL) -> int:
    """Print the findings and the verdict, and return the exit code. An error is raised, also after its JSON."""
    report = Report(options)
    template_file = None
    try:
        check_accepted(options.accepted)
        with _stand_ins(options) as stand_ins:
            loaded = load_within(settings_file, partial(_amended, options.template_file, stand_ins))
            template_file = loaded.proxy.template_file
            collect(loaded, settings_file, Renderer(child), report, stand_ins)
    except Exception as error:
        report.end_with_error(error, str(settings_file or "settings"), str(template_file or "template"))
        raise
    return report.end(template_file)


@contextmanager
def _stand_ins(options: Options) -> Iterator[StandIns | None]:
    if not options.lacks_secrets:
        yield None
        return
    from rosterd.cli.stand_ins import StandIns  # noqa: PLC0415  it loads the libraries of certificates

    with TemporaryDirectory(prefix="rosterd-stand-ins-") as folder:
        yield StandIns(Path(folder))


def _amended(template_file: Path | None, stand_ins: StandIns | None, content: Mapping[str, Any]) -> Mapping[str, Any]:
    if template_file is not None and isinstance(content.get("proxy", {}), dict):
        content = overridden(content, {"proxy": {"template_file": str(template_file.absolute())}})
    return stand_ins.in_settings(content) if stand_ins else content


class Checked(NamedTuple):
    revision: ConfigRevision
    text: str
    """What it renders without servers."""


def collect(
    loaded: Settings, settings_file: Path | None, renderer: Renderer, report: Report, stand_ins: StandIns | None = None
) -> Checked:
    """Read the template, and let `haproxy -c` check the rendered text, without servers and with samples."""
    revision = asyncio.run(revision_of(loaded, settings_file, renderer, lambda name: report.add([_deprecated(name)])))
    options = report.options
    certificate_of(loaded.admin)
    if loaded.notify.is_on:
        from rosterd.cli.notify import checked_receivers  # noqa: PLC0415  without [notify], none of it is loaded

        # No error: upgrades depend on this command, and 0.8.0 has accepted these URLs.
        report.add(of_sentences(Kind.MISREAD_RECEIVER, checked_receivers(loaded.notify).misread))
    certificates = asyncio.run(Admission().checked(loaded))
    sampled = revision.with_samples()
    samples = [sample_backends(sampled, ()), sample_backends(sampled)]
    texts = [asyncio.run(_text_of(renderer, sampled, backends)) for backends in samples]
    # An error ends the command, so these come first: one run shows all that a file needs.
    report.add(reviewed(renderer, revision, settings_file, options))
    revision.check_rules()
    check_against_daemon(revision)
    tried = texts
    if stand_ins:
        tried = [stand_ins.in_text(text, loaded.proxy) for text in texts]
        report.add(stand_ins.findings())
    of_haproxy = check_texts(loaded.proxy, tried, revision.template, certificates.copies)
    with suppress(FilesHang):
        keys = read_within(partial(overridden_keys, settings_file))
        report.add(of_sentences(Kind.OVERRIDDEN_SETTING, map(str, keys)))
    with suppress(FilesHang):
        if not options.is_for_init:
            report.add(
                closed_check_port(read_within(read_checked_endpoint), revision.listeners, revision.template.label)
            )
    with suppress(FilesHang, OSError):
        report.add(read_within(partial(_stale_mounts, settings_file, loaded.proxy.template_file)))
    report.add(_of_settings(revision.settings))
    report.add(contradicted_binds(loaded, revision.listeners))
    if not (stand_ins and stand_ins.replaces_certificates):
        report.add(_of_certificates(loaded, certificates))
    report.add(_of_template(revision, texts[0]))
    report.add(map(_of_haproxy, of_haproxy))
    report.add(_slow_render(renderer, sampled, samples[1]))
    return Checked(revision, texts[0])


def _deprecated(name: OldName) -> Finding:
    return Finding(Kind.DEPRECATED_NAME, f"{name.old} is deprecated", name.remedy, place=name.where)


def _of_haproxy(warning: str) -> Finding:
    return Finding(Kind.HAPROXY_WARNING, warning.rstrip("."), "correct that in the template", place="haproxy -c")


def _slow_render(renderer: Renderer, revision: ConfigRevision, samples: tuple[Backend, ...]) -> Iterator[Finding]:
    loops = Loops(frozenset(revision.table.by_name), revision.variables(samples).services)
    if why := asyncio.run(renderer.separated(revision, revision.without_servers, loops)).obstacle:
        fact = f"each change renders the whole template, which is slow with thousands of servers: {why}"
        remedy = "with so many, use a service's servers only in one plain loop"
        yield Finding(Kind.SLOW_RENDER, fact, remedy, place=revision.template.label)


def _stale_mounts(settings_file: Path | None, template_file: Path) -> list[Finding]:
    """Return a finding for each file whose edit the check has not seen."""
    edited = filter(None, (settings_file, *override_files(os.environ), template_file))
    cause = "is mounted alone, and the host has replaced it, so this check has read the old file"
    remedy = "restart the container, and mount the file's folder instead of the file"
    return [
        Finding(Kind.STALE_MOUNT, f"{each.file} {cause}", remedy, place=str(each.file))
        for each in mounts.MountedFiles().stale_among(edited, mounts.TABLE.read_bytes())
    ]


def _of_settings(settings: Settings) -> Iterator[Finding]:
    services = settings.services
    for variable in ignored_variables():
        fact = f"{variable} is ignored: a container platform set it; it is not a setting"
        yield Finding(Kind.IGNORED_VARIABLE, fact, "if you meant one, write ROSTERD_SECTION__KEY", place=variable)
    yield from of_sentences(Kind.AMBIGUOUS_PORT, ambiguous_ports(services))
    yield from of_sentences(Kind.DOUBTFUL_VALUE, doubtful_values(services, settings.proxy.last_server_grace_s))
    yield from of_sentences(Kind.MAINTENANCE_HEADERS, ignored_heads(settings))
    if not settings.policy.networks and asyncio.run(_gossip_is_open(settings)):
        yield Finding(Kind.OPEN_GOSSIP, *fact_and_remedy(OPEN_GOSSIP), place="policy.networks")


def _of_template(revision: ConfigRevision, text: str) -> Iterator[Finding]:
    template = revision.template
    proxy = revision.settings.proxy
    services = {each.name: each for each in revision.settings.trial_services}
    sections = (each for each in proxies_in(text) if each.name in services)
    sticky = {each.name for each in sections if has_own_stickiness(each, services[each.name])}
    yield from of_sentences(Kind.IGNORED_SETTING, ignored_settings(template, revision.settings, sticky_sections=sticky))
    if template.may_ignore_lines:
        from rosterd.config.templates.template_engine import ignored_lines  # noqa: PLC0415  most templates need no parser here

        yield from of_sentences(Kind.IGNORED_LINE, ignored_lines(template), usual_remedy="use one of these")
    outdated = outdated_lines(template, revision.without_servers.default_service)
    yield from of_sentences(Kind.OUTDATED_ROUTE_TEST, outdated)
    if has_replaced_state_file(text):
        yield Finding(
            Kind.OWN_STATE_FILE,
            "has a server-state-file of its own, which HAProxy never reads, even at a restart: rosterd puts its own "
            "file in that place",
            "remove the line, and any script that writes that file",
            place=str(proxy.template_file),
        )


async def _text_of(renderer: Renderer, revision: ConfigRevision, backends: tuple[Backend, ...]) -> str:
    return (await renderer.desired(revision, backends)).text


async def _gossip_is_open(loaded: Settings) -> bool:
    """Return True if the agent reports that gossip is not encrypted; False if it does not respond in time."""
    try:
        async with asyncio.timeout(AGENT_WITHIN_S):
            encrypted = await gossip_encryption(loaded.serf.host_port, loaded.serf.plain_auth_key)
    except SerfError, TimeoutError:
        return False
    return encrypted is False


def _of_certificates(loaded: Settings, found: Wanted) -> Iterator[Finding]:
    if not loaded.tls.is_on:
        return
    files = found.files
    key = f"tls.certificates {loaded.tls.certificates}"
    if not files and not loaded.tls.acme:
        yield Finding(Kind.MISSING_CERTIFICATE, *fact_and_remedy(NOTHING_FOUND), place=key)
        return
    for each in files:
        if each.expires_at is not None and each.expires_at < time.time() + SOON_S:
            fact = f"the certificate expires on {day_of(each.expires_at)}"
            yield Finding(Kind.EXPIRING_CERTIFICATE, fact, "renew it", place=f"{key}/{each.file}")
    names = frozenset(name.lower() for each in files for name in each.names)
    for host in (host for host in _hosts(loaded) if not covers(names, host)):
        for sentence in uncovered(host, loaded.acme):
            place, _, fact = sentence.partition(": ")
            yield Finding(Kind.MISSING_CERTIFICATE, fact, "a file in tls.certificates can cover it", place=place)


def _hosts(loaded: Settings) -> Iterator[str]:
    return (host.lower() for service in loaded.services for host in (*service.hosts, *service.redirect_from))
