"""`rosterd render` and `plan`: try the settings and template on disk, without changing anything.

Each returns its exit code. `child` is the render process, which the caller closes. The coroutines of `render` and
`plan` return only that code: `asyncio.run` formats its task's result, which takes a third of a second for ten
thousand servers.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from difflib import unified_diff
from functools import partial
from ipaddress import ip_address
from itertools import product
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

import click

from rosterd.admin.client import asked
from rosterd.api.members import MAX_FILE_BYTES, records_in, records_of
from rosterd.api.status import dry_run_answer
from rosterd.certificates.admission import Admission
from rosterd.certificates.automatic import name_in
from rosterd.certificates.changes import Copies, CopyChange, changes_of_haproxy, file_of
from rosterd.certificates.keeper import loaded_certificates, read_copies
from rosterd.compat import OldName
from rosterd.config.editing.files import Sources, load_within, template_within
from rosterd.config.editing.harmful_edits import harm_to_services
from rosterd.config.editing.last_good import check_state_dir
from rosterd.config.editing.rule_files import with_rule_files
from rosterd.config.rendering.render_child import RenderChild
from rosterd.config.rendering.renderer import Renderer
from rosterd.config.revision import ConfigRevision, is_of_revision
from rosterd.config.templates.template import Template
from rosterd.errors import (
    ConfigFileError,
    ConfigRefused,
    MembersFileError,
    ProxyBinaryError,
    RosterdError,
    SettingsError,
)
from rosterd.members.known_balancers import KnownBalancers, updated, with_absent
from rosterd.members.table import BALANCER_ROLE, EMPTY, Table, advance, inherit
from rosterd.model import (
    Address,
    AdminState,
    Backend,
    Balancer,
    Balancers,
    Desired,
    Entry,
    Member,
    MemberRecord,
    Quarantined,
    Reason,
    ReasonKind,
    Reload,
    Running,
    RunningServer,
    Runtime,
    Server,
    ServerKey,
    Status,
    member_of,
    members_of,
)
from rosterd.model.plan import Planned
from rosterd.paths import DEFAULT_CERTIFICATE
from rosterd.policy import Decision, PolicyInput, ServersByBackend, answers_in, decide, inherited_lines
from rosterd.policy.away import away_lines, with_away
from rosterd.policy.candidates import Ports
from rosterd.policy.hold import ENABLED, OVERDUE
from rosterd.policy.inputs import with_nodes
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.config_text.host_map import hosts_in
from rosterd.proxy.config_text.node_comments import nodes_in
from rosterd.proxy.runtime_api.actions import shown_lines_of
from rosterd.proxy.runtime_api.responses import read_address
from rosterd.proxy.runtime_api.worker import OBSERVE_WITH_SESSIONS
from rosterd.proxy.socket import HAProxySocket, observe
from rosterd.reconcile.checks import unauthorized_checks
from rosterd.reconcile.decide.catalog import declared_once
from rosterd.reconcile.decide.claims_file import ClaimsFile
from rosterd.reconcile.observe.sticky_use import StickyUse
from rosterd.reconcile.plan.diff import PlanningContext
from rosterd.reconcile.plan.planner import PlannerInput, next_plan
from rosterd.reconcile.plan.running_config import find_config, template_servers_of
from rosterd.reconcile.state.drain_deadline import DrainDeadline
from rosterd.reconcile.state.zeroed import Zeroed
from rosterd.services.declared.blocks import DeclaredService
from rosterd.services.declared.claims import Claims
from rosterd.services.liveness import only_connecting
from rosterd.services.route_map import steered_entries
from rosterd.services.routes import Route
from rosterd.services.steering import Steering
from rosterd.services.table import withholding
from rosterd.settings import ServiceSettings, Settings
from rosterd.system.file_reader import FilesHang, read_within
from rosterd.system.files import label_of, not_utf8, opened, read_all
from rosterd.system.network import read_addresses
from rosterd.weights.effective import Facts, weigh

if TYPE_CHECKING:
    from rosterd.api import schema
    from rosterd.api.schema import DryRun

_NO_STATUS: Final = cast("schema.Status", {})
"""The status without a daemon. Fields are read with `get`, since an upgrade runs `plan` beside a daemon of any age."""


def _warn_of_old_name(name: OldName) -> None:
    click.echo(f"rosterd: warning: {name}", err=True)


async def revision_of(
    loaded: Settings,
    settings_file: Path | None,
    renderer: Renderer,
    warn: Callable[[OldName], None] = _warn_of_old_name,
) -> ConfigRevision:
    """Combine settings with the template that they name, and warn of old names in both.

    Raises:
        TemplateError: the template cannot be read or rendered.
        StateDirUnreadable: the daemon would not start with the state directory.
    """
    sources = Sources(settings_file, loaded.proxy.template_file)
    text = template_within(sources)
    with suppress(FilesHang):
        for name in read_within(partial(sources.old_names, text)):
            warn(name)
        read_within(partial(check_state_dir, loaded.proxy.state_dir))
    return await renderer.revision(with_rule_files(loaded), text.template())


async def certificate_changes(loaded: Settings, socket: HAProxySocket) -> Mapping[str, CopyChange]:
    """Return what the running HAProxy lacks of the certificates, by the names of their files. Raises `ProxyError`."""
    if not loaded.tls.is_on:
        return {}
    running = await loaded_certificates(socket, loaded.proxy.tls_dir)
    if DEFAULT_CERTIFICATE not in running:
        return {}  # it has no HTTPS yet: the reload that begins it brings all of them
    copies: Copies = {}
    with suppress(PermissionError):  # only rosterd's group may read them; they count where a file has a mistake
        copies = read_copies(loaded.proxy.tls_dir)
    copies = (await Admission().survey(loaded.tls, copies)).copies
    changes = changes_of_haproxy(copies, running, ())
    files = {file_of(path): change for path, change in changes.items() if path != DEFAULT_CERTIFICATE}
    return {file: change for file, change in files.items() if not (loaded.tls.acme and name_in(file))}


def with_shares(
    desired: Desired,
    running: Running,
    revision: ConfigRevision,
    entries: Mapping[str, Entry],
    status: schema.Status,
) -> Desired:
    """Return the desired state with effective weights; `status` is that of the daemon, empty without one.

    Only the daemon knows the past. So where slow start, ejection or panic mode may be at work, a server keeps the
    weight that it has unless the settings give it another one, and ignored checks stay ignored.
    """
    own = status.get("agent", {}).get("address")
    here = (
        each.subject
        for each in entries.values()
        if isinstance(each.subject, Member) and each.subject.role == BALANCER_ROLE
    )
    tags = next((each.tags for each in here if str(each.address) == own), {})
    shown = {each["name"]: each for each in status.get("services", ())}
    backends = list[Backend]()
    forced = set[ServerKey]()
    for service, plain in zip(revision.weighted, desired.backends, strict=True):
        found = running.backends.get(service.name, {})
        row = shown.get(service.name)
        zone = row.get("zone") if row else None
        order = tuple(map(tuple, zone.get("priorities", ()))) if zone else ()
        facts = Facts(
            service,
            plain,
            entries,
            found,
            zone=tags.get(service.prefer or "", ""),
            zone_order=order,
            in_file=revision.facts[service.name],
            ports=revision.ports,
        )
        backend = weigh(facts, None, 0.0).backend if service.is_adjusted else plain
        if service.slow_start_s or service.error_limit or (row and row.get("checks_ignored")):
            known = {server["name"]: server for server in row["servers"]} if row else {}
            backend = backend.with_servers(dict(_as_they_run(plain, found, known)), ())
        backends.append(backend)
        if service.panic_ratio:
            ignored = (name for name, seen in found.items() if seen.check_off and seen.up)
            forced.update((service.name, name) for name in ignored if name in plain.by_name)
    return desired.with_shares(tuple(backends), frozenset(forced))


def _as_they_run(
    backend: Backend, running: Mapping[str, RunningServer], known: Mapping[str, schema.Server]
) -> Iterator[tuple[str, Server]]:
    """Yield the undrained servers whose configured weight is unchanged, with their running weight."""
    for server in backend.servers:
        seen = running.get(server.name)
        row = known.get(server.name)
        if seen is None or row is None:
            continue
        if 0 < server.weight == row["weight"] and (seen.weight > 0 or row.get("weight_reason")):
            yield server.name, server.with_weight(seen.weight)


_NOW = 0.0
"""The time of every observation: a command sees one moment only."""


def render(settings_file: Path | None, members_file: str | None, child: RenderChild) -> int:
    """Print the configuration for the members of the daemon, or of a file."""
    return asyncio.run(_render(settings_file, members_file, Renderer(child)))


async def _render(settings_file: Path | None, members_file: str | None, renderer: Renderer) -> int:
    now = await present(settings_file, members_file, renderer)
    desired = await renderer.desired(now.revision, with_away(now.backends, now.away))
    click.echo(desired.text.encode("utf-8", "surrogateescape"), nl=False)
    return 0


class Present(NamedTuple):
    """The files on disk with the present servers, and the status of the daemon that has named the members."""

    revision: ConfigRevision
    backends: tuple[Backend, ...]
    status: schema.Status
    away: Mapping[ServerKey, Server]


async def present(settings_file: Path | None, members_file: str | None, renderer: Renderer) -> Present:
    """Decide on the servers for the members of the daemon, or of a file."""
    loaded = load_within(settings_file)
    answers = _asked(loaded, members_file)
    revision = await revision_of(loaded, settings_file, renderer)
    table, view, status = _members(revision, members_file, answers)
    revision = _with_declared(_beside_others(revision, table, status), table, view, remembers=members_file is None)
    revision = _with_connect_checks(_with_rollbacks(revision, status), status)
    backends, away = _decided(revision, table, view, status)
    return Present(revision, backends, status, away)


def plan(
    settings_file: Path | None, members_file: str | None, show: Callable[[DryRun], None], child: RenderChild
) -> int:
    """Compare the state that the files describe with the state that HAProxy runs; return 1 if they differ.

    `next_plan` makes the plan, as in the daemon; only the sources of its values differ.
    """
    return asyncio.run(_plan(settings_file, members_file, show, Renderer(child)))


async def _plan(
    settings_file: Path | None, members_file: str | None, show: Callable[[DryRun], None], renderer: Renderer
) -> int:
    loaded = await Admission().at_start(load_within(settings_file))
    answers = _asked(loaded, members_file)
    revision = await revision_of(loaded, settings_file, renderer)
    revision.check_rules()
    table, view, status = _members(revision, members_file, answers)
    revision = _with_declared(_beside_others(revision, table, status), table, view, remembers=True)
    revision = _with_connect_checks(_with_rollbacks(revision, status), status)
    _refuse_harm(revision, table, status)
    _warn_of_removed_services(revision, status)
    socket = HAProxySocket(loaded.proxy.runtime_socket, loaded.proxy.socket_timeout_s)
    running = await observe(socket, OBSERVE_WITH_SESSIONS)
    if not view.served:
        view = replace(view, served=inherited_lines(running, revision.services, revision.template_servers))
        view = replace(view, manual_states=_manual_states(view.served))
    zeroed = Zeroed.among(view.served, running)
    running = zeroed.marked(running)
    view = replace(view, answering=answers_in(running), zeroed=frozenset(zeroed.weights))
    revision = revision.steered(_steering(revision, running, status))
    backends = with_away(*_decided(revision, table, view, status))
    desired = await renderer.desired(revision, revision.steering.applied_to(backends))
    desired = with_shares(desired, running, revision, table.entries, status)
    sticky_in_use = await StickyUse().in_use(socket, desired, _NOW)
    situation = replace(_situation(revision, desired, running, status), sticky_in_use=sticky_in_use)
    planned = _planned(situation, status)
    refused = await _refusal(loaded, desired, revision.template) if isinstance(planned.plan, Reload) else ""
    is_known = situation.running_config.contents is not None
    diff = unified_diff(
        situation.running_config.text.splitlines(), desired.text.splitlines(), "running", "new", lineterm=""
    )
    certificates = await certificate_changes(loaded, socket)
    diff = diff if is_known and isinstance(planned.plan, Reload) else iter(())
    answer = dry_run_answer(planned, refused, diff, certificates)
    show(answer)
    return 0 if answer["action"] == "nothing" else 1


def check_against_daemon(revision: ConfigRevision) -> None:
    """Raise `SettingsError` if a running daemon would reject these settings because of its members."""
    try:
        members, status = _received(_asked(revision.settings, None))
        records = records_in(members, revision.settings.admin.listen, lambda *_: None)
    except RosterdError:  # without a daemon, only the files are checked
        return
    _refuse_harm(revision, _table(EMPTY, records, revision.settings), status)


def _refuse_harm(revision: ConfigRevision, table: Table, status: schema.Status) -> None:
    applied = filter(None, map(_applied_service, status.get("services", ())))
    if harm := harm_to_services(Ports(applied), revision, table):
        raise SettingsError((harm,))


def _applied_service(row: schema.Service) -> ServiceSettings | None:
    """Return as much of a service as decides about its members' servers; None if it has only static ones."""
    routing: Mapping[str, Any] = row.get("routing") or {}  # an older daemon lacks some keys
    if "port" not in routing or not routing["match"]:
        return None
    keys: dict[str, Any] = {"name": row["name"], "match": routing["match"], "port": routing["port"]}
    if row.get("source") != "declared":
        return ServiceSettings(**keys)
    pairs = product(routing["hosts"] or [""], routing["paths"] or [""])
    return DeclaredService(**keys, block=0, routes=tuple(Route(host, path.rstrip("/")) for host, path in pairs))


