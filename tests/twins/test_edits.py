"""After a reload or a replacement, HAProxy is as a fresh one with the same file, apart from what the manual lists.

The machines hold all checks during the edit, so that the first comparison sees what was carried. The second one comes
after the checks and the end of the manual states, and allows no difference.
"""

import resource
import subprocess
import sys
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from rosterd.proxy.config_text.state_file import NO_HEALTH
from rosterd_node import handover
from testbed.balancer import PROGRAM, Balancer
from testbed.haproxy_process import HAProxyProcess
from testbed.polling import throughout, until
from testbed.serf_agent import SerfAgent
from tests.support.name_server import NameServer
from tests.twins.edited import DOWN, HEAD, MEMBER, UP, Machines, cases_of, compared, destination, rows_of, template
from tests.twins.edits import FIXED, LONG_LINE, LOOP, NAMES, REJECTED_IN_A_LOOP

SCRIPT = Path(handover.__file__).with_name("haproxy.sh")


class Scene:
    """A balancer with these cases. Its variables come from its environment, or with `setenv` from its file."""

    def __init__(self, folder, stack, cases, *, setenv=False):
        self.folder, self.stack, self.cases, self.setenv = folder, stack, cases, setenv
        self.machines = stack.enter_context(Machines().running())
        self.dns = stack.enter_context(NameServer(folder, options="timeout:30"))
        first, second = self.machines.addresses.values()
        self.dns.addresses = {"first.test": first, "second.test": second} | {f"{name}.test": first for name in NAMES}
        self.balancer = stack.enter_context(Balancer(folder))
        self.member = SerfAgent(first, folder / MEMBER, MEMBER, {"role": "web"}, (self.balancer.agent.gossip,))
        stack.callback(self.member.close)

    def variables(self, when):
        used = (case for case in self.cases if case.by_variable and case.edit.before)
        return {case.variable: case.value(when, self.machines) for case in used}

    def prefix(self, when):
        """Return what goes before a command, so that it runs as in a container of that time."""
        node = {"NODE_STATE": self.folder, "NODE_RUN": self.folder, "NODE_PYTHON": sys.executable}
        variables = node | {"ROSTERD_PROXY__RUNTIME_SOCKET": self.balancer.haproxy.runtime_socket}
        if not self.setenv:
            variables |= self.variables(when)
        return (*self.dns.prefix, "env", *(f"{name}={value}" for name, value in variables.items()))

    def write_files(self, when):
        text = template(self.cases, when, self.machines, self.variables(when) if self.setenv else {})
        self.balancer.write_settings({"services": [case.service(when) for case in self.cases if case.is_member]})
        self.balancer.edit_template(text)

    def use_programs(self, when):
        balancer = self.balancer
        haproxy = HAProxyProcess(self.folder, prefix=(*self.prefix(when), "sh", str(SCRIPT)))
        haproxy.address, haproxy.port = balancer.address, balancer.haproxy.port
        self.stack.callback(haproxy.stop)
        balancer.haproxy, balancer.daemon.program = haproxy, (*self.prefix(when), *PROGRAM)

    def start(self):
        """Bring each server into its state, hold the checks, and return the rows."""
        self.write_files("before")
        self.use_programs("before")
        self.balancer.start()
        self.member.start()
        self.assert_none(self._unsettled)
        self.set_states(lambda case: case.manual_state)
        members = sum(case.is_member for case in self.cases if case.manual_state)
        self.balancer.until(lambda: self._overrides() == members, "the manual states")
        self.balancer.wait_converged()
        self.machines.answer_checks.clear()
        first, second = self.machines.addresses.values()
        self.dns.addresses |= {"moving.test": second, "both.test": f"{second} {first}", "gone.test": ""}
        return rows_of(self.balancer.haproxy)

    def reload(self):
        assert self.balancer.daemon.command("reload").returncode == 0

    def replace(self):
        """Start another HAProxy and daemon, as the replacement of a container does."""
        balancer, old, offer = self.balancer, self.balancer.haproxy, self.folder / "handover.sock"
        assert balancer.daemon.end() == 0
        self.stack.callback(offer.unlink, missing_ok=True)
        subprocess.run([*self.prefix("before"), sys.executable, "-I", handover.__file__, "offer"], check=True)

        self.use_programs("after")
        old.master_socket.unlink()
        balancer.haproxy.start()
        until(lambda: not offer.exists(), "the new worker to take the sockets")
        old.stop()
        balancer.daemon.start()
        balancer.wait_ready()

    def _overrides(self):
        services = self.balancer.daemon.status()["services"]
        return sum(bool(server["manual_state"]) for service in services for server in service["servers"])

    def _unsettled(self):
        rows = rows_of(self.balancer.haproxy)
        if not self.balancer.is_converged() or any(rows[name]["op_state"] != DOWN for name in ("above", "below")):
            yield "the balancer is not ready"
        for case in self.cases:
            row = rows.get(case.backend)
            if row is None:
                yield f"{case}: no server"
            elif row["check_state"] != "0":
                has_result = int(row["check_status"]) > 2
                if not has_result or row["op_state"] != (DOWN if "down" in case.state else UP):
                    yield f"{case}: {row}"

    def set_states(self, state_of):
        haproxy = self.balancer.haproxy
        rows = rows_of(haproxy)
        for case in filter(state_of, self.cases):
            assert haproxy.ask(f"set server {case.backend}/{rows[case.backend]['name']} state {state_of(case)}") == "\n"

    @contextmanager
    def fresh_haproxy(self):
        """Run another HAProxy from the balancer's file, on sockets of its own."""
        folder, running = self.folder / "fresh", self.balancer.haproxy
        folder.mkdir(exist_ok=True)
        (folder / "haproxy.cfg.server-state").write_text(NO_HEALTH)
        fresh = HAProxyProcess(folder, prefix=self.prefix("after"))
        text = running.config.read_text().replace(str(self.folder), str(folder))
        fresh.config.write_text(text.replace(f"{running.address}:{running.port}", f"{fresh.address}:{fresh.port}"))
        try:
            fresh.start()
            yield fresh
        finally:
            fresh.stop()

    def assert_as_fresh(self, old_rows):
        with self.fresh_haproxy() as fresh:
            self.assert_none(lambda: self._differences(fresh, old_rows))
        self.set_states(lambda case: case.manual_state and "ready")
        self.machines.answer_checks.set()
        self.balancer.until(lambda: not self._overrides(), "the manual states to end")
        self.balancer.wait_converged()
        with self.fresh_haproxy() as fresh:
            self.assert_none(lambda: self._differences(fresh))
            self.assert_none(lambda: self._other_destinations(fresh))

    def _differences(self, fresh, old_rows=None):
        rows, fresh_rows = rows_of(self.balancer.haproxy), rows_of(fresh)
        for case in self.cases:
            row, wanted = compared(case, rows[case.backend]), compared(case, fresh_rows[case.backend])
            allowed = case.expected(old_rows[case.backend], wanted) if old_rows else [wanted]
            if row not in allowed:
                yield from (
                    f"{case}: {key} is {row[key]}, not {it}" for key, it in allowed[0].items() if row[key] != it
                )

    def _other_destinations(self, fresh):
        reached = set()
        for case in self.cases:
            found, wanted = destination(self.balancer.haproxy, case), destination(fresh, case)
            reached.add(wanted)
            if found != wanted:
                yield f"{case}: a request gets {found}, not {wanted}"
        if len(reached - {503}) != 4:
            yield f"the fresh HAProxy reaches {reached}, not the four endpoints"

    def assert_none(self, findings):
        with suppress(TimeoutError):
            until(lambda: next(findings(), None) is None, "no findings", 60, every_s=0.3)
            return
        pytest.fail("\n".join(findings()))


