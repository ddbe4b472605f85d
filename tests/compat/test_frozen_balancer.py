"""What the balancers of 0.8.0 and later have stored opens whole. freeze_balancer.py has recorded it."""

import asyncio
import json
import os
import shutil
import time
from pathlib import Path

import pytest

from rosterd.model import AdminState
from rosterd.notify.receivers import Receiver
from rosterd.notify.store import Store
from rosterd.reconcile.decide.guard_file import GuardFile
from rosterd.system.state_writer import StateWriters
from rosterd_node import container, serf_snapshot
from rosterd_node.agent_settings import read_settings
from rosterd_node.member.membership import parse_settings
from rosterd_node.serf_agent import keeps_name
from testbed import forked_rosterd
from testbed.balancer import Balancer
from testbed.loopback import free_address
from testbed.polling import until
from testbed.receivers import webhook
from testbed.serf_agent import SerfAgent
from tests.compat.freeze_balancer import PREPARE_CONTAINER, ROTATED_KEY, WITH_OWN_SERVER, container_environ
from tests.compat.frozen_engine import FROZEN, lost_in
from tests.compat.releases import LAST, V0_8, V0_9, V0_10, V0_11, V0_12, V0_13, since
from tests.support.balancer_agent import balancer_agent, members_of
from tests.support.node_machine import KEY

MEMBERS = {
    V0_8: {"lb-8bbd14": "127.77.0.4:7946", "web1": "127.77.0.5:7946"},
    V0_9: {"lb-89aef2": "127.77.47.4:7946", "web1": "127.77.47.5:7946"},
    V0_10: {"lb-08f008": "127.77.106.4:7946", "web1": "127.77.106.5:7946"},
    V0_11: {"lb-1f5716": "127.77.28.4:7946", "web1": "127.77.28.5:7946"},
    V0_12: {"lb-951fee": "127.77.82.4:7946", "web1": "127.77.82.5:7946"},
    V0_13: {"lb-47a3fc": "127.77.190.4:7946", "web1": "127.77.190.5:7946"},
}

each_record = pytest.mark.parametrize("commit", since(V0_8))
since_0_9 = pytest.mark.parametrize("commit", since(V0_9))
since_0_10 = pytest.mark.parametrize("commit", since(V0_10))
since_0_11 = pytest.mark.parametrize("commit", since(V0_11))
each_snapshot = pytest.mark.parametrize("name", ["serf.snapshot", "serf-alone.snapshot"])

REWRITE_MESSAGES = """
import pathlib, sys
from rosterd.notify.store import Store
store = Store(*map(pathlib.Path, sys.argv[1:]))
store.write(store.read())
"""

READ_GUARD = """
import pathlib, sys
from rosterd.reconcile.decide.guard_file import GuardFile
from rosterd.system.state_writer import StateWriters
print(*sorted(GuardFile(pathlib.Path(sys.argv[1]), StateWriters()).read()))
"""


def recorded(commit, name):
    return (FROZEN / commit / name).read_text(encoding="utf-8")


def id_of(url):
    return Receiver(place="", url=url).id


@each_record
@pytest.mark.stored_data
def test_messages_open_whole_after_an_upgrade_and_after_a_rollback(tmp_path, commit, installed):
    file, store = Path(shutil.copy(FROZEN / commit / "messages.json", tmp_path)), Store(tmp_path, tmp_path)
    before, urls = json.loads(file.read_bytes()), json.loads(recorded(commit, "receivers.json"))
    stored = store.read()
    assert list(stored.outboxes) == [id_of(urls["working"]), id_of(urls["failing"])]
    store.write(stored)
    assert lost_in(json.loads(file.read_bytes()), before) == []
    if commit == LAST:
        installed(LAST).python("-c", REWRITE_MESSAGES, tmp_path, tmp_path)
        assert json.loads(file.read_bytes()) == before


