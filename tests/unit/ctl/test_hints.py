"""Advice is about the project that the user has chosen."""

import ast
import re
from pathlib import Path

import pytest

import rosterd_ctl
from rosterd_ctl.hints import PROJECT_COMMANDS, Invocation, format_hint, rosterctl


@pytest.mark.parametrize(
    ("running", "advised", "pasted"),
    [
        ("run", "exec db sh", "-p pr7 --on=ssh://web1 exec db sh"),
        ("deploy", "rollback", "-p pr7 --on=ssh://web1 rollback"),
        ("exec", "deploy", "-p pr7 deploy YOUR-DEPLOY-OPTIONS"),
        ("deploy", "restore-snapshot 2 --on web2", "-p pr7 restore-snapshot 2 --on web2"),
        ("deploy", "setup", "setup"),
        ("deploy", "down -p other", "down -p other"),
    ],
)
def test_advice_repeats_the_options_but_moves_no_project(running, advised, pasted):
    invocation = Invocation(running, ["-p", "pr7"], ["ssh://web1"])
    assert format_hint(rosterctl(*advised.split()), invocation) == f"rosterctl {pasted}"


def test_argument_stays_one_word():
    assert format_hint(rosterctl("logs", "a b; c"), Invocation()) == "rosterctl logs 'a b; c'"


def test_no_message_has_a_command_for_the_project_as_text():
    """Such a text would lack the user's -p. So would a hint that becomes text when its module is imported."""
    literal = re.compile(rf"`rosterctl ({'|'.join(PROJECT_COMMANDS)})\b")
    found = []
    for path in Path(rosterd_ctl.__file__).parent.rglob("*.py"):
        module = ast.parse(path.read_text(encoding="utf-8"))
        nodes = list(ast.walk(module))
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        helps = {node.value for node in nodes if isinstance(node, ast.keyword) and node.arg == "help"}
        texts = [
            node for node in nodes if isinstance(node, ast.Constant) and node not in docstrings and node not in helps
        ]
        found += [(path.name, text.lineno) for text in texts if literal.search(str(text.value))]
        constants = [node for node in module.body if isinstance(node, ast.Assign | ast.AnnAssign)]
        for constant in constants:
            if any(f"{{rosterctl({name!r}" in ast.unparse(constant).replace('"', "'") for name in PROJECT_COMMANDS):
                found.append((path.name, constant.lineno))
    assert found == []
