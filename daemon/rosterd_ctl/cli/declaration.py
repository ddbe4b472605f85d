"""How a command is declared, and how it gets its session."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import click

from rosterd_ctl.cli.options import Command, chosen_project, has_empty_name, project_options
from rosterd_ctl.commands.needs import Needs
from rosterd_ctl.commands.project import choose_project
from rosterd_ctl.commands.session import Options, Session, open_session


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
def current_session(options: Options | None = None, *, needs: Needs | None = None) -> Iterator[Session]:
    """Yield the session that the running command has declared. `needs` are for an option that means another one."""
    running = click.get_current_context().command
    if not isinstance(running, DeclaredCommand):
        raise TypeError(f"the command {running.name} declares no needs")
    needs = needs or running.needs
    chosen = choose_project(str(running.name), needs, chosen_project(), has_empty_name=has_empty_name())
    with open_session(needs, chosen, options or Options()) as session:
        yield session