@each_record
@pytest.mark.stored_data
def test_waiting_message_is_sent_and_a_sent_one_is_not_repeated(tmp_path, commit):
    with webhook() as working, webhook() as failing, Balancer(tmp_path) as balancer:
        messages, urls = recorded(commit, "messages.json"), json.loads(recorded(commit, "receivers.json"))
        for old_url, url in ((urls["working"], working.url), (urls["failing"], failing.url)):
            messages = messages.replace(id_of(old_url), id_of(url))
        (tmp_path / "messages.json").write_text(messages, encoding="utf-8")
        balancer.write_settings({"notify": {"urls": [working.url, failing.url], "after_s": 600}})
        balancer.start()
        (message,) = balancer.until(lambda: failing.messages, "the waiting message")
        assert "nodes/web1" in message
        assert "edit rejected" in message
        assert balancer.daemon.end() == 0
        assert working.attempts == 0


@each_record
@each_snapshot
@pytest.mark.stored_data
def test_snapshot_has_the_last_members(commit, name):
    assert serf_snapshot.read(FROZEN / commit / name) == MEMBERS[commit]


@each_snapshot
def test_agent_finds_the_member_of_a_snapshot(tmp_path, name):
    address = free_address()
    with SerfAgent(free_address(), tmp_path / "web1", name="web1", encrypt_key=KEY) as web:
        now = {MEMBERS[V0_8]["lb-8bbd14"]: f"{address}:7946", MEMBERS[V0_8]["web1"]: web.gossip}
        lines = [line.split(" ") for line in recorded(V0_8, name).splitlines()]
        snapshot = "".join(" ".join(now.get(word, word) for word in line) + "\n" for line in lines)
        (tmp_path / "snapshot").write_text(snapshot, encoding="utf-8")
        with balancer_agent(tmp_path, address, KEY):
            until(lambda: "web1" in members_of(address), "the remembered member")


# --- What 0.9.0 has added ---------------------------------------------------------------------------------------------


@since_0_9
@pytest.mark.stored_data
def test_members_return_with_their_manual_states(tmp_path, commit):
    file, before = tmp_path / "manual-states.json", json.loads(recorded(commit, "manual-states.json"))
    addresses = {row["server"]: free_address() for row in before["servers"]}
    for row in (*before["servers"], *before.get("away", ())):
        row["address"] = addresses[row["server"]]
    file.write_text(compact := json.dumps(before))
    with Balancer(tmp_path, {"policy": {"stable_addresses": True}}) as balancer:
        balancer.start()
        for row in before["servers"]:
            balancer.add_web(row["address"], row["server"])
            # One at a time, so that the notes differ from the stored ones in between, and are written.
            balancer.until(lambda row=row: balancer.daemon.server(row["server"]), "the server")
            balancer.wait_converged()
        assert balancer.running_server("web1").state is AdminState.DRAIN
        assert balancer.running_server("web2").state is AdminState.MAINT
        balancer.until(lambda: file.read_text() != compact, "the daemon to write the file")
        for row in before["servers"]:
            if row.get("awaits_return"):
                row.update(awaits_return=False, returned_at=pytest.approx(time.time(), abs=600))
            row.pop("worker", None)  # HAProxy has another one now
        before.pop("away", None)  # all have returned
        assert lost_in(json.loads(file.read_bytes()), before) == []


@since_0_9
@pytest.mark.stored_data
def test_only_the_own_servers_of_a_stored_configuration_serve_at_a_start(tmp_path, commit):
    file = Path(shutil.copy(FROZEN / commit / "haproxy.cfg", tmp_path))
    container.disable_stored_servers(tmp_path)
    servers = [line.split() for line in file.read_text().splitlines() if line.startswith("    server ")]
    away = {"web1": "disabled", "web2": "disabled"} if commit in since(V0_11) else {}
    last_words = {words[1]: words[-1] for words in servers if not words[1].startswith("rosterd:")}
    assert last_words == {"sorry": "backup", "web0": "disabled", **away}


