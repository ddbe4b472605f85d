"""An address that two balancers share and keepalived moves. Each test prints the effect of its fault on clients.

Each daemon has a cluster of its own with one web node, since only the address is tested.
"""

import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from ipaddress import ip_address, ip_interface
from itertools import pairwise
from pathlib import Path

import pytest

from demo.traffic.load import Load, LoadPlan, failures
from rosterd.cli.setup.shared_address import HANDOVER, SharedAddress, configuration
from rosterd.config.listeners import Listeners
from rosterd.settings import load as load_settings
from rosterd.system.keepalived import CONFIGURATION
from testbed.balancer import HAPROXY_HOME, Balancer, throughout, until
from testbed.haproxy_process import ISLAND_PORT
from testbed.island import SHARED, Island, SharedNetwork
from testbed.load import load_in_a_thread
from tests.support.own_file import PLAIN

CHECK = "keepalived-check"
IPV6 = "fd00:213::c8/64"
RATE = 200.0
PATIENT = {"timeout_s": 30.0}
"""A handover holds new connections for some seconds, more on a busy machine. The tests print how long."""

STALE_AFTER_S = 1.0
CHECKED_S = 12.0
"""Longer than keepalived needs to detect that a balancer is not ready."""

STOP_WITHIN_S = 30.0

HAND_OVER = """
import sys
from pathlib import Path
from rosterd.cli.setup.shared_address import hand_over
hand_over(Path(sys.argv[1]), Path(sys.argv[2]))
"""


@dataclass(kw_only=True)
class Router:
    """keepalived on one of the machines that share the address."""

    island: Island
    root: Path
    keepalived: subprocess.Popen[bytes] | None = None

    @property
    def log(self) -> str:
        """The log of keepalived."""
        return (self.root / "keepalived.log").read_text(encoding="utf-8")

    @property
    def own_address(self) -> str:
        """The first address of this machine in the shared network."""
        return re.findall(r" inet ([\d.]+)/", self._addresses())[0]

    def has(self, address: str) -> bool:
        """Return True if this machine has the address."""
        return f" {address}/" in self._addresses()

    def _addresses(self) -> str:
        command = ["ip", "-n", self.island.name, "-oneline", "address", "show", SHARED]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout

    def write(self, shared: SharedAddress, settings_file: Path, check: str, own_file: str = "") -> None:
        """Write the configuration of `rosterd init --vip`, with another program for its checks."""
        for name in (CONFIGURATION, HANDOVER):
            (self.root / name).parent.mkdir(parents=True)
        packaged = (HAPROXY_HOME / "standalone" / "keepalived.conf").read_text(encoding="utf-8")
        settings = load_settings(settings_file)
        listeners = Listeners.of(own_file or f"listen www\nbind {settings.proxy.http_bind}", settings)
        text = configuration(shared, settings, listeners, packaged, "", addresses={ip_address(self.island.address)})
        text = text.replace(f"/usr/share/rosterd/{CHECK}", check).replace(f"/{HANDOVER}", str(self.root / HANDOVER))
        (self.root / CONFIGURATION).write_text(text, encoding="utf-8")

    def edit(self, edits: Mapping[str, str]) -> None:
        """Replace texts in the configuration."""
        text = (self.root / CONFIGURATION).read_text(encoding="utf-8")
        for old, new in edits.items():
            assert old in text
            text = text.replace(old, new)
        (self.root / CONFIGURATION).write_text(text, encoding="utf-8")

    def start(self) -> None:
        """Start keepalived in the foreground."""
        files = [f"--pid={self.root}/main.pid", f"--vrrp_pid={self.root}/vrrp.pid", f"-f{self.root / CONFIGURATION}"]
        with (self.root / "keepalived.log").open("ab") as log:
            self.keepalived = subprocess.Popen(
                [*self.island.prefix, "keepalived", "--dont-fork", "--log-console", "--vrrp", *files],
                stdout=log,
                stderr=log,
            )

    def close(self) -> None:
        """Stop keepalived, which removes the address."""
        if self.keepalived is not None:
            self.keepalived.terminate()
            self.keepalived.wait(STOP_WITHIN_S)


@dataclass(kw_only=True)
class Half(Router):
    """One of the balancers, and its keepalived."""

    balancer: Balancer


