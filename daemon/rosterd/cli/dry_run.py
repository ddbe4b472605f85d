"""The commands that render settings and template as they are on disk with the present members: `render` and `plan`.

The commands read the files and query the daemon and HAProxy as any other client; the daemon runs none of this. Each
returns its exit code. `child` is the process that renders, which the caller closes.

Each command is one call of `asyncio.run`, which returns only a number: Python formats the result of that call, in order
to drop the text, and for ten thousand servers that takes a third of a second.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from difflib import unified_diff
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Any

import typer

from rosterd.admin.client import asked
from rosterd.api.member_records import MAX_FILE_BYTES, records_in, records_of
from rosterd.api.plan import dry_run_answer
from rosterd.certificates.admission import Admission
from rosterd.cli.certificate_check import certificate_changes
from rosterd.cli.dry_run_shares import with_shares
from rosterd.cli.rendering import blueprint_of
from rosterd.config.blueprint import Blueprint, is_of_blueprint
from rosterd.config.files import load_within
from rosterd.config.render_child import RenderChild
from rosterd.config.renderer import Renderer
from rosterd.errors import (
    ConfigFileError,
    ConfigRefused,
    MembersFileError,
    ProxyBinaryError,
    RosterdError,
    SettingsError,
)
from rosterd.members.balancers import ROLE
from rosterd.members.table import EMPTY, Table, advance, inherit
from rosterd.model import (
    Address,
    AdminState,
    Backend,
    Desired,
    Member,
    MemberRecord,
    Quarantined,
    Reason,
    ReasonKind,
    Reload,
    Running,
    Runtime,
    Server,
    ServerKey,
    Status,
)
from rosterd.policy import Decision, Lines, View, answers_in, decide, inherited_lines
from rosterd.policy.check_pace import paced
from rosterd.policy.ports import Ports, moved_servers
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.runtime_api.actions import lines_of
from rosterd.proxy.runtime_api.answer_text import read_address
from rosterd.proxy.runtime_api.replies import OBSERVE_WITH_SESSIONS
from rosterd.proxy.socket import HAProxySocket
from rosterd.proxy.worker import observe
from rosterd.reconcile.planning.next_plan import Planned, Situation, next_plan
from rosterd.reconcile.planning.running_text import template_servers_of, text_on_disk
from rosterd.reconcile.planning.runtime_step import Means
from rosterd.settings import ServiceSettings, Settings
from rosterd.system.bounded_input import label_of, opened, read_all
from rosterd.system.interfaces import read_addresses

if TYPE_CHECKING:  # the command loads little
    from rosterd.api.schema import DryRun

_NOW = 0.0
"""The time of every observation: a command sees one moment only."""


def render(settings_file: Path | None, members_file: str | None, child: RenderChild) -> int:
    """Print the configuration for the members of the daemon, or of a file."""
    return asyncio.run(_render(settings_file, members_file, Renderer(child)))


async def _render(settings_file: Path | None, members_file: str | None, renderer: Renderer) -> int:
    loaded = load_within(settings_file)
    answers = _asked(loaded, members_file)
    blueprint = await blueprint_of(loaded, settings_file, renderer)
    table, view, status = _members(blueprint, members_file, answers)
    blueprint = _beside_others(blueprint, table, status)
    desired = await renderer.desired(blueprint, _decided(blueprint, table, view, status))
    typer.echo(desired.text, nl=False)
    return 0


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
    blueprint = await blueprint_of(loaded, settings_file, renderer)
    blueprint.check_rules()
    table, view, status = _members(blueprint, members_file, answers)
    blueprint = _beside_others(blueprint, table, status)
    _refuse_moved_servers(blueprint, table, status)
    _warn_of_removed_services(loaded, status)
    socket = HAProxySocket(loaded.proxy.runtime_socket, loaded.proxy.socket_timeout_s)
    running = await observe(socket, OBSERVE_WITH_SESSIONS)
    if not view.served:
        view = replace(view, served=inherited_lines(running, loaded.services, blueprint.template_servers))
        view = replace(view, by_hand=_manual_states(view.served))
    view = replace(view, answering=answers_in(running))
    desired = await renderer.desired(blueprint, _decided(blueprint, table, view, status))
    desired = with_shares(desired, running, loaded.services, table.entries, status)
    situation = _situation(blueprint, desired, running, status)
    planned = _planned(situation, status)
    refused = await _refusal(loaded, desired, blueprint.template.source) if isinstance(planned.plan, Reload) else ""
    is_known = situation.text.contents is not None
    diff = unified_diff(situation.text.text.splitlines(), desired.text.splitlines(), "running", "new", lineterm="")
    certificates = await certificate_changes(loaded, socket)
    diff = diff if is_known and isinstance(planned.plan, Reload) else iter(())
    answer = dry_run_answer(planned, refused, diff, certificates)
    show(answer)
    return 0 if answer["action"] == "nothing" else 1


def check_against_daemon(blueprint: Blueprint) -> None:
    """Raise `SettingsError` if a running daemon would reject these settings because of its members."""
    try:
        members, status = (wait() for wait in _asked(blueprint.settings, None))
        records = records_in(members, blueprint.settings.admin.listen, lambda *_: None)
    except RosterdError:  # without a daemon, only the files are checked
        return
    _refuse_moved_servers(blueprint, _table(EMPTY, records, blueprint.settings), status)


def _refuse_moved_servers(blueprint: Blueprint, table: Table, status: Mapping[str, Any]) -> None:
    routes = {each["name"]: each.get("routing") or {} for each in status.get("services", ())}
    applied = (
        ServiceSettings(name=name, match=routing["match"], port=routing["port"])
        for name, routing in routes.items()
        if "port" in routing
    )
    if moved := moved_servers(Ports(applied), blueprint.ports, table.members()):
        raise SettingsError((moved,))


def _beside_others(blueprint: Blueprint, table: Table, status: Mapping[str, Any]) -> Blueprint:
    """Return the blueprint with the balancers of the table; a file of members does not say which one is this."""
    own = status.get("agent", {}).get("address")
    return blueprint.beside(table, ip_address(own) if own else None)


def _warn_of_removed_services(loaded: Settings, status: Mapping[str, Any]) -> None:
    """Warn of each service that the daemon serves and that the settings file no longer has."""
    kept = {service.name for service in loaded.services}
    for service in status.get("services", []):
        if service["name"] not in kept:
            servers = len(service["servers"])
            typer.echo(f"rosterd: warning: service {service['name']} is taken away, servers: {servers}", err=True)


def _situation(blueprint: Blueprint, desired: Desired, running: Running, status: Mapping[str, Any]) -> Situation:
    """Return the planner's input, completed by the daemon's status (empty without a daemon) and the files on disk."""
    proxy = blueprint.settings.proxy
    file = ConfigFile(proxy.config_file, proxy.state_dir)
    texts = [_text_or_none(file.read_good), _text_or_none(file.read)]
    departed = {
        (service["name"], row["name"]): _NOW - row["leaving_for_s"]
        for service in status.get("services", [])
        for row in service["leaving"]
    }
    wanted = (status.get("generations", {}).get("desired") or {}).get("structure")
    left = status.get("plan", {}).get("left", []) if wanted == desired.structure else []
    return Situation(
        desired=desired,
        settings=blueprint.settings,
        running=running,
        text=text_on_disk(texts, running, template_servers_of(desired, running, blueprint)),
        seen=Means(_NOW, departed=departed),
        on_trial=running.structure != "" and not is_of_blueprint(desired.structure, running.structure),
        left=frozenset(Reason(ReasonKind(row["kind"]), row["detail"]) for row in left),
    )


def _planned(situation: Situation, status: Mapping[str, Any]) -> Planned:
    """Return the plan, in which actions that the daemon's HAProxy has already rejected count as rejected."""
    errors = {tuple(row["commands"]): row["error"] for row in status.get("refused", [])}
    planned = next_plan(situation)
    actions = planned.plan.actions if isinstance(planned.plan, Runtime | Reload) else ()
    refused = {action: errors[lines] for action in actions if (lines := tuple(lines_of(action))) in errors}
    return next_plan(replace(situation, seen=replace(situation.seen, refused=refused))) if refused else planned


