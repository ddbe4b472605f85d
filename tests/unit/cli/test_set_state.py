"""`rosterd drain`, `maint` and `ready`: results are on standard output, nodes without the state on standard error."""

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from rosterd.cli import app
from rosterd.cli.node_changes import NO_BALANCER
from testbed.serf_fake import FakeAgent, FakeMember

STATES = {"drain": "drain", "maint": "maint", "ready": ""}


class Cluster:
    """A fake agent, and the nodes around it."""

    def __init__(self, directory: Path) -> None:
        self.agent = FakeAgent(auth_key="k")
        self.settings = directory / "rosterd.toml"
        self.key = directory / "key"
        self.key.write_text("k\n")

    def write_settings(self) -> None:
        """Write the agent's address and the path of the key."""
        host, port = self.agent.rpc_address
        self.settings.write_text(f'[serf]\nrpc_address = "{host}:{port}"\nauth_key_file = "{self.key}"\n')

    def add(self, name: str, **tags: str) -> None:
        """Add a node that sets the requested state."""
        self.agent.members[name] = FakeMember(name, tags=tags)
        self.agent.handlers[name] = lambda payload: self._set(name, payload.decode().partition(" ")[0])

    def _set(self, name: str, state: str) -> bytes:
        tags = {key: value for key, value in self.agent.members[name].tags.items() if key != "state"}
        self.agent.set_tags(name, tags | ({} if state == "ready" else {"state": state}))
        return b"ok"

    async def run(self, *arguments: str) -> Result:
        """Run a command with these settings."""
        return await asyncio.to_thread(CliRunner().invoke, app, [*arguments, "--settings", str(self.settings)])


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[Cluster]:
    """Two web nodes, one of which is draining."""
    cluster = Cluster(tmp_path)
    cluster.add("web1-a1", node="web1")
    cluster.add("web2", state="drain")
    await cluster.agent.start()
    cluster.write_settings()
    yield cluster
    await cluster.agent.close()


@pytest.mark.parametrize(
    ("command", "first", "second"),
    [
        ("drain", "web1 (web1-a1) drains; seen", "web2 drains; as before\n"),
        ("maint", "web1 (web1-a1) is in maintenance; seen", "web2 is in maintenance; seen"),
        ("ready", "web1 (web1-a1) is ready; as before\n", "web2 is ready; seen"),
    ],
)
async def test_each_node_with_the_state_has_a_line(cluster: Cluster, command: str, first: str, second: str) -> None:
    """The line has names, state and duration. The exit code is 0 even if the node had the state before."""
    result = await cluster.run(command, "web1", "web2")
    assert (result.exit_code, result.stderr) == (0, "")
    lines = result.stdout.splitlines(keepends=True)
    assert [line.startswith(start) for line, start in zip(lines, (first, second), strict=True)] == [True, True]
    assert [cluster.agent.members[name].tags.get("state", "") for name in ("web1-a1", "web2")] == [STATES[command]] * 2


async def test_json_has_a_row_for_each_node(cluster: Cluster) -> None:
    """The rows are in the order of the arguments, and include nodes without the state."""
    cluster.agent.handlers["web1-a1"] = lambda _: b"error: no"
    result = await cluster.run("drain", "--json", "web2", "web1")
    assert result.exit_code == 10
    why = "web1 (web1-a1) refused: no"
    assert json.loads(result.stdout) == {
        "state": "drain",
        "nodes": [
            {"node": "web2", "name": "web2", "services": [], "done": True, "after_s": None, "problem": ""},
            {"node": "web1", "name": "web1-a1", "services": [], "done": False, "after_s": None, "problem": why},
        ],
    }
    assert result.stderr == f"{NO_BALANCER}\nrosterd: {why}; on the node itself: serf tags -set state=drain\n"


async def test_error_for_a_node_without_a_handler_has_the_command_for_that_node(cluster: Cluster) -> None:
    """The lines of the other nodes are printed too."""
    del cluster.agent.handlers["web2"]
    result = await cluster.run("ready", "web1", "web2", "--timeout", "0.2")
    assert result.exit_code == 10
    assert result.stdout == "web1 (web1-a1) is ready; as before\n"
    assert result.stderr == (
        f"{NO_BALANCER}\n"
        "rosterd: web2 received the query but did not respond within 0.2 s: its agent has no handler for "
        "rosterd-state, or it failed; on the node itself: serf tags -delete state\n"
    )


async def test_unknown_node_is_an_error_that_lists_the_nodes(cluster: Cluster) -> None:
    """Standard output stays empty, even with --json."""
    result = await cluster.run("drain", "web9", "--json")
    assert (result.exit_code, result.stdout) == (10, "")
    assert result.stderr == "rosterd: there is no node 'web9'; alive are: web1, web2\n"


async def test_missing_agent_is_an_error_with_its_address(cluster: Cluster) -> None:
    cluster.agent.kill()
    result = await cluster.run("drain", "web1")
    assert (result.exit_code, result.stdout) == (5, "")
    assert result.stderr.startswith("rosterd: Serf agent at 127.0.0.1:")
    assert "Connection refused" in result.stderr


async def test_results_before_the_loss_of_the_agent_are_printed(cluster: Cluster) -> None:
    """A node without a known result is reported on standard error.

    The exit code is that of a node without the state.
    """
    del cluster.agent.handlers["web2"]
    running = asyncio.create_task(cluster.run("maint", "web1", "web2"))
    async with asyncio.timeout(5):
        while "state" not in cluster.agent.members["web1-a1"].tags:  # noqa: ASYNC110  no event signals it
            await asyncio.sleep(0)
        # A second request shows that the command has read the answer to the first.
        enough = cluster.agent.requests.count("members") + 2
        while cluster.agent.requests.count("members") < enough:  # noqa: ASYNC110  no event signals it
            await asyncio.sleep(0)
    cluster.agent.kill()
    result = await running
    assert result.exit_code == 10
    assert result.stdout.startswith("web1 (web1-a1) is in maintenance; seen")
    assert result.stderr.splitlines()[-1].startswith("rosterd: web2 may have done it or not: Serf agent at 127.0.0.1:")
    assert result.stderr.endswith("; on the node itself: serf tags -set state=maint\n")


async def test_wrong_key_is_an_error_without_the_key(cluster: Cluster) -> None:
    """The error names the setting."""
    cluster.key.write_text("secret\n")
    result = await cluster.run("drain", "web1")
    assert result.exit_code == 5
    assert "serf.auth_key_file" in result.stderr
    assert "secret" not in result.output


@pytest.mark.parametrize("arguments", [[], ["web1", "--timeout", "0"], ["web1", "--timeout", "x"]])
async def test_missing_node_or_invalid_time_is_a_usage_error(cluster: Cluster, arguments: list[str]) -> None:
    result = await cluster.run("drain", *arguments)
    assert result.exit_code == 2
    assert cluster.agent.requests == []