@dataclass
class Pair:
    """Both balancers, the network that they share, and the shared address."""

    network: SharedNetwork
    address: str
    halves: list[Half] = field(default_factory=list)

    def holders(self) -> list[Half]:
        """Return the balancers that have the address."""
        return [half for half in self.halves if half.has(self.address)]

    def holder(self) -> Half:
        """Wait until one balancer has the address, and return it."""
        until(lambda: len(self.holders()) == 1, "one holder of the address", details=self.logs)
        return self.holders()[0]

    def logs(self) -> str:
        """Return the logs of both keepalived processes."""
        return "\n".join(half.log for half in self.halves)

    @contextmanager
    def clients(self, fault: str, **plan_options) -> Iterator[Load]:
        """Send requests to the address, and print how many fail and the longest time without an answer."""
        plan = LoadPlan(self.address, ISLAND_PORT, network=self.network.network, **{"rate": RATE, **plan_options})
        with load_in_a_thread(plan, self.network.enter) as sent:
            until(lambda: sum(not one.failure for one in sent.samples) > RATE, "answers", details=self.logs)
            yield sent
            begin = len(sent.samples)
            until(lambda: len(sent.samples) > begin + RATE, "requests after the fault")
        answered = sorted(one.done for one in sent.samples if not one.failure)
        gap = max(after - before for before, after in pairwise(answered))
        failed = failures(sent.samples, 0.0, float("inf"))
        sys.stdout.write(f"{fault}: {len(sent.samples)} requests, failed: {failed}, longest gap {gap * 1000:.0f} ms\n")
        sys.stdout.write(f"slowest request: {max(one.done - one.sent for one in sent.samples) * 1000:.0f} ms\n")


def half_of(pair: Pair, directory: Path, check: Path, stack: ExitStack) -> Half:
    """Start a balancer that shares the address, with the configuration of `rosterd init --vip`."""
    island = stack.enter_context(Island())
    pair.network.connect(island)
    directory.mkdir()
    settings = {
        "proxy": {"http_bind": f":{ISLAND_PORT}", "keep_alive_timeout_s": 5},
        "policy": {"stale_after_s": STALE_AFTER_S},
    }
    balancer = stack.enter_context(Balancer(directory, settings, island=island))
    half = Half(balancer=balancer, island=island, root=directory / "root")
    half.write(SharedAddress(ip_interface(f"{pair.address}/24"), SHARED), balancer.daemon.settings_file, str(check))
    balancer.start()
    balancer.wait_served(balancer.add_web(island.outside()))
    stack.callback(half.close)
    half.start()
    return half


def require_programs() -> None:
    """Skip the test if a program is missing."""
    if not (shutil.which("keepalived") and shutil.which("nft")):
        pytest.skip("needs keepalived and nftables, which `compose/setup faults` installs")


def open_check(stack: ExitStack) -> Path:
    """Return a copy of the check. keepalived runs it as `nobody`, a user that cannot enter the folders of tests."""
    open_folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    open_folder.chmod(0o755)
    return Path(shutil.copy(HAPROXY_HOME / "standalone" / CHECK, open_folder))


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    """Two balancers, of which one has the address."""
    require_programs()
    with ExitStack() as stack:
        check = open_check(stack)
        network = stack.enter_context(SharedNetwork())
        made = Pair(network, network.new_address())
        for name in ("a", "b"):
            made.halves.append(half_of(made, tmp_path_factory.mktemp("shared") / name, check, stack))
        made.holder()
        yield made


def test_address_stays_when_the_daemon_is_killed_and_started_again(pair: Pair) -> None:
    before = settled_holder(pair)
    with pair.clients("daemon killed") as sent:
        before.balancer.daemon.end(signal.SIGKILL)
        throughout(lambda: pair.holders() == [before], CHECKED_S, "the address at the same balancer")
        before.balancer.daemon.start()
        before.balancer.wait_ready()
        throughout(lambda: pair.holders() == [before], CHECKED_S, "the address at the same balancer")
    assert failures(sent.samples, 0.0, float("inf")) == ()


def test_address_moves_when_haproxy_is_killed_and_does_not_return(pair: Pair) -> None:
    before = pair.holder()
    with pair.clients("HAProxy killed"):
        before.balancer.kill_haproxy()
        until(lambda: pair.holders() not in ([], [before]), "another holder", details=pair.logs)
    after = pair.holder()
    before.balancer.start_haproxy()
    until(lambda: re.search(r"accepts\) succeeded(?!.*accepts\) failed)", before.log, re.DOTALL), "a good check")
    throughout(lambda: pair.holders() == [after], CHECKED_S, "the address at the same balancer")


