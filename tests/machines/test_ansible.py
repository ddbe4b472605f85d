"""examples/ansible with real Ansible over ssh, on two balancers whose own HAProxy serves at first."""

from __future__ import annotations

import contextlib
import json
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from demo.traffic.load import Load
from rosterd_node.member.join_token import PREFIX
from testbed.markdown import Page
from tests.machines.cluster import (
    RATE,
    Cluster,
    answers,
    outage,
    servers_at,
    start_web_server,
    stopwatch,
    traffic,
    until,
)
from tests.machines.fleet import HOME, Fleet, Run
from tests.machines.machine import Machine
from tools.fresh.machine import TREE
from tools.fresh.options import Distro

BALANCERS, WEBS = ("lb1", "lb2"), ("web1", "web2")
OLD_LINES = """
frontend www
    bind :80
    default_backend web
backend web
    server web1 {}:3000 check
    server web2 {}:3000 check
"""
NEW_SERVICE = '\n[[services]]\nname = "api"\nmatch = { "service.api" = "yes" }\nport = 3000\n'
NEW_BACKEND = """
listen api
    bind :8080
{% for server in services["api"].servers %}
    {{ server.line }} check
{% endfor %}
"""
SLOW_UNIT = "[Service]\nType=oneshot\nExecStart=sleep 30\n[Install]\nWantedBy=multi-user.target\n"
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
PROCESSES = "systemctl show --property=MainPID haproxy rosterd rosterd-agent; pgrep haproxy; true"


@dataclass(frozen=True)
class Adopted:
    """The fleet after the first run of site.yml, and what was seen during that run."""

    fleet: Fleet
    run: Run
    loads: list[Load]
    command_lines: set[str]

    def named(self, *names: str) -> list[Machine]:
        return [self.fleet.machines[name] for name in names]

    def on_each(self, names: tuple[str, ...], command: str) -> list[str]:
        return [machine.succeed(command) for machine in self.named(*names)]

    def is_served(self) -> bool:
        """Return True if both web machines are in service on both balancers."""
        return all(web.run("rosterd-node status").code == 0 for web in self.named(*WEBS))

    @contextmanager
    def traffic(self, task: str) -> Iterator[None]:
        """Send requests to both balancers; none may fail."""
        with ExitStack() as stack:
            for balancer in self.named(*BALANCERS):
                stack.enter_context(traffic(self.fleet.cluster, balancer))
            with stopwatch(task):
                yield

    def append(self, name: str, text: str) -> None:
        with (self.fleet.home / name).open("a", encoding="utf-8") as file:
            file.write(text)


@contextmanager
def command_lines_of(machines: list[Machine]) -> Iterator[set[str]]:
    """Collect what `ps` would show on these machines meanwhile."""
    seen: set[str] = set()
    has_ended = threading.Event()

    def collect() -> None:
        while not has_ended.wait(0.5):
            for process in (each for machine in machines for each in (machine.root / "proc").iterdir()):
                with contextlib.suppress(OSError):
                    seen.add((process / "cmdline").read_text(errors="replace").replace("\0", " "))

    thread = threading.Thread(target=collect)
    thread.start()
    try:
        yield seen
    finally:
        has_ended.set()
        thread.join()


@pytest.fixture(scope="module")
def adopted(distro: Distro, packages: list[Path]) -> Iterator[Adopted]:
    with Cluster(distro, packages, has_gateway=True) as cluster:
        fleet = Fleet(cluster)
        webs = [fleet.add(name) for name in WEBS]
        for web in webs:
            start_web_server(web)
        balancers = [fleet.add(name) for name in BALANCERS]
        for balancer in balancers:
            balancer.apt("install --no-install-recommends haproxy")
            lines = OLD_LINES.format(*(web.address for web in webs))
            balancer.succeed("cat >>/etc/haproxy/haproxy.cfg && systemctl restart haproxy", lines)
        with ExitStack() as stack:
            loads = [stack.enter_context(outage(cluster, each, f"adoption of {each.name}")) for each in balancers]
            command_lines = stack.enter_context(command_lines_of([fleet.control, *webs, *balancers]))
            with stopwatch("adoption"):
                run = fleet.succeed("site.yml -vvv")
        yield Adopted(fleet, run, loads, command_lines)


