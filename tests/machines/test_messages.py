"""Debian's package has Apprise, and the daemon can send from inside its unit's sandbox."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from testbed.receivers import SECRET, mail_server, webhook
from tests.machines.cluster import Cluster, until

NOTIFY = """
[notify]
urls_file = "/etc/rosterd/notify-urls"
heartbeat_url_file = "/etc/rosterd/heartbeat-url"
after_s = 1
"""


def test_balancer_without_servers_says_so(cluster: Cluster) -> None:
    balancer = cluster.balancer("lb1")
    balancer.succeed("rosterd init")
    # The mail server connects to itself when it starts.
    subprocess.run(["ip", "-n", cluster.network.name, "link", "set", "lo", "up"], check=True)
    with ExitStack() as stack, ThreadPoolExecutor(1, initializer=cluster.network.enter) as on_network:
        address = cluster.network.address
        mail, hook = on_network.map(stack.enter_context, (mail_server(address), webhook(address)))
        balancer.succeed("cat >/etc/rosterd/notify-urls", f"{mail.url}\n{hook.url}\n")
        balancer.succeed("cat >/etc/rosterd/heartbeat-url", hook.heartbeat_url)
        balancer.succeed("chgrp rosterd /etc/rosterd/*-url* && chmod 640 /etc/rosterd/*-url*")
        balancer.succeed("cat >>/etc/rosterd/rosterd.toml", NOTIFY)
        until(lambda: bool(mail.messages and hook.messages and hook.heartbeats), "messages and a heartbeat")
        assert "not serving" in mail.messages[0]
        assert hook.heartbeats[0] == "lb1"
        balancer.succeed("rosterd check && rosterd notify --test")
    assert SECRET not in balancer.succeed("journalctl")