@since_0_9
@pytest.mark.stored_data
def test_rotated_key_outlives_an_upgrade_and_a_rollback(tmp_path, commit, installed):
    for name in ("keyring", "keyring.secret-digest"):
        shutil.copy(FROZEN / commit / name, tmp_path)
    of_agent = Path(container.prepare(container_environ(tmp_path, KEY))["SERF_KEYRING_FILE"])
    assert json.loads(of_agent.read_bytes()) == [ROTATED_KEY]
    if commit == LAST:
        installed(LAST).python("-c", PREPARE_CONTAINER, json.dumps(container_environ(tmp_path, KEY)))
    assert json.loads((tmp_path / "keyring").read_bytes()) == [ROTATED_KEY]


# --- What 0.10.0 has added --------------------------------------------------------------------------------------------


@since_0_10
@pytest.mark.stored_data
def test_written_off_machines_outlive_an_upgrade_and_a_rollback(tmp_path, commit, installed):
    file = Path(shutil.copy(FROZEN / commit / "guard.json", tmp_path))
    written_off = GuardFile(tmp_path, StateWriters()).read()
    assert written_off == {("nodes", "web2")}
    file.unlink()
    asyncio.run(GuardFile(tmp_path, StateWriters()).save(written_off))
    assert lost_in(json.loads(file.read_bytes()), json.loads(recorded(commit, "guard.json"))) == []
    if commit == LAST:
        assert installed(LAST).python("-c", READ_GUARD, tmp_path) == "('nodes', 'web2')\n"


@since_0_10
@pytest.mark.stored_data
def test_machine_keeps_its_exact_name_unless_it_has_lost_it(tmp_path, commit):
    variables = parse_settings(recorded(commit, "agent.env"))
    settings = read_settings(variables | {"NODE_RUN": str(tmp_path)})
    assert keeps_name(settings)
    shutil.copy(FROZEN / commit / "name-lost", tmp_path)
    assert not keeps_name(settings)


# --- What 0.11.0 has added, besides test_frozen_manual_states.py ------------------------------------------------------


@since_0_11
@pytest.mark.stored_data
def test_recording_with_an_enabled_server_is_decided_alike(commit):
    recording = recorded(commit, "recording")
    done = forked_rosterd.run(("replay", "--json", "-"), os.environ, recording, 90)
    replayed = json.loads(done.stdout)
    assert replayed["decisions"] == recording.count("\n") - 1
    assert [each for each in replayed["differences"] if each["server"] == "web3"] == []


@since_0_11
@pytest.mark.stored_data
def test_daemon_looks_up_the_name_that_a_replacement_has_left_to_it(tmp_path, commit):
    def address():
        return str(balancer.running_server("sorry").address)

    with Balancer(tmp_path) as balancer:
        balancer.edit_template(WITH_OWN_SERVER.replace("127.0.0.1", "ipv4@localhost"))
        balancer.start()
        balancer.wait_converged()
        assert balancer.daemon.end() == 0
        balancer.haproxy.ask(f"set server nodes/sorry addr {free_address()}")
        assert address() != "127.0.0.1"
        shutil.copy(FROZEN / commit / "haproxy.cfg.server-state", tmp_path)
        balancer.daemon.start()
        assert "a late answer" in balancer.daemon.wait_event("proxy.reloaded")["reasons"][0]
        assert address() == "127.0.0.1"


# --- What 0.12.0 has added --------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("commit", "name", "is_edit"),
    [
        *((commit, "generated.cfg", False) for commit in since(V0_12)),
        *((commit, "generated.cfg.edited", True) for commit in since(V0_12)),
        *((commit, "generated-with-peers.cfg", False) for commit in since(V0_13)),
    ],
)
@pytest.mark.stored_data
def test_notice_tells_a_generated_file_from_an_edited_one(tmp_path, commit, name, is_edit):
    kept = tmp_path / "haproxy.cfg.edited"
    kept.write_text("an earlier edit")
    with Balancer(tmp_path) as balancer:
        shutil.copy(FROZEN / commit / name, balancer.haproxy.config)
        balancer.agent.start()
        balancer.daemon.start()
        balancer.add_web()
        balancer.until(lambda: str(tmp_path / "run.sock") in balancer.haproxy.config.read_text(), "the new file")
    assert kept.read_text() == (recorded(commit, name) if is_edit else "an earlier edit")
