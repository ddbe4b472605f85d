"""Reads the help of commands from their declarations, in click or in argparse."""

# ruff: noqa: SLF001  argparse has no public way to list a parser's arguments

import argparse
import inspect
import re
from collections.abc import Container, Iterable, Iterator
from typing import Final, NamedTuple

import click

RANGE: Final = re.compile(r"(; )?([\d.]+<=)?x[<>]=[\d.]+")
"""Click's notation, such as `x>=1`. A command names the range when it refuses a value."""


class Option(NamedTuple):
    """An option's form, such as `-n, --count COUNT`, and its meaning."""

    form: str
    meaning: str

    @property
    def long_flag(self) -> str:
        """The first flag with two dashes, or the name of a positional argument."""
        return next((word for word in self.form.replace(",", "").split() if word.startswith("--")), self.form)


class Help(NamedTuple):
    """The help of one command, whose name begins with the program's."""

    name: str
    arguments: str
    text: str
    options: tuple[Option, ...]


def of_click(path: str, group: click.Group, names: Iterable[str], omitted: Container[str | None]) -> Iterator[Help]:
    """Yield the help of the named commands and of their subcommands, without the `omitted` options."""
    for name in names:
        command = group.commands[name]
        if isinstance(command, click.Group):
            yield from of_click(f"{path} {name}", command, command.commands, omitted)
        elif not command.hidden:
            arguments = " ".join(command.collect_usage_pieces(click.Context(command))[1:])
            yield Help(f"{path} {name}", arguments, inspect.cleandoc(command.help or ""), options_of(command, omitted))


def options_of(command: click.Command, omitted: Container[str | None]) -> tuple[Option, ...]:
    options = (each for each in command.params if isinstance(each, click.Option) and each.name not in omitted)
    records = (option.get_help_record(click.Context(command)) for option in options)
    return tuple(Option(form, RANGE.sub("", text).removesuffix("  []")) for form, text in filter(None, records))


def of_argparse(parser: argparse.ArgumentParser) -> Iterator[Help]:
    """Yield the help of a parser's subcommands."""
    (subcommands,) = (action for action in parser._actions if isinstance(action, argparse._SubParsersAction))
    for name, command in subcommands.choices.items():
        actions = [action for action in command._actions if action.dest != "help"]
        arguments = " ".join(_form(action) for action in actions if action.required or not action.option_strings)
        options = tuple(Option(_form(action), _capitalized(action.help)) for action in actions if action.help)
        yield Help(f"{parser.prog} {name}", arguments, f"{_capitalized(command.description)}.", options)


def _form(action: argparse.Action) -> str:
    value = str(action.metavar or action.dest.upper())
    by_count: dict[object, str] = {0: "", argparse.OPTIONAL: f"[{value}]", argparse.ZERO_OR_MORE: f"[{value}]..."}
    return f"{', '.join(action.option_strings)} {by_count.get(action.nargs, value)}".strip()


def _capitalized(text: str) -> str:
    return text[:1].upper() + text[1:]
