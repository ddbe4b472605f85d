"""docs/setups/debian.md on whole machines: a cluster under stops, upgrades and crashes."""

import json
import re
import sys
from pathlib import Path

import pytest

from tests.machines.cluster import answers, newer, outage, servers_at, stopwatch, traffic, until
from tests.machines.conftest import Served
from tests.machines.machine import Machine

NEWER = "99.0.0"
WATCHDOG_S = 180.0
"""The unit's WatchdogSec, the time to stop a process that hangs, and a start, with room for a busy machine."""


def pid_of(machine: Machine, unit: str) -> str:
    """Return the main process of a unit, as the machine numbers it."""
    return machine.succeed(f"systemctl show --property=MainPID --value {unit}").strip()


def until_settled(served: Served) -> None:
    """Wait until both web nodes answer, and the balancer has nothing to report or to change."""
    served.until_all_answer()
    until(lambda: served.balancer.run("rosterd status && rosterd plan").code == 0, "settled balancer", WATCHDOG_S)
    assert served.balancer.succeed("systemctl list-units --failed --plain --no-legend 'rosterd*' 'haproxy*'") == ""


def test_no_request_fails_when_a_node_is_stopped(served: Served) -> None:
    """The agent leaves gracefully when its unit is stopped."""
    web = served.webs[0]
    with traffic(served.cluster, served.balancer):
        web.succeed("systemctl stop rosterd-agent")
        assert answers(served.balancer) == {"web2"}
        members = json.loads(served.balancer.succeed("rosterd members --json"))["members"]
        assert "left" in {member["status"] for member in members if member["node"] == "web1"}
        web.succeed("systemctl start rosterd-agent")
        served.until_all_answer()


def test_no_request_fails_when_a_web_node_reboots(served: Served) -> None:
    """The agent leaves before the web server is stopped, and joins again after the boot."""
    web = served.webs[1]
    with traffic(served.cluster, served.balancer):
        web.shut_down()
        assert answers(served.balancer) == {"web1"}
        web.boot()
        served.until_all_answer()


def test_no_request_fails_when_a_node_leaves_and_joins(served: Served) -> None:
    web = served.webs[0]
    with traffic(served.cluster, served.balancer):
        assert "the web server may be stopped" in web.succeed("rosterd-node leave")
        assert answers(served.balancer) == {"web2"}
        assert "web1 gets requests" in web.succeed(served.join_line("--exact-name"))
        served.until_all_answer()


def test_no_request_fails_when_a_node_is_drained_and_made_ready(served: Served) -> None:
    web = served.webs[0]
    with traffic(served.cluster, served.balancer):
        web.succeed("rosterd-node tag zone=eu && rosterd-node drain --wait")
        assert answers(served.balancer) == {"web2"}
        assert "zone=eu" in web.succeed("rosterd-node ready && rosterd-node status")
        served.until_all_answer()


def test_no_request_fails_in_an_upgrade(served: Served, tmp_path: Path) -> None:
    """The upgrade replaces the daemon's process, and not those of HAProxy and the agent."""
    balancer = served.balancer
    ask = "systemctl show --property=MainPID --value haproxy rosterd-agent"
    before = balancer.succeed(ask)
    packages = [newer(package, NEWER, tmp_path) for package in served.cluster.packages]
    with traffic(served.cluster, balancer):
        with stopwatch("upgrade"):
            served.cluster.install(balancer, *packages)
            until(lambda: f"daemon {NEWER}" in balancer.run("rosterd version --running").output, "new daemon")
        served.until_all_answer()
    assert balancer.succeed(ask) == before


def test_no_request_fails_in_reloads_and_restarts_of_units(served: Served) -> None:
    """Only a restart of HAProxy itself interrupts clients."""
    balancer = served.balancer
    with traffic(served.cluster, balancer):
        for command in ("reload rosterd", "reload haproxy", "restart rosterd", "restart rosterd-agent"):
            balancer.succeed(f"systemctl {command}")
            until_settled(served)
        for web in served.webs:
            web.succeed("systemctl restart rosterd-agent")
            served.until_all_answer()
    with outage(served.cluster, balancer, "restart of HAProxy"):
        balancer.succeed("systemctl restart haproxy")
        served.until_all_answer()
    until_settled(served)


def test_balancer_joins_its_nodes_after_a_reboot(served: Served) -> None:
    """Other members do not contact a node that has left, so the balancer's agent must remember them."""
    with outage(served.cluster, served.balancer, "reboot of the balancer"):
        served.balancer.shut_down()
        served.balancer.boot()
        served.until_all_answer()


def test_nodes_rejoin_a_balancer_that_has_forgotten_them(served: Served) -> None:
    """No agent looks for a member that has left, and the daemon is stopped. So only the nodes' own retries remain."""
    balancer = served.balancer

    def has_both_nodes() -> bool:
        members = balancer.run("SERF_RPC_AUTH=$(cat /etc/rosterd-node/rpc_key) serf members -status=alive").output
        return all(web.address in members for web in served.webs)

    with traffic(served.cluster, balancer):
        balancer.succeed("systemctl stop rosterd rosterd-agent && rm /var/lib/rosterd-node/snapshot")
        with stopwatch("rejoin"):
            balancer.succeed("systemctl start rosterd-agent")
            until(has_both_nodes, "rejoin of both web nodes", 60)
        balancer.succeed("systemctl start rosterd")
        until_settled(served)


