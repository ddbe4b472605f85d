"""`rosterctl status`: the balancer's status, which also answers for the project's hosts, workers and databases."""

from __future__ import annotations

import contextlib
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace

import click

from rosterd_ctl.cluster.settings import localized
from rosterd_ctl.commands.passthrough import calls, verdict
from rosterd_ctl.commands.passthrough.verdict import Findings
from rosterd_ctl.console import print_message, printable
from rosterd_ctl.errors import CtlError
from rosterd_ctl.jobs import in_background
from rosterd_ctl.project.checkout import Targets
from rosterd_ctl.remote.engine import FAILURES, describe_error
from rosterd_ctl.remote.hosts import Host, find_balancer, members, reachable
from rosterd_ctl.remote.running import lock_name
from rosterd_ctl.state.drift import describe_partly_down, describe_retired, drift, is_down
from rosterd_ctl.state.survey import retired_on, returned_hosts, survey


def show(read_targets: Callable[[], Targets], arguments: Sequence[str]) -> int:
    if "--check" in arguments:
        return _check(read_targets, arguments)
    if "--json" in arguments:
        return _show_json(*_ask(read_targets(), arguments))
    return _show_text(*_ask(read_targets(), arguments, in_colour=sys.stdout.isatty()))


def _check(read_targets: Callable[[], Targets], arguments: Sequence[str]) -> int:
    """A monitoring system shows only the standard output, so every error becomes a verdict."""
    try:
        done, found = _ask(read_targets(), arguments)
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


def _ask(
    targets: Targets, arguments: Sequence[str], *, in_colour: bool = False
) -> tuple[subprocess.CompletedProcess[str], Findings]:
    with contextlib.ExitStack() as stack:
        hosts = reachable(targets.urls, stack)
        balancer = find_balancer(hosts)
        reached = {host.url for host in hosts}
        found = Findings(targets.name, [url or "this machine" for url in targets.urls if url not in reached])
        with in_background(lambda: calls.captured(balancer, ["status", *arguments], in_colour=in_colour)) as asked:
            try:
                if targets.name:
                    found = _with_project(found, hosts, targets.project, stack)
            except FAILURES as error:  # the balancer's status is of use without the survey
                found = replace(found, problems=[describe_error(error)], failure_code=_exit_code_of(error))
    done = asked.result()
    sys.stderr.write(localized(done.stderr))
    if found.is_being_released:
        print_message(f"note: {found.project} is being released")
    return done, found


def _with_project(found: Findings, hosts: Sequence[Host], project: str, stack: contextlib.ExitStack) -> Findings:
    seen = survey(hosts, project)
    running = {container.name for state in seen.states for container in state.neighbours if container.is_running}
    if lock_name(project) in running:
        return replace(found, is_being_released=True)
    problems = list(drift(seen.states, seen.history))
    if describe_partly_down() not in problems:  # otherwise `down` removes the retired containers
        hosts = [*hosts, *returned_hosts(hosts, project, seen.ledger, lambda urls: members(urls, stack))]
        problems += (
            describe_retired(container, host.name) for host, container in retired_on(hosts, project, seen.ledger)
        )
    return replace(found, problems=problems, is_down_where_seen=is_down(seen.states, seen.history))


def _exit_code_of(error: Exception) -> int:
    return error.exit_code if isinstance(error, CtlError) else 1
