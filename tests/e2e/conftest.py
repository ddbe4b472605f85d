"""An engine, the images, a lab for each file, and the demo's cluster for a test or a file.

If no engine answers, one is started (which needs root and `dockerd`) and ended after the tests. The images are built
once. On a machine without an engine and without these programs, the tests are skipped; CI has them.
"""

import os
import shutil
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from uuid import uuid4

import pytest
from xdist.scheduler import LoadFileScheduling

from compose.containers.engine import answers
from demo.containers import ContainerCluster
from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, open_lab
from testbed.containers.programs import compose_of_debian_13
from testbed.containers.tree_images import make_images_if_outdated
from tests.e2e.readme import add_host, remove_apps
from tests.times import time_of

# CI builds the images beside another suite, where the engine gets little processor time.
ENGINE_START_S = 300.0
ENGINE_STOP_S = 300.0

WITHOUT_LAB = "the files without a lab"

THRIFTY_GO = {"GOGC": "400", "GOMAXPROCS": "1"}
"""Docker's programs start thousands of times. With fewer collections and threads, a start takes a third less CPU."""


def pytest_configure() -> None:
    """Set variables for the labs' engines and all clients. No container inherits them."""
    os.environ.update(THRIFTY_GO)


@cache
def batch_of(file: Path) -> str:
    """Return the name of what one worker gets with this file. Files without a lab share the machine's ports."""
    has_lab = "needs_lab" in file.read_text(encoding="utf-8")
    return file.name if has_lab else WITHOUT_LAB


class LabsAndTheRest(LoadFileScheduling):
    """Gives each lab to one worker, and all files without a lab to the same one."""

    def _split_scope(self, nodeid: str) -> str:
        return batch_of(self.config.rootpath / super()._split_scope(nodeid))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Take the longest batches first, so that the workers end together."""
    seconds: Counter[str] = Counter()
    for file in {item.path for item in items}:
        seconds[batch_of(file)] += time_of(file).total_s
    items.sort(key=lambda item: -seconds[batch_of(item.path)])


@pytest.hookimpl(tryfirst=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: object) -> LabsAndTheRest:
    config.option.loadscopereorder = False  # xdist would begin with the batch that has most tests
    return LabsAndTheRest(config, log)


@pytest.hookimpl(wrapper=True)
def pytest_runtestloop(session: pytest.Session) -> Generator[None, object, object]:
    """Start the engine in pytest's main process, which outlives all workers."""
    is_worker = hasattr(session.config, "workerinput")
    can_start = os.geteuid() == 0 and shutil.which("dockerd")
    if is_worker or session.config.option.collectonly or not can_start or answers():
        return (yield)
    with running_engine():
        return (yield)


@contextmanager
def running_engine() -> Iterator[None]:
    with tempfile.TemporaryDirectory(prefix="rosterd-engine-") as folder, (Path(folder) / "log").open("wb") as log:
        command = ["dockerd", "--exec-root", f"{folder}/exec", "--pidfile", f"{folder}/pid"]
        # Its docker-proxy carries the tests' heaviest load, and so keeps all its threads.
        environ = {name: value for name, value in os.environ.items() if name not in THRIFTY_GO}
        with subprocess.Popen(command, env=environ, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process:
            try:
                give_up_at = time.monotonic() + ENGINE_START_S
                while not answers():
                    assert process.poll() is None, (Path(folder) / "log").read_text(errors="replace")[-2000:]
                    assert time.monotonic() < give_up_at, "dockerd does not answer"
                    time.sleep(0.2)
                yield
            finally:
                process.terminate()
                process.wait(ENGINE_STOP_S)


@pytest.fixture(scope="session")
def engine() -> None:
    """A container engine that answers."""
    if not answers():
        pytest.skip("needs a container engine, or root and dockerd to start one")


@pytest.fixture(scope="session")
def images(engine: None) -> None:  # noqa: ARG001  images are made on an engine
    """The images of the present tree."""
    make_images_if_outdated()


@pytest.fixture(scope="module")
def shared_lab(images: None) -> Iterator[Lab]:  # noqa: ARG001  its hosts get them
    """The file's lab, for fixtures whose hosts serve several tests."""
    with open_lab(in_memory=True) as opened:
        yield opened


@pytest.fixture
def lab(shared_lab: Lab) -> Iterator[Lab]:
    """The file's lab. The hosts that a test adds end with that test."""
    with shared_lab.temporary_hosts():
        yield shared_lab


@pytest.fixture(scope="module")
def shared_web(shared_lab: Lab) -> Host:
    """The file's host `web` after `rosterctl setup`, with the newest Docker."""
    host = add_host(shared_lab, "web", newest=True)
    host.run("rosterctl setup")
    return host


@pytest.fixture
def web(shared_web: Host) -> Iterator[Host]:
    """That host without applications. Its balancer remembers sites, so give each test a project and site of its own."""
    yield shared_web
    remove_apps(shared_web)


@pytest.fixture(scope="session", params=["standalone", "debian-13"])
def other_compose(request: pytest.FixtureRequest) -> tuple[str, ...]:
    """Compose commands besides `docker compose`: `docker-compose`, which is 1.29 on Debian 12, and Debian 13's."""
    if request.param == "standalone":
        return (shutil.which("docker-compose") or pytest.skip("needs the program docker-compose"),)
    return (str(compose_of_debian_13()),)


@contextmanager
def empty_cluster(folder: Path) -> Iterator[ContainerCluster]:
    made = ContainerCluster.create(folder, f"rosterd-test-{uuid4().hex[:8]}")
    try:
        yield made
    finally:
        made.remove_all()


@pytest.fixture
def cluster(images: None, tmp_path: Path) -> Iterator[ContainerCluster]:  # noqa: ARG001  containers are made of images
    """A cluster without containers; all containers and volumes that a test adds are removed at the end."""
    with empty_cluster(tmp_path) as made:
        yield made


@pytest.fixture(scope="module")
def shared_cluster(images: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ContainerCluster]:  # noqa: ARG001
    """The file's cluster. It has no containers at first, and after a failed test."""
    with empty_cluster(tmp_path_factory.mktemp("cluster")) as made:
        yield made
