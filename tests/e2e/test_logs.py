"""The log collector: no line is lost while it does not run, and each line keeps its structure."""

import asyncio
import contextlib
import json
import re
from functools import partial
from typing import Any

import pytest

from demo.containers import HOST, Container, ContainerCluster
from demo.traffic.haproxy_view import ask
from demo.waiting import WaitedInVainError, ask_until
from tests.e2e.clusters import COLLECTOR_FIRST, start_in_order
from tests.e2e.visits import ENGINE_POLL_S, traffic

ARRIVED_WITHIN_S = 60.0
LOGS = "/run/node/logs"
PROBE = f"{LOGS}/probe.log"
"""A program's log, written by a test."""

LINES_PER_S = 100
MORE_THAN_IN_MEMORY = 6_000
"""Above `queue.highWatermark` in rsyslog-forward.conf."""

LINES_AT_ONCE = 500
"""The lines of one program: a program that wrote all lines would miss its deadline on a busy machine."""

ROTATE = (
    "/usr/sbin/logrotate",
    "--force",
    "--state",
    "/run/node/rotated",
    "/opt/rosterd/compose/collector/logrotate.conf",
)
"""The collector's command of each minute, with the option to rotate files of any size."""


@pytest.fixture
async def cluster(shared_cluster: ContainerCluster) -> ContainerCluster:
    """One cluster for all tests, each of which logs under a program name of its own."""
    if not await shared_cluster.containers():
        await start_in_order(shared_cluster, COLLECTOR_FIRST, webapps=2)
    return shared_cluster


async def collected(cluster: ContainerCluster, name: str = "all.jsonl") -> list[dict[str, Any]]:
    """Return the lines of one of the collector's files, which must be JSON; none if the file does not exist yet."""
    reading = ("sh", "-c", '[ ! -e "$0" ] || cat "$0"', f"/var/log/cluster/{name}")
    text = await cluster.run_in(await cluster.only("logs"), *reading)
    *lines, _being_written = text.split("\n")
    return [json.loads(line) for line in lines]


async def write_numbered_lines(cluster: ContainerCluster, container: Container, program: str, number: int) -> None:
    """Run programs in the container that log numbered lines, ten each tenth of a second, each for some seconds."""
    for begin in range(0, number, LINES_AT_ONCE):
        end = min(begin + LINES_AT_ONCE, number)
        loop = f"for i in $(seq {begin} {end - 1}); do echo numbered $i; [ $((i % 10)) -ne 0 ] || sleep 0.1; done"
        await cluster.run_in(container, "sh", "-c", f"{loop} >>{LOGS}/{program}.log")


async def test_collected_lines_keep_their_structure(cluster: ContainerCluster) -> None:
    """A JSON line of a program is JSON at the collector too, in the file of its node and in the common one."""
    web, _ = await cluster.running("webapp")
    ha = await cluster.only("ha")

    async def arrived() -> bool:
        found = await collected(cluster, "all.jsonl.1") + await collected(cluster)
        events = {(line["node"], line["program"], line["record"]["event"]) for line in found if "record" in line}
        programs = {(line["node"], line["program"]) for line in found}
        return {
            (ha.node, "rosterd", "daemon.ready"),
            (web.node, "app", "webapp.started"),
        } <= events and {(node.node, "serf") for node in (ha, web)} | {(ha.node, "supervisord")} <= programs

    await ask_until(arrived, ARRIVED_WITHIN_S, "the lines of all programs", ENGINE_POLL_S)
    file = f"nodes/{web.node}.jsonl"
    own = await collected(cluster, f"{file}.1") + await collected(cluster, file)
    assert {line["node"] for line in own} == {web.node}
    output = (await cluster.output_of(web)).splitlines()
    assert any(json.loads(line)["event"] == "webapp.started" for line in output if line.startswith("{"))


@pytest.mark.stored_data
async def test_no_line_is_lost_when_the_collectors_files_are_rotated(cluster: ContainerCluster) -> None:
    """This holds for the common file, and for that of each node."""
    web, _ = await cluster.running("webapp")
    logs = await cluster.only("logs")
    writing = asyncio.create_task(write_numbered_lines(cluster, web, "rotated", 1_000))

    async def numbers(*names: str) -> set[int]:
        # A set: RELP sends a line again when a connection ends before its receipt.
        lines = [line for name in names for line in await collected(cluster, name)]
        return {int(line["text"].removeprefix("numbered ")) for line in lines if line["program"] == "rotated"}

    async def has_some() -> bool:
        return len(await numbers("all.jsonl")) > 100

    await ask_until(has_some, ARRIVED_WITHIN_S, "the first lines", ENGINE_POLL_S)
    await cluster.run_in(logs, *ROTATE)
    await writing

    async def has_all() -> bool:
        return await numbers("all.jsonl.1", "all.jsonl") == set(range(1_000))

    await ask_until(has_all, ARRIVED_WITHIN_S, "every line, in two files", ENGINE_POLL_S)
    assert await numbers("all.jsonl")
    own = f"nodes/{web.node}.jsonl"
    assert await numbers(f"{own}.1", own) == set(range(1_000))
    # The collector's own rotation of each minute has logged no error.
    output = (await cluster.output_of(logs)).splitlines()
    assert not [line for line in output if line.startswith("error:")]