def test_address_moves_when_a_balancer_is_cut_off(pair: Pair) -> None:
    """For clients, and for the other balancer, a machine without power is the same."""
    before = pair.holder()
    with pair.clients("balancer killed"):
        pair.network.cut(before.island)
        until(lambda: any(half is not before for half in pair.holders()), "another holder", details=pair.logs)
    with pair.clients("its network is back"):
        healed = time.monotonic()
        pair.network.heal(before.island)
        pair.holder()
        lasted = time.monotonic() - healed
    sys.stdout.write(f"two balancers had the address for {lasted * 1000:.0f} ms after that\n")


def test_address_moves_from_a_stale_balancer_and_stays_if_all_are_stale(pair: Pair) -> None:
    first = pair.holder()
    with pair.clients("one stale"):
        first.balancer.agent.kill()
        until(lambda: pair.holders() not in ([], [first]), "another holder", details=pair.logs)
    second = pair.holder()
    with pair.clients("all stale") as sent:
        second.balancer.agent.kill()
        until(lambda: not second.balancer.daemon.get("/readyz")["ready"], "a stale balancer")
        throughout(lambda: pair.holders() == [second], 2 * CHECKED_S, "the address at the same balancer")
    assert failures(sent.samples, 0.0, float("inf")) == ()
    for half in pair.halves:
        half.balancer.agent.start()
        half.balancer.wait_ready()


def settled_holder(pair: Pair) -> Half:
    """Return the holder once the address stays: keepalived finds the balancers ready one after the other."""
    holder, since = pair.holder(), time.monotonic()

    def has_stayed() -> bool:
        nonlocal holder, since
        if (now := pair.holder()) is not holder:
            holder, since = now, time.monotonic()
        return time.monotonic() - since > 5.0

    until(has_stayed, "the address to stay", details=pair.logs)
    return holder


def test_handover_fails_no_request_and_without_another_balancer_changes_nothing(pair: Pair) -> None:
    for half in pair.halves:
        (half.root / HANDOVER).unlink(missing_ok=True)  # a repetition of this test finds the file of the first run
    before = settled_holder(pair)
    with pair.clients("handover", **PATIENT) as sent:
        done = hand_over(before, before.balancer.daemon.settings_file)
        sys.stdout.write(done.stdout)
        assert done.returncode == 0, done.stderr
        assert before not in pair.holders()
    assert failures(sent.samples, 0.0, float("inf")) == ()
    after = pair.holder()
    with pair.clients("handover without another balancer", **PATIENT) as sent:
        assert f"no other balancer takes {pair.address}" in hand_over(after, after.balancer.daemon.settings_file).stderr
    assert failures(sent.samples, 0.0, float("inf")) == ()
    assert pair.holders() == [after]
    (before.root / HANDOVER).unlink()


@contextmanager
def edited(pair: Pair, edits: Callable[[Half], Mapping[str, str]]) -> Iterator[None]:
    """Run keepalived with an operator's edits meanwhile; `edits` gets the other balancer."""
    originals = [(half.root / CONFIGURATION).read_bytes() for half in pair.halves]
    for half in pair.halves:
        half.close()
        (half.root / HANDOVER).unlink(missing_ok=True)
    try:
        for half, peer in zip(pair.halves, reversed(pair.halves), strict=True):
            half.edit(edits(peer))
            half.start()
        yield
    finally:
        for half, original in zip(pair.halves, originals, strict=True):
            half.close()
            (half.root / HANDOVER).unlink(missing_ok=True)
            (half.root / CONFIGURATION).write_bytes(original)
        for half in pair.halves:
            half.start()


@pytest.mark.parametrize("lines", ["", "unicast_peer {\nPEER\n}"], ids=["multicast", "unicast"])
def test_handover_of_two_addresses_fails_no_request(pair: Pair, lines: str) -> None:
    """The clients use the second address, which an operator has added to the file."""
    second = replace(pair, address=pair.network.new_address())

    def edits(peer: Half) -> dict[str, str]:
        return {
            "        $ADDRESS\n": f"        $ADDRESS\n        {second.address}/24 dev {SHARED}\n",
            "    priority 250\n": f"    priority 250\n{lines.replace('PEER', peer.own_address)}\n",
        }

    with edited(pair, edits):
        before = settled_holder(second)
        with second.clients(f"handover of two addresses, unicast {bool(lines)}", **PATIENT) as sent:
            done = hand_over(before, before.balancer.daemon.settings_file)
            assert done.returncode == 0, done.stderr
            assert pair.holders() == second.holders() == [half for half in pair.halves if half is not before]
        assert failures(sent.samples, 0.0, float("inf")) == ()


