"""The daemon reads a host's list over TLS. tests/e2e/test_hosts.py has the host's side."""

import asyncio
import base64
import json
import ssl
from contextlib import AsyncExitStack
from pathlib import Path

import aiohttp

from rosterd.model import Snapshot
from rosterd.recording.recorder import frames_of
from rosterd.recording.replay import replayed
from rosterd.serf.host_lists import HostLists
from rosterd.serf.stored_lists import read_retired
from rosterd.system.state_writer import StateWriters
from rosterd_node.hosts import listing, peer_lists, tls
from rosterd_node.hosts.list_server import ListServer
from testbed.balancer import Balancer
from testbed.loopback import free_address
from testbed.members import record
from testbed.web_server import WebServer
from tests.support.waiting import until

OLD, NEW, FOREIGN = (base64.b64encode(bytes([number]) * 32).decode() for number in range(3))
PORT = 7948


class Listener:
    def __init__(self):
        self.snapshots = []

    def snapshot_read(self, snapshot):
        self.snapshots.append(snapshot)


async def is_admitted(address: str, context: ssl.SSLContext, key: str) -> bool:
    url = f"https://{address}:{PORT}{listing.PATH}"
    try:
        async with aiohttp.request("GET", url, ssl=context, server_hostname=tls.server_name(key)) as response:
            return listing.decode(await response.read()) == {}
    except aiohttp.ClientError:
        return False


async def test_list_is_for_the_holders_of_a_key_in_the_keyring() -> None:
    address, keys, server = free_address(), [OLD, NEW], ListServer()
    server.publish({})
    anonymous = ssl.create_default_context()
    anonymous.check_hostname, anonymous.verify_mode = False, ssl.CERT_NONE
    async with server.serving(address, PORT, lambda: keys):
        assert await is_admitted(address, tls.client_context(OLD), OLD)
        assert await is_admitted(address, tls.client_context(NEW), NEW)
        assert not await is_admitted(address, tls.client_context(FOREIGN), FOREIGN)
        assert not await is_admitted(address, anonymous, OLD)
        keys.remove(OLD)
        assert not await is_admitted(address, tls.client_context(OLD), OLD)


async def test_server_without_the_key_is_not_believed() -> None:
    address, server = free_address(), ListServer()
    server.publish({})
    client = tls.client_context(OLD)
    async with server.serving(address, PORT, lambda: [FOREIGN]):
        assert not await is_admitted(address, client, FOREIGN)


async def test_containers_serve_until_a_valid_list_lacks_them(tmp_path: Path) -> None:
    keyring = tmp_path / "keyring"
    keyring.write_text(json.dumps([OLD]))
    settings = {"hosts": {"keyring_file": str(keyring), "lists_file": str(tmp_path / "hosts.json")}}
    server, wait = ListServer(), asyncio.to_thread
    async with AsyncExitStack() as stack:
        balancer = stack.enter_context(Balancer(tmp_path, settings))
        await wait(balancer.start)
        tags = {b"role": b"registrar", b"registrar.host": b"web2", b"registrar.list": b"%d" % PORT}
        address = (await wait(balancer.add_agent, b"web2-agent", tags)).address
        containers = {}
        for name, port in (("shop-1", listing.PORTS[0]), ("shop-2", listing.PORTS[1])):
            web = await wait(WebServer.start, address, port)
            stack.callback(web.kill)
            containers[f"{name}-r"] = {"node": name, "role": "backend", "port": str(port)}

        async def until_servers_are(*names: str) -> None:
            await wait(balancer.until, lambda: balancer.is_converged() and balancer.running_names() == {*names}, "them")

        async with server.serving(address, PORT, lambda: [OLD]):
            server.publish(containers)
            await until_servers_are("shop-1-r.web2", "shop-2-r.web2")
            for name, stages in (("@web2", "shop-2@web2"), ("shop-1", "gossip")):
                explained = await wait(balancer.daemon.command, "explain", name)
                assert stages in explained.stdout
            mark = balancer.daemon.mark()  # on a busy machine, the list was also lost before it was served
            server.publish({"shop-3-r": {"role": "backend", "port": "22"}})
            lost = await wait(balancer.daemon.wait_event, "host_list.lost", mark)
            assert "'22'" in lost["error"]

        await wait(balancer.restart_daemon)
        await until_servers_are("shop-1-r.web2", "shop-2-r.web2")
        assert balancer.daemon.member("shop-1-r.web2")["status"] == "alive"

        keyring.write_text(json.dumps([NEW]))
        server.publish({"shop-2-r": containers["shop-2-r"]})
        async with server.serving(address, PORT, lambda: [NEW]):
            await until_servers_are("shop-2-r.web2")
        balancer.daemon.end()
        for options in ((), ("--anonymous",)):
            recording = balancer.daemon.command("record", *options, "-").stdout
            assert ("web2" in recording) is not bool(options)
            assert replayed(frames_of(recording.splitlines(), "-")).differences == ()