@pytest.fixture
def stack():
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    with ExitStack() as opened:
        yield opened


@pytest.mark.parametrize("by_variable", [False, True], ids=["in the line", "by setenv"])
def test_reload_gives_what_a_fresh_start_gives(tmp_path, stack, by_variable):
    scene = Scene(tmp_path, stack, cases_of(FIXED, LOOP, by_variable=by_variable), setenv=True)
    old_rows = scene.start()
    worker = scene.balancer.known_worker
    scene.write_files("after")
    scene.balancer.wait_other_worker(worker)
    scene.assert_as_fresh(old_rows)


def test_replacement_with_other_variables_gives_what_a_fresh_start_gives(tmp_path, stack):
    loop = {name: edit for name, edit in LOOP.items() if not edit.service}
    scene = Scene(tmp_path, stack, cases_of(FIXED, loop, by_variable=True))
    old_rows = scene.start()
    scene.replace()
    scene.assert_as_fresh(old_rows)


@pytest.mark.parametrize(
    ("renew", "is_slow"),
    [
        pytest.param(Scene.reload, False, id="reload"),
        pytest.param(Scene.reload, True, id="reload with a slow lookup"),
        pytest.param(Scene.replace, False, id="replacement", marks=pytest.mark.release),
        pytest.param(Scene.replace, True, id="replacement with a slow lookup"),
    ],
)
def test_name_keeps_its_address_only_while_that_is_listed_and_of_use(tmp_path, stack, renew, is_slow):
    scene = Scene(tmp_path, stack, cases_of(NAMES, {"none": LOOP["none"]}, by_variable=False))
    balancer, (first, second) = scene.balancer, scene.machines.addresses.values()
    moved = {case.backend for case in scene.cases if case.name == "moving" or str(case) == "line, both, down"}

    def servers_at(address):
        rows = rows_of(balancer.haproxy)
        return {case.backend for case in scene.cases if rows[case.backend]["addr"] == address}

    def follow_ups():
        return sum("a late answer" in each["reasons"][0] for each in balancer.daemon.events("proxy.reloaded"))

    scene.start()
    scene.dns.is_slow = is_slow
    renew(scene)
    if is_slow:
        assert len(servers_at(first)) == len(scene.cases)
        scene.dns.is_slow = False
        balancer.until(follow_ups, "one more reload")
    assert servers_at(second) == moved
    assert len(servers_at(first)) == len(scene.cases) - len(moved)
    for case in scene.cases:
        is_out = case.manual_state or str(case) in ("line, gone, down", "loop, none, down")
        wanted = 503 if is_out else str((second if case.backend in moved else first, 8001))
        assert destination(balancer.haproxy, case) == wanted, str(case)

    scene.dns.is_slow = is_slow
    scene.reload()
    scene.dns.is_slow = False
    throughout(lambda: follow_ups() == is_slow, 1.5, "no reload for an answer that changes nothing")


def test_edit_of_a_loop_that_cannot_apply_is_rejected(tmp_path):
    loop = f'backend nodes\n{{% for server in services["nodes"].servers %}}\n{LONG_LINE}\n{{% endfor %}}\n'
    head = HEAD.replace("SETENV", "")
    with Balancer(tmp_path) as balancer:
        balancer.edit_template(head + loop)
        balancer.start()
        web = balancer.add_web()
        for name, (before, after) in REJECTED_IN_A_LOOP.items():
            balancer.until(lambda: balancer.answering(1, "nodes") == {web.address}, f"a response before {name}")
            balancer.wait_converged()
            mark = balancer.daemon.mark()
            balancer.edit_template(head + loop.replace(before, after))
            balancer.daemon.wait_event("config.candidate_rejected", mark)
        assert balancer.answering(1, "nodes") == {web.address}
