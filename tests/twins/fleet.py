"""Takes sections through a join, a leave, a drain, a reload and a restart, beside a plain HAProxy.

All balancers are in one cluster with the same machines. A section that reloads has a balancer of its own, since its
reloads would cure the faults of the others. The twin has all sections, and gets each change by an edit and a reload.
"""

import os
import signal
import time
from collections import Counter
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from types import SimpleNamespace

import jinja2

from testbed.balancer import Balancer
from testbed.haproxy_process import HAProxyProcess, version_under_test
from testbed.loopback import free_address, free_port
from testbed.polling import until
from tests.twins.writers import CLIENTS, name_at, servers_for_strangers, writing

DRAIN_TIMEOUT_S = 8
"""The one setting that differs from its default, so that a leave which waits for its deadline is short."""

IDLE_WRITES = 2
POLL_S = 0.2

HEAD = """\
defaults
    timeout connect 5s
    timeout client 30s
    timeout server 30s
"""


@dataclass
class Result:
    """What happened to one section, by step. `reloads` are those of its balancer."""

    failed: Counter = field(default_factory=Counter)
    twin_failed: Counter = field(default_factory=Counter)
    reloads: Counter = field(default_factory=Counter)
    writes: int = 0
    first_cut_after_s: float = float("inf")
    """The time from the leave to the first write that failed."""


class Twin:
    def __init__(self, folder, sections):
        folder.mkdir()
        self.haproxy, self.sections = HAProxyProcess(folder), sections
        self.listeners = {each.name: (self.haproxy.address, free_port(self.haproxy.address)) for each in sections}

    def write(self, webs, drained=None):
        def server(web):
            line = f"server {web.name} {web.address}:{web.server.port} weight {0 if web is drained else 1}"
            return SimpleNamespace(name=web.name, node=web.name, line=line)

        services = {each.name: {"servers": list(map(server, webs))} for each in self.sections}
        socket = f"global\nstats socket {self.haproxy.runtime_socket} level admin expose-fd listeners\n"
        template = jinja2.Template(socket + text_of(self.sections, self.listeners), keep_trailing_newline=True)
        self.haproxy.config.write_text(template.render(services=services), encoding="utf-8")

    def reload(self, webs, drained=None):
        self.write(webs, drained)
        before = self.haproxy.workers()
        os.kill(self.haproxy.pid, signal.SIGUSR2)
        until(lambda: self.haproxy.listening_workers() - before, "the twin's new worker")


def text_of(sections, listeners):
    return HEAD + "".join(each.text("{}:{}".format(*listeners[each.name])) for each in sections)


