"""HAProxy under its real supervisord: its processes are killed, hang, lose their socket, or start with an old file.

While no HAProxy listens no client can be served; it must soon serve again, with all servers.
"""

import asyncio
import signal
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest

from demo.local.cluster import LocalCluster, Node
from demo.local.processes import signal_process
from demo.traffic.client import get_object
from demo.traffic.load import LoadPlan, failures
from demo.waiting import ask_until
from rosterd.errors import ProxyError
from rosterd.model import Running
from rosterd.proxy.socket import HAProxySocket, observe
from testbed.balancer import replace
from testbed.frozen import freeze
from testbed.load import PATIENT_S, load_in_a_task
from tests.support.answering import answering
from tests.support.supervised_cluster import supervised_cluster
from tests.support.waiting import until

UP_WITHIN_S = 90.0
HEALED_WITHIN_S = 60.0
"""Long enough for a busy machine: an idle one needs two seconds."""

STILL_S = 20.0
QUIET_S = 5.0
"""Longer than the first delays before a failed reload is tried again."""


class Place:
    """A balancer with web nodes, each under a supervisord."""

    def __init__(self, cluster: LocalCluster) -> None:
        self.cluster = cluster
        self.balancer = cluster.add_balancer()

    @property
    def config(self) -> Path:
        """HAProxy's configuration file."""
        return self.balancer.directory / "haproxy.cfg"

    @property
    def log(self) -> str:
        """The daemon's log."""
        return (self.balancer.logs / "rosterd.log").read_text(encoding="utf-8")

    async def running(self) -> Running | None:
        """Return the state of the running HAProxy; None if it does not answer."""
        try:
            return await observe(HAProxySocket(self.balancer.runtime_socket, 10.0))
        except ProxyError:
            return None

    async def answers(self) -> bool:
        """True if HAProxy answers on its runtime socket."""
        return await self.running() is not None

    async def served(self) -> set[str]:
        """Return the addresses of HAProxy's servers that are up and get traffic."""
        running = await self.running()
        servers = running.backends.get("nodes", {}).values() if running else ()
        return {str(server.address) for server in servers if server.serves}

    async def status(self) -> dict[str, object]:
        """Return the daemon's status; an empty object if it does not answer."""
        return await get_object(self.balancer.address, self.cluster.ports.admin, "/v1/status", 10.0)

    async def pid_of_worker(self) -> int:
        """Return the pid of HAProxy's worker; 0 if it does not answer."""
        running = await self.running()
        return running.pid if running else 0

    async def pid_of_master(self) -> int:
        """Return the pid of HAProxy's master; 0 if there is none."""
        return int((await self.cluster.supervisorctl(self.balancer, "pid", "haproxy")).stdout.split()[-1])

    async def until_served(self, *webs: Node, within: float = UP_WITHIN_S) -> None:
        """Wait until exactly these nodes serve, and requests reach each of them."""
        wanted = {web.address for web in webs}

        async def are_served() -> bool:
            return await self.served() == wanted and await self.answering(4 * len(webs)) == wanted

        await ask_until(are_served, within, f"{len(webs)} web nodes to serve")

    async def answering(self, requests: int) -> set[str]:
        """Send some requests and return the addresses of the nodes that answered."""
        return await answering(self.balancer.address, self.cluster.ports.http, requests)


@pytest.fixture
async def place(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Place]:
    """A balancer; all processes are killed at the end."""
    with supervised_cluster(tmp_path_factory.mktemp("c")) as cluster:
        yield Place(cluster)


async def until_restarted(pid_of: Callable[[], Awaitable[int]], before: int) -> None:
    """Wait until a program runs again under another pid."""

    async def is_restarted() -> bool:
        return await pid_of() not in {0, before}

    await ask_until(is_restarted, UP_WITHIN_S, "the restart of the program")