async def _refusal(loaded: Settings, desired: Desired, template: str) -> str:
    """Return HAProxy's error about the text; empty if the text is valid."""
    from rosterd.reconcile.haproxy_check import check_text  # noqa: PLC0415  most plans need no reload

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
"""Waits for an answer of the daemon."""


def _asked(loaded: Settings, members_file: str | None) -> tuple[Answer, ...]:
    """Ask the daemon for its members and its status, unless a file has the members.

    It answers while the template is rendered.
    """
    paths = ("/v1/members", "/v1/status") if members_file is None else ()
    return tuple(asked(loaded.admin, path) for path in paths)


def _members(
    blueprint: Blueprint, file: str | None, answers: tuple[Answer, ...]
) -> tuple[Table, View, Mapping[str, Any]]:
    """Return the members and the view of a file, or of the running daemon together with its status."""
    template_servers, tracked = blueprint.template_servers, blueprint.tracked_services
    skipped: dict[str, str] = {}
    if file is None:
        answer, now = (wait() for wait in answers)
        lines = _served_lines(now)
        # A member that serves with an incomplete row (inherited, unseen, quarantined) is kept, as in the daemon.
        known = inherit({name for servers in lines.values() for name in servers}, _NOW)
        damped_until = {row["server"]: _NOW + row["for_s"] for row in now.get("damped", [])}
        own = blueprint.listens_at(_addresses(now["agent"].get("address")))
        records = records_in(answer, blueprint.settings.admin.listen, skipped.__setitem__)
        _warn_of_left_out(each for each in skipped.items() if each[0] not in known.entries)
        table = _table(known, records, blueprint.settings)
        overridden = bool(now.get("guard_overridden"))
        view = replace(_view(lines), damped_until=damped_until, own=own, guard_overridden=overridden)
        return table, replace(view, template_servers=template_servers, tracked_services=tracked), now
    records = records_of(_read_members(file), label_of(file), skipped.__setitem__)
    _warn_of_left_out(skipped.items())
    table = _table(EMPTY, records, blueprint.settings)
    return table, replace(_view({}), template_servers=template_servers, tracked_services=tracked), {}


