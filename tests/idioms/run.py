"""Takes one daemon with one idiom through the script. No hold ends by itself, as in `tests/histories`."""

import asyncio
import os
import re
import shutil
import time
from contextlib import AsyncExitStack, suppress
from pathlib import Path

from testbed.balancer import Balancer
from testbed.serf_fake import FakeAgent, FakeMember
from tests.histories.run import LONG_HOLDS
from tests.histories.sections import APP_PORT
from tests.idioms.clients import Clients
from tests.idioms.differences import Record
from tests.idioms.idioms import HEAD
from tests.idioms.machines import SECOND_PORT, Machine
from tests.idioms.script import CHECKS_S, DRAIN_S, FIRST_MEMBERS, MACHINES, SCRIPT

PATIENCE_S = 45.0
"""Longer than the default drain."""
LOOK_EVERY_S = 0.3

FIRST_CHECKS_S = 0.6
"""A new worker has begun its checks by then."""

PEERS_READY_S = 6
"""HAProxy 2.6 passes no table on in its first 5 s."""


class Run:
    """`program` is the daemon's command, if not this tree's."""

    def __init__(self, idiom, folder, program):
        folder.mkdir(parents=True)
        self.idiom = idiom
        self.folder = folder
        self.machines = {name: Machine(name, idiom.admitted) for name in (*MACHINES, "spare")}
        self.serf = FakeAgent()
        self.balancer = Balancer(folder)
        self.balancer.daemon.program = program
        self.clients = Clients((self.balancer.address, self.balancer.haproxy.port))
        self._renders = None
        self._getting_new = self._serving = frozenset()

    async def records(self):
        """Return the record of each step."""
        async with AsyncExitStack() as stack:
            await self._start(stack)
            records = {step.name: await self._take(step) for step in SCRIPT}
            self.balancer.assert_no_bugs()
        first = records[SCRIPT[0].name]
        assert first.sets["new clients"], "the idiom serves nobody"
        assert first.counts["renders"], "renders are not counted"
        return records

    # --- the start ---------------------------------------------------------------------------------------------------

    async def _start(self, stack):
        balancer, serf = self.balancer, await self.serf.start()
        stack.push_async_callback(serf.close)
        serf.put(FakeMember(serf.own_name, balancer.address, tags={"role": "balancer"}))
        for machine in self.machines.values():
            await machine.start()
            stack.push_async_callback(machine.crash)
        self._gossip(FIRST_MEMBERS, "alive")
        self._write_files()
        self._renders = self._count_renders()
        stack.callback(os.close, self._renders)
        stack.push_async_callback(asyncio.to_thread, balancer.close)
        stack.push_async_callback(self.clients.close)
        await asyncio.to_thread(balancer.daemon.start)
        await asyncio.to_thread(balancer.start_haproxy)

    def _write_files(self):
        balancer = self.balancer
        (self.folder / "empty.map").touch()
        balancer.edit_template(HEAD + self._filled_in(self.idiom.text))
        settings = balancer.settings
        ports = {name: SECOND_PORT if name == "second" else APP_PORT for name in self.idiom.services}
        settings["services"] = [{"name": name, "match": {"role": "backend"}, "port": ports[name]} for name in ports]
        settings["serf"] |= {"rpc_address": "{}:{}".format(*self.serf.rpc_address), "request_timeout_s": 10}
        del settings["serf"]["anti_entropy_interval_s"]
        settings["proxy"] |= {"hard_stop_after_s": 600, "observe_interval_s": 1}
        if not self.idiom.has_default_drain:
            settings["proxy"] |= {"drain_timeout_s": DRAIN_S}
        settings["policy"] |= {"flap_limit": 0, **LONG_HOLDS}
        balancer.write_settings()

    def _filled_in(self, text):
        for name, machine in self.machines.items():
            text = text.replace(name.upper(), machine.address)
        return text.replace("FOLDER", str(self.folder))

    def _count_renders(self):
        """Return the pipe that gets a byte for each render."""
        site = self.folder / "site"
        site.mkdir()
        shutil.copyfile(Path(__file__).with_name("counting_renders.py"), site / "sitecustomize.py")
        os.mkfifo(site / "renders")
        self.balancer.daemon.environ = {"PYTHONPATH": str(site)}
        return os.open(site / "renders", os.O_RDWR | os.O_NONBLOCK)

    # --- the steps ---------------------------------------------------------------------------------------------------

    async def _take(self, step):
        await self._wait_for_peers()
        mark = self.balancer.daemon.mark()
        await self._renew_sessions()
        async with self.clients.load(is_heavy=step.is_under_load) as requests:
            began_at = time.monotonic()
            refusals = await self._act(step)
            await self._wait_for_rest(not_before=began_at + step.lasts_s)
        sets = {"open sessions": self.clients.having_sessions(), "refused commands": refusals}
        served_before = self._serving
        sets |= await self._survey()
        expected = {"", *served_before, *self._serving}
        counts = {
            "failed requests": sum(not each.reached for each in requests),
            # They have reached a machine that gets none before the step or after it, such as a former writer.
            "stray requests": sum(each.reached not in expected for each in requests),
            "connections without a request": self._take_silent_connections(),
            "reloads": len(self.balancer.daemon.events("proxy.reloaded", mark)),
            "renders": self._take_renders(),
        }
        return Record(sets, counts)

    async def _renew_sessions(self):
        """Move the sessions into the present worker. A machine that gets no new clients keeps the one that it has."""
        for name in self._getting_new:
            self.machines[name.partition(":")[0]].end_sessions()
        await self.clients.open_sessions(self._getting_new)

    async def _survey(self):
        """Return whom clients reach."""
        sticky = await self.clients.keeping_their_clients()
        new = await self.clients.getting_new_clients()
        self._getting_new, self._serving = new, new | sticky
        sets = {"new clients": new, "sticky clients": sticky}
        if self.idiom.has_monitor:
            sets["status of the monitor"] = {str(await self.clients.status_of("monitor"))}
        return sets

    async def _act(self, step):  # noqa: C901, PLR0912  a case for each step
        """Return the commands that HAProxy refuses."""
        machines = [self.machines[name] for name in step.machines]
        servers = [f"{service}/{name}" for service in self.idiom.services for name in step.machines]
        if step.kind == "kill" and self.idiom.dies_silently:
            for machine in machines:
                machine.unplug()
        elif step.kind in ("kill", "crash"):
            await asyncio.gather(*(each.crash() for each in machines))
        if step.kind in ("revive", "join"):
            await asyncio.gather(*(each.start() for each in machines))
        for machine in machines:
            machine.agent_says = "drain" if step.kind == "ask" else "ready"
        match step.kind:
            case "start":
                assert await self._send(map(self._filled_in, self.idiom.commands)) == set()
            case "join":
                self._gossip(step.machines, "alive")
            case "lose" | "crash":
                self._gossip(step.machines, "failed")
            case "leave":
                self._gossip(step.machines, "left")
            case "disable" | "enable":
                return await self._send(f"{step.kind} server {each}" for each in servers)
            case "zero" | "weigh":
                return await self._send(f"set weight {each} {0 if step.kind == 'zero' else '100%'}" for each in servers)
            case "stumble":
                await self._reload_and_fail_once(machines)
            case "edit":
                await asyncio.to_thread(self._edit_check)
            case "restart":
                await asyncio.to_thread(self.balancer.restart_daemon)
                await asyncio.to_thread(self.balancer.wait_ready)
        return set()

    def _gossip(self, names, status):
        for name in names:
            self.serf.put(self.machines[name].member(status, has_tag=False))

    async def _send(self, commands):
        responses = {each: await asyncio.to_thread(self.balancer.haproxy.ask, each) for each in commands}
        return {command for command, response in responses.items() if response.strip() and "changed" not in response}

    async def _reload_and_fail_once(self, machines):
        """The checks wait during the reload, so that the one that fails is the new worker's."""
        for machine in machines:
            machine.hold_checks()
        await asyncio.to_thread(self._edit, lambda text: text + "# edited\n")  # a command may outlast `timeout check`
        await asyncio.sleep(FIRST_CHECKS_S)
        for machine in machines:
            machine.fail_newest_check()

    def _edit_check(self):
        self._edit(lambda text: re.sub(r"(?<=timeout check )\d+", lambda found: str(int(found[0]) + 1), text))

    def _edit(self, change):
        balancer = self.balancer
        mark = balancer.daemon.mark()
        balancer.edit_template(change(balancer.template.read_text(encoding="utf-8")))
        balancer.daemon.wait_event("proxy.reloaded", mark)

    # --- waiting -----------------------------------------------------------------------------------------------------

    async def _wait_for_rest(self, not_before):
        """Wait until the daemon has followed the step, and HAProxy's checks have had their time after that."""
        give_up_at = time.monotonic() + PATIENCE_S
        while True:
            await asyncio.sleep(LOOK_EVERY_S)
            if await asyncio.to_thread(self._is_at_rest):
                break
            assert time.monotonic() < give_up_at, self.balancer.daemon.tail()
        await asyncio.sleep(max(CHECKS_S, not_before - time.monotonic()))

    def _is_at_rest(self):
        daemon = self.balancer.daemon
        seen = {row["name"]: row["status"] for row in daemon.get("/v1/members")["members"]}
        has_seen_all = all(seen.get(name) == member.status for name, member in self.serf.members.items())
        return has_seen_all and self.balancer.is_converged()

    async def _wait_for_peers(self):
        if self.idiom.has_peers:
            info = await asyncio.to_thread(self.balancer.haproxy.ask, "show info")
            await asyncio.sleep(PEERS_READY_S - int(re.search(r"Uptime_sec: (\d+)", info)[1]))

    # --- counting ----------------------------------------------------------------------------------------------------

    def _take_silent_connections(self):
        count = sum(each.silent_connections for each in self.machines.values())
        for machine in self.machines.values():
            machine.silent_connections = 0
        return count

    def _take_renders(self):
        with suppress(BlockingIOError):
            return len(os.read(self._renders, 2**16))
        return 0
