"""`rosterctl status`: the balancer's status, which also answers for the project's hosts, workers and databases."""

import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain

import click

from rosterd_ctl.cluster.addresses import address_problems
from rosterd_ctl.cluster.settings import localized
from rosterd_ctl.commands.passthrough import calls, verdict
from rosterd_ctl.commands.passthrough.verdict import Findings
from rosterd_ctl.commands.session import Session
from rosterd_ctl.commands.shared_names import shared_name_warnings
from rosterd_ctl.commands.stored_files import describe_losses
from rosterd_ctl.console import print_message, printable
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.hints import rosterctl, rosterctl_on
from rosterd_ctl.jobs import in_background, in_parallel
from rosterd_ctl.remote.engine import FAILURES, describe_error
from rosterd_ctl.remote.hosts import BALANCER, Host
from rosterd_ctl.remote.running import HostState, lock_name
from rosterd_ctl.state.drift import describe_partly_down, describe_retired, drift, is_down, misplaced_data
from rosterd_ctl.state.survey import retired_on


def show(session: Session, arguments: Sequence[str]) -> int:
    """Print the status, and return its exit code."""
    if "--check" in arguments:
        return _check(session, arguments)
    ask = partial(calls.captured, arguments=["status", *arguments])
    if "--json" in arguments:
        return _show_json(*_read_status(session, ask))
    return _show_text(*_read_status(session, partial(ask, in_colour=sys.stdout.isatty())))


def _check(session: Session, arguments: Sequence[str]) -> int:
    """Print one line for a monitoring system."""
    try:
        done, found = _read_status(session, partial(_ask_verdict, arguments=arguments))
        line, exit_code = verdict.format_check(localized(done.stdout), done.returncode, found)
    except FAILURES as error:
        return print_failed_check(error)
    click.echo(printable(line))
    return exit_code


def _ask_verdict(balancer: Host, arguments: Sequence[str]) -> subprocess.CompletedProcess[str]:
    """Return the exit code of a balancer's check, with its headlines and first problems as the output."""
    others = [argument for argument in arguments if argument != "--check"]
    done = calls.captured(balancer, ["status", *others, "--unhealthy", "--json"])
    if check := verdict.check_in_json(done.stdout):
        return subprocess.CompletedProcess(done.args, *check, done.stderr)
    # A balancer whose daemon does not respond has no JSON.
    done = calls.captured(balancer, ["status", *arguments])
    done.stdout = verdict.text_of_check(done.stdout, done.returncode)
    return done


def print_failed_check(error: Exception) -> int:
    """Print an error as a verdict, and return its exit code. A monitoring system shows only the standard output."""
    exit_code = _exit_code_of(error)
    click.echo(printable(verdict.check_line(exit_code, describe_error(error))))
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
    for problem in found.all_problems:
        print_message(f"warning: {problem}")


def _read_status(
    session: Session, ask: Callable[[Host], subprocess.CompletedProcess[str]]
) -> tuple[subprocess.CompletedProcess[str], Findings]:
    """Return the balancer's status, and what the hosts show of the project at the same time."""
    is_surveyed = _is_given_by_options(session) and not any(host.settings for host in session.hosts)
    if is_surveyed:  # only the project's records lead to a balancer
        _survey(session)
        session.found.add_balancer()
    balancer = session.balancer
    found = Findings(_project_in_question(session), _unreachable(session))
    known = list(session.hosts)
    with (
        in_background(lambda: ask(balancer)) as asked,
        in_background(lambda: _address_problems(known)) as of_known,
    ):
        try:
            if found.project and not is_surveyed:
                _survey(session)
            added = [host for host in session.hosts if host not in known]
            found = replace(found, address_problems=[*of_known.result(), *_address_problems(added)])
            found = replace(found, balancer_problems=_other_balancers_problems(session))
            if found.project:
                found = _with_project(found, session)
        except FAILURES as error:  # the balancer's status is of use without the survey
            found = replace(found, problems=[describe_error(error)], failure_code=_exit_code_of(error))
    done = asked.result()
    sys.stderr.write(localized(done.stderr))
    if found.is_being_released:
        print_message(f"note: {found.project} is being released")
    return done, found