def _beside_others(revision: ConfigRevision, table: Table, status: schema.Status) -> ConfigRevision:
    """Return the revision with the balancers of the table; a file of members does not say which one is this."""
    closed = frozenset(each["name"] for each in status.get("services", ()) if each.get("maintenance"))
    return revision.beside(_balancers(table, status)).closing(closed)


def _balancers(table: Table, status: schema.Status) -> Balancers:
    """Return the balancers of the table. Only a daemon whose template names them knows those that have left."""
    address = status.get("agent", {}).get("address")
    here = [table.entries[name] for name in table.alive_at.get(ip_address(address), ())] if address else []
    found = updated(KnownBalancers(), table.entries.values(), table, next(iter(here), None)).for_template()
    kept = status.get("kept_balancers")
    if kept is None:
        return found
    return with_absent(found, (Balancer(each["name"], ip_address(each["address"]), is_alive=False) for each in kept))


def _with_declared(revision: ConfigRevision, table: Table, view: PolicyInput, *, remembers: bool) -> ConfigRevision:
    """Return the revision with the services that members declare; with `remembers`, as the daemon has granted them."""
    claims: Claims = {}
    if remembers and revision.settings.declared:
        file = ClaimsFile(revision.settings.proxy.state_dir)
        try:
            claims = file.read(_NOW)
        except (OSError, ValueError) as error:
            click.echo(f"rosterd: warning: {file.path}: {error}; declared routes go by name", err=True)
    revision = declared_once(revision, table, view.served, claims)
    _warn_of_left_out((name, each.text) for each in revision.table.errors for name in each.members)
    return revision


