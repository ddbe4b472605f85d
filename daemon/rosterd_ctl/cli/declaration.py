"""How a command is declared, and how it gets its session."""

# ruff: noqa: PLC0415  late imports: see the package's docstring

import contextlib
import importlib
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

import click

from rosterd_ctl import log
from rosterd_ctl.cli.options import Command, chosen_project, has_empty_name, project_options
from rosterd_ctl.commands.needs import Connects, Needs

if TYPE_CHECKING:
    from rosterd_ctl.checks.kinds import Check
    from rosterd_ctl.commands.session import Session
    from rosterd_node.shared.deploy_protocol import Judging


class DeclaredCommand(click.Command):
    """A command that says what it needs of the session."""

    def __init__(self, *arguments: Any, needs: Needs, **settings: Any) -> None:  # noqa: ANN401  those of click
        super().__init__(*arguments, **settings)
        self.needs = needs


def command(
    needs: Needs,
    name: str | None = None,
    *,
    file_flags: Sequence[str] = ("-f", "--file"),
    **settings: Any,  # noqa: ANN401  those of click
) -> Callable[[Command], DeclaredCommand]:
    """Declare a command, and give it the common options."""
    return click.command(name, DeclaredCommand, needs=needs, params=project_options(*file_flags), **settings)


@contextlib.contextmanager
def current_session(
    *,
    needs: Needs | None = None,
    yes: bool = False,
    dry_run: bool = False,
    confirmed_name: str | None = None,
    judging: Judging | None = None,
    accepted: Sequence[Check] = (),
) -> Iterator[Session]:
    """Yield the session that the running command has declared. `needs` are for an option that means another one.

    A thread loads the session's modules, while this one waits for Compose and for the logins, and so keeps Ctrl-C.
    It imports nothing meanwhile: two threads that import the same library can block each other.
    """
    from rosterd_ctl.commands.project import choose_project
    from rosterd_ctl.jobs import in_background
    from rosterd_ctl.remote.logins import Logins

    running = click.get_current_context().command
    if not isinstance(running, DeclaredCommand):
        raise TypeError(f"the command {running.name} declares no needs")
    needs = needs or running.needs
    selection = chosen_project()
    with contextlib.ExitStack() as stack:
        logins = Logins(stack)
        with in_background(_load_session):
            chosen = choose_project(str(running.name), needs, selection, has_empty_name=has_empty_name())
            if needs.logs_in_early:
                logins.open(chosen.named_urls(needs), needs_all=needs.connects is Connects.ALL)

        from rosterd_ctl.commands.session import Options, open_session
        from rosterd_node.shared.deploy_protocol import Judging

        options = Options(yes, dry_run, confirmed_name, judging or Judging(), accepted)
        yield stack.enter_context(open_session(needs, chosen, options, logins))


def _load_session() -> None:
    with log.loading():
        importlib.import_module("rosterd_ctl.commands.session")
