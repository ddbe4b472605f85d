"""The options that several commands have."""

# ruff: noqa: PLC0415  late imports: see the package's docstring

import functools
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import click

from rosterd_ctl.cli.verbose import verbose_option
from rosterd_ctl.hints import Invocation, set_invocation

if TYPE_CHECKING:
    from rosterd_ctl.project.checkout import Selection

Command = Callable[..., None]

yes_option = click.option("--yes", is_flag=True, help="Agree to all questions")


def project_options(*file_flags: str) -> list[click.Option]:
    """Return the common options. They may stand before the command, as for Compose, or after it."""
    return list(_shared_options(*file_flags))


@functools.cache
def _shared_options(*file_flags: str) -> tuple[click.Option, ...]:
    """Make the common options once, and not for each of some forty commands."""

    def note(context: click.Context, option: click.Parameter, value: str | tuple[object, ...] | None) -> None:
        chosen = context.meta.setdefault(__name__, {})
        if isinstance(value, tuple):
            chosen[option.name] = (*chosen.get(option.name, ()), *value)
        elif value is not None:
            chosen[option.name] = value or chosen.get(option.name, "")

    file = click.Path(dir_okay=False, path_type=Path)
    option = functools.partial(click.Option, expose_value=False, callback=note)
    return (
        option([*file_flags, "files"], type=file, multiple=True, help="A Compose file"),
        option(["-p", "--project-name", "name"], metavar="NAME", help="The project's name"),
        option(["--env-file", "env_files"], type=file, multiple=True, help="A file with variables for Compose"),
        option(["--profile", "profiles"], metavar="NAME", multiple=True, help="A Compose profile to turn on"),
        option(["--on", "hosts"], metavar="HOST", multiple=True, help="A host, in place of x-rosterd.hosts"),
        verbose_option(),
    )


def has_empty_name() -> bool:
    """Return whether -p was given with an empty name, as from an unset variable."""
    return bool(click.get_current_context().meta.get(__name__, {}).get("name") == "")


def chosen_project() -> Selection:
    """Return the values of the common options. From here on, each advised command repeats them."""
    from rosterd_ctl.project.checkout import Selection

    context = click.get_current_context()
    selection = Selection(**context.meta.get(__name__, {}))
    options = ["-p", selection.name] if selection.name else []
    options += (f"--file={file}" for file in selection.files)
    options += (f"--env-file={file}" for file in selection.env_files)
    options += (f"--profile={profile}" for profile in selection.profiles)
    set_invocation(Invocation(str(context.command.name), options, selection.hosts))
    return selection
