"""Makes the manual page of `rosterd` from its own help: `tools/generated_docs.py` writes it to `docs/man/rosterd.1`.

Names, options and their help come from the command line, files and their meaning from the settings, exit codes from
`tools/reference`. This module has the rest. The text is roff with the macros of man(7).
"""

import inspect
import re
from collections.abc import Collection, Iterable, Iterator
from typing import Final

import click

from rosterd import __version__
from rosterd.cli import app
from rosterd.paths import ENV_PREFIX, SETTINGS_FILE, SETTINGS_VARIABLE
from rosterd.settings import ProxySettings
from rosterd_ctl.cli import app as ctl_app
from tools.reference import exit_codes

NAME: Final = "rosterd"

ABOUT: Final = """\
`rosterd run` is a daemon beside HAProxy. It reads the member list of the local Serf agent and keeps HAProxy's servers
in step with it: over HAProxy's runtime API where possible, otherwise by a validated reload. The other commands inspect
the daemon, drain nodes for a deploy, or try new settings and templates before they are applied.
Results go to standard output, errors with their remedy to standard error."""

SIGNALS: Final = (
    ("SIGTERM, SIGINT", "Stop the daemon; HAProxy keeps serving."),
    ("SIGHUP", "Read settings and template again, also those that were rejected before."),
    ("SIGUSR1", "Override the isolation guard until it disengages, as `rosterd guard override` does."),
    ("SIGUSR2", "Validate the configuration and reload HAProxy, as `rosterd reload` does."),
    ("SIGRTMIN", "The same, but only if a file has changed, as `rosterd reload --if-changed` does."),
    ("SIGRTMIN+1", "Reload, and drop what was set on HAProxy's socket, as `rosterd reload --from-files` does."),
)

FILES: Final = ("template_file", "config_file", "state_dir", "master_socket", "runtime_socket")
"""The settings in the section `[proxy]` whose defaults an operator should know."""


def man_page() -> str:
    """Return the content of `docs/man/rosterd.1`."""
    lines = [
        r".\" Made by `python -m tools.generated_docs`.",
        f'.TH {NAME.upper()} 1 "" "{NAME} {_roff(__version__)}" "User Commands"',
        *_section("NAME", f"{NAME} \\- keep HAProxy in step with a Serf cluster"),
        *_section("SYNOPSIS", f".B {NAME}", ".RI [ OPTIONS ]", ".I COMMAND", ".RI [ ARGS ]..."),
        *_section("DESCRIPTION", *_text(ABOUT)),
        *_section("OPTIONS", *_options(app)),
        *_section("COMMANDS", *_commands(app, NAME)),
        *_section("EXIT STATUS", *_terms((each.code, each.meaning) for each in exit_codes.of_rosterd())),
        *_section("SIGNALS", *_terms(SIGNALS)),
        *_section("ENVIRONMENT", *_terms(_variables())),
        *_section("FILES", *_terms(_files())),
        *_section("SEE ALSO", ".BR haproxy (1)"),
    ]
    return "\n".join(lines) + "\n"


def ctl_man_page() -> str:
    """Return the content of `docs/man/rosterctl.1`."""
    lines = [
        r".\" Made by `python -m tools.generated_docs`.",
        f'.TH ROSTERCTL 1 "" "{NAME} {_roff(__version__)}" "User Commands"',
        *_section("NAME", "rosterctl \\- release a Compose project on Docker hosts"),
        *_section("SYNOPSIS", ".B rosterctl", ".RI [ OPTIONS ]", ".I COMMAND", ".RI [ ARGS ]..."),
        *_section("DESCRIPTION", *_text(inspect.cleandoc(ctl_app.help or ""))),
        *_section("OPTIONS", *_options(ctl_app)),
        *_section("COMMANDS", *_commands(ctl_app, "rosterctl", {each.name for each in ctl_app.params})),
        *_section("SEE ALSO", ".BR rosterd (1)"),
    ]
    return "\n".join(lines) + "\n"


# --- from the command line --------------------------------------------------------------------------------------


def _commands(group: click.Group, path: str, shared: Collection[object] = ()) -> Iterator[str]:
    for name, command in group.commands.items():
        if isinstance(command, click.Group):
            yield from _commands(command, f"{path} {name}")
            continue
        if command.hidden:
            continue
        arguments = command.collect_usage_pieces(click.Context(command))[1:]
        yield f".SS {_roff(' '.join((path, name, *arguments)))}"
        yield from _text(inspect.cleandoc(command.help or ""))
        yield from _options(command, shared)


def _options(command: click.Command, shared: Collection[object] = ()) -> Iterator[str]:
    context = click.Context(command)
    records = (parameter.get_help_record(context) for parameter in command.params if parameter.name not in shared)
    yield from _terms(record for record in records if record is not None)


# --- from the settings ------------------------------------------------------------------------------------------


def _variables() -> Iterator[tuple[str, str]]:
    yield SETTINGS_VARIABLE, "The settings file, for every command that takes `--settings`."
    yield (
        f"{ENV_PREFIX}SECTION__KEY",
        "Overrides one setting: `ROSTERD_LOG__LEVEL=debug`. Lists are JSON.",
    )
    yield "NOTIFY_SOCKET, WATCHDOG_USEC", "Set by systemd: where the daemon reports its state."


def _files() -> Iterator[tuple[str, str]]:
    yield str(SETTINGS_FILE), "The settings, where no other file is named. Without it every key has its default."
    for key in FILES:
        field = ProxySettings.model_fields[key]
        yield str(field.default), f"{field.description} (`proxy.{key}`)."


# --- roff -------------------------------------------------------------------------------------------------------


def _section(title: str, *lines: str) -> Iterator[str]:
    yield f".SH {title}"
    yield from lines


def _terms(terms: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield the roff of terms with their meaning."""
    for term, meaning in terms:
        yield ".TP"
        yield rf"\fB{_roff(term)}\fR"
        yield from _text(meaning)


def _text(text: str) -> Iterator[str]:
    """Yield the roff of a text with code in backquotes, line by line. No line can be read as a macro."""
    for line in text.splitlines():
        words = re.sub(r"`([^`]+)`", lambda code: rf"\fB{code[1]}\fR", _roff(line.strip()))
        yield rf"\&{words}" if words.startswith((".", "'")) else words


def _roff(text: str) -> str:
    """Return a text for roff, with escapes for backslashes, hyphens and characters outside ASCII."""
    plain = text.replace("\\", r"\e").replace("-", r"\-")
    return "".join(letter if letter.isascii() else rf"\[u{ord(letter):04X}]" for letter in plain)
