"""The help of a command that another program carries out, made from that program's own declarations."""

# ruff: noqa: PLC0415  late imports: see the package's docstring

import copy
import inspect
import re
from collections.abc import Sequence
from typing import Final

import click

_USAGE_LINE: Final = re.compile(r"^  (\S.*?)  +(\S.*)$", re.MULTILINE)
NOTES: Final = {
    "status": "The verdict also covers the project's workers and databases, unless --on is given without -p.",
    "maint": "--service also takes the name of one of the project's sites in the Compose file.",
    "ready": "--service also takes the name of one of the project's sites in the Compose file.",
    "check": "These are the files that the balancer has. `rosterctl setup --dry-run` checks those on this machine.",
    "reload": "Every balancer reloads, one after the other, with the files that it has. `rosterctl setup` sends files.",
    "notify": "Every balancer sends its own, with the settings that it has. `rosterctl setup` sends settings.",
    "record": "FILE is in the balancer's container. For a file on this machine, give `--save FILE` in its place.",
    "replay": "FILE is on this machine, unless the balancer's container has a file of that name.",
}
"""What is different through rosterctl."""


def balancer_help(context: click.Context, arguments: Sequence[str]) -> str:
    command = described(context.command)
    context = click.Context(command, context.parent, command.name)
    for word in arguments:
        if isinstance(command, click.Group) and word in command.commands:
            command = command.commands[word]
            context = click.Context(command, context, word)
    return context.get_help()


def described(own: click.Command) -> click.Command:
    """Return the balancer's command as a user of rosterctl types it. It is only for reading."""
    from rosterd.cli.commands import app  # it needs only click

    name = str(own.name)
    command = _respelled(app.commands[name], _options_of(own))
    if name in NOTES:
        command.help = f"{command.help}\n\n{NOTES[name]}"
    return command


def _respelled(real: click.Command, added: Sequence[click.Option]) -> click.Command:
    command = copy.copy(real)
    command.help = _as_typed(real.help)
    command.params = [copy.copy(parameter) for parameter in real.params if parameter.name != "settings"]
    for option in _options_of(command):
        option.help = _as_typed(option.help)
    command.params += added
    if isinstance(command, click.Group):
        command.commands = {name: _respelled(below, added) for name, below in command.commands.items()}
    return command


def _as_typed(text: str | None) -> str:
    return re.sub(r"`rosterd(?=\s)", "`rosterctl", inspect.cleandoc(text or ""))


def _options_of(command: click.Command) -> list[click.Option]:
    return [parameter for parameter in command.params if isinstance(parameter, click.Option)]


def host_help(context: click.Context) -> str:
    from rosterd_ctl.cluster.settings import LOCAL

    name = str(context.command.name)
    usage = usage_of_script()
    form, meaning = usage[name]
    rows = []
    for option, text in usage.values():
        commands, _, effect = text.partition(": ")
        if name in commands.split(", "):
            effect = effect.replace(f"(default: ./{LOCAL})", f"on the host (default: a new host is sent ./{LOCAL})")
            rows.append((option, _capitalized(effect)))
    rows += filter(None, (option.get_help_record(context) for option in _options_of(context.command)))
    formatter = context.make_formatter()
    formatter.write_usage(context.command_path, f"[OPTIONS]{form.removeprefix(name)}")
    formatter.write_paragraph()
    with formatter.indentation():
        formatter.write_text(f"{_capitalized(meaning)}.")
    with formatter.section("Options"):
        formatter.write_dl(rows)
    return formatter.getvalue().rstrip()


def usage_of_script() -> dict[str, tuple[str, str]]:
    """Return the form and the meaning of each command and option of `rosterd-host`, by its first word."""
    from rosterd_ctl.cluster.script import SCRIPT

    usage = SCRIPT.read_text(encoding="utf-8").partition("usage: ")[2].partition("\nEND\n")[0]
    return {form.split()[0]: (form, meaning) for form, meaning in _USAGE_LINE.findall(usage)}


def _capitalized(text: str) -> str:
    return text[:1].upper() + text[1:]
