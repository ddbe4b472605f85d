"""The option `--verbose`."""

from collections.abc import Sequence
from itertools import islice
from typing import Final

import click

from rosterd_ctl import log
from rosterd_ctl.cli import borrowed_help

FLAG: Final = "--verbose"


def verbose_option() -> click.Option:
    def enable(_context: click.Context, _option: click.Parameter, is_given: bool) -> None:  # noqa: FBT001
        if is_given:
            log.enable()

    text = "Log each call to a host, and each ignored error"
    return click.Option([FLAG], is_flag=True, is_eager=True, expose_value=False, callback=enable, help=text)


def protect_values(command: click.Command, arguments: Sequence[str], *, is_balancers: bool) -> list[str]:
    """Return the arguments of another program's command, so that `--reason --verbose` keeps its value.

    click does not know that program's options, and would take the value for our flag. So such a pair moves behind
    `--`, from where click passes everything on.
    """
    if FLAG not in arguments:
        return list(arguments)
    own = _options_with_value(command)
    foreign = _options_with_value(borrowed_help.described(command)) - own if is_balancers else _script_options()
    parsed: list[str] = []
    passed_on: list[str] = []
    words = iter(arguments)
    for word in words:
        if word == "--":
            break
        value = list(islice(words, 1)) if word in own | foreign else []
        if word in foreign and value == [FLAG]:
            passed_on += [word, FLAG]
        else:
            parsed += [word, *value]
    passed_on += words
    return [*parsed, "--", *passed_on] if passed_on else parsed


def _script_options() -> set[str]:
    """Return the flags of `rosterd-host` that are followed by a value."""
    usage = borrowed_help.usage_of_script()
    return {word for word, (form, _) in usage.items() if word.startswith("--") and form != word}


def _options_with_value(command: click.Command) -> set[str]:
    """Return the flags that are followed by a value, also those of subcommands."""
    flags = set()
    for parameter in command.params:
        if isinstance(parameter, click.Option) and not parameter.is_flag:
            flags.update(parameter.opts)
    if isinstance(command, click.Group):
        for subcommand in command.commands.values():
            flags |= _options_with_value(subcommand)
    return flags