def _read_members(file: str) -> str:
    try:
        with opened(file) as stream:
            return read_all(stream, MAX_FILE_BYTES)
    except OSError as error:
        raise MembersFileError(f"{label_of(file)}: cannot be read: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise MembersFileError(f"{label_of(file)}: is not UTF-8 (byte {error.start}): save it as UTF-8") from error


def _addresses(of_agent: str | None) -> frozenset[Address]:
    """Return the addresses of this machine, determined as in the daemon."""
    found = frozenset([ip_address(of_agent)]) if of_agent else frozenset()
    with contextlib.suppress(OSError):  # the daemon logs this error
        found |= read_addresses()
    return found


def _table(known: Table, records: tuple[MemberRecord, ...], settings: Settings) -> Table:
    table, _ = advance(known, records, _NOW, served=known.entries.keys(), services=settings.services)
    return table


def _served_lines(answer: Mapping[str, Any]) -> Lines:
    return {
        service["name"]: {
            row["name"]: Server(
                row["name"],
                row["id"],
                read_address(row["address"]),
                row["port"],
                row["weight"],
                AdminState(row["state"]),
            )
            for row in service["servers"]
        }
        for service in answer["services"]
    }


def _view(lines: Lines) -> View:
    return View(served=lines, answering={}, health_score=0, by_hand=_manual_states(lines))


def _manual_states(lines: Lines) -> Mapping[ServerKey, AdminState]:
    return {
        (service, name): server.state
        for service, servers in lines.items()
        for name, server in servers.items()
        if server.is_by_hand
    }


def _decided(blueprint: Blueprint, table: Table, view: View, status: Mapping[str, Any]) -> tuple[Backend, ...]:
    settings = blueprint.settings
    decision = decide(table, settings.services, view, settings.policy, _NOW)
    _warn_of_left_out(_left_out(table, decision, is_of_file=not status))
    before = [Backend(each["name"], (), each.get("check_interval_factor", 1)) for each in status.get("services", ())]
    return paced(decision.backends, settings, blueprint.tracked_services, before)


def _left_out(table: Table, decision: Decision, *, is_of_file: bool) -> Iterator[tuple[str, str]]:
    """Yield the members that lack a server, each with the reason."""
    reasons = [
        *((each.name, f"in {each.service}: {each.reason}") for each in decision.barred),
        *((each.name, f"in {each.service}: {each.by} has the same address and port") for each in decision.displaced),
        *(
            (name, f"{each.service} has its {each.max_servers} servers; raise services.max_servers")
            for each in decision.full
            for name in each.left_out
        ),
    ]
    yield from reasons
    known = {name for name, _ in reasons}.union(*decision.lines.values())
    damped = {each.name for each in decision.damped}
    for name, entry in table.entries.items():
        if name in known:
            continue
        if isinstance(entry.subject, Quarantined):
            yield name, entry.subject.reason
        elif name in damped:
            yield name, "damped for flapping"
        elif not is_of_file:
            continue  # a running cluster remembers members that are gone, and may have some for other purposes
        elif entry.status is not Status.ALIVE:
            yield name, f"status is {entry.status.value}"
        elif isinstance(entry.subject, Member) and entry.subject.role != ROLE:
            yield name, f"no service matches the tags (role={entry.subject.role or ''}); see services.match"


def _warn_of_left_out(members: Iterable[tuple[str, str]]) -> None:
    by_reason: dict[str, list[str]] = {}
    for name, reason in members:
        by_reason.setdefault(reason, []).append(name)
    for reason, names in by_reason.items():
        typer.echo(f"rosterd: warning: left out ({reason}): {', '.join(names)}", err=True)