def _with_rollbacks(revision: ConfigRevision, status: schema.Status) -> ConfigRevision:
    """Return the revision without traffic for the canaries that the daemon withholds it from."""
    withheld = set()
    for row in status.get("services", ()):
        rollback = row.get("rollback")
        routing = row.get("routing")
        if rollback and routing and not routing["canary_percent"]:
            withheld.add((row["name"], rollback["percent"]))
    canaries = (each for each in revision.table.services if each.canary_rollback)
    names = {each.name for each in canaries if (each.name, each.canary_percent) in withheld}
    return revision.with_services(withholding(revision.table, names))


def _with_connect_checks(revision: ConfigRevision, status: schema.Status) -> ConfigRevision:
    """Return the revision with the checks that the daemon has replaced because they got 401."""
    proxy = revision.settings.proxy
    if status is _NO_STATUS or proxy.check_after_401 != "connect":
        return revision
    file = unauthorized_checks.stored_in(proxy.state_dir)
    try:
        return revision.with_services(only_connecting(revision.table, file.read() or ()))
    except (OSError, ValueError) as error:
        click.echo(f"rosterd: warning: {file.path}: {error}; checks are shown as the settings have them", err=True)
        return revision


def _warn_of_removed_services(revision: ConfigRevision, status: schema.Status) -> None:
    """Warn of each service that the daemon serves and that the settings file no longer has."""
    kept = revision.table.by_name
    for service in status.get("services", []):
        if service["name"] not in kept:
            servers = len(service["servers"])
            click.echo(f"rosterd: warning: service {service['name']} would be removed, servers: {servers}", err=True)


