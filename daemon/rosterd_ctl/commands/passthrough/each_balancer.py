"""The commands that every balancer carries out: each has its own HAProxy, its own files and its own messages."""

from collections.abc import Sequence

import click

from rosterd_ctl.cluster.settings import localized
from rosterd_ctl.commands.passthrough import calls
from rosterd_ctl.commands.session import Session
from rosterd_ctl.console import print_message
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.remote.hosts import Host

FAILED = 1
TOO_OLD = 7


def run(session: Session, arguments: Sequence[str]) -> int:
    """Return the highest exit code. A host that does not respond may have a balancer, so it counts as a failure."""
    _ = session.balancer  # it says what to do if none runs
    exit_codes = [_run_on(host, arguments) for host in session.hosts if host.settings]
    for url in session.found.unreached:
        print_message(f"{url} does not respond: if it has a balancer, the command has not run there")
        exit_codes.append(FAILED)
    return max(exit_codes)


def _run_on(balancer: Host, arguments: Sequence[str]) -> int:
    done = calls.captured(balancer, arguments)
    if "No such command" in done.stderr:
        print_message(f"{balancer.name}: its balancer is too old for this command: {rosterctl('setup')} upgrades it")
        return TOO_OLD
    for line in localized(done.stdout).splitlines():
        click.echo(f"{balancer.name}: {line}")
    for line in localized(done.stderr).splitlines():
        print_message(f"{balancer.name}: {line.removeprefix('rosterd: ')}")
    return done.returncode
