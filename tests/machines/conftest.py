"""The packages under test, and a cluster that was made with two commands."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.machines.cluster import Cluster, answers, until
from tests.machines.host import obstacle
from tests.machines.machine import Machine
from tools.fresh.machine import TREE
from tools.fresh.options import DISTROS, Distro, Options

CHOSEN = Options.read(os.environ).distros if os.environ.get("DISTROS") else DISTROS[1:2]


@dataclass(frozen=True)
class Served:
    """A balancer with two web nodes."""

    cluster: Cluster
    balancer: Machine
    webs: tuple[Machine, Machine]
    line: str
    """The command for web nodes in the output of `rosterd init`."""

    def until_all_answer(self) -> None:
        """Wait until both web nodes answer through the balancer."""
        until(lambda: answers(self.balancer) == {web.name for web in self.webs}, "answer of both web nodes")


@pytest.fixture(scope="session")
def packages() -> list[Path]:
    """The packages that `make deb` has built."""
    if reason := obstacle():
        pytest.skip(reason)
    found = sorted((TREE / "dist").glob("rosterd*.deb"))
    assert len(found) == 2, "dist/ has to have the packages of one version: run `make clean deb`"
    return found


@pytest.fixture(scope="module", params=CHOSEN, ids=lambda distro: distro.suite)
def cluster(request: pytest.FixtureRequest, packages: list[Path]) -> Iterator[Cluster]:
    """A network for machines of one release."""
    distro: Distro = request.param
    with Cluster(distro, packages) as made:
        yield made


@pytest.fixture(scope="module")
def served(cluster: Cluster) -> Served:
    """A cluster, made from bare machines by the commands of docs/setups/debian.md."""
    webs = (cluster.web_node("web1"), cluster.web_node("web2"))
    balancer = cluster.machine("lb1")
    begin = time.monotonic()
    cluster.install(balancer, *cluster.packages)
    installed = time.monotonic()
    line = balancer.succeed("rosterd init").strip().splitlines()[-1].strip()
    ready = time.monotonic()
    webs[0].succeed(line)
    until(lambda: answers(balancer) == {"web1"}, "first answer")
    first = time.monotonic()
    webs[1].succeed(line)
    sys.stdout.write(
        f"machines: packages {installed - begin:.1f} s, init {ready - installed:.1f} s, join and first answer "
        f"{first - ready:.1f} s\n"
    )
    made = Served(cluster, balancer, webs, line)
    made.until_all_answer()
    return made
