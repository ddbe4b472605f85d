"""A hundred thousand hostile members, with a real HAProxy.

The rendered file always passes `haproxy -c`, and has exactly the decided servers and no other new directive; a running
HAProxy that gets them over its socket has the same servers. Batches are made from seeds with a list of dangerous texts;
`FUZZ_SEED` selects others, and a failure names the batch.
"""

import asyncio
import os
import random
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from rosterd.members.table import EMPTY, advance
from rosterd.members.validation import parse_member
from rosterd.model import Backend, Desired, Member, MemberRecord, Nothing
from rosterd.policy import PolicyInput, decide
from rosterd.proxy.config_text.host_map import map_of
from rosterd.proxy.runtime_api.worker import OBSERVE_WITH_SESSIONS
from rosterd.proxy.socket import HAProxySocket, carry_out, observe
from rosterd.reconcile.plan.diff import PlanningContext, compare
from rosterd.settings import PolicySettings, ProxySettings, ServiceSettings
from testbed.haproxy_process import BINARY, HAProxyProcess
from tests.support.desired import parsed_desired
from tests.support.rendering import compile_template, render

BATCHES, PER_BATCH = 100, 1_000
AT_RUN_TIME = 400
"""The members of one batch that are added to a running HAProxy."""

TEMPLATE = Path(__file__).parents[2] / "haproxy" / "haproxy.cfg.j2"
SERVICES = (ServiceSettings(name="nodes"), ServiceSettings(name="api", match={"role": "api"}, hosts=("api.example",)))
LIMITS = PolicySettings.model_validate({"networks": ["10.0.0.0/8", "127.0.0.0/8", "fd00::/8"]})

POISON = (
    b"\n", b"\r\n", b"\n    server evil 10.9.9.9:80\n", b";", b'"',
    b"'", b"#", b"\x00", b"\xff\xfe", b" " * 64, b"w " * 64,
    "\u202e".encode(), b"../", b"*", b"{{ proxy }}", b"{% raw %}",
    b"${HOME}", b'"$HOME"', b"$(id)", b"`id`", b"--", b"-x",
    b"\\", b" weight 256", b" id 1", b" disabled", b" backup",
    b"FRONTEND", b"BACKEND", b"A" * 300, b"\t", b"%[src]", b",",
    "\uff11".encode(), b"<<", b"|", b"&", b"\x1b[31m", b"=", b":", b"/", b"@",
)  # fmt: skip
NUMBERS = (
    b"0", b"1", b"80", b"3000", b"65535", b"65536", b"-1", b"256", b"257", b"9" * 40, b"1e3", b"0x50", b" 80", b"",
)  # fmt: skip
ADDRESSES = (
    bytes((10, 0, 0, 1)), bytes((127, 0, 0, 1)), bytes((224, 0, 0, 1)), bytes(4), b"\xff" * 4, bytes((169, 254, 1, 1)),
    bytes(15) + b"\x01", bytes(10) + b"\xff\xff" + bytes((127, 0, 0, 1)), b"\xff\x02" + bytes(14),
    bytes(16), b"", b"\x0a",
    b"\xfe\x80" + bytes(14), bytes(17), b"\xfd" + bytes(14) + b"\x07",
)  # fmt: skip

_SERVER = re.compile(r"    server (\S+) (\S+):(\d+) id (\d+) weight (\d+)( disabled)?")


def seeds() -> list[int]:
    """Return the seed of each batch."""
    first = int(os.environ.get("FUZZ_SEED", "1"))
    return list(range(first, first + BATCHES))


def hostile_members(seed: int, number: int) -> Iterator[MemberRecord]:
    """Yield members: a third is valid, some share a name or an address, and the others have dangerous fields."""
    dice = random.Random(seed)  # noqa: S311  seeded, so that each run has the same members
    for _ in range(number):
        name = b"web-%d" % dice.randrange(number)
        address = bytes((10, dice.randrange(4), dice.randrange(256), dice.randrange(256)))
        tags = {b"role": dice.choice((b"backend", b"backend", b"api")), b"port": dice.choice((b"80", b"8080", b"3000"))}
        if dice.random() < 0.66:
            for _ in range(dice.randrange(1, 4)):
                match dice.randrange(6):
                    case 0:
                        name = spoiled(dice, name)
                    case 1:
                        address = dice.choice(ADDRESSES)
                    case 2:
                        tags[dice.choice((b"port", b"weight"))] = dice.choice(NUMBERS)
                    case 3:
                        tag = dice.choice((b"port", b"weight", b"state", b"role", b"node"))
                        tags[tag] = spoiled(dice, tags.get(tag, b"x"))
                    case 4:
                        tags[spoiled(dice, b"tag")] = spoiled(dice, b"value")
                    case _:
                        tags[b"state"] = dice.choice((b"ready", b"drain", b"maint", b"gone", b"READY"))
        status = dice.choice((b"alive", b"alive", b"alive", b"leaving", b"left", b"failed", b"none", b"?"))
        yield MemberRecord(name, address, dice.randrange(2**16), tags, status)


def spoiled(dice: random.Random, text: bytes) -> bytes:
    """Add a dangerous text to a text, or replace the text by it."""
    poison, at = dice.choice(POISON), dice.randrange(len(text) + 1)
    return dice.choice((text[:at] + poison + text[at:], poison, poison + text, text + poison, bytes(dice.randbytes(9))))


def decided(seed: int, number: int) -> tuple[tuple[Backend, ...], tuple[MemberRecord, ...]]:
    """Return the decision on a batch, and the batch."""
    records = tuple({record.name: record for record in hostile_members(seed, number)}.values())
    table, _ = advance(EMPTY, records, 0.0, served=())
    return decide(table, SERVICES, PolicyInput(served={}, answering={}, health_score=0), LIMITS, 0.0).backends, records