def _steering(revision: ConfigRevision, running: Running, status: schema.Status) -> Steering:
    """Return what the daemon has set for deploys and watches, which an edit leaves as it is."""
    aside = {}
    for service in status.get("services", ()):
        for row in (row for row in service["servers"] if row.get("weight_reason") == "deploy"):
            seen = running.backends.get(service["name"], {}).get(row["name"])
            is_in_maintenance = seen is not None and seen.state is AdminState.MAINT
            aside[service["name"], row["name"]] = AdminState.MAINT if is_in_maintenance else AdminState.DRAIN
    return Steering(aside, tuple(steered_entries(hosts_in(_installed_text(revision)))))


def _installed_text(revision: ConfigRevision) -> str:
    proxy = revision.settings.proxy
    return _text_or_none(ConfigFile(proxy.config_file, proxy.state_dir).read) or ""


def _situation(revision: ConfigRevision, desired: Desired, running: Running, status: schema.Status) -> PlannerInput:
    """Return the planner's input, completed by the daemon's status (empty without a daemon) and the files on disk."""
    proxy = revision.settings.proxy
    file = ConfigFile(proxy.config_file, proxy.state_dir)
    texts = [_text_or_none(file.read_good), _text_or_none(file.read)]
    departed = {
        (service["name"], row["name"]): _NOW - row["leaving_for_s"]
        for service in status.get("services", [])
        for row in service["leaving"]
    }
    wanted = status.get("generations", {}).get("desired")
    left = status.get("plan", {}).get("left", []) if wanted and wanted["structure"] == desired.structure else []
    return PlannerInput(
        desired=desired,
        settings=revision.settings,
        cookies=revision.cookies,
        facts=revision.facts,
        running=running,
        running_config=find_config(texts, running, template_servers_of(desired, running, revision)),
        context=PlanningContext(_NOW, DrainDeadline.of(revision), departed),
        on_trial=running.structure != "" and not is_of_revision(desired.structure, running.structure),
        left=frozenset(Reason(ReasonKind(row["kind"]), row["detail"]) for row in left),
    )


