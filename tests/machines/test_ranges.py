"""Four nginx processes on neighbouring ports of one machine, under load."""

import time
from concurrent.futures import ThreadPoolExecutor

from tests.machines.cluster import answered, servers_at, tell_haproxy, traffic, until
from tests.machines.conftest import Served
from tests.machines.machine import Machine

PORTS = range(3001, 3005)
UNITS = " ".join(f"copy@{port}" for port in PORTS)
UNIT = """
[Service]
ExecStart=/usr/sbin/nginx -c /srv/%i.conf
[Install]
WantedBy=multi-user.target
"""
NGINX = """
daemon off;
pid /run/PORT.pid;
events {}
http { server { listen PORT; access_log off; add_header X-Demo web5:PORT; return 200 web5:PORT; } }
"""
COPIES = {f"web5:{port}" for port in PORTS}
OTHERS = {"web1", "web2"}


def start_copies(machine: Machine) -> None:
    machine.apt("update")
    machine.apt("install --no-install-recommends nginx")
    for port in PORTS:
        machine.succeed(f"cat >/srv/{port}.conf", NGINX.replace("PORT", str(port)))
    machine.succeed(f"cat >/etc/systemd/system/copy@.service && systemctl enable --now {UNITS}", UNIT)


def roll(balancer: Machine, web: Machine) -> tuple[float, float]:
    """Restart the copies in a roll, and return the span of its command. The machines have no ssh, so the test acts."""
    command = "echo {} >>/tmp/rolled; until [ -e /tmp/restarted ]; do sleep 0.1; done"
    with ThreadPoolExecutor(1) as thread:
        rolling = thread.submit(balancer.succeed, f"rosterd roll --after web2 -- timeout 60 sh -c '{command}'")
        until(lambda: rolling.done() or (balancer.root / "tmp/rolled").exists(), "command of the roll")
        began_at = time.monotonic()
        web.succeed(f"systemctl stop {UNITS} && sleep 1 && systemctl start {UNITS}")
        ended_at = time.monotonic()
        balancer.succeed("touch /tmp/restarted")
        rolling.result()
    assert balancer.succeed("cat /tmp/rolled") == "web5\n"
    return began_at, ended_at


def test_range_of_ports_passes_a_drain_a_roll_and_a_reboot_without_a_reload(served: Served, web3: Machine) -> None:
    balancer = served.balancer
    start_copies(web3)

    def worker() -> str:
        return next(line for line in tell_haproxy(balancer, "show info").splitlines() if line.startswith("Pid:"))

    def until_all_serve() -> None:
        since = time.monotonic()
        until(lambda: answered(load, since) >= COPIES | OTHERS, "answers of all copies")
        assert servers_at(balancer, web3) == COPIES

    before = worker()
    with traffic(served.cluster, balancer) as load:
        web3.succeed(served.join_line("--name web5 --exact-name --port 3001-3004"))
        until_all_serve()

        balancer.succeed("rosterd drain web5 --wait")
        drained_at = time.monotonic()
        assert web3.run("rosterd-node status").code == 1
        assert answered(load, drained_at) == OTHERS
        balancer.succeed("rosterd ready web5 --wait")
        until_all_serve()

        assert answered(load, *roll(balancer, web3)) == OTHERS
        until_all_serve()

        web3.reboot()
        until_all_serve()
    assert worker() == before
