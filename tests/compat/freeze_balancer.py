"""Records what a release's balancer stores outside a Docker host: its messages, and the snapshot of its Serf agent.

    python -m tests.compat.freeze_balancer COMMIT

adds them to frozen/COMMIT. It needs no engine. Never edit a record.
"""

import json
import sys
import tempfile
from pathlib import Path

from testbed.loopback import GOSSIP_PORT, free_address
from testbed.polling import until
from testbed.receivers import webhook
from testbed.serf_agent import SerfAgent
from tests.compat.frozen_engine import FROZEN
from tests.compat.releases import ShippedBalancer, install
from tests.support.balancer_agent import balancer_agent, members_of
from tests.support.clean_environment import clean_environment
from tests.support.node_machine import KEY


def record_messages(release, folder):
    """web1 is down, and an edit was rejected for a while. One receiver has got all messages, and the other none."""
    with webhook() as working, webhook() as failing, ShippedBalancer(folder, release) as balancer:

        def wait_message(words):
            balancer.until(lambda: any(words in each for each in working.messages), words, 60)

        failing.status = 503
        urls = {"working": working.url, "failing": failing.url}
        overrides = folder / "overrides.toml"
        overrides.write_text(f"[notify]\nurls = {json.dumps(list(urls.values()))}\nafter_s = 3\n")
        balancer.daemon.environ["ROSTERD_OVERRIDES"] = str(overrides)
        balancer.start()
        web1, web2 = (balancer.add_node(release, name) for name in ("web1", "web2"))
        balancer.wait_served(web1, web2)
        template = balancer.template.read_text()
        web1.server.kill()
        balancer.edit_template("{% broken")
        for words in ("web1", "edit rejected", "message waits"):
            wait_message(words)
        balancer.edit_template(template)
        wait_message("ENDED")
        balancer.until(lambda: len(balancer.daemon.events("message.sent")) == len(working.messages), "the log")
        assert balancer.daemon.end() == 0
    return {"messages.json": (folder / "messages.json").read_text(), "receivers.json": json.dumps(urls) + "\n"}


def record_snapshots(release, folder):
    """The first agent has met web1 and web2, which has left. The second one has met nobody."""
    address, snapshot = free_address(), folder / "snapshot"
    web1, web2 = (SerfAgent(free_address(), folder / name, name=name, encrypt_key=KEY) for name in ("web1", "web2"))
    with web1, web2, balancer_agent(folder, address, KEY, environ=release.environ):
        for web in (web1, web2):
            web.join_now(f"{address}:{GOSSIP_PORT}")
        until(lambda: "web2" in members_of(address), "the join")
        web2.leave()
        until(lambda: "not-alive: web2" in snapshot.read_text(), "the leave", 60)
    records = {"serf.snapshot": snapshot.read_text()}
    with balancer_agent(folder, address, KEY, environ=release.environ):
        pass
    return records | {"serf-alone.snapshot": snapshot.read_text()}


def freeze(commit):
    with tempfile.TemporaryDirectory() as temporary, clean_environment():
        release = install(commit, Path(temporary))
        (FROZEN / commit).mkdir(exist_ok=True)
        for record in (record_messages, record_snapshots):
            for name, text in record(release, Path(tempfile.mkdtemp(dir=temporary))).items():
                (FROZEN / commit / name).write_text(text, "utf-8")


if __name__ == "__main__":
    freeze(sys.argv[1])
