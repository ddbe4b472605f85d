"""Makes the steps of a history, and finds what breaks a law.

After each step the balancer has `PATIENCE_S` to follow it. No hold ends by itself in that time, since a dead server
that is merely held would go unnoticed: the holds are long, and only the step `quiet` shortens them.
"""

import asyncio
import time
from contextlib import AsyncExitStack

from testbed.balancer import Balancer
from testbed.loopback import free_port
from testbed.serf_fake import FakeAgent, FakeMember
from tests.histories import laws
from tests.histories.clients import Traffic
from tests.histories.machines import Application
from tests.histories.sections import APP_PORT, FILES, HEAD
from tests.histories.steps import MACHINES, Step

PATIENCE_S = 20.0
LOOK_EVERY_S = 0.25

LAWFUL_FOR_S = 1.0
"""The balancer has followed a step once the requests of this time were lawful."""

LONG_HOLDS = {"hold_s": 3600, "max_hold_s": 3600}
SHORT_HOLDS = {"hold_s": 0.5, "max_hold_s": 1}


def broken_laws(history, folder, program=()):
    """Return what the first step that breaks a law breaks. `program` is the daemon's command, if not this tree's."""
    return asyncio.run(Run(history, folder, program).faults())


class Run:
    def __init__(self, history, folder, program):
        self.history = history
        self.world = laws.World(FILES[history.file])
        self.apps = {name: Application(name) for name in MACHINES}
        self.serf = FakeAgent()
        self.balancer = Balancer(folder)
        self.balancer.daemon.program = program
        self.traffic = []

    async def faults(self):
        async with AsyncExitStack() as stack:
            await self._start(stack)
            for step in (Step("start"), *self.history.steps):
                if faults := await self._take(step):
                    return [f"after `{step}`: {fault}" for fault in sorted(faults)]
            self.balancer.assert_no_bugs()
        return []

    async def _start(self, stack):
        balancer, serf = self.balancer, await self.serf.start()
        stack.push_async_callback(serf.close)
        serf.put(FakeMember(serf.own_name, balancer.address, tags={"role": "balancer"}))
        for app in self.apps.values():
            await app.start()
            stack.push_async_callback(app.crash)
            serf.put(app.member("alive", has_tag=False))
        self._write_files()
        stack.push_async_callback(asyncio.to_thread, balancer.close)
        await asyncio.to_thread(balancer.daemon.start)
        await asyncio.to_thread(balancer.start_haproxy)
        for traffic in self.traffic:
            traffic.start()
            stack.push_async_callback(traffic.stop)

    def _write_files(self):
        balancer, text = self.balancer, HEAD
        for section in self.world.sections.values():
            port = free_port(balancer.address)
            text += section.text(f"{balancer.address}:{port}", with_agent=self.history.has_agent)
            self.traffic.append(Traffic(section, (balancer.address, port)))
        balancer.edit_template(text)
        settings = balancer.settings
        settings["services"] = [
            {"name": name, "match": {"role": "backend"}, "port": APP_PORT} for name in self.world.services
        ]
        settings["serf"] |= {"rpc_address": "{}:{}".format(*self.serf.rpc_address), "request_timeout_s": 10}
        settings["proxy"] |= {"drain_timeout_s": laws.DRAIN_S}
        settings["reload"] |= {"max_old_workers": 100}
        settings["policy"] |= {"flap_limit": 0, **LONG_HOLDS}
        balancer.write_settings()

    # --- the steps ---------------------------------------------------------------------------------------------------

    async def _take(self, step):
        """Make a step, wait until the balancer has followed it, and return the faults since the last step."""
        worker = await self._worker()
        for traffic in self.traffic:
            await traffic.open_sessions(self.world.serving(traffic.section), worker)
        began_at, before = time.monotonic(), self.world
        unknown = await self._act(step)
        self.world = before.after(step, unknown)
        change = laws.Change(step, before, self.world, began_at)
        lasting = await self._wait_until_lawful(change)
        if step.kind == "quiet":
            await self._set_holds(LONG_HOLDS)
        refused = {f"{each}: law 3: `enable server` fails" for each, _ in unknown if before.keeps_away_line(each)}
        return lasting | refused | set(self._faults_of_requests(change))

    async def _act(self, step):
        """Return the servers that HAProxy does not know, if the step sends it commands."""
        names = step.machines
        manual = [(service, name) for name in names for service in self.world.machines[name].manual]
        told = [(service, name) for name in names for service in self.world.told_by_socket()]
        await self._change_machines(step)
        match step.kind:
            case "drain":
                await self._send("set server {}/{} state drain", told)
            case "disable":
                await self._send("disable server {}/{}", told)
            case "enable" | "put-back":
                return await self._send("enable server {}/{}", manual)
            case "maint-local":
                await self._command("maint", "--local", "--force", *names)
            case "ready-local":
                await self._command("ready", "--local", *names)
            case "forget":
                await self._forget(names)
            case "restart":
                await asyncio.to_thread(self.balancer.restart_daemon)
                await asyncio.to_thread(self.balancer.wait_ready)
            case "edit":
                await asyncio.to_thread(self._edit)
            case "quiet":
                await self._set_holds(SHORT_HOLDS)
                await asyncio.sleep(SHORT_HOLDS["max_hold_s"])
        return []

    async def _forget(self, names):
        for name in names:
            await self._command("forget", name)

    async def _change_machines(self, step):
        for name in step.machines:
            app, machine = self.apps[name], self.world.after(step).machines[name]
            await (app.crash() if machine.is_dead else app.start())
        for name in step.machines:
            app, machine = self.apps[name], self.world.after(step).machines[name]
            app.agent_says = "maint" if machine.agent_says_maint else "ready"
            member = app.member(machine.gossip, has_tag=machine.has_tag)
            if member != self.serf.members[name]:
                self.serf.put(member)

    async def _send(self, command, servers):
        responses = [await asyncio.to_thread(self.balancer.haproxy.ask, command.format(*each)) for each in servers]
        return [server for server, response in zip(servers, responses, strict=True) if response.strip()]

    async def _command(self, *arguments):
        await asyncio.to_thread(self.balancer.daemon.command, *arguments)

    def _edit(self):
        balancer = self.balancer
        mark = balancer.daemon.mark()
        balancer.edit_template(balancer.template.read_text(encoding="utf-8") + "# edited\n")
        balancer.daemon.wait_event("proxy.reloaded", mark)

    async def _set_holds(self, holds):
        mark = self.balancer.daemon.mark()
        self.balancer.write_settings({"policy": holds})
        await asyncio.to_thread(self.balancer.daemon.wait_event, "config.candidate_loaded", mark)

    async def _worker(self):
        return (await asyncio.to_thread(self.balancer.running)).pid

    # --- judging -----------------------------------------------------------------------------------------------------

    async def _wait_until_lawful(self, change):
        """Return what still breaks a law at the end of the patience."""
        acted_at = time.monotonic()
        while True:
            await asyncio.sleep(LOOK_EVERY_S)
            faults = {f"{each.section.name}: {fault}" for each in self.traffic for fault in self._lacks(each, acted_at)}
            is_late = time.monotonic() > acted_at + PATIENCE_S
            if not faults or is_late:
                faults.update([each async for each in self._faults_of_balancer(change)])
            if not faults or is_late:
                return faults

    def _lacks(self, traffic, acted_at):
        """Yield what a section has yet to show: lawful requests for a while, which reach all who must serve."""
        section, world = traffic.section, self.world
        unlawful = [(each, fault) for each in traffic.requests if (fault := laws.fault_of(each, world))]
        since = max([acted_at, *(each.ended_at for each, _ in unlawful)])
        lawful = [each for each in traffic.requests if each.began_at > since]
        has_enough = len(lawful) >= 2 * len(MACHINES) and lawful[-1].ended_at > since + LAWFUL_FOR_S
        if not has_enough or any(each.began_at <= since for each in traffic.running):
            yield unlawful[-1][1] if unlawful else "law 1: requests hang"
            return
        for name in world.serving(section) - {each.reached for each in lawful if each.reached != each.home}:
            yield f"law 4: {name} does not serve"

    async def _faults_of_balancer(self, change):
        status, world = await asyncio.to_thread(self.balancer.daemon.status), self.world
        for fault in laws.faults_of_status(status, world, is_quiet=change.step.kind == "quiet"):
            yield fault
        for name, machine in world.machines.items():
            if (await asyncio.to_thread(self.balancer.daemon.member, name)).get("status") != machine.gossip:
                yield f"law 6: the daemon does not show {name} as {machine.gossip}"
        if status["plan"]["action"] != "nothing":
            yield "law 6: the daemon does not come to rest"
        for traffic in self.traffic:
            for name, session in traffic.sessions.items():
                # Exception to law 2: an old worker keeps its sessions until `hard-stop-after`.
                is_open = not session.task.done() and session.worker == status["haproxy"]["pid"]
                if is_open and world.is_gone(traffic.section, name):
                    yield f"{traffic.section.name}: law 2: {name} keeps a session"

    def _faults_of_requests(self, change):
        """Yield the faults of the requests and sessions that have ended, and forget those requests."""
        for traffic in self.traffic:
            requests, traffic.requests = traffic.requests, []
            earlier = [each for each in requests if each.ended_at < change.began_at]
            faults = [laws.fault_of(each, change.before) for each in earlier]
            faults += [laws.fault_during(each, change) for each in requests[len(earlier) :]]
            cut = [each.request for each in traffic.sessions.values() if each.task.done()]
            faults += [laws.fault_of_cut(each, change) for each in cut]
            yield from (f"{traffic.section.name}: {fault}" for fault in faults if fault)
