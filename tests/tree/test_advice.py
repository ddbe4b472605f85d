"""A user of rosterctl can paste each command that the daemon and the hosts advise."""

import ast
import re
import shlex
import subprocess
from pathlib import Path

import click
import pytest

from rosterd import cli as daemon_cli
from rosterd_ctl import cli as ctl_cli
from rosterd_ctl.cli.passthrough import BALANCER_COMMANDS, HOST_COMMANDS
from rosterd_node.shared import advice
from rosterd_node.shared.setups import Setup

TREE = Path(__file__).parents[2]
SOURCES = {
    path.relative_to(TREE / "daemon").as_posix(): path.read_text(encoding="utf-8")
    for package in ("rosterd", "rosterd_node")
    for path in (TREE / "daemon" / package).rglob("*.py")
}
LITERAL = re.compile(r"(?:`|\b(?:[Rr]un|see) )((?:rosterd-(?:host|deploy)|rosterd |docker |journalctl|systemctl)[^`]*)")

WITHOUT_ROSTERCTL = (
    "rosterd/cli/setup/",
    "rosterd/cli/rolling/",
    *(f"rosterd_node/member/{name}.py" for name in ("joining", "local_agent", "machine", "renaming")),
    "rosterd/cli/apply/",
    "rosterd_node/command.py",
    "rosterd/config/review/binds.py",
    "rosterd/releases/script.py",
    "rosterd_node/registrar/sidecars/",
    "rosterd_node/replacement.py",
)
REFERENCE = ("rosterd/cli/commands.py", "rosterd/settings/", "rosterd/services/rules.py", "rosterd/services/spec.py")
"""The manual is generated from their descriptions."""
NO_COUNTERPART = {
    "rosterd/api/server_remedies.py": {"docker compose logs registrar", "docker ps --all", "docker logs"},  # sidecars
    "rosterd/cli/queries.py": {"docker exec"},  # a retired container
    "rosterd/releases/deploy/preparing.py": {"rosterd roll"},
    "rosterd/serf/keys.py": {"rosterd init"},
    "rosterd_node/container.py": {"docker rm"},
    "rosterd_node/hosts/runner.py": {"docker save", "docker load"},
}
OF_SYSTEMD = re.compile("journalctl|systemctl")
ONLY_UNDER_SYSTEMD = {
    "rosterd/cli/apply/checked_port.py",
    *(f"rosterd/cli/setup/{name}.py" for name in ("balancer", "balancer_setup", "shared_address", "wheel_install")),
    *(f"rosterd_node/member/{name}.py" for name in ("joining", "local_agent", "machine", "renaming")),
}
"""`rosterd init`, keepalived's commands and `rosterd-node`. In a container, each refuses before such advice."""


def texts_in(source: str) -> list[str]:
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    return [str(node.value) for node in nodes if isinstance(node, ast.Constant) and node not in docstrings]


def literal_commands(source: str) -> set[str]:
    return {command.strip() for text in texts_in(source) for command in LITERAL.findall(text)}


def test_messages_take_their_commands_from_the_module_advice() -> None:
    found = {}
    for name, source in SOURCES.items():
        if not name.startswith((*WITHOUT_ROSTERCTL, *REFERENCE)) and LITERAL.search(source):
            found[name] = literal_commands(source)
    assert {name: commands for name, commands in found.items() if commands} == NO_COUNTERPART


def test_no_message_in_a_container_names_a_command_of_systemd() -> None:
    suspects = {name: source for name, source in SOURCES.items() if OF_SYSTEMD.search(source)}
    naming = {name for name, source in suspects.items() if any(map(OF_SYSTEMD.search, texts_in(source)))}
    assert naming == {*ONLY_UNDER_SYSTEMD, "rosterd_node/shared/advice.py"}
    for setup in set(Setup) - {Setup.MACHINE}:
        assert [command for command in advised() if OF_SYSTEMD.search(advice.spell(command, setup))] == []


def advised() -> set[advice.Command]:
    """Return the named commands, and those of all calls, with a sample for each variable."""
    commands = {value for value in vars(advice).values() if isinstance(value, advice.Command)}
    for source in SOURCES.values():
        for node in ast.walk(ast.parse(source)) if "from rosterd_node.shared import advice" in source else ():
            match node:
                case ast.Call(ast.Attribute(ast.Name("advice"), function), arguments) if function != "Command":
                    words = [word.value if isinstance(word, ast.Constant) else "sample" for word in arguments]
                    commands.add(getattr(advice, function)(*words))
    return commands - {advice.rosterd("sample", "sample")}  # `remedy_for` repeats a command of its table


def parse(command: click.Command, words: list[str], parent: click.Context | None = None) -> click.Context:
    """Raises UsageError or KeyError. Nothing is run."""
    if isinstance(command, click.Group):
        return parse(command.commands[words[0]], words[1:], click.Context(command, parent))
    return command.make_context(command.name, words, parent)


@pytest.mark.parametrize("line", sorted({advice.spell(command, Setup.ROSTERCTL) for command in advised()}))
def test_command_line_accepts(line: str) -> None:
    program, name, *words = shlex.split(line)
    assert program == "rosterctl"
    context = parse(ctl_cli.app, [name, *words])
    if name in BALANCER_COMMANDS:
        parse(daemon_cli.app, [name, *context.params["arguments"]])
    elif name in HOST_COMMANDS:  # the script reads its arguments in order, and stops at --help
        script = ["sh", TREE / "compose" / "rosterd-host", name, *context.params["arguments"], "--help"]
        subprocess.run(script, check=True, capture_output=True)