def _address_problems(hosts: Sequence[Host]) -> list[str]:
    return list(chain(*in_parallel(address_problems, hosts)))


def _other_balancers_problems(session: Session) -> list[str]:
    """Return a line for each further balancer that is worse off than the one whose status is shown."""
    others = [host for host in session.hosts if host.settings and host is not session.balancer]
    if not others:
        return []
    (shown_code, _), *checks = in_parallel(_check_balancer, [session.balancer, *others])
    problems = []
    for host, (exit_code, text) in zip(others, checks, strict=True):
        if exit_code > shown_code:
            problems.append(f"the balancer on {host.name}: {text}")
    return problems


def _check_balancer(host: Host) -> tuple[int, str]:
    """Return the exit code of a balancer's `status --check`, and its verdict with a remedy."""
    container = host.engine.container(BALANCER)
    if not container or not container["State"]["Running"]:
        return verdict.CRITICAL, f"it does not run: {rosterctl('setup')} starts it"
    done = _ask_verdict(host, ["--check"])
    text = verdict.check_line(done.returncode, localized(done.stdout)) if done.stdout else "it has printed no status"
    return done.returncode, f"{text}: see {rosterctl_on(host.url, 'status')}"


def _is_given_by_options(session: Session) -> bool:
    """Return whether -p and --on stand in for the project's Compose file."""
    selection = session.chosen.selection
    return bool(selection.name and selection.hosts)


def _project_in_question(session: Session) -> str:
    """Return the project that the verdict covers. With --on and no -p, the status is about that balancer alone."""
    selection = session.chosen.selection
    return selection.name if selection.hosts else session.chosen.targets.name


def _survey(session: Session) -> None:
    """Read the project on its hosts. Raises Refused if there is no such project."""
    seen = session.survey()
    chosen = session.chosen
    if _is_given_by_options(session):
        session.found.add_placed()  # in place of the hosts of the Compose file
    is_known = seen.history.releases or seen.containers or _is_locked(session.project, seen.states)
    if is_known or not chosen.selection.name:
        return
    unknown = f"there is no project {session.project} on {', '.join(host.name for host in session.hosts)}"
    if chosen.selection.hosts or not chosen.checkout.has_project:
        raise Refused(f"{unknown}: check the name after -p, and the host")
    print_message(f"warning: {unknown}")  # in its own folder, a project may be waiting for its first deploy


def _with_project(found: Findings, session: Session) -> Findings:
    """Return the findings with what the last survey shows."""
    seen = session.seen
    found = replace(found, unreachable=_unreachable(session))
    if _is_locked(session.project, seen.states):
        return replace(found, is_being_released=True)
    problems = [*_differences(session), *shared_name_warnings(session)]
    if describe_partly_down() not in problems:  # otherwise `down` removes the retired containers
        hosts = [*session.hosts, *session.found.find_returned()]
        for host, container in retired_on(hosts, session.project, seen.ledger):
            problems.append(describe_retired(container, host.name))
    return replace(found, problems=problems, is_down_where_seen=is_down(seen.states, seen.history))


def _differences(session: Session) -> Iterator[str]:
    """Yield the drift, with what each removal that it advises would delete."""
    seen = session.seen
    removals = misplaced_data(seen.states)
    for difference in drift(seen.states, seen.history):
        yield ". ".join([difference, *describe_losses(session, removals.get(difference, ()))])


def _unreachable(session: Session) -> list[str]:
    return [url or "this machine" for url in session.found.unreached]


def _is_locked(project: str, states: Sequence[HostState]) -> bool:
    neighbours = (container for state in states for container in state.neighbours)
    return any(container.name == lock_name(project) and container.is_running for container in neighbours)


def _exit_code_of(error: Exception) -> int:
    return error.exit_code if isinstance(error, CtlError) else 1