@pytest.mark.stored_data
@pytest.mark.parametrize("outage_s", [15, pytest.param(60, marks=pytest.mark.release)])
async def test_no_line_is_lost_in_an_outage_of_the_collector(cluster: ContainerCluster, outage_s: int) -> None:
    """Balancer and web nodes log all the time, more than their queues keep in memory, and requests are served."""
    web, _ = await cluster.running("webapp")
    ha, logs = await cluster.only("ha"), await cluster.only("logs")
    steady, flood, page = f"steady{outage_s}", f"flood{outage_s}", f"/?outage={outage_s}&n="
    counts = {steady: LINES_PER_S * (outage_s + 10), flood: MORE_THAN_IN_MEMORY}
    async with traffic(cluster, page + "{number}") as load:
        writing = asyncio.gather(*(write_numbered_lines(cluster, node, steady, counts[steady]) for node in (ha, web)))
        await asyncio.sleep(2)
        await cluster.kill(logs)
        for node in (ha, web):
            await cluster.run_in(node, "sh", "-c", f"seq -f 'numbered %g' 0 {counts[flood] - 1} >>{LOGS}/{flood}.log")
        await asyncio.sleep(outage_s)
        for node in (ha, web):
            await ask_until(partial(has_spooled, cluster, node), ARRIVED_WITHIN_S, "a queue on disk", ENGINE_POLL_S)
        await cluster.start(logs)
        await writing
    written = [
        (node.node, program, f"numbered {number}")
        for node in (ha, web)
        for program, count in counts.items()
        for number in range(count)
    ]
    request = re.compile(rf'"GET {re.escape(page)}(\d+) ')

    async def missing() -> list[str]:
        found = await collected(cluster)
        lines = {(line["node"], line["program"], line.get("text")) for line in found}
        asked = {match[1] for line in found if (match := request.search(str(line.get("text"))))}
        lost = [" ".join(line) for line in written if line not in lines]
        return lost + [f"request {number}" for number in range(len(load.samples)) if str(number) not in asked]

    async def all_there() -> bool:
        return not await missing()

    with contextlib.suppress(WaitedInVainError):
        await ask_until(all_there, ARRIVED_WITHIN_S, "every line to arrive", ENGINE_POLL_S)
    assert await missing() == []
    about = await ask((HOST, cluster.ports.runtime), "show info")
    assert "DroppedLogs: 0" in about.splitlines()


async def has_spooled(cluster: ContainerCluster, node: Container) -> bool:
    """True if a node has lines for the collector on its disk."""
    return bool(await cluster.run_in(node, "find", "/var/spool/node", "-name", "text.0*", "-size", "+0"))


@pytest.mark.stored_data
async def test_no_line_is_lost_if_rsyslog_is_killed_during_a_burst(cluster: ContainerCluster) -> None:
    """A program logs twenty thousand lines at once, and rsyslog is killed before it has sent them."""
    _, web = await cluster.running("webapp")
    burst = "i=0; while [ $i -lt 20000 ]; do echo numbered $i; i=$((i+1)); done"
    pid = "supervisorctl -c /opt/rosterd/haproxy/node/supervisord.conf pid rsyslog"
    # rsyslog first saves its position after half a kilobyte of a file, so these lines must have been sent before.
    await cluster.run_in(web, "sh", "-c", f"head -c 600 /dev/zero | tr '\\0' - >>{PROBE}; echo >>{PROBE}")
    await ask_until(partial(has_probe_of, cluster, web), ARRIVED_WITHIN_S, "the first line", ENGINE_POLL_S)
    await cluster.run_in(web, "sh", "-c", f"pid=$({pid}); ({burst}) >>{PROBE}; kill -9 $pid")
    written = {f"numbered {number}" for number in range(20_000)}

    async def missing() -> list[str]:
        return sorted(written - {line["text"] for line in await collected(cluster) if line["program"] == "probe"})

    async def all_there() -> bool:
        return not await missing()

    with contextlib.suppress(WaitedInVainError):
        await ask_until(all_there, ARRIVED_WITHIN_S, "every line to arrive", ENGINE_POLL_S)
    assert await missing() == []


async def has_probe_of(cluster: ContainerCluster, node: Container) -> bool:
    """True if the collector has a line of a node's probe."""
    return any(line["node"] == node.node and line["program"] == "probe" for line in await collected(cluster))
