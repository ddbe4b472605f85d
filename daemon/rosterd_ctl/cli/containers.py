"""The commands that list a project's containers, and run something in one."""

# ruff: noqa: PLC0415  late imports: see the package's docstring

import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

import click

from rosterd_ctl.cli import declaration
from rosterd_ctl.cli.declaration import current_session
from rosterd_ctl.cli.options import Command
from rosterd_ctl.commands import needs
from rosterd_ctl.errors import Refused

if TYPE_CHECKING:
    from rosterd_ctl.commands.exec import Call

_COMMAND_IS_THE_REST: Final = {"allow_interspersed_args": False}


def _call_options(command: Command) -> Command:
    options = [
        click.option("-d", "--detach", is_flag=True, help="Leave the command running, and return"),
        click.option("-e", "--env", "variables", metavar="NAME[=VALUE]", multiple=True, help="Set a variable"),
        click.option("-u", "--user", metavar="USER", help="Run as this user"),
        click.option("-w", "--workdir", metavar="PATH", help="Run in this folder"),
        click.option("-T", "--no-tty", "--no-TTY", "no_tty", is_flag=True, help="Use pipes, also at a terminal"),
        click.option("-t", "--tty", is_flag=True, help="Refuse to run without a terminal"),
        click.option("-i", "--interactive", is_flag=True, expose_value=False, help="Pass the input on, as always"),
    ]
    for option in reversed(options):
        command = option(command)
    return command


def _checked(*, variables: Sequence[str], no_tty: bool, tty: bool, **others: Any) -> dict[str, Any]:  # noqa: ANN401
    """Return the arguments for `_call`. Raises Refused, which needs no login."""
    # A terminal changes line ends and mixes errors into the output, so `>dump.sql` must not get one.
    has_terminal = sys.stdin.isatty() and sys.stdout.isatty() and not no_tty
    if tty and not has_terminal:
        raise Refused("-t needs a terminal as input and as output: leave -t out")
    if any(not variable.partition("=")[0] for variable in variables):
        raise Refused("a variable after -e has no name: write NAME=VALUE, or NAME")
    return {"variables": variables, "has_terminal": has_terminal, **others}


def _call(*, service: str, command: Sequence[str], detach: bool, **settings: Any) -> Call:  # noqa: ANN401
    from rosterd_ctl.commands.exec import Call
    from rosterd_ctl.remote.execs import Settings

    if command and command[0] == "--":
        command = command[1:]
    return Call(service, command, Settings(**settings), is_detached=detach)


@declaration.command(needs.PS)
@click.argument("services", metavar="[SERVICE]...", nargs=-1)
@click.option("-a", "--all", is_flag=True, expose_value=False, help="List stopped containers too, as always")
@click.option("--json", "as_json", is_flag=True, help="Print JSON")
@click.option("--format", "form", type=click.Choice(["table", "json"]), help="Print a table, or JSON")
def ps(*, services: Sequence[str], as_json: bool, form: str | None) -> None:
    """List the project's containers on all hosts.

    The exit code is 1 if a host does not respond.
    """
    with current_session() as session:
        from rosterd_ctl.commands.ps import show_containers

        is_whole = show_containers(session, services, as_json=as_json or form == "json")
    if not is_whole:
        sys.exit(1)


@declaration.command(needs.EXEC, "exec", context_settings=_COMMAND_IS_THE_REST)
@click.argument("service")
@click.argument("command", nargs=-1, required=True)
@_call_options
@click.option("--privileged", "is_privileged", is_flag=True, help="Give the command extended privileges")
@click.option("--index", type=click.IntRange(1), metavar="N", help="Take the Nth running container of `ps SERVICE`")
def execute(*, index: int | None, **call: Any) -> None:  # noqa: ANN401
    """Run a command in a serving container.

    Options go before SERVICE. The exit code is the command's.
    """
    call = _checked(**call)
    with current_session() as session:
        from rosterd_ctl.commands import exec as exec_command

        sys.exit(exec_command.execute(session, _call(**call), index))


@declaration.command(needs.EXEC, context_settings=_COMMAND_IS_THE_REST)
@click.argument("service")
@click.argument("command", nargs=-1)
@_call_options
@click.option("--entrypoint", metavar="COMMAND", help="Replace the image's entrypoint")
@click.option("--rm", is_flag=True, expose_value=False, help="Remove the container at its end, as always")
@click.option("--no-deps", is_flag=True, expose_value=False, help="Start no other service, as always")
@click.option("--stop", is_flag=True, help="End the container of an earlier run, named in place of SERVICE")
def run(*, entrypoint: str | None, stop: bool, **call: Any) -> None:  # noqa: ANN401
    """Run a command in a new container of the kept release.

    The container gets no visitors. Options go before SERVICE. The exit code is the command's.
    """
    if stop:
        container = call.pop("service")
        if entrypoint is not None or any(call.values()):
            raise Refused("--stop takes only the name of a container: leave out the command and its options")
        with current_session() as session:
            from rosterd_ctl.commands import exec as exec_command

            exec_command.stop(session, container)
        return
    call = _checked(**call)
    with current_session() as session:
        from rosterd_ctl.commands import exec as exec_command

        sys.exit(exec_command.run(session, _call(**call), entrypoint))
