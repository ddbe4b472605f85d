"""Makes `docs/reference/commands.md` from the help of `rosterctl`, and of the programs that it passes commands to."""

import inspect
import re
from collections.abc import Iterable, Iterator
from typing import Final

import click

from rosterd.cli import app as daemon_app
from rosterd_ctl.cli import app
from rosterd_ctl.cli.borrowed_help import described, usage_of_script
from rosterd_ctl.cli.passthrough import BALANCER_COMMANDS, HOST_COMMANDS
from tools.reference.tables import as_code, table

PAGE: Final = """\
# Commands

<!-- Made by `python -m tools.generated_docs` from the help of each command: edit the texts there. -->

Run `rosterctl` in the folder of a Compose project. It has commands for [the project](#a-project), for
[the balancer](#the-balancer) and for [one host](#one-host). [Exit codes](exit-codes.md) have a page of their own.

Every command takes these options, before or after its name. After `logs` and `events`, `-f` means `--follow`.

{shared}
## A project

{of_project}
## The balancer

rosterctl runs these commands in the container of the first balancer that responds. `--on HOST` chooses another
balancer. A FILE is a path in that container. To use a file on your own machine, give `-` and redirect the input or the
output; `record --save` and `replay` also take its name.
A NODE is [a container](hosts.md#names-in-commands), such as `shop-app-1@web2`.

{of_balancer}
## One host

If the project has several hosts, name one with `--on`. `backup` and `token` find a balancer by themselves.
`rosterctl setup` runs `init`, `token`, `join` and `up` for you.

{of_host}
{host_options}
## Without rosterctl

Without `rosterctl`, the balancer's commands begin with `rosterd`, and `--settings FILE` names the settings.
`man rosterd` also describes {of_daemon_alone}.
"""

SHARED: Final = frozenset(option.name for option in app.params)
"""The options that the page explains once."""

RANGE: Final = re.compile(r"(; )?([\d.]+<=)?x[<>]=[\d.]+")
"""Click's notation, such as `x>=1`. A command names the range when it refuses a value."""


def page() -> str:
    of_project = [name for name in app.commands if name not in BALANCER_COMMANDS | HOST_COMMANDS]
    of_daemon_alone = [name for name in daemon_app.commands if name not in BALANCER_COMMANDS]
    of_balancer = click.Group(commands=[described(app.commands[name]) for name in BALANCER_COMMANDS])
    usage = {word: (f"`{form}`", meaning) for word, (form, meaning) in usage_of_script().items()}
    return PAGE.format(
        shared=_options(app, [option for option in app.params if option.name != "version"]),
        of_project="\n".join(_sections("rosterctl", app, of_project)),
        of_balancer="\n".join(_sections("rosterctl", of_balancer, BALANCER_COMMANDS)),
        of_host=table(("command", "meaning"), (usage[name] for name in HOST_COMMANDS)),
        host_options=table(
            ("option", "meaning"), (usage[flag] for flag in ("--name", "--address", "--no-proxy", "--json"))
        ),
        of_daemon_alone=as_code(f"rosterd {name}" for name in of_daemon_alone),
    )


def _sections(path: str, group: click.Group, names: Iterable[str]) -> Iterator[str]:
    for name in names:
        command = group.commands[name]
        if command.hidden:
            continue
        if isinstance(command, click.Group):
            yield from _sections(f"{path} {name}", command, command.commands)
            continue
        yield f"### {path} {name}\n"
        if arguments := command.collect_usage_pieces(click.Context(command))[1:]:
            yield f"`{path} {name} {' '.join(arguments)}`\n"
        yield inspect.cleandoc(command.help or "") + "\n"
        if options := [each for each in command.params if isinstance(each, click.Option) and each.name not in SHARED]:
            yield _options(command, options)


def _options(command: click.Command, options: Iterable[click.Parameter]) -> str:
    records = filter(None, (option.get_help_record(click.Context(command)) for option in options))
    rows = ((f"`{flags}`", RANGE.sub("", text).removesuffix("  []")) for flags, text in records)
    return table(("option", "meaning"), rows)