@pytest.fixture
def edits(adopted: Adopted) -> Iterator[None]:
    """Take back the test's edits of the operator's files, and have the fleet follow."""
    home = adopted.fleet.home
    files = [*home.glob("rosterd/*"), *home.glob("group_vars/*"), home / "inventory.ini"]
    texts = {file: file.read_text(encoding="utf-8") for file in files}
    yield
    for file, text in texts.items():
        file.write_text(text, encoding="utf-8")
    adopted.fleet.succeed("site.yml")


@pytest.fixture
def slow_boot(adopted: Adopted) -> Iterator[None]:
    """Let the agents return long after sshd."""
    for web in adopted.named(*WEBS):
        web.succeed("cat >/etc/systemd/system/slow.service && systemctl enable slow", SLOW_UNIT)
    yield
    adopted.on_each(WEBS, "systemctl disable slow")


def test_adoption_refuses_clients_only_during_the_swap(adopted: Adopted) -> None:
    for load in adopted.loads:
        assert sum(bool(sample.failure) for sample in load.samples) <= 3 * RATE
    for balancer in adopted.named(*BALANCERS):
        assert [servers_at(balancer, web) for web in adopted.named(*WEBS)] == [{"web1"}, {"web2"}]
    assert [answers(balancer) for balancer in adopted.named(*BALANCERS)] == [set(WEBS)] * 2
    assert "web1 can be served after `rosterd init --swap`" in adopted.run.output
    adopted.on_each(BALANCERS, "rosterd status --check && rosterd balancers")


def test_token_is_in_no_log_and_no_process_list(adopted: Adopted) -> None:
    assert any("rosterd-node join" in line for line in adopted.command_lines)
    assert not [line for line in adopted.command_lines if PREFIX in line]
    assert PREFIX not in adopted.run.output
    for journal in adopted.on_each(BALANCERS + WEBS, "journalctl --all --grep='ansible|rosterd'"):
        assert "Invoked with" in journal
        assert PREFIX not in journal


@pytest.mark.parametrize("options", ["", "--check"])
def test_second_run_changes_and_restarts_nothing(adopted: Adopted, options: str) -> None:
    before = adopted.on_each(BALANCERS + WEBS, PROCESSES)
    with adopted.traffic(f"second run {options}"):
        run = adopted.fleet.succeed(f"site.yml {options}")
    assert (run.hosts_with("ok"), run.hosts_with("changed")) == ({*BALANCERS, *WEBS}, set())
    assert adopted.on_each(BALANCERS + WEBS, PROCESSES) == before


def test_ansible_lint_passes(adopted: Adopted) -> None:
    adopted.fleet.control.succeed(f"cd /{HOME} && ansible-lint --offline --strict")


@pytest.mark.usefixtures("edits")
def test_new_backend_is_validated_as_a_pair_and_gets_tagged_machines(adopted: Adopted) -> None:
    fleet, installed = adopted.fleet, "cat /etc/rosterd/rosterd.toml /etc/rosterd/haproxy.cfg.j2"
    before = adopted.on_each(BALANCERS, installed)
    with adopted.traffic("new backend"):
        adopted.append("rosterd/haproxy.cfg.j2", NEW_BACKEND)
        assert fleet.run("site.yml").hosts_with("failed") == {"lb1"}
        adopted.append("rosterd/rosterd.toml", NEW_SERVICE)
        adopted.append("group_vars/web.yml", 'rosterd_node_tags: {service.api: "yes"}\n')
        assert fleet.succeed("site.yml --check").hosts_with("changed") == {*BALANCERS, *WEBS}
        assert adopted.on_each(BALANCERS, installed) == before
        assert "service.api" not in "".join(adopted.on_each(WEBS, "rosterd-node tag"))

        fleet.succeed("site.yml")
        for output in adopted.on_each(BALANCERS, "curl -s -w '\\n' 'http://localhost:8080/?[1-8]'"):
            assert set(output.split()) == set(WEBS)

        fleet.succeed("""site.yml --limit web --extra-vars '{"rosterd_node_tags": {"service.api": null}}'""")
        assert "service.api" not in "".join(adopted.on_each(WEBS, "rosterd-node tag"))


