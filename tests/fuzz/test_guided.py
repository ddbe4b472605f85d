"""Every target is fuzzed with a fixed number of inputs: no unexpected exception, no hang, and limited memory."""

import re
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.fuzz.targets import TARGETS, corpus

RUNS = 20_000
RUNS_OF_SLOW_TARGETS = {"server_lines": 1000, "member": 2000, "answers": 5000}
WITHIN_S = 600
ONE_INPUT_S = 20
MOST_MEMORY_MB = 1024
LONGEST_INPUT = 8192
TREE = Path(__file__).parents[2]


@pytest.mark.skipif(find_spec("atheris") is None, reason="needs atheris, which exists for x86_64, up to Python 3.14")
@pytest.mark.parametrize("name", TARGETS)
def test_target_accepts_any_bytes(name: str, tmp_path: Path) -> None:
    """The fuzzer starts with recorded answers of real programs, and is guided by code coverage."""
    seeds = tmp_path / "corpus"
    seeds.mkdir()
    for number, seed in enumerate(corpus(name)):
        (seeds / str(number)).write_bytes(seed)
    wanted_runs = RUNS_OF_SLOW_TARGETS.get(name, RUNS)
    limits = [
        f"-runs={wanted_runs}",
        "-seed=1",
        f"-timeout={ONE_INPUT_S}",
        f"-rss_limit_mb={MOST_MEMORY_MB}",
        f"-max_len={LONGEST_INPUT}",
        f"-artifact_prefix={tmp_path}/",
    ]
    command = [sys.executable, "-m", "tests.fuzz", name, str(seeds), *limits]
    done = subprocess.run(command, cwd=TREE, capture_output=True, text=True, timeout=WITHIN_S, check=False)
    assert done.returncode == 0, done.stderr[-4000:]
    runs = re.search(r"Done (\d+) (?:runs )?in \d+ second", done.stderr)
    assert runs is not None, done.stderr[-1000:]
    assert int(runs[1]) >= wanted_runs