def _planned(situation: PlannerInput, status: schema.Status) -> Planned:
    """Return the plan, in which actions that the daemon's HAProxy has already rejected count as rejected."""
    errors = {tuple(row["commands"]): row["error"] for row in status.get("refused", [])}
    planned = next_plan(situation)
    actions = planned.plan.actions if isinstance(planned.plan, Runtime | Reload) else ()
    refused = {action: errors[lines] for action in actions if (lines := shown_lines_of(action)) in errors}
    return next_plan(replace(situation, context=replace(situation.context, refused=refused))) if refused else planned


async def _refusal(loaded: Settings, desired: Desired, template: Template) -> str:
    """Return HAProxy's error about the text; empty if the text is valid."""
    from rosterd.haproxy_check import check_text  # noqa: PLC0415  most plans need no reload

    try:
        await check_text(loaded.proxy, desired.text, template)
    except (ConfigRefused, ProxyBinaryError) as error:
        return str(error)
    return ""


def _text_or_none(read: Callable[[], str | None]) -> str | None:
    """Return a text on disk; None if there is none, or if this user may not read it."""
    try:
        return read()
    except ConfigFileError:
        return None


Answer = Callable[[], Mapping[str, Any]]
"""Waits for a response of the daemon."""


def _asked(loaded: Settings, members_file: str | None) -> tuple[Answer, ...]:
    """Ask the daemon for its members and its status, unless a file has the members.

    It responds while the template is rendered.
    """
    paths = ("/v1/members", "/v1/status") if members_file is None else ()
    return tuple(asked(loaded.admin, path) for path in paths)


