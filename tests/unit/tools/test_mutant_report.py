"""The result of mutation tests: the exit code and the report. A run without mutants proves nothing."""

from pathlib import Path

import pytest

from tools.mutant_report import Mutant, equivalents, exit_code, report

DAEMON = Path(__file__).parents[3] / "daemon"


def mutants(*statuses: str) -> list[Mutant]:
    """Return mutants of one module with these results."""
    return [Mutant("rosterd.policy.rules", "ids.py:7", "a < b", "a <= b", status) for status in statuses]


@pytest.mark.parametrize(
    ("statuses", "code"),
    [
        (["killed"] * 19 + ["survived"], 0),
        (["killed"] * 18 + ["survived"], 1),
        (["killed"] * 17 + ["timeout", "segfault", "no tests"], 0),
        (["killed", "not checked"], 2),
        (["killed", "suspicious"], 2),
        ([], 2),
    ],
)
def test_exit_code_depends_on_the_share_of_detected_mutants(statuses: list[str], code: int) -> None:
    assert exit_code(mutants(*statuses)) == code


def test_undetected_mutants_are_shown_with_their_change() -> None:
    lines = [line.split() for line in report(mutants("killed", "survived")).splitlines()]
    assert ["rosterd.policy.rules", "2", "1", "50.0%"] in lines
    assert lines[-3:] == [["ids.py:7:", "survived"], ["-", "a", "<", "b"], ["+", "a", "<=", "b"]]


def test_equivalent_mutants_belong_to_existing_code() -> None:
    """An entry whose line has changed has no effect and must be removed."""
    for entry in equivalents():
        assert entry.keys() == {"module", "before", "after", "reason"}
        assert entry["reason"]
        text = (DAEMON / f"{entry['module'].replace('.', '/')}.py").read_text(encoding="utf-8")
        assert " ".join(entry["before"].split()) in " ".join(text.split())
