"""Removal of a Compose project, with a program in place of docker that records its commands."""

from pathlib import Path

import pytest

from compose.containers.engine import EngineError, take_down

DOCKER = """#!/bin/sh
echo "$*" >>"$0.log"
case "$1 $2" in
    'ps '*) printf '%s' "$CONTAINERS" ;;
    'network ls') printf '%s' "$NETWORKS" ;;
    'volume ls') printf '%s' "$VOLUMES" ;;
    'volume rm') [ "$4" != busy ] || { echo 'volume is in use' >&2; exit 1; } ;;
esac
"""


class Docker:
    """The project's parts that the engine lists, and the commands that it receives."""

    def __init__(self, program: Path, patch: pytest.MonkeyPatch) -> None:
        self._program = program
        self._patch = patch

    def has(self, containers: str = "", networks: str = "", volumes: str = "") -> None:
        """Set the ids of the existing parts."""
        for name, ids in {"CONTAINERS": containers, "NETWORKS": networks, "VOLUMES": volumes}.items():
            self._patch.setenv(name, ids.replace(" ", "\n"))

    def commands(self) -> list[str]:
        """Return the received commands that change something."""
        lines = Path(f"{self._program}.log").read_text().splitlines()
        return [line for line in lines if "--filter" not in line]

    def queries(self) -> list[str]:
        """Return the received queries."""
        lines = Path(f"{self._program}.log").read_text().splitlines()
        return [line for line in lines if "--filter" in line]


@pytest.fixture
def docker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Docker:
    """An engine that has no part of the project."""
    program = tmp_path / "docker"
    program.write_text(DOCKER)
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    made = Docker(program, monkeypatch)
    made.has()
    return made


async def test_parts_of_a_project_are_removed_in_order(docker: Docker) -> None:
    """Containers are stopped first, then removed. Their networks and volumes are removed last."""
    docker.has(containers="c1 c2", networks="n1 n2", volumes="v1")
    messages: list[str] = []

    assert await take_down("p", messages.append)
    assert docker.commands() == [
        "stop --time 60 c1 c2",
        "rm --force --volumes c1 c2",
        "network rm n1 n2",
        "volume rm v1",
    ]
    assert messages == ["stopping the containers of p in order ..."]


async def test_only_parts_of_the_project_are_listed(docker: Docker) -> None:
    """Each query has a filter for the project's label."""
    await take_down("p", print)
    assert docker.queries()
    assert all(line.endswith("--filter label=com.docker.compose.project=p") for line in docker.queries())


async def test_volumes_of_an_earlier_cluster_are_removed(docker: Docker) -> None:
    """They have keys and logs of a cluster that no longer exists."""
    docker.has(volumes="v1")
    assert await take_down("p", print)
    assert docker.commands() == ["volume rm v1"]


async def test_removal_of_a_missing_project_does_nothing(docker: Docker) -> None:
    """The caller gets False."""
    assert not await take_down("p", print)
    assert docker.commands() == []


async def test_failed_removal_is_reported(docker: Docker) -> None:
    """The error quotes the engine's message."""
    docker.has(volumes="v1 busy")
    with pytest.raises(EngineError, match="volume is in use"):
        await take_down("p", print)


async def test_missing_engine_has_no_project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A missing docker is not an error."""
    monkeypatch.setenv("PATH", str(tmp_path))
    assert not await take_down("p", print)
