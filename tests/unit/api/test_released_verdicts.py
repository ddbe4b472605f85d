"""The text and the exit code of `rosterd status` stay those of 0.7.0, for each kind of problem and each pair.

`released_verdicts.txt` was recorded with that release. Each scene has its line of `status --check`. The line below has
the exit code beside each earlier scene, and a digest of the texts of these pairs. Change the code, never the record.
"""

import contextlib
import hashlib
import io
from pathlib import Path

import pytest

from rosterd.cli.output import print_check, print_status
from tests.support.answers import judged
from tests.support.problem_scenes import SCENES, status_with

LINES = Path(__file__).with_name("released_verdicts.txt").read_text(encoding="utf-8").splitlines()
RECORD = {first.partition(" = ")[0]: [first, second] for first, second in zip(LINES[::2], LINES[1::2], strict=True)}
EXIT_CODES = {"OK": "0", "WARNING": "1", "CRITICAL": "2"}


def printed(*names: str) -> str:
    """Return the line of `status --check`, and what `status` prints above its table."""
    status = status_with(*(SCENES[name] for name in names))
    with contextlib.redirect_stdout(io.StringIO()) as output:
        print_check(judged(status))
        print_status(judged(status))
    return output.getvalue().partition("\n\n")[0]


def record_of(name: str, names: list[str]) -> list[str]:
    pairs = [printed(other, name) for other in names[: names.index(name)]]
    exit_codes = "".join(EXIT_CODES[text.partition(":")[0]] for text in pairs)
    digest = hashlib.sha256("".join(pairs).encode()).hexdigest()[:8]
    return [f"{name} = {printed(name).splitlines()[0]}", f"    {exit_codes} {digest}"]


@pytest.mark.parametrize("name", RECORD)
def test_text_and_exit_code_are_those_of_the_release(name: str) -> None:
    assert record_of(name, list(RECORD)) == RECORD[name]