def test_no_request_fails_when_daemon_or_agents_are_killed(served: Served) -> None:
    """Requests pass through neither of them, and systemd restarts both."""
    killed = (
        (served.balancer, "rosterd"),
        (served.balancer, "rosterd-agent"),
        *((web, "rosterd-agent") for web in served.webs),
    )
    with traffic(served.cluster, served.balancer):
        for machine, unit in killed:
            before = pid_of(machine, unit)
            machine.succeed(f"kill -KILL {before}")
            until(lambda: pid_of(machine, unit) not in {"0", before}, f"new {unit}")  # noqa: B023  called here only
        until_settled(served)


@pytest.mark.parametrize("process", ["worker", "master"])
def test_killed_haproxy_is_restarted(process: str, served: Served) -> None:
    """Requests fail until the new process listens, and none after that."""
    balancer, before = served.balancer, pid_of(served.balancer, "haproxy")
    command = {"worker": f"kill -KILL $(cat /proc/{before}/task/{before}/children)", "master": f"kill -KILL {before}"}[
        process
    ]
    with outage(served.cluster, balancer, f"kill -9 of HAProxy's {process}"):
        balancer.succeed(command)
        until(lambda: pid_of(balancer, "haproxy") not in {"0", before}, "new HAProxy")
        served.until_all_answer()
    until_settled(served)


def test_daemon_that_hangs_is_restarted_without_a_failed_request(served: Served) -> None:
    """The watchdog of systemd ends a daemon whose event loop hangs."""
    balancer, before = served.balancer, pid_of(served.balancer, "rosterd")
    with traffic(served.cluster, balancer):
        balancer.succeed(f"kill -STOP {before}")
        until(lambda: pid_of(balancer, "rosterd") not in {"0", before}, "new daemon", WATCHDOG_S)
    assert "Watchdog timeout" in balancer.succeed("journalctl --unit=rosterd --no-pager")
    until_settled(served)


def test_second_run_of_the_set_up_commands_changes_nothing(served: Served) -> None:
    assert "nothing was changed" in served.balancer.succeed("rosterd init")
    for options in ("", "--exact-name"):
        assert "nothing was changed" in served.webs[0].succeed(served.join_line(options))


def test_gossip_key_is_replaced_on_all_machines_without_a_failed_request(served: Served) -> None:
    """A web node that was off joins again with a new token; the others keep the key over a restart."""
    balancer, (off, web) = served.balancer, served.webs
    off.shut_down()
    with traffic(served.cluster, balancer):
        with stopwatch("new gossip key"):
            output = balancer.succeed("rosterd keys rotate")
        assert "is used by 2 members" in output
        assert "web1 is away and has the old key" in output
        off.boot()
        refused = off.run(served.line)
        assert (refused.code, "if the gossip key was changed" in refused.output) == (1, True), refused.output
        assert "joins again" in off.succeed(served.join_line())
        assert servers_at(balancer, off) == {"web1"}
        served.until_all_answer()
        web.succeed("systemctl restart rosterd-agent")
        served.until_all_answer()
    assert "3 of 3 members" in balancer.succeed("rosterd keys list")


def test_units_are_hardened(served: Served) -> None:
    """HAProxy has more privileges, since a template may use files and programs anywhere."""
    for unit, exposure in {"rosterd": 1.7, "rosterd-agent": 1.7, "haproxy": 2.2}.items():
        result = served.balancer.succeed(f"systemd-analyze security --no-pager {unit}").splitlines()[-1]
        sys.stdout.write(f"{result}\n")
        assert float(result.split(": ")[1].split()[0]) <= exposure, result


@pytest.mark.stored_data
def test_haproxy_serves_after_a_removal_and_a_purge_removes_all_files_but_the_operators(
    served: Served, spare: Machine
) -> None:
    """The user and the group stay, or their ids would give a later user the operator's keys."""
    balancer = spare
    balancer.succeed("rosterd init --join -", served.token())
    until(lambda: answers(balancer) == {"web1", "web2"}, "answers through the new balancer")
    ids = balancer.succeed("getent passwd rosterd && getent group rosterd")
    original = balancer.succeed("sha256sum /etc/haproxy/haproxy.cfg")
    balancer.succeed("echo '# mine' >>/etc/rosterd/haproxy.cfg.j2")
    balancer.succeed("install -d -m 750 -g rosterd /etc/rosterd/tls")
    balancer.succeed("install -m 640 -g rosterd /dev/stdin /etc/rosterd/tls/site.pem", "key")
    mine = "haproxy.cfg.j2 tls/site.pem"
    show_mine = f"cd /etc/rosterd && stat -c '%U %G %a' . tls {mine} && sha256sum {mine}"
    before = balancer.succeed(show_mine)
    with traffic(served.cluster, balancer):
        assert "HAProxy keeps the present servers" in balancer.apt("remove rosterd")
    balancer.reboot()
    until(lambda: answers(balancer) == {"web1", "web2"}, "answers after the boot")
    named = re.findall(r"your /etc/rosterd/(\S+) stays", balancer.apt("purge rosterd rosterd-node"))
    assert sorted(named) == mine.split()
    assert balancer.succeed(show_mine) == before
    balancer.succeed(f"cd /etc/rosterd && rm {mine} && rmdir tls /etc/rosterd")
    assert balancer.succeed("find / -xdev -name '*rosterd*' -not -path '/srv/*' -not -path '/var/log/*'") == ""
    assert balancer.succeed("getent passwd rosterd && getent group rosterd") == ids
    balancer.succeed("systemctl is-active haproxy")
    assert balancer.succeed("sha256sum /etc/haproxy/haproxy.cfg") == original
