"""The packages under test, and a cluster that was made with two commands."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.machines.cluster import Cluster, answers, stopwatch, until
from tests.machines.host import obstacle
from tests.machines.machine import Machine
from tests.machines.prepared import CHOSEN, present_packages
from tools.fresh.options import Distro


@dataclass(frozen=True)
class Served:
    """A balancer with two web nodes."""

    cluster: Cluster
    balancer: Machine
    webs: tuple[Machine, Machine]
    line: str
    """The command for web nodes in the output of `rosterd init`."""

    def token(self) -> str:
        return self.balancer.succeed("rosterd-node token").strip()

    def join_line(self, options: str = "") -> str:
        """Return that command with a new token, and with further options."""
        return f"{self.line.partition('<<<')[0]} {options} <<< {self.token()}"

    def until_all_answer(self) -> None:
        """Wait until both web nodes answer through the balancer."""
        until(lambda: answers(self.balancer) == {web.name for web in self.webs}, "answer of both web nodes")


@pytest.fixture(scope="session")
def packages() -> list[Path]:
    """The packages of this tree."""
    if reason := obstacle():
        pytest.skip(reason)
    return present_packages()


@pytest.fixture(scope="session", params=CHOSEN, ids=lambda distro: distro.suite)
def distro(request: pytest.FixtureRequest) -> Distro:
    chosen: Distro = request.param
    return chosen


@pytest.fixture(scope="module")
def cluster(distro: Distro, packages: list[Path]) -> Iterator[Cluster]:
    """A network for the machines of one file."""
    with Cluster(distro, packages) as made:
        yield made


@pytest.fixture(scope="session")
def served(distro: Distro, packages: list[Path]) -> Iterator[Served]:
    """The cluster that the files share, so each test restores it. web1 has its exact name, and web2 a suffix."""
    with Cluster(distro, packages, has_gateway=True) as made:
        yield serve(made, "--random-suffix")


def serve(cluster: Cluster, options_of_web2: str = "") -> Served:
    """Make a cluster by the commands of docs/setups/debian.md."""
    webs = (cluster.web_node("web1"), cluster.web_node("web2"))
    balancer = cluster.balancer("lb1")
    with stopwatch("init"):
        line = balancer.succeed("rosterd init").strip().splitlines()[-1].strip()
    made = Served(cluster, balancer, webs, line)
    with stopwatch("two joins"), ThreadPoolExecutor() as threads:
        list(threads.map(Machine.succeed, webs, (line, f"{line} {options_of_web2}")))
    made.until_all_answer()
    return made


@pytest.fixture
def spare(served: Served) -> Iterator[Machine]:
    """A machine with the packages of a balancer, for one test."""
    machine = served.cluster.balancer("lb2")
    yield machine
    machine.shut_down()


@pytest.fixture
def web3(served: Served) -> Iterator[Machine]:
    """A web node that has not joined, for one test."""
    machine = served.cluster.web_node("web3")
    yield machine
    machine.shut_down()
    served.until_all_answer()