async def test_changes_while_a_killed_worker_or_master_restarts_are_applied(place: Place) -> None:
    webs = [place.cluster.add_web() for _ in range(2)]
    await place.until_served(*webs)
    for pid_of in (place.pid_of_worker, place.pid_of_master):
        before = await pid_of()
        signal_process(before, signal.SIGKILL)
        await place.cluster.set_tags(webs[0], {"state": "maint"})
        await until_restarted(pid_of, before)
        await place.until_served(webs[1], within=HEALED_WITHIN_S)
        await place.cluster.set_tags(webs[0], {"state": "ready"})
        await place.until_served(*webs)


async def test_changes_while_haproxy_hangs_are_applied_afterwards(place: Place) -> None:
    """All of its processes are stopped for 20 s."""
    webs = [place.cluster.add_web() for _ in range(2)]
    await place.until_served(*webs)
    pids = (await place.pid_of_master(), await place.pid_of_worker())
    for pid in pids:
        freeze(pid)
    await place.cluster.stop(webs.pop())
    webs.append(place.cluster.add_web())
    await asyncio.sleep(STILL_S)
    status = await place.status()
    assert status["ready"] is False
    for pid in pids:
        signal_process(pid, signal.SIGCONT)
    await place.until_served(*webs, within=HEALED_WITHIN_S)


async def test_removed_runtime_socket_is_restored_without_a_failed_request(place: Place) -> None:
    """HAProxy gets a new worker with a socket and the newest members."""
    webs = [place.cluster.add_web() for _ in range(2)]
    await place.until_served(*webs)
    async with load_in_a_task(LoadPlan(place.balancer.address, place.cluster.ports.http, timeout_s=PATIENT_S)) as load:
        place.balancer.runtime_socket.unlink()
        webs.append(place.cluster.add_web())
        await ask_until(place.answers, UP_WITHIN_S, "HAProxy to answer on its socket")
        await place.until_served(*webs, within=HEALED_WITHIN_S)
        await until(lambda: len(load.samples) > 100)
    assert failures(load.samples, 0.0, float("inf")) == ()


async def test_haproxy_that_starts_with_an_old_file_gets_all_servers(place: Place) -> None:
    """An operator may have restored the file of the day before."""
    webs = [place.cluster.add_web()]
    await place.until_served(*webs)
    old = place.config.read_text(encoding="utf-8")
    webs += [place.cluster.add_web() for _ in range(2)]
    await place.until_served(*webs)
    await place.cluster.supervisorctl(place.balancer, "stop", "haproxy")
    place.config.write_text(old, encoding="utf-8")
    before = await place.pid_of_worker()
    await place.cluster.supervisorctl(place.balancer, "start", "haproxy")
    await until_restarted(place.pid_of_worker, before)
    await place.until_served(*webs, within=HEALED_WITHIN_S)


async def test_edit_that_ends_haproxy_is_undone_and_not_tried_again(place: Place) -> None:
    """The last good file is restored before the supervisor starts HAProxy again."""
    webs = [place.cluster.add_web() for _ in range(2)]
    await place.until_served(*webs)
    good = place.balancer.template.read_text(encoding="utf-8")
    # The escape prevents that the daemon checks the directory before.
    deadly = good + "{% block global %}\n    chroot /non\\ existent\n{% endblock %}\n"
    replace(place.balancer.template, deadly)

    async def rejected() -> bool:
        return "config.candidate_rejected" in place.log

    await ask_until(rejected, HEALED_WITHIN_S, "the edit to be rejected")
    assert place.config.read_text(encoding="utf-8").count("existent") == 0
    await place.until_served(*webs)
    pid = await place.pid_of_master()
    await asyncio.sleep(QUIET_S)
    assert await place.pid_of_master() == pid
    assert place.log.count("config.candidate_loaded") == place.log.count("config.candidate_rejected") == 1
    status = await place.status()
    assert status["ready"] is True
    assert "Cannot chroot" in str(status["blueprint"])
