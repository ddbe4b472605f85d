"""Machines that join at their first boot: from a unit of their own, and by cloud-init."""

from contextlib import ExitStack

import pytest

from tests.machines.cloud_image import cloud_init_layer
from tests.machines.cluster import WEB_PORT, answers, servers_at, start_web_server, stopwatch, traffic, until
from tests.machines.conftest import Served
from tests.machines.fleet import EXAMPLE
from tests.machines.machine import Machine

UNIT = """
[Unit]
ConditionPathExists=!/etc/rosterd-node/agent.env
{order}
[Service]
Type=oneshot
ExecStart=rosterd-node join @/srv/token --role backend --port {port} {options}
[Install]
WantedBy=multi-user.target
"""


@pytest.mark.parametrize(
    ("order", "options", "report"),
    [
        ("After=web.service", "--exact-name", "web3 gets requests"),
        ("Before=web.service", "--timeout 2", "cannot wait for traffic"),
    ],
    ids=["after the application", "before it"],
)
def test_join_in_a_unit_lets_the_boot_end(served: Served, web3: Machine, order, options, report) -> None:
    web3.succeed("cat >/srv/token", served.token())
    web3.succeed("cat >/etc/systemd/system/join.service", UNIT.format(order=order, port=WEB_PORT, options=options))
    web3.succeed("systemctl enable join")
    with traffic(served.cluster, served.balancer):
        with stopwatch("first boot"):
            web3.reboot()
            until(lambda: "web3" in answers(served.balancer), "answer of the new machine")
        assert report in web3.succeed("journalctl --unit=join")
        assert web3.succeed("systemctl show --value --property=Result join").strip() == "success"
        assert "multi-user.target" in web3.succeed("systemctl show --property=After rosterd-agent")
        web3.reboot()
        until(lambda: "web3" in answers(served.balancer), "answer after the second boot")


def test_two_machines_of_one_image_join_by_cloud_init(served: Served) -> None:
    cluster = served.cluster
    user_data = (EXAMPLE / "user-data").read_text(encoding="utf-8")
    user_data = user_data.replace("TOKEN", served.token()).replace("--role web", "--role backend")
    image = cluster.machine("image", cloud_init_layer(cluster))
    cluster.install_node(image)
    start_web_server(image)
    image.succeed("cloud-init clean --logs && install -D /dev/stdin /var/lib/cloud/seed/nocloud/user-data", user_data)
    with traffic(cluster, served.balancer), ExitStack() as machines:
        for name in ("auto1", "auto2"):
            image.succeed(
                "cat >/var/lib/cloud/seed/nocloud/meta-data", f"instance-id: {name}\nlocal-hostname: {name}\n"
            )
            image.succeed("cat >/srv/index.html", name)
            with stopwatch("first boot with cloud-init"):
                machine = cluster.clone(image)
                machines.callback(machine.shut_down)
                assert f"{name} gets requests" in machine.succeed("cat /var/log/cloud-init-output.log")
            (server,) = servers_at(served.balancer, machine)
            assert server.startswith(f"{name}-")
        until(lambda: answers(served.balancer) >= {"auto1", "auto2"}, "answers of both machines")
    image.cut_power()
    served.until_all_answer()
