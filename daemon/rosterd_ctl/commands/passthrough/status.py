"""`rosterctl status`: the balancer's status, which also answers for the project's hosts, workers and databases."""

from __future__ import annotations

import contextlib
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

import click

from rosterd_ctl.cluster.settings import localized
from rosterd_ctl.commands.needs import Connects, Needs, Reads
from rosterd_ctl.commands.passthrough import calls, verdict
from rosterd_ctl.commands.passthrough.verdict import Findings
from rosterd_ctl.commands.session import Session
from rosterd_ctl.console import print_message, printable
from rosterd_ctl.errors import CtlError
from rosterd_ctl.jobs import in_background
from rosterd_ctl.remote.engine import FAILURES, describe_error
from rosterd_ctl.remote.running import HostState, lock_name
from rosterd_ctl.state.drift import describe_partly_down, describe_retired, drift, is_down
from rosterd_ctl.state.survey import retired_on

NEEDS: Final = Needs(reads=Reads.TARGETS, connects=Connects.ANY, on_replaces_all_hosts=True, accepts_empty_name=True)

OpenSession = Callable[[], contextlib.AbstractContextManager[Session]]


def show(open_session: OpenSession, arguments: Sequence[str]) -> int:
    """Print the status, and return its exit code. It opens the session itself, since --check reports its errors."""
    if "--check" in arguments:
        return _check(open_session, arguments)
    with open_session() as session:
        if "--json" in arguments:
            return _show_json(*_read_status(session, arguments))
        return _show_text(*_read_status(session, arguments, in_colour=sys.stdout.isatty()))


def _check(open_session: OpenSession, arguments: Sequence[str]) -> int:
    """Print one line. A monitoring system shows only the standard output, so every error becomes a verdict."""
    try:
        with open_session() as session:
            done, found = _read_status(session, arguments)
        line, exit_code = verdict.format_check(localized(done.stdout), done.returncode, found)
    except FAILURES as error:
        exit_code = _exit_code_of(error)
        line = verdict.check_line(exit_code, describe_error(error))
    click.echo(printable(line))
    return exit_code


def _show_json(done: subprocess.CompletedProcess[str], found: Findings) -> int:
    _warn_of(found)
    try:
        click.echo(verdict.as_json(done.stdout, done.returncode, found))
    except ValueError:
        if not done.returncode:
            raise CtlError("the balancer's status has not arrived whole: run this again") from None
    return found.exit_code(done.returncode)


def _show_text(done: subprocess.CompletedProcess[str], found: Findings) -> int:
    first, _, rest = localized(done.stdout).partition("\n")
    if headline := verdict.headline(first, found):
        click.echo(headline)
    _warn_of(found)
    click.echo(rest, nl=False)
    return found.exit_code(done.returncode)


def _warn_of(found: Findings) -> None:
    for problem in found.problems:
        print_message(f"warning: {problem}")


def _read_status(
    session: Session, arguments: Sequence[str], *, in_colour: bool = False
) -> tuple[subprocess.CompletedProcess[str], Findings]:
    """Return the balancer's status, and what the hosts show of the project at the same time."""
    balancer = session.balancer
    found = Findings(_project_in_question(session), [url or "this machine" for url in session.found.unreached])
    with in_background(lambda: calls.captured(balancer, ["status", *arguments], in_colour=in_colour)) as asked:
        try:
            if found.project:
                found = _with_project(found, session)
        except FAILURES as error:  # the balancer's status is of use without the survey
            found = replace(found, problems=[describe_error(error)], failure_code=_exit_code_of(error))
    done = asked.result()
    sys.stderr.write(localized(done.stderr))
    if found.is_being_released:
        print_message(f"note: {found.project} is being released")
    return done, found


def _project_in_question(session: Session) -> str:
    """Return the project that the verdict covers. With --on, the status is about that balancer alone."""
    return "" if session.chosen.selection.hosts else session.chosen.targets.name


def _with_project(found: Findings, session: Session) -> Findings:
    seen = session.survey()
    if _is_locked(session.project, seen.states):
        return replace(found, is_being_released=True)
    problems = list(drift(seen.states, seen.history))
    if describe_partly_down() not in problems:  # otherwise `down` removes the retired containers
        hosts = [*session.hosts, *session.found.find_returned()]
        for host, container in retired_on(hosts, session.project, seen.ledger):
            problems.append(describe_retired(container, host.name))
    return replace(found, problems=problems, is_down_where_seen=is_down(seen.states, seen.history))


def _is_locked(project: str, states: Sequence[HostState]) -> bool:
    neighbours = (container for state in states for container in state.neighbours)
    return any(container.name == lock_name(project) and container.is_running for container in neighbours)


def _exit_code_of(error: Exception) -> int:
    return error.exit_code if isinstance(error, CtlError) else 1