def _received(answers: tuple[Answer, ...]) -> tuple[Mapping[str, Any], schema.Status]:
    """Wait for the members, which `records_in` validates, and for the status."""
    members, status = (wait() for wait in answers)
    return members, cast("schema.Status", status)


def _members(
    revision: ConfigRevision, file: str | None, answers: tuple[Answer, ...]
) -> tuple[Table, PolicyInput, schema.Status]:
    """Return the members and the view of a file, or of the running daemon together with its status."""
    skipped: dict[str, str] = {}
    if file is None:
        answer, now = _received(answers)
        lines = _served_lines(now)
        # A member that serves with an incomplete row (inherited, unseen, quarantined) is kept, as in the daemon.
        known = inherit({name for servers in lines.values() for name in servers}, _NOW)
        damped_until = {member_of(row["server"]): _NOW + row["for_s"] for row in now.get("damped", [])}
        own = revision.listens_at(_addresses(now["agent"].get("address")))
        records = records_in(answer, revision.settings.admin.listen, skipped.__setitem__)
        _warn_of_left_out(each for each in skipped.items() if each[0] not in known.entries)
        table = _table(known, records, revision.settings)
        overridden = bool(now.get("guard_overridden"))
        view = replace(_view(lines), damped_until=damped_until, own=own, guard_overridden=overridden)
        view = replace(view, strictly_damped_until=damped_until)  # the status lacks a member that was admitted anyway
        view = replace(view, away=dict(_away_lines(now, table)), enabled=dict.fromkeys(_enabled(now), _NOW))
        return table, view, now
    records = records_of(_read_members(file), label_of(file), skipped.__setitem__)
    _warn_of_left_out(skipped.items())
    table = _table(EMPTY, records, revision.settings)
    return table, _view({}), _NO_STATUS