async def test_only_a_lone_host_with_nothing_to_run_expects_no_server(tmp_path: Path) -> None:
    keyring = tmp_path / "keyring"
    keyring.write_text(json.dumps([OLD]))
    address, server, listener = free_address(), ListServer(), Listener()
    tags = {"registrar.host": "web1", "registrar.list": str(PORT)}
    lists = HostLists(listener, keyring, tmp_path / "hosts.json", StateWriters())
    lists.snapshot_read(Snapshot((record("web1-agent", address, **tags),), 0))
    assert not listener.snapshots[-1].expects_no_server

    async with server.serving(address, PORT, lambda: [OLD]), asyncio.TaskGroup() as group:
        following = group.create_task(lists.run())
        for roles, is_alone, expected in (
            ([], True, True),
            (["shop"], True, False),
            ([], False, False),
            (None, True, False),
        ):
            listener.snapshots.clear()
            server.publish({}, roles, is_alone=is_alone)
            await until(lambda: bool(listener.snapshots))
            assert listener.snapshots[-1].expects_no_server is expected
        following.cancel()


async def test_balancer_remembers_what_another_host_has_retired(tmp_path: Path) -> None:
    keyring, file, old = tmp_path / "keyring", tmp_path / "hosts.json", "a" * 12
    keyring.write_text(json.dumps([OLD]))
    web1, web2, listener, agents = ListServer(), ListServer(), Listener(), []
    tags = {"node": "app", "port": "61000", "registrar.container": old}

    def statuses():
        return {member.name: member.status for member in listener.snapshots[-1].records if member.is_listed}

    async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:
        for name, server in (("web1", web1), ("web2", web2)):
            address = free_address()
            agents.append(record(name, address, **{"registrar.host": name, "registrar.list": str(PORT)}))
            await stack.enter_async_context(server.serving(address, PORT, lambda: [OLD]))

        def start_balancer(*hosts):
            lists = HostLists(listener, keyring, file, StateWriters())
            lists.snapshot_read(Snapshot(hosts, 0))
            return group.create_task(lists.run())

        following = start_balancer(*agents)
        web2.publish({"first": tags})
        await until(lambda: statuses() == {b"first.web2": b"alive"})
        web1.publish({}, retired=[old])
        await until(lambda: statuses() == {b"first.web2": b"left"} and read_retired(file) == (old,))
        following.cancel()

        web2.publish({"second": tags})
        following = start_balancer(agents[1])
        await until(lambda: b"second.web2" in statuses())
        following.cancel()
    assert set(statuses().values()) == {b"left"}
    assert [(problem.host, problem.container) for problem in listener.snapshots[-1].host_problems] == [("web2", "app")]


async def test_returning_host_learns_retired_containers_from_the_hosts_that_respond() -> None:
    address, server = free_address(), ListServer()
    server.publish({}, retired=["a" * 12])
    async with server.serving(address, PORT, lambda: [OLD]):
        lists = await peer_lists.lists_at([free_address(), address], OLD)
        assert {each: listing.retired_in(body) for each, body in lists.items()} == {address: ("a" * 12,)}
        assert await peer_lists.lists_at([address], FOREIGN) == {}
