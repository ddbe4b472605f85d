"""The demo as a real process: interruptions, errors and remains of an earlier demo."""

import os
import signal
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from demo.local.cluster import HOME, ClusterError, LocalCluster
from demo.local.processes import kill_processes, processes_of
from demo.local.run_directory import RunDirectory
from demo.tour.local import LocalStage

if TYPE_CHECKING:
    from pathlib import Path

TIMEOUT_S = 60.0
DEMO = """
import os, pathlib, sys
from demo.tour.runner import main
sys.exit(main(os.environ, pathlib.Path(sys.argv[1])))
"""


def spawn(directory: Path, program: str = DEMO, **options: str) -> subprocess.Popen[str]:
    """Start the demo with its cluster in a directory."""
    return subprocess.Popen(
        [sys.executable, "-c", program, str(directory)],
        cwd=HOME,
        env={"PATH": os.environ["PATH"]} | options,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_interrupted_demo_stops_its_cluster(tmp_path_factory: pytest.TempPathFactory, number: signal.Signals) -> None:
    """This holds although DEMO_STAY is set. The exit code has the signal."""
    directory = tmp_path_factory.mktemp("d")
    with spawn(directory, DEMO="local", DEMO_STAY="1") as process:
        assert process.stdout is not None
        # Until the load runs, or the demo has ended: each line comes within the demo's own deadlines.
        lines = iter(process.stdout.readline, "")
        assert any("requests flow" in line for line in lines)
        cluster = LocalCluster.open(directory)
        assert len(cluster.running()) == 3
        process.send_signal(number)
        process.communicate(timeout=TIMEOUT_S)

    assert process.returncode == 128 + number
    assert cluster.running() == ()


def test_demo_out_of_time_names_its_limit_and_stops_its_cluster(tmp_path_factory):
    directory = tmp_path_factory.mktemp("d")
    hurried = f"from demo.tour.local import LocalStage\nLocalStage.deadline_s = 2\n{DEMO}"
    with spawn(directory, hurried, DEMO="local") as process:
        output = process.communicate(timeout=TIMEOUT_S)[0]

    assert process.returncode == 1
    assert "time limit of 2 s" in output
    assert "Traceback" not in output
    assert LocalCluster.open(directory).running() == ()


ADD_WEB = """
import pathlib, sys
from demo.local.cluster import LocalCluster
LocalCluster.open(pathlib.Path(sys.argv[1])).add_web()
"""


def add_web(cluster: LocalCluster) -> None:
    """Start a web node as another process does."""
    subprocess.run([sys.executable, "-c", ADD_WEB, str(cluster.directory)], cwd=HOME, check=True, timeout=TIMEOUT_S)


async def test_cluster_of_an_earlier_demo_is_stopped(tmp_path_factory: pytest.TempPathFactory) -> None:
    directory = tmp_path_factory.mktemp("d") / "c"
    await LocalStage.create(directory, print)
    add_web(LocalCluster.open(directory))
    session = RunDirectory(directory).session_of(LocalCluster.open(directory).node("web1"))
    assert session is not None
    printed: list[str] = []
    try:
        await LocalStage.create(directory, printed.append)
        assert printed == ["stopping the cluster that an earlier demo left up ..."]
        assert processes_of(session, directory / "web1") == ()
    finally:
        kill_processes(session, directory / "web1")


async def test_demo_does_not_stop_a_cluster_that_was_started_by_hand(tmp_path_factory: pytest.TempPathFactory) -> None:
    """The error has the command that stops it."""
    cluster = LocalCluster.create(tmp_path_factory.mktemp("d"))
    add_web(cluster)
    try:
        with pytest.raises(ClusterError, match=r"web1 still run; stop them first .*compose down"):
            await LocalStage.create(cluster.directory, print)
        assert [node.name for node in cluster.running()] == ["web1"]
    finally:
        cluster.kill_all()


@pytest.mark.parametrize(
    ("mode", "problem"),
    [
        ("compose", "no container engine answers"),
        ("somewhere", "DEMO=somewhere: there is no such mode"),
    ],
)
def test_demo_in_an_impossible_mode_ends_at_once(tmp_path: Path, mode: str, problem: str) -> None:
    """The error has the reason, and no node was started."""
    with spawn(tmp_path / "d", DEMO=mode, DOCKER_HOST=f"unix://{tmp_path}/absent.sock") as process:
        output = process.communicate(timeout=TIMEOUT_S)[0]

    assert process.returncode == 2
    assert output.startswith(f"demo: {problem}")
    assert list(tmp_path.iterdir()) == []


@pytest.fixture
def broken(tmp_path_factory: pytest.TempPathFactory) -> str:
    """A PATH with a container engine that answers, and a `compose` that fails."""
    folder = tmp_path_factory.mktemp("broken")
    for name, script in {
        "docker": '[ "$1" != compose ]',
        "docker-compose": "echo no compose today >&2; exit 1",
    }.items():
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o755)
    return f"{folder}:{os.environ['PATH']}"


def test_error_for_impossible_containers_has_reason_and_remedy(tmp_path: Path, broken: str) -> None:
    with spawn(tmp_path / "d", DEMO="compose", PATH=broken) as process:
        output = process.communicate(timeout=TIMEOUT_S)[0]

    assert process.returncode == 2
    assert "no compose today" in output
    assert output.endswith("DEMO=local needs no containers\n")


def test_demo_without_a_mode_uses_local_processes_if_containers_are_impossible(
    tmp_path_factory: pytest.TempPathFactory, broken: str
) -> None:
    """The demo prints the reason."""
    directory = tmp_path_factory.mktemp("d")
    with spawn(directory, PATH=broken) as process:
        assert process.stdout is not None
        lines = []
        for line in iter(process.stdout.readline, ""):
            lines.append(line)
            if "requests flow" in line:
                process.send_signal(signal.SIGTERM)
        process.wait(TIMEOUT_S)

    output = "".join(lines)
    assert "no compose today" in output
    assert "local mode: a container engine answers, but containers cannot be had" in output
    assert process.returncode == 128 + signal.SIGTERM
    assert LocalCluster.open(directory).running() == ()


def test_demo_ends_after_a_first_step_that_fails(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Without a cluster no other step is run, and none is reported as successful."""
    folder = tmp_path_factory.mktemp("no-haproxy")
    (folder / "haproxy").write_text("#!/bin/sh\nexit 1\n", encoding="ascii")
    (folder / "haproxy").chmod(0o755)
    with spawn(tmp_path_factory.mktemp("d"), DEMO="local", PATH=f"{folder}:{os.environ['PATH']}") as process:
        output = process.communicate(timeout=120)[0]

    assert process.returncode == 1
    assert "1/9 the cluster starts" in output
    assert "2/9" not in output
    assert "not run: three nodes join, one node stops in order" in output
    assert "\u2713" not in output