def proxy_of(haproxy: HAProxyProcess) -> ProxySettings:
    """Return the settings for a test's HAProxy."""
    return ProxySettings(
        config_file=haproxy.config,
        http_bind=f"{haproxy.address}:{haproxy.port}",
        stats_bind=f"{haproxy.address}:1936",
        runtime_bind=None,
        runtime_socket=haproxy.runtime_socket,
        syslog_socket=None,
        last_server_grace_s=0,  # the members' servers are the only ones
    )


def text_of(haproxy: HAProxyProcess, backends: tuple[Backend, ...]) -> str:
    """Return the configuration with these servers, and write its map of host names."""
    template = compile_template(TEMPLATE.read_text(encoding="utf-8"), str(TEMPLATE))
    proxy = proxy_of(haproxy)
    text = render(template, "0123456789abcdef", proxy, SERVICES, backends)
    proxy.hosts_file.write_text(map_of(text) or "", encoding="utf-8")
    return text


@pytest.mark.parametrize("part", range(4))
def test_file_has_only_the_decided_servers(tmp_path: Path, part: int) -> None:
    """All other lines are those of a file without servers. The test has 100,000 members in all."""
    haproxy = HAProxyProcess(tmp_path)
    bare = [line for line in text_of(haproxy, ()).splitlines() if not line.lstrip().startswith("#")]
    path = tmp_path / "haproxy.cfg"
    members = served = 0
    for seed in seeds()[part::4]:
        backends, records = decided(seed, PER_BATCH)
        text = text_of(haproxy, backends)
        lines = [line for line in text.splitlines() if not line.lstrip().startswith("#")]
        found = [match.groups() for line in lines if (match := _SERVER.fullmatch(line))]
        wanted = [server for backend in backends for server in backend.servers]
        assert [line for line in lines if not _SERVER.fullmatch(line)] == bare, f"batch {seed}"
        assert len(found) == len(wanted), f"batch {seed}"
        good = {member.name: member for record in records if isinstance(member := parse_member(record), Member)}
        for (name, address, port, number, _, _), server in zip(found, wanted, strict=True):
            assert (name, address.strip("[]"), int(port)) == (server.name, str(server.address), server.port), (
                f"batch {seed}"
            )
            assert int(number) == server.id
            assert good[name].address == server.address
        path.write_text(text, encoding="utf-8")
        command = [BINARY, "-c", "-q", "-f", str(path)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=20, check=False)
        assert done.returncode == 0, f"batch {seed}: {done.stderr[-2000:]}"
        members, served = members + PER_BATCH, served + len(wanted)
    assert members == BATCHES * PER_BATCH // 4
    assert served > members / 10  # the valid ones


async def test_running_haproxy_has_only_the_decided_servers(tmp_path: Path) -> None:
    """They are added over its socket, in as many steps as necessary."""
    haproxy = HAProxyProcess(tmp_path)
    empty = tuple(Backend(service.name, ()) for service in SERVICES)
    haproxy.config.write_text(text_of(haproxy, empty), encoding="utf-8")
    haproxy.start()
    try:
        socket = HAProxySocket(haproxy.runtime_socket, deadline_s=5.0)
        for seed in seeds()[:10]:
            backends, _ = decided(seed, AT_RUN_TIME)
            desired = parsed_desired("0123456789abcdef", backends, text_of(haproxy, backends))
            await converge(socket, desired)
            running = await observe(socket)
            of_services = (each for each in running.backends.items() if not each[0].startswith("rosterd:"))
            have = {(service, name) for service, servers in of_services for name in servers}
            assert have == {(backend.service, server.name) for backend in backends for server in backend.servers}
    finally:
        haproxy.stop()


async def converge(socket: HAProxySocket, desired: Desired) -> None:
    """Execute plans until HAProxy has the desired state; it must accept each command."""
    async with asyncio.timeout(60.0):
        while True:
            running = await observe(socket, OBSERVE_WITH_SESSIONS)
            plan = compare(desired, running, PlanningContext())
            if isinstance(plan, Nothing):
                return
            if plan.actions:
                results, _ = await carry_out(socket, plan.actions, OBSERVE_WITH_SESSIONS)
                assert all(type(result).__name__ != "Rejected" for result in results), results
            await asyncio.sleep(0.05)


@pytest.mark.parametrize("seed", seeds()[:20])
def test_hostile_members_do_not_change_serving_servers(seed: int) -> None:
    """Each serving server keeps its address, port and id, although hostile members claim them."""
    good = [
        MemberRecord(b"good-%d" % number, bytes((10, 0, 0, number + 1)), 7946, {b"role": b"backend"}, b"alive")
        for number in range(200)
    ]
    table, _ = advance(EMPTY, good, 0.0, served=())
    before = decide(table, SERVICES, PolicyInput(served={}, answering={}, health_score=0), LIMITS, 0.0)
    dice = random.Random(seed)  # noqa: S311  seeded
    hostile = {record.name: record for record in hostile_members(seed, PER_BATCH)}
    # Half of them claim the address and port of a serving server.
    claims = [
        record._replace(address=dice.choice(good).address, tags={**record.tags, b"port": b"3000"})
        if dice.random() < 0.5
        else record
        for record in hostile.values()
    ]
    table, _ = advance(table, [*good, *claims], 1.0, served=())
    after = decide(table, SERVICES, PolicyInput(served=before.lines, answering={}, health_score=0), LIMITS, 1.0)
    assert len(before.lines["nodes"]) == len(good)
    assert before.lines["nodes"].items() <= after.lines["nodes"].items()