def test_new_port_fails_the_play_and_the_rejoin_moves_one_machine_at_a_time(adopted: Adopted) -> None:
    fleet, option = adopted.fleet, "--extra-vars rosterd_node_port=3001"
    adopted.on_each(WEBS, "sed s/3000/3001/ /usr/local/lib/web.py >/srv/copy.py && systemd-run python3 /srv/copy.py")
    before = adopted.on_each(WEBS, f"{PROCESSES}; rosterd-node tag")
    with adopted.traffic("new port"):
        run = fleet.run(f"site.yml --limit web {option}")
        assert (run.hosts_with("failed"), run.hosts_with("changed")) == (set(WEBS), set())
        assert "rejoin.yml" in run.output
        assert adopted.on_each(WEBS, f"{PROCESSES}; rosterd-node tag") == before
        fleet.succeed(f"rejoin.yml {option}")
        assert all("port=3001" in tags for tags in adopted.on_each(WEBS, "rosterd-node tag"))
        assert adopted.is_served()
        fleet.succeed("rejoin.yml")


def test_members_with_a_suffix_get_their_names_one_at_a_time(adopted: Adopted) -> None:
    adopted.fleet.succeed("""rejoin.yml --extra-vars '{"rosterd_node_options": []}'""")
    with adopted.traffic("exact names"):
        assert adopted.fleet.succeed("site.yml --limit web").hosts_with("changed") == set(WEBS)
    assert [json.loads(each)["name"] for each in adopted.on_each(WEBS, "rosterd-node status --json")] == list(WEBS)


@pytest.mark.usefixtures("slow_boot")
@pytest.mark.parametrize("playbook", ["reboot.yml", "/srv/module.yml"])
def test_no_request_fails_in_a_rolling_reboot(adopted: Adopted, playbook: str) -> None:
    (block,) = (
        each for each in Page(TREE / "docs/setups/ansible.md").blocks if each.anchor == "ansibles-haproxy-module"
    )
    adopted.fleet.control.succeed("cat >/srv/module.yml", block.text)
    boots = adopted.on_each(WEBS, BOOT_ID)
    with adopted.traffic(playbook):
        adopted.fleet.succeed(playbook)
        assert adopted.is_served()
    assert not set(boots) & set(adopted.on_each(WEBS, BOOT_ID))


def test_first_balancer_that_has_lost_its_cluster_joins_the_second(adopted: Adopted) -> None:
    adopted.fleet.machines["lb1"].apt("purge rosterd rosterd-node")
    adopted.fleet.succeed("site.yml --limit lb1")
    assert len(set(adopted.on_each(BALANCERS + WEBS, "tr -d '[:space:]' </var/lib/rosterd-node/keyring"))) == 1
    assert adopted.is_served()


@pytest.mark.usefixtures("edits")
def test_clones_are_reported_and_the_rejoin_gives_them_their_own_cookies(adopted: Adopted) -> None:
    fleet, lb1 = adopted.fleet, adopted.fleet.machines["lb1"]
    template = fleet.home / "rosterd/haproxy.cfg.j2"
    sticky = template.read_text(encoding="utf-8").replace("}} check", "}} check cookie {{ server.node }}")
    template.write_text(f"{sticky}    cookie SERVER insert indirect\n", encoding="utf-8")
    fleet.succeed("site.yml --limit balancers")
    with adopted.traffic("two clones"), ExitStack() as clones:
        for name in ("web3", "web4"):
            fleet.register(name, fleet.cluster.clone(fleet.machines["web1"]))
            clones.callback(fleet.machines[name].shut_down)
            adopted.append("inventory.ini", f"{name}\n")
        until(lambda: "same cookie" in lb1.run("rosterd status").output, "warning")
        fleet.succeed("rejoin.yml --limit web3,web4")
        assert "same cookie" not in lb1.run("rosterd status").output
        heads = lb1.succeed("curl -si 'http://localhost/?[1-64]'")
        assert all(f"SERVER={name};" in heads for name in (*WEBS, "web3", "web4"))
