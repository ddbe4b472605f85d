"""examples/ansible with real Ansible over ssh, on two balancers whose own HAProxy serves at first."""

import contextlib
import json
import subprocess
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
    rebuilt,
    servers_at,
    start_web_server,
    stopwatch,
    traffic,
    until,
)
from tests.machines.fleet import EXAMPLE, HOME, Fleet, Run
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
NEW_ROUTE = "    use_backend api if { path / }\n    default_backend"
TEMPLATE = "rosterd/haproxy.cfg.j2"
INSTALLED = "cd /etc/rosterd && find . -type f -exec md5sum {} +"
KEYS = "tr -d '[:space:]' </var/lib/rosterd-node/keyring"
WITH_VAULT = """
echo word >/root/vault
sed -i '/^\\[defaults]/a vault_password_file = /root/vault' ansible.cfg
mkdir private && cat >private/site.pem && ansible-vault encrypt private/site.pem
printf -- '---\\nrosterd_balancer_private_files: "{{ inventory_dir }}/private"\\n' >group_vars/all.yml
sed -i 's|bind :80|&\\n    bind :443 ssl crt /etc/rosterd/site.pem|' rosterd/haproxy.cfg.j2
"""
OWN_KEEPALIVED = """
vrrp_script haproxy {{
    script "/usr/bin/systemctl is-active --quiet haproxy"
    interval 1
    timeout 10
    init_fail
}}
vrrp_instance own {{
    interface {interface}
    virtual_router_id 7
    priority {priority}
    virtual_ipaddress {{
        {address}
    }}
    track_script {{
        haproxy
    }}
}}
"""
OWN_PLAYBOOK = """
- {hosts: edge, serial: 1, become: true, roles: [rosterd.fleet.rosterd_balancer]}
- {hosts: app, become: true, roles: [rosterd.fleet.rosterd_node]}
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
    key_line: str
    """A line of the TLS key."""

    def named(self, *names: str) -> list[Machine]:
        return [self.fleet.machines[name] for name in names]

    def on_each(self, names: tuple[str, ...], command: str) -> list[str]:
        return [machine.succeed(command) for machine in self.named(*names)]

    def is_served(self) -> bool:
        """Return True if both web machines are in service on both balancers."""
        return all(web.run("rosterd-node status").code == 0 for web in self.named(*WEBS))

    @contextmanager
    def traffic(self, task: str) -> Iterator[list[Load]]:
        """Send requests to both balancers; none may fail."""
        with ExitStack() as stack:
            loads = [stack.enter_context(traffic(self.fleet.cluster, each)) for each in self.named(*BALANCERS)]
            with stopwatch(task):
                yield loads

    def append(self, name: str, text: str) -> None:
        with (self.fleet.home / name).open("a", encoding="utf-8") as file:
            file.write(text)

    def replace(self, name: str, old: str, new: str) -> None:
        text = (self.fleet.home / name).read_text(encoding="utf-8")
        assert old in text
        (self.fleet.home / name).write_text(text.replace(old, new), encoding="utf-8")


@dataclass(frozen=True)
class Shared:
    """An address that keepalived moves."""

    address: str

    def is_on(self, machine: Machine) -> bool:
        return f" {self.address}/" in machine.succeed("ip -oneline address")


def certificate_with_key() -> str:
    command = "openssl req -x509 -newkey rsa:2048 -nodes -days 365 -subj /CN=site.test -keyout - -out -"
    return subprocess.run(command.split(), capture_output=True, text=True, check=True).stdout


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
        pem = certificate_with_key()
        fleet.control.succeed(f"set -e; cd /{HOME}{WITH_VAULT}", pem)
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
                run = fleet.succeed("site.yml -vvv --diff")
        yield Adopted(fleet, run, loads, command_lines, pem.splitlines()[3])


@pytest.fixture
def edits(adopted: Adopted) -> Iterator[None]:
    """Take back the test's edits of the operator's files, and have the fleet follow."""
    home = adopted.fleet.home
    files = [*home.glob("rosterd/*"), *home.glob("group_vars/*"), home / "inventory.ini"]
    texts = {file: file.read_text(encoding="utf-8") for file in files}
    installed = adopted.on_each(BALANCERS, INSTALLED)
    yield
    for file in set(home.glob("rosterd/*")) - texts.keys():
        file.unlink()
    for file, text in texts.items():
        file.write_text(text, encoding="utf-8")
    if adopted.on_each(BALANCERS, INSTALLED) != installed:
        adopted.fleet.succeed("site.yml")


@pytest.fixture
def shared(adopted: Adopted) -> Iterator[Shared]:
    """A free address, and keepalived without a configuration on the balancers."""
    for balancer in adopted.named(*BALANCERS):
        balancer.apt("install --no-install-recommends keepalived")
    yield Shared(adopted.fleet.cluster.network.new_address())
    adopted.on_each(BALANCERS, "systemctl disable --now keepalived; rm -f /etc/keepalived/keepalived.conf")


@pytest.fixture
def without_lb1(adopted: Adopted) -> Iterator[None]:
    lb1, web1 = adopted.named("lb1", "web1")
    lb1.cut_power()
    until(lambda: "agent has failed" in web1.run("rosterd-node status").output, "the failure of lb1")
    yield
    lb1.boot()
    until(adopted.is_served, "the return of lb1", 180)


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


def test_tls_key_is_private_and_in_no_log_or_diff(adopted: Adopted) -> None:
    assert adopted.on_each(BALANCERS, "stat -c '%a %U %G' /etc/rosterd/site.pem") == ["640 root rosterd\n"] * 2
    assert set(adopted.on_each(BALANCERS, "curl -sk https://localhost/")) <= set(WEBS)
    assert "+    bind :443" in adopted.run.output
    assert adopted.key_line not in adopted.run.output
    for balancer in adopted.named(*BALANCERS):
        assert adopted.key_line not in balancer.succeed("journalctl --all")
        found = balancer.run("grep -rlFf - /etc /tmp /home /root /var/tmp /var/log", adopted.key_line)
        assert found.output == "/etc/rosterd/site.pem\n"


def test_check_accepts_the_socket_of_the_old_haproxy_before_the_swap(adopted: Adopted) -> None:
    balancer = adopted.fleet.cluster.balancer("lb3")
    template = (EXAMPLE / TEMPLATE).read_text(encoding="utf-8")
    socket = "global\n    stats socket /run/haproxy/admin.sock mode 660 level admin\n"
    balancer.succeed("cat >/etc/rosterd/haproxy.cfg.j2", template.replace("global\n", socket, 1))
    balancer.succeed("cat >/etc/rosterd/rosterd.toml", (EXAMPLE / "rosterd/rosterd.toml").read_text(encoding="utf-8"))
    balancer.succeed("systemctl start haproxy && test -S /run/haproxy/admin.sock")
    for user in ("root", "rosterd"):
        balancer.succeed(f"cd / && runuser --user {user} -- rosterd check --fail-on-warning --accept open-gossip")
    balancer.cut_power()


def test_example_has_no_finding(adopted: Adopted) -> None:
    for output in adopted.on_each(BALANCERS, "rosterd check --json"):
        assert json.loads(output)["findings"] == []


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
def test_wrong_health_check_is_taken_back_in_each_run(adopted: Adopted) -> None:
    before = adopted.on_each(BALANCERS, INSTALLED)
    adopted.replace(TEMPLATE, "GET /health", "GET /missing")
    cluster, (lb1, lb2) = adopted.fleet.cluster, adopted.named(*BALANCERS)
    for _ in range(2):
        with traffic(cluster, lb2), outage(cluster, lb1, "wrong health check"):
            assert adopted.fleet.fail("site.yml", "web served before", "404").hosts_with("failed") == {"lb1"}
        assert adopted.on_each(BALANCERS, INSTALLED) == before
    adopted.fleet.succeed("site.yml --limit lb1 --extra-vars rosterd_balancer_allow_down=web")
    assert adopted.on_each(BALANCERS, INSTALLED) != before


@pytest.mark.usefixtures("edits")
def test_lists_are_validated_with_their_rules(adopted: Adopted) -> None:
    fleet, lb1 = adopted.fleet, adopted.fleet.machines["lb1"]
    rule = "    log stdout local0\n    http-request deny if { src -f /etc/rosterd/blocked.lst }\n    default_backend"
    with adopted.traffic("a list"):
        adopted.replace(TEMPLATE, "    default_backend", rule)
        adopted.append("rosterd/blocked.lst", "192.0.2.1\n")
        fleet.fail("site.yml --limit balancers", "[lost-log]", "rosterd_balancer_accept")
        assert (
            "+192.0.2.1"
            in fleet.succeed("site.yml --limit balancers --diff -e rosterd_balancer_accept=lost-log").output
        )
        assert "[lost-log]" in fleet.succeed("site.yml --limit lb1").output
        adopted.append("rosterd/blocked.lst", "192.0.2.l\n")
        fleet.fail("site.yml", "192.0.2.l")
    assert adopted.on_each(BALANCERS, "cat /etc/rosterd/blocked.lst") == ["192.0.2.1\n"] * 2

    lb1.run("systemctl stop rosterd; echo typo >>/etc/rosterd/blocked.lst; systemctl restart haproxy")
    assert not answers(lb1)
    adopted.replace("rosterd/blocked.lst", "2.l", "2.2")
    fleet.succeed("site.yml --limit lb1")
    assert answers(lb1) == set(WEBS)


@pytest.mark.usefixtures("edits")
def test_new_route_finds_the_tags_of_the_same_edit(adopted: Adopted) -> None:
    adopted.append(TEMPLATE, NEW_BACKEND)
    adopted.replace(TEMPLATE, "    default_backend", NEW_ROUTE)
    adopted.append("rosterd/rosterd.toml", NEW_SERVICE)
    adopted.append("group_vars/web.yml", 'rosterd_node_tags: {service.api: "yes"}\n')
    adopted.append("inventory.ini", "absent\n")
    with adopted.traffic("service, route and tags"):
        run = adopted.fleet.fail("site.yml", "stops because of absent")
    assert (run.hosts_with("unreachable"), "PLAY [Swap" in run.output) == ({"absent"}, False)
    assert all("use_backend api" in text for text in adopted.on_each(BALANCERS, "cat /var/lib/rosterd/haproxy.cfg"))
    adopted.replace("inventory.ini", "absent\n", "")
    adopted.replace(TEMPLATE, NEW_ROUTE, "    default_backend")
    adopted.replace("group_vars/web.yml", '"yes"', "null")
    with adopted.traffic("the route goes before the tags"):
        adopted.fleet.fail("site.yml", "api loses its last server", "rosterd_balancer_allow_down")
        adopted.fleet.succeed("site.yml --limit web -e rosterd_balancer_allow_down=api")
    assert "service.api" not in "".join(adopted.on_each(WEBS, "rosterd-node tag"))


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

        no_tag = """--extra-vars '{"rosterd_node_tags": {"service.api": null}}'"""
        fleet.succeed(f"site.yml --limit web {no_tag} --extra-vars rosterd_balancer_allow_down=api")
        assert "service.api" not in "".join(adopted.on_each(WEBS, "rosterd-node tag"))


@pytest.mark.usefixtures("edits")
def test_new_route_finds_its_new_machine_and_no_old_service_takes_one(adopted: Adopted) -> None:
    """Until the edit, the service web would take api2. The route sends all requests to the service api."""
    fleet = adopted.fleet
    adopted.append(TEMPLATE, NEW_BACKEND)
    adopted.replace(TEMPLATE, "    default_backend", NEW_ROUTE)
    adopted.replace("rosterd/rosterd.toml", 'role = "web"', 'role = "web", pool = "old"')
    adopted.append("rosterd/rosterd.toml", NEW_SERVICE.replace('"service.api" = "yes"', 'pool = "new"'))
    adopted.replace("group_vars/web.yml", "role: web", "role: \"{{ own_role | default('web') }}\"")
    adopted.append("group_vars/web.yml", "rosterd_node_tags: {pool: \"{{ pool | default('old') }}\"}\n")
    adopted.append("inventory.ini", "api1 pool=new own_role=api\napi2 pool=new\n")
    with ExitStack() as stack:
        for name in ("api1", "api2"):
            start_web_server(fleet.add(name))
            stack.callback(fleet.machines[name].shut_down)
        with adopted.traffic("backend, route and machines") as loads:
            fleet.succeed("site.yml")
        for load in loads:
            first_seen = list(dict.fromkeys(sample.mark for sample in sorted(load.samples, key=lambda one: one.sent)))
            assert first_seen[2:] == ["api1", "api2"]
        assert not fleet.succeed("site.yml").hosts_with("changed")
        adopted.replace(TEMPLATE, NEW_ROUTE, "    default_backend")
        fleet.succeed("site.yml --limit balancers")


@pytest.mark.usefixtures("edits")
def test_mistyped_tag_reaches_one_machine_and_its_revert_repairs(adopted: Adopted) -> None:
    fleet, typo = adopted.fleet, "rosterd_node_tags: {port.web: 3009}\n"
    adopted.append("group_vars/web.yml", typo)
    with ExitStack() as stack:
        loads = [
            stack.enter_context(outage(fleet.cluster, each, "a mistyped tag")) for each in adopted.named(*BALANCERS)
        ]
        run = fleet.fail("site.yml", "web no longer passes its health check", "the change of web1 has failed")
    assert all(sum(bool(sample.failure) for sample in load.samples) <= 3 * RATE for load in loads)
    assert "PLAY [Apply" not in run.output
    assert "port.web" not in "".join(adopted.on_each(WEBS, "rosterd-node tag"))

    fleet.succeed("site.yml --limit web --extra-vars rosterd_balancer_allow_down=web")
    until(lambda: all(each.run("rosterd status").code for each in adopted.named(*BALANCERS)), "the outage")
    assert "lb2: web has no healthy server" in fleet.succeed("site.yml --limit web2").output

    adopted.on_each(WEBS, "rosterd-node tag own=1")
    adopted.replace("group_vars/web.yml", typo, "")
    fleet.succeed("site.yml")
    until(adopted.is_served, "the repair")
    assert all("own=1" in tags and "port.web" not in tags for tags in adopted.on_each(WEBS, "rosterd-node tag"))
    adopted.on_each(WEBS, "rosterd-node tag --delete own")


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
    adopted.fleet.succeed("""rejoin.yml --extra-vars '{"rosterd_node_options": ["--random-suffix"]}'""")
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


@pytest.mark.parametrize("command", ["drain --wait", "drain --local --wait 60", "maint --local"])
def test_reboot_leaves_out_what_an_operator_has_taken_out(adopted: Adopted, command: str) -> None:
    lb2, web2 = adopted.named("lb2", "web2")
    boot = web2.succeed(BOOT_ID)
    lb2.succeed(f"rosterd {command} web2")
    try:
        assert "web2 is not rebooted" in adopted.fleet.succeed("reboot.yml --limit web2").output
        assert (web2.succeed(BOOT_ID), answers(lb2)) == (boot, {"web1"})
    finally:
        lb2.succeed(f"rosterd ready {'--local' if '--local' in command else ''} --wait 60 web2")


@pytest.mark.usefixtures("edits")
def test_rerun_ends_the_drain_of_a_failed_reboot(adopted: Adopted) -> None:
    web2 = adopted.fleet.machines["web2"]
    with adopted.traffic("failed reboot, and rerun"):
        web2.succeed("cd /usr/sbin && mv shutdown shutdown.real && ln -s /bin/false shutdown")
        adopted.fleet.fail("reboot.yml --limit web2", "web2 may be left out of the traffic")
        web2.succeed("cd /usr/sbin && mv shutdown.real shutdown")
        assert not adopted.is_served()
        adopted.append("inventory.ini", "absent\n")
        assert adopted.fleet.fail("reboot.yml").hosts_with("unreachable") == {"absent"}
    assert adopted.is_served()
    assert "drained_by" not in "".join(adopted.on_each(WEBS, "rosterd-node tag"))


@pytest.mark.usefixtures("without_lb1")
def test_tags_stay_while_the_first_balancer_is_down_unless_it_is_left_out(adopted: Adopted) -> None:
    fleet, tag = adopted.fleet, """--extra-vars '{"rosterd_node_tags": {"zone": "a"}}'"""
    with traffic(fleet.cluster, fleet.machines["lb2"]):
        run = fleet.fail(f"site.yml {tag}")
        assert (run.hosts_with("unreachable"), run.hosts_with("changed")) == ({"lb1"}, set())
        assert "zone=" not in "".join(adopted.on_each(WEBS, "rosterd-node tag"))
        fleet.succeed(f"site.yml --limit web {tag}")
        assert all("zone=a" in tags for tags in adopted.on_each(WEBS, "rosterd-node tag"))
        fleet.succeed("site.yml --extra-vars rosterd_skip_balancers=lb1")
    assert "zone=" not in "".join(adopted.on_each(WEBS, "rosterd-node tag"))


@pytest.mark.usefixtures("without_lb1")
def test_balancer_that_is_down_is_skipped_only_by_name(adopted: Adopted) -> None:
    fleet, lb2, skip = adopted.fleet, adopted.fleet.machines["lb2"], "--extra-vars rosterd_skip_balancers=lb1"
    with traffic(fleet.cluster, lb2):
        assert not fleet.fail("rejoin.yml", "lb1 gives no verdict", "rosterd_skip_balancers").hosts_with("changed")
        assert answers(lb2) == set(WEBS)
        fleet.succeed(f"rejoin.yml {skip}")
        fleet.succeed(f"reboot.yml --limit web1 {skip}")
        fleet.fail(f"rejoin.yml {skip} --extra-vars rosterd_node_port=1", "web1 may be left out of the traffic")
        fleet.succeed(f"rejoin.yml --limit web1 {skip}")
    assert answers(lb2) == set(WEBS)


@pytest.mark.usefixtures("edits")
def test_retired_machine_leaves(adopted: Adopted) -> None:
    fleet = adopted.fleet
    web3 = fleet.add("web3")
    start_web_server(web3)
    adopted.append("inventory.ini", "web3\n")
    with adopted.traffic("a machine joins and leaves"):
        fleet.succeed("site.yml --limit web3")
        assert all(servers_at(balancer, web3) for balancer in adopted.named(*BALANCERS))
        assert not fleet.fail("leave.yml", "--limit").hosts_with("changed")
        assert fleet.succeed("leave.yml --limit web3").hosts_with("changed") == {"web3"}
        assert not fleet.succeed("leave.yml --limit web3").hosts_with("changed")
        web3.cut_power()
    assert not any(servers_at(balancer, web3) for balancer in adopted.named(*BALANCERS))


def start_own_keepalived(balancer: Machine, shared: Shared, priority: int) -> None:
    interface = balancer.succeed("ip route show default").split()[4]
    text = OWN_KEEPALIVED.format(interface=interface, priority=priority, address=shared.address)
    balancer.succeed("cat >/etc/keepalived/keepalived.conf && systemctl restart keepalived", text)


def test_rebuilt_balancer_gets_no_address_and_no_cluster_of_its_own(adopted: Adopted, shared: Shared) -> None:
    fleet, lb2 = adopted.fleet, adopted.fleet.machines["lb2"]
    haproxy = "systemctl is-active haproxy; systemctl is-enabled haproxy; true"
    fleet.machines["lb1"].shut_down()
    lb1 = fleet.add("lb1")
    lb1.apt("install --no-install-recommends keepalived")
    start_own_keepalived(lb1, shared, 200)
    start_own_keepalived(lb2, shared, 100)
    until(lambda: shared.is_on(lb2), "the address on lb2")
    with traffic(fleet.cluster, shared):
        lb2.succeed("systemctl stop rosterd-agent")
        fleet.fail("site.yml", "second cluster", "lb2 has a gossip key")
        fleet.fail("""site.yml --limit lb1 -e '{"rosterd_balancer_hosts": ["absent"]}'""", "absent is not reached")
        assert lb1.run(KEYS).code != 0
        lb2.succeed("systemctl start rosterd-agent")
        until(adopted.is_served, "the return of lb2's agent", 180)
        fleet.succeed("site.yml --extra-vars rosterd_balancer_swap=false")
        lb1.apt("install --reinstall /var/lib/rosterd-ansible/rosterd.deb")
        until(lambda: lb1.run("rosterd version --running").code == 0, "the daemon")
        assert lb1.succeed(haproxy).split() == ["inactive", "disabled"]
    with outage(fleet.cluster, shared, "the swap of a rebuilt balancer") as load:
        fleet.succeed("site.yml")
        until(lambda: shared.is_on(lb1), "the address on lb1")
    assert sum(bool(sample.failure) for sample in load.samples) <= RATE  # a move resets the open connections
    assert len(set(adopted.on_each(BALANCERS + WEBS, KEYS))) == 1


@pytest.mark.usefixtures("edits")
def test_edit_moves_the_port_that_keepalived_checks(adopted: Adopted, shared: Shared) -> None:
    fleet, balancers = adopted.fleet, adopted.named(*BALANCERS)
    faults = "journalctl -u keepalived | grep -c 'Entering .* STATE'"
    adopted.append("group_vars/all.yml", f"rosterd_balancer_options: [--vip, {shared.address}/24]\n")
    adopted.replace(TEMPLATE, "bind :80", f"bind {shared.address}:80 transparent")
    adopted.replace(TEMPLATE, "bind :443", f"bind {shared.address}:443 transparent")
    adopted.append(TEMPLATE, "frontend keepalived\n    bind 127.0.0.1:8405\n")
    fleet.succeed("site.yml --limit balancers")
    until(lambda: [shared.is_on(each) for each in balancers].count(True) == 1, "one holder of the address")
    with traffic(fleet.cluster, shared):
        fleet.succeed("site.yml --limit balancers --check")
        before = adopted.on_each(BALANCERS, faults)
        adopted.replace(TEMPLATE, ":8405", ":8406")
        fleet.succeed("site.yml --limit balancers")
    assert adopted.on_each(BALANCERS, faults) == before
    adopted.on_each(BALANCERS, "grep -Fx '$HAPROXY=127.0.0.1 8406' /etc/keepalived/keepalived.conf")


def test_rebuilt_package_of_the_same_version_is_installed_once(adopted: Adopted, tmp_path: Path) -> None:
    (package,) = adopted.fleet.home.glob("packages/rosterd-node_*.deb")
    rebuilt(package, "rebuilt", tmp_path / "package")
    with adopted.traffic("rebuilt package"):
        assert adopted.fleet.succeed("site.yml").hosts_with("changed") == {*BALANCERS, *WEBS}
        adopted.on_each(BALANCERS + WEBS, "test -e /rebuilt && rm /var/cache/apt/archives/rosterd*")
        assert not adopted.fleet.succeed("site.yml").hosts_with("changed")


@pytest.mark.parametrize(
    ("source", "playbook"),
    [("/srv/rosterd-fleet-*.tar.gz", "rosterd.fleet.site"), ("git+file:///srv/git#/examples/ansible/", "own.yml")],
    ids=["archive", "git"],
)
def test_collection_serves_a_folder_with_other_groups(adopted: Adopted, source: str, playbook: str) -> None:
    """The folder has neither roles nor the example's playbooks, and its values are not the example's."""
    control = adopted.fleet.control
    control.succeed(f"""set -e
        rm -rf /srv/git /srv/own ~/.ansible/collections
        mkdir -p /srv/git/examples /srv/own
        cp -r /{HOME} /srv/git/examples/ansible
        cd /srv/git
        echo 'rosterd_node_port: 1' >examples/ansible/group_vars/app.yml
        git init -q . && git add . && git -c user.name=a -c user.email=a@a.test commit -qm all
        ansible-galaxy collection build --force --output-path /srv examples/ansible
        ansible-galaxy collection install {source}
        cd /srv/own
        cp -r /{HOME}/{{ansible.cfg,group_vars,packages,private,rosterd}} .
        mv group_vars/web.yml group_vars/app.yml
        sed 's/^.balancers./[edge]/; s/^.web.$/[app]/' /{HOME}/inventory.ini >inventory.ini
    """)
    control.succeed("cat >/srv/own/own.yml", OWN_PLAYBOOK)
    assert not control.succeed("find ~/.ansible/collections -name '*.pem' -o -name '*.deb' -o -name group_vars")
    run = adopted.fleet.succeed(f"{playbook} -e rosterd_balancer_group=edge -e rosterd_node_group=app", "srv/own")
    assert (run.hosts_with("ok"), run.hosts_with("changed")) == ({*BALANCERS, *WEBS}, set())


def test_first_balancer_that_has_lost_its_cluster_joins_the_second(adopted: Adopted) -> None:
    adopted.fleet.machines["lb1"].apt("purge rosterd rosterd-node")
    adopted.fleet.succeed("site.yml --limit lb1")
    assert len(set(adopted.on_each(BALANCERS + WEBS, KEYS))) == 1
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