def test_handover_with_nopreempt_fails_no_request_and_needs_a_balancer_that_stays(pair: Pair) -> None:
    with edited(pair, lambda _: {"    priority 250\n": "    priority 250\n    nopreempt\n"}):
        first = settled_holder(pair)
        (second,) = (half for half in pair.halves if half is not first)
        with pair.clients("handovers with nopreempt", **PATIENT) as sent:
            done = hand_over(first, first.balancer.daemon.settings_file)
            assert (done.returncode, pair.holders()) == (0, [second]), done.stderr
            assert "in a handover itself" in hand_over(second, second.balancer.daemon.settings_file).stderr
            assert pair.holders() == [first]
            second.close()
            assert "no other balancer takes" in hand_over(first, first.balancer.daemon.settings_file).stderr
            assert pair.holder() is first
        assert failures(sent.samples, 0.0, float("inf")) == ()


@pytest.mark.parametrize("line", ["", "preempt_delay 300"])
def test_ipv6_address_is_handed_over(tmp_path: Path, line: str) -> None:
    """There is no balancer, and the checks of keepalived always succeed."""
    require_programs()
    settings_file = tmp_path / "rosterd.toml"
    settings_file.write_text('[proxy]\nhttp_bind = "[::]:80"\nkeep_alive_timeout_s = 0.1\n', encoding="utf-8")
    shared = SharedAddress(ip_interface(IPV6), SHARED)
    with ExitStack() as stack:
        network, routers = stack.enter_context(SharedNetwork()), []
        for name in ("a", "b"):
            island = stack.enter_context(Island())
            network.connect(island)
            router = Router(island=island, root=tmp_path / name)
            router.write(shared, settings_file, "/bin/true")
            router.edit({"    priority 250\n": f"    priority 250\n{line}\n"})
            stack.callback(router.close)
            router.start()
            routers.append(router)
        has_it = partial(Router.has, address=str(shared.address.ip))
        until(lambda: sum(map(has_it, routers)) == 1, "one holder of the address")
        before, after = sorted(routers, key=has_it, reverse=True)
        done = hand_over(before, settings_file)
        assert done.returncode == 0, done.stderr
        assert (has_it(before), has_it(after)) == (False, True)


def test_check_that_waits_out_its_own_time_limit_does_not_cost_the_address(tmp_path: Path) -> None:
    """HAProxy has too many clients to accept another connection, as it would on any balancer."""
    require_programs()
    settings_file = tmp_path / "rosterd.toml"
    settings_file.write_text('[proxy]\nhttp_bind = ":80"\n', encoding="utf-8")
    with ExitStack() as stack:
        network, island = stack.enter_context(SharedNetwork()), stack.enter_context(Island())
        network.connect(island)
        overloaded = stack.enter_context(socket.create_server((island.outside(), 0), backlog=0))
        host, port = overloaded.getsockname()
        stack.enter_context(socket.create_connection((host, port)))  # it fills the backlog
        router, address = Router(island=island, root=tmp_path / "root"), network.new_address()
        router.write(SharedAddress(ip_interface(f"{address}/24"), SHARED), settings_file, str(open_check(stack)))
        router.edit({"$HAPROXY=127.0.0.1 80": f"$HAPROXY={host} {port}"})
        stack.callback(router.close)
        router.start()
        until(lambda: router.has(address), "the address", details=lambda: router.log)


def test_address_follows_a_listener_of_the_operators_file(tmp_path: Path) -> None:
    """HAProxy listens only at the machine's own address, and not on port 80."""
    require_programs()
    with ExitStack() as stack:
        network, island = stack.enter_context(SharedNetwork()), stack.enter_context(Island())
        network.connect(island)
        balancer = stack.enter_context(Balancer(tmp_path, {"proxy": {"http_bind": ":80"}}, island=island))
        balancer.edit_template(PLAIN.replace("{{ proxy.http_bind }}", f"{island.address}:{ISLAND_PORT}"))
        balancer.start()
        router, address = Router(island=island, root=tmp_path / "root"), network.new_address()
        shared, rendered = SharedAddress(ip_interface(f"{address}/24"), SHARED), balancer.haproxy.config.read_text()
        router.write(shared, balancer.daemon.settings_file, str(open_check(stack)), rendered)
        stack.callback(router.close)
        router.start()
        until(lambda: router.has(address), "the address", details=lambda: router.log)
        balancer.kill_haproxy()
        until(lambda: not router.has(address), "the address to go", details=lambda: router.log)


def hand_over(router: Router, settings_file: Path) -> subprocess.CompletedProcess[str]:
    """Run `rosterd handover` with the files of a machine."""
    command = (*router.island.prefix, sys.executable, "-c", HAND_OVER, str(settings_file), str(router.root))
    return subprocess.run(command, capture_output=True, text=True, check=False)
