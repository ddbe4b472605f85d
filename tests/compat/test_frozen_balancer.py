"""The messages and the Serf snapshot that 0.8.0 has begun to store open whole. freeze_balancer.py has recorded them."""

import json
import shutil

import pytest

from rosterd.notify.receivers import Receiver
from rosterd.notify.store import Store
from rosterd_node import serf_snapshot
from testbed.balancer import Balancer
from testbed.loopback import free_address
from testbed.polling import until
from testbed.receivers import webhook
from testbed.serf_agent import SerfAgent
from tests.compat.frozen_engine import FROZEN, lost_in
from tests.compat.releases import NINTH
from tests.support.balancer_agent import balancer_agent, members_of
from tests.support.node_machine import KEY

RECORD = FROZEN / NINTH
MESSAGES = (RECORD / "messages.json").read_text(encoding="utf-8")
URLS = json.loads((RECORD / "receivers.json").read_bytes())
MEMBERS = {"lb-8bbd14": "127.77.0.4:7946", "web1": "127.77.0.5:7946"}

each_snapshot = pytest.mark.parametrize("name", ["serf.snapshot", "serf-alone.snapshot"])

REWRITE_MESSAGES = """
import pathlib, sys
from rosterd.notify.store import Store
store = Store(*map(pathlib.Path, sys.argv[1:]))
store.write(store.read())
"""


def id_of(url):
    return Receiver(place="", url=url).id


@pytest.mark.stored_data
def test_messages_open_whole_after_an_upgrade_and_after_a_rollback(tmp_path, installed):
    file, store = shutil.copyfile(RECORD / "messages.json", tmp_path / "messages.json"), Store(tmp_path, tmp_path)
    stored = store.read()
    assert list(stored.outboxes) == [id_of(URLS["working"]), id_of(URLS["failing"])]
    store.write(stored)
    assert lost_in(json.loads(file.read_bytes()), json.loads(MESSAGES)) == []
    installed(NINTH).python("-c", REWRITE_MESSAGES, tmp_path, tmp_path)
    assert json.loads(file.read_bytes()) == json.loads(MESSAGES)


@pytest.mark.stored_data
def test_waiting_message_is_sent_and_a_sent_one_is_not_repeated(tmp_path):
    with webhook() as working, webhook() as failing, Balancer(tmp_path) as balancer:
        messages = MESSAGES
        for recorded, url in ((URLS["working"], working.url), (URLS["failing"], failing.url)):
            messages = messages.replace(id_of(recorded), id_of(url))
        (tmp_path / "messages.json").write_text(messages, encoding="utf-8")
        balancer.write_settings({"notify": {"urls": [working.url, failing.url], "after_s": 600}})
        balancer.start()
        (message,) = balancer.until(lambda: failing.messages, "the waiting message")
        assert "nodes/web1" in message
        assert "edit rejected" in message
        assert balancer.daemon.end() == 0
        assert working.attempts == 0


@each_snapshot
@pytest.mark.stored_data
def test_snapshot_has_the_last_members(name):
    assert serf_snapshot.read(RECORD / name) == MEMBERS


@each_snapshot
def test_agent_finds_the_member_of_a_snapshot(tmp_path, name):
    address = free_address()
    with SerfAgent(free_address(), tmp_path / "web1", name="web1", encrypt_key=KEY) as web:
        now = {MEMBERS["lb-8bbd14"]: f"{address}:7946", MEMBERS["web1"]: web.gossip}
        lines = [line.split(" ") for line in (RECORD / name).read_text(encoding="utf-8").splitlines()]
        snapshot = "".join(" ".join(now.get(word, word) for word in line) + "\n" for line in lines)
        (tmp_path / "snapshot").write_text(snapshot, encoding="utf-8")
        with balancer_agent(tmp_path, address, KEY):
            until(lambda: "web1" in members_of(address), "the remembered member")
