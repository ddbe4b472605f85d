"""The examples in the README of the Serf client run on a real agent."""

import re
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest

import serf_rpc
from testbed.loopback import free_address
from testbed.serf_agent import SerfAgent

if TYPE_CHECKING:
    from collections.abc import Iterator

README: Final = (Path(serf_rpc.__file__).parent / "README.md").read_text(encoding="utf-8")
EXAMPLES: Final = re.findall(r"^```python\n(.*?)^```$", README, flags=re.MULTILINE | re.DOTALL)
SHOWN: Final = (r"^local 127\.[0-9.]+ alive \{'role': 'backend'\}$", r"^deploy b'v2'$", r"^local has the query$")
"""A line in the output of each example."""

ADDRESS: Final = '"127.0.0.1:7373"'
WITHIN_S: Final = 120.0


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SerfAgent]:
    """Run an agent for all examples."""
    directory = tmp_path_factory.mktemp("agent")
    with SerfAgent(free_address(), directory, name="local", tags={"role": "backend"}) as agent:
        yield agent


def test_expected_output_exists_for_every_example() -> None:
    """A new example needs a line in `SHOWN`."""
    assert len(EXAMPLES) == len(SHOWN)


@pytest.mark.parametrize(("example", "shown"), list(zip(EXAMPLES, SHOWN, strict=False)))
def test_example_prints_the_expected_output(agent: SerfAgent, example: str, shown: str) -> None:
    """It ends by itself, without a warning. Only the agent's address is replaced."""
    assert ADDRESS in example
    host, port = agent.rpc_address
    program = example.replace(ADDRESS, f'"{host}:{port}"')
    done = subprocess.run(
        [sys.executable, "-W", "error", "-c", program], capture_output=True, text=True, timeout=WITHIN_S, check=False
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert re.search(shown, done.stdout, flags=re.MULTILINE), done.stdout


def test_readme_lists_exactly_the_methods_of_an_agent() -> None:
    rows = re.findall(r"^\| (`.*?) \|", README, flags=re.MULTILINE)
    named = {name for row in rows for name in re.findall(r"`([a-z_]+)\(", row)}
    methods = {name for name in vars(serf_rpc.Agent) if not name.startswith("_")}
    assert named == methods - {"run_query"}  # for callers that make their own requests
