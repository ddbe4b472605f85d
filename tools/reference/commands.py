"""Makes `docs/reference/commands.md` from the help of `rosterd`, `rosterd-node` and `rosterctl`."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from rosterd.cli import app as daemon_app
from rosterd_ctl.cli import app as ctl_app
from rosterd_ctl.cli.borrowed_help import NOTES, usage_of_script
from rosterd_ctl.cli.passthrough import BALANCER_COMMANDS, HOST_COMMANDS
from rosterd_node.command import _parser as node_parser
from tools.reference.command_help import Help, Option, of_argparse, of_click, options_of
from tools.reference.tables import as_code, table

PAGE: Final = """\
# Commands

<!-- Made by `python -m tools.generated_docs` from the help of each command: edit the texts there. -->

Run [`rosterd`](#the-balancer) on a balancer, [`rosterd-node`](#a-node) on a web machine, and [`rosterctl`](#a-project)
in the folder of a Compose project. [Exit codes](exit-codes.md) have a page of their own.

## The balancer

`--settings FILE` names other settings than the balancer's. For a balancer in a container, put
`docker compose exec balancer` before the command.

{of_balancer}
## A node

Run these commands as root.

{of_node}
## A project

Every command of `rosterctl` takes these options, before or after its name. After `logs` and `events`, `-f` means
`--follow`.

{shared}
{of_project}
## The balancer through rosterctl

`rosterctl status` runs `rosterd status` in the container of the first balancer that responds, or of the one that `--on`
names. The same works for all of [the balancer's commands](#the-balancer) except {of_daemon_alone}.

A FILE is a path in that container. To use a file on your own machine, give `-` and redirect the input or the output.
A NODE is [a container](hosts.md#names-in-commands), such as `shop-app-1@web2`.

{differences}
## One host

These are commands of `rosterctl` too. If the project has several hosts, name one with `--on`. `backup` and `token` find
a balancer by themselves. `rosterctl setup` runs `init`, `token`, `join` and `up` for you.

{of_host}
{host_options}"""

FOR_PROGRAMS: Final = frozenset({"deploy-step"})
"""The commands of `rosterd` that nobody types."""

MIN_SHARED_OPTIONS: Final = 3
"""A command that shares this many options with an earlier one links to them."""


def page() -> str:
    of_project = [name for name in ctl_app.commands if name not in BALANCER_COMMANDS | HOST_COMMANDS]
    of_daemon_alone = [name for name in daemon_app.commands if name not in {*BALANCER_COMMANDS, *FOR_PROGRAMS}]
    usage = usage_of_script()
    return PAGE.format(
        of_balancer=_sections(of_click("rosterd", daemon_app, [*BALANCER_COMMANDS, *of_daemon_alone], {"settings"})),
        of_node=_sections(of_argparse(node_parser())),
        shared=_table("option", options_of(ctl_app, {"version"})),
        of_project=_sections(of_click("rosterctl", ctl_app, of_project, {each.name for each in ctl_app.params})),
        of_daemon_alone=as_code(of_daemon_alone),
        differences=table(("command", "through rosterctl"), _differences()),
        of_host=_table("command", (usage[name] for name in HOST_COMMANDS)),
        host_options=_table("option", (usage[flag] for flag in ("--name", "--address", "--no-proxy", "--json"))),
    )


def _differences() -> Iterator[tuple[str, str]]:
    for note in dict.fromkeys(NOTES.values()):
        yield as_code(name for name in NOTES if NOTES[name] == note), note


def _sections(commands: Iterable[Help]) -> str:
    parts: list[str] = []
    listed: dict[str, Sequence[Option]] = {}
    for command in commands:
        parts.append(f"### {command.name}\n")
        if command.arguments:
            parts.append(f"`{command.name} {command.arguments}`\n")
        parts.append(f"{command.text}\n")
        earlier, shared = _most_shared(command, listed)
        if shared:
            flags = as_code(option.long_flag for option in shared)
            parts.append(f"Options as for [`{earlier}`](#{earlier.replace(' ', '-')}): {flags}.\n")
        if own := [option for option in command.options if option not in shared]:
            parts.append(_table("option", own))
            listed[command.name] = own
    return "\n".join(parts)


def _most_shared(command: Help, listed: dict[str, Sequence[Option]]) -> tuple[str, Sequence[Option]]:
    """Return the earlier command whose table has most of this one's options, and those options; empty if too few."""
    shared = {name: [option for option in command.options if option in options] for name, options in listed.items()}
    enough = [(name, options) for name, options in shared.items() if len(options) >= MIN_SHARED_OPTIONS]
    return max(enough, key=lambda pair: len(pair[1])) if enough else ("", [])


def _table(title: str, rows: Iterable[tuple[str, str]]) -> str:
    return table((title, "meaning"), ((f"`{form}`", meaning) for form, meaning in rows))
