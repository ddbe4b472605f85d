"""Old workers: their requests end when the time of their service is over, and all others continue."""

import asyncio
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from rosterd.errors import ProxyUnreachable
from rosterd.proxy.reload import Master
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.apply.old_workers import MAX_COMMANDS, OldWorkers
from rosterd.telemetry.metrics import Metrics

STOPS = {"nodes": 30.0, "shop": 60.0}
SERVICES = ("nodes", "shop", "live")


@dataclass
class OldMaster:
    """HAProxy's master with one old worker, which has some sessions of each service."""

    path: Path
    sessions: dict[str, str] = field(default_factory=dict)
    """The service of each session, by its id."""
    workers: str = "# old workers\n900 worker 1 0d00h00m01s 2.6.12\n"
    questions: list[str] = field(default_factory=list)
    now: float = 100.0
    worker: int | None = 901

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer one line."""
        line = (await reader.read()).decode().strip()
        self.questions.append(line)
        writer.write("".join(f"{self.answer(each)}\n" for each in line.split(";")).encode())
        writer.close()

    def answer(self, command: str) -> str:
        """Return what HAProxy answers to one command."""
        match command.removeprefix("@!900 ").split():
            case ["show", "proc"]:
                return f"1 master 1 [failed: 0] 0d00h00m09s 2.6.12\n# workers\n901 worker 0 0d 2.6.12\n{self.workers}"
            case ["show", "stat", *_]:
                head = "# pxname,svname,check_status,scur,qcur,rate,econ,eresp,lastchg,\n"
                count = {service: list(self.sessions.values()).count(service) for service in SERVICES}
                return head + "".join(f"{service},BACKEND,,{count[service]},0,0,0,0,0,\n" for service in SERVICES)
            case ["show", "sess"]:
                rows = self.sessions.items()
                return "".join(f"{name}: proto=tcpv4 src=a:1 fe=t be={be} srv=w ts=0 age=9s x\n" for name, be in rows)
            case ["shutdown", "session", name]:
                del self.sessions[name]
                return ""
            case ["@!899", *_]:
                return "a worker that hangs"
        raise AssertionError(command)


@pytest.fixture
async def master(tmp_path: Path) -> AsyncIterator[OldMaster]:
    """Return a master that answers."""
    master = OldMaster(tmp_path / "master.sock", {"0x1": "nodes", "0x2": "shop", "0x3": "live"})
    async with await asyncio.start_unix_server(master.serve, master.path):
        yield master


def watching(master: OldMaster) -> OldWorkers:
    """Return the watch of this master's old workers, with its clock."""
    socket = HAProxySocket(master.path, 5.0)
    return OldWorkers(Master(socket, 5.0), lambda: STOPS, lambda: master.worker, Metrics(), lambda: master.now)


async def test_sessions_are_closed_when_the_time_of_their_service_is_over(master: OldMaster) -> None:
    workers = watching(master)
    left = []
    with capture_logs() as logs:
        for master.now in (100.0, 129.9, 130.0, 160.0, 1000.0):
            await workers.poll()
            left.append(sorted(master.sessions.values()))
    assert left == [["live", "nodes", "shop"], ["live", "nodes", "shop"], ["live", "shop"], ["live"], ["live"]]
    assert [(line["pid"], line["service"], line["sessions"]) for line in logs] == [(900, "nodes", 1), (900, "shop", 1)]


async def test_sessions_of_other_old_workers_are_closed_while_one_worker_hangs(master: OldMaster) -> None:
    master.workers = master.workers.replace("900 worker 1", "899 worker 2 0d00h00m01s 2.6.12\n900 worker 1")
    workers = watching(master)
    await workers.poll()
    master.now += STOPS["nodes"]
    await workers.poll()
    assert sorted(master.sessions.values()) == ["live", "shop"]


async def test_time_counts_from_the_first_look_at_the_old_worker(master: OldMaster) -> None:
    """A worker that has ended is forgotten, because another one may get its process id."""
    old = master.workers
    workers = watching(master)
    await workers.poll()
    assert workers.since == {900: 100.0}
    master.workers = ""
    await workers.poll()
    assert workers.since == {}
    master.workers, master.now = old, 200.0
    await workers.poll()
    assert workers.since == {900: 200.0}
    assert len(master.sessions) == 3


async def test_thousands_of_sessions_are_closed_in_several_lines(master: OldMaster) -> None:
    master.sessions = {f"{number:#x}": "nodes" for number in range(1, 2 * MAX_COMMANDS + 2)}
    workers = watching(master)
    await workers.poll()
    master.now += STOPS["nodes"]
    await workers.poll()
    assert master.sessions == {}
    lines = [len(re.findall("shutdown", line)) for line in master.questions if "shutdown" in line]
    assert lines == [MAX_COMMANDS, MAX_COMMANDS, 1]


async def test_list_of_sessions_is_read_only_if_one_has_to_end(master: OldMaster) -> None:
    """The list may be long: a worker may serve thousands of sessions that have more time."""
    master.sessions = {"0x3": "live"}
    workers = watching(master)
    await workers.poll()
    master.now += 1000.0
    await workers.poll()
    assert not any("show sess" in line for line in master.questions)


async def test_master_is_asked_only_while_a_worker_may_be_old(master: OldMaster) -> None:
    """A worker without old ones beside it stays alone until another worker replaces it."""
    workers, old = watching(master), master.workers
    asked = []
    for master.worker, master.workers in (
        (None, ""),  # not known yet
        (901, ""),
        (901, ""),
        (902, old),
        (902, old),
        (902, ""),
        (902, ""),
        (None, ""),
    ):
        master.questions.clear()
        await workers.poll_if_needed()
        asked.append("show proc" in master.questions)
    assert asked == [True, True, False, True, True, True, False, True]


async def test_times_of_old_workers_are_kept_while_the_master_does_not_answer(
    tmp_path: Path, master: OldMaster
) -> None:
    workers = watching(master)
    await workers.poll()
    master.path.rename(tmp_path / "gone")
    with pytest.raises(ProxyUnreachable):
        await workers.poll()
    assert workers.since == {900: 100.0}