class Fleet:
    """`program` is the command of the daemons, if it is not this tree's."""

    def __init__(self, folder, stack, sections, program=()):
        self.results = {each.name: Result() for each in sections}
        self.twin = Twin(folder / "twin", sections)
        stack.callback(self.twin.haproxy.stop)
        self.folder, self.balancers, self.listeners, self.webs, self.writes = folder, {}, {}, [], None
        version = version_under_test()
        shared = tuple(each for each in sections if each.joins_at_run_time <= version)
        for group in filter(None, (shared, *((each,) for each in sections if each not in shared))):
            own_folder = folder / str(len(self.balancers))  # a socket's path has at most 97 characters
            balancer = stack.enter_context(self._balancer(own_folder, group))
            balancer.daemon.program = program
            self.balancers[balancer] = [each.name for each in group]
        self.first = next(iter(self.balancers))

    def _balancer(self, folder, group):
        folder.mkdir()
        services = [{"name": each.name, "match": {"role": "backend"}, "port": 3000, **each.keys} for each in group]
        balancer = Balancer(folder, {"services": services, "proxy": {"drain_timeout_s": DRAIN_TIMEOUT_S}})
        balancer.agent.tags["zone"] = "a"
        self.listeners |= {each.name: (balancer.address, free_port(balancer.address)) for each in group}
        balancer.edit_template(text_of(group, self.listeners))
        return balancer

    def start(self):
        for balancer in self.balancers:
            balancer.agent.start()
            balancer.agent.join_now(self.first.agent.gossip)
        self._add_web("a")
        self._add_web("b")
        self._start_programs()
        self.twin.write(self.webs)
        self.twin.haproxy.start()

    def _start_programs(self):
        for balancer in self.balancers:
            balancer.daemon.spawn()
        for balancer in self.balancers:
            balancer.start_haproxy()
        self._wait_serving()

    def _add_web(self, zone):
        address = free_address()
        web = self.first.add_web(address, name_at(address), zone=zone)
        self.first.wait_joined(web)
        self.webs.append(web)

    def _wait_serving(self, drained=None):
        """Wait until new clients of each section reach all machines but the drained one, and nothing is left to do."""
        wanted = {web.address for web in self.webs if web is not drained}
        for balancer, names in self.balancers.items():
            for name in names:
                reached = partial(servers_for_strangers, self.listeners[name])
                until(lambda reached=reached: reached() == wanted, name, details=balancer.daemon.tail, every_s=POLL_S)
            balancer.wait_converged()

    @property
    def _all_listeners(self):
        return [*self.listeners.values(), *self.twin.listeners.values()]

    def _wait_for_writes(self, rounds=1):
        goals = {each: len(self.writes.at(each)) + rounds * CLIENTS for each in self._all_listeners}
        until(lambda: all(len(self.writes.at(each)) >= goal for each, goal in goals.items()), "writes", every_s=POLL_S)

    # --- the steps ---------------------------------------------------------------------------------------------------

    def join(self):
        self._add_web("a")
        self.twin.reload(self.webs)
        self._wait_serving()

    def leave(self):
        web = self.webs.pop(0)
        web.agent.interrupt()
        self.twin.reload(self.webs)
        for balancer in self.balancers:
            until(partial(self._is_gone, web, balancer), "the leave", details=balancer.daemon.tail, every_s=POLL_S)
        self._wait_serving()

    def _is_gone(self, web, balancer):
        if balancer.daemon.member(web.name).get("status") == "failed":  # gossip has lost the leave
            balancer.agent.command("force-leave", web.name)
        return not any(web.name in servers for servers in balancer.running().backends.values())

    def drain(self):
        web = self.webs[0]
        for state, drained in ("drain", web), ("ready", None):
            web.agent.set_tags(state=state)
            self.twin.reload(self.webs, drained)
            self._wait_serving(drained)

    def reload(self):
        workers = {balancer: balancer.known_worker for balancer in self.balancers}
        for balancer in self.balancers:
            balancer.edit_template(balancer.template.read_text(encoding="utf-8") + "# edited\n")
        self.twin.reload(self.webs)
        for balancer, worker in workers.items():
            balancer.wait_other_worker(worker)
        self._wait_serving()

    def restart(self):
        for balancer in self.balancers:
            assert balancer.daemon.end() == 0
            balancer.daemon.spawn()
        for balancer in self.balancers:
            balancer.wait_ready()
        self._wait_serving()

    def idle(self):
        self._wait_for_writes(IDLE_WRITES)

    def reboot(self):
        """Start daemons and HAProxy anew. No client writes meanwhile: the twin would fail them too."""
        for balancer in self.balancers:
            assert balancer.daemon.end() == 0
            balancer.haproxy.stop()
        self._start_programs()

    # --- measuring ---------------------------------------------------------------------------------------------------

    @contextmanager
    def clients(self):
        with writing(self._all_listeners, self.folder / "writes") as self.writes:
            self._wait_for_writes()
            yield
            for name, result in self.results.items():
                result.writes += len(self.writes.at(self.listeners[name]))

    def measure(self, step):
        began_at, marks = time.monotonic(), {balancer: balancer.daemon.mark() for balancer in self.balancers}
        step()
        self._wait_for_writes()
        for balancer, names in self.balancers.items():
            reloads = len(balancer.daemon.events("proxy.reloaded", marks[balancer]))
            for name in names:
                result, failed = self.results[name], self._failures(self.listeners[name], began_at)
                result.reloads[step.__name__] += reloads
                result.failed[step.__name__] += len(failed)
                result.twin_failed[step.__name__] += len(self._failures(self.twin.listeners[name], began_at))
                if failed and step == self.leave:
                    result.first_cut_after_s = min(failed) - began_at

    def _failures(self, listener, since):
        return [each.ended_at for each in self.writes.at(listener) if not each.server and each.ended_at >= since]


def results_of(folder, sections, program=()):
    """Run the sections through all steps, and return the result of each."""
    with ExitStack() as stack:
        fleet = Fleet(folder, stack, sections, program)
        fleet.start()
        with fleet.clients():
            for step in fleet.join, fleet.leave, fleet.drain, fleet.reload, fleet.restart, fleet.idle:
                fleet.measure(step)
        fleet.reboot()
        with fleet.clients():
            fleet.measure(fleet.idle)
        return fleet.results