def _read_members(file: str) -> str:
    try:
        with opened(file) as stream:
            return read_all(stream, MAX_FILE_BYTES)
    except OSError as error:
        raise MembersFileError(f"{label_of(file)}: cannot be read: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise MembersFileError(f"{label_of(file)}: {not_utf8(error)}") from error


def _addresses(of_agent: str | None) -> frozenset[Address]:
    """Return the addresses of this machine, determined as in the daemon."""
    found = frozenset([ip_address(of_agent)]) if of_agent else frozenset()
    with contextlib.suppress(OSError):  # the daemon logs this error
        found |= read_addresses()
    return found


def _table(known: Table, records: tuple[MemberRecord, ...], settings: Settings) -> Table:
    table, _ = advance(known, records, _NOW, served=known.entries.keys(), services=settings.services)
    return table


def _served_lines(answer: schema.Status) -> ServersByBackend:
    return {
        service["name"]: {
            row["name"]: Server(
                name=row["name"],
                id=row["id"],
                address=read_address(row["address"]),
                port=row["port"],
                weight=row["weight"],
                state=AdminState(row["state"]),
            )
            for row in service["servers"]
        }
        for service in answer["services"]
    }


def _away_lines(status: schema.Status, table: Table) -> Iterator[tuple[ServerKey, Server]]:
    """Yield the lines that the daemon keeps for members that are away with a manual state."""
    for note in status.get("manual_notes", ()):
        if row := note.get("in_haproxy"):
            name = note["server"]
            entry = table.entry_of(note["server"])
            tags = entry.subject.tags if entry and isinstance(entry.subject, Member) else {}
            node_tag = "" if note["node"] == member_of(name) else note["node"]
            line = Server(
                name=name,
                id=row["id"],
                address=read_address(note["address"]),
                port=row["port"],
                weight=row["weight"],
                state=AdminState(row["state"]),
                tags=tags,
                node_tag=node_tag,
            )
            yield (note["service"], name), line


def _enabled(status: schema.Status) -> Iterator[ServerKey]:
    """Yield the servers that the daemon holds like those of failed members, although theirs may have left."""
    for service in status["services"]:
        held = (row for row in service["servers"] if row.get("kept") in (ENABLED, OVERDUE))
        yield from ((service["name"], row["name"]) for row in held)


def _view(lines: ServersByBackend) -> PolicyInput:
    return PolicyInput(served=lines, answering={}, health_score=0, manual_states=_manual_states(lines))


def _manual_states(lines: ServersByBackend) -> Mapping[ServerKey, AdminState]:
    return {
        (service, name): server.state
        for service, servers in lines.items()
        for name, server in servers.items()
        if server.is_by_hand
    }


def _decided(
    revision: ConfigRevision, table: Table, view: PolicyInput, status: schema.Status
) -> tuple[tuple[Backend, ...], Mapping[ServerKey, Server]]:
    """Return the backends, and the lines of away servers beside them."""
    services = revision.table
    own = revision.template_servers
    tracked = revision.tracked_services
    if status is not _NO_STATUS and revision.template.uses_nodes:
        view = replace(view, served=with_nodes(view.served, nodes_in(_installed_text(revision))))
    view = replace(view, template_servers=own, tracked_services=tracked, refused=services.barred)
    view = replace(view, filled_in_order=revision.filled_in_order)
    decision = decide(table, services.services, view, revision.settings.policy, _NOW)
    told = {name for error in services.errors for name in error.members}
    _warn_of_left_out(each for each in _left_out(table, decision, is_of_file=not status) if each[0] not in told)
    before = [Backend(each["name"], (), each.get("check_interval_factor", 1)) for each in status.get("services", ())]
    away = away_lines(decision, table, revision.ports, view)
    paced = revision.paced(with_away(decision.backends, away), before)
    pairs = zip(decision.backends, paced, strict=True)
    return tuple(each.with_factor(whole.check_interval_factor) for each, whole in pairs), away


def _left_out(table: Table, decision: Decision, *, is_of_file: bool) -> Iterator[tuple[str, str]]:
    """Yield the members that lack a server, each with the reason."""
    excluded = [each for each in decision.exclusions if each.name not in decision.lines[each.service]]
    yield from ((each.name, f"in {each.service}: {each.reason}") for each in excluded)
    known = members_of({each.name for each in excluded}.union(*decision.lines.values()))
    for name, entry in table.entries.items():
        if name in known:
            continue
        if isinstance(entry.subject, Quarantined):
            yield name, entry.subject.reason
        elif not is_of_file:
            continue  # a running cluster remembers members that are gone, and may have some for other purposes
        elif entry.status is not Status.ALIVE:
            yield name, f"status is {entry.status.value}"
        elif isinstance(entry.subject, Member) and entry.subject.role != BALANCER_ROLE:
            yield name, f"no service matches the tags (role={entry.subject.role or ''}); see services.match"


def _warn_of_left_out(members: Iterable[tuple[str, str]]) -> None:
    by_reason: dict[str, list[str]] = {}
    for name, reason in members:
        by_reason.setdefault(reason, []).append(name)
    for reason, names in by_reason.items():
        click.echo(f"rosterd: warning: left out ({reason}): {', '.join(names)}", err=True)
