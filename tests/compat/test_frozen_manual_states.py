"""A daemon opens the manual states and away servers that a release has stored, and the release reads them back."""

import json
import time

import pytest

from rosterd.model import AdminState
from tests.compat.freeze_balancer import open_request, prepare_for_absences
from tests.compat.frozen_engine import FROZEN, lost_in
from tests.compat.releases import LAST, PRESENT, V0_10, V0_11, ShippedBalancer, since, sparing

pytestmark = pytest.mark.stored_data

FILE = "manual-states.json"
AGE_S = 100
"""The age that a test gives the recorded absences, which end by the wall clock. It is below the drain's timeout."""


def frozen_states(commit, name):
    states = json.loads((FROZEN / commit / name).read_bytes())
    for row in states.get("away", ()):
        row["since"] = int(time.time()) - AGE_S
    return states


def move_to(states, webs):
    """Give the rows of these web nodes their present endpoints."""
    for web in webs:
        for row in (*states["servers"], *states["away"]):
            if row["server"] == web.name:
                row["address"] = web.address
        for row in states["away"]:
            if row["server"] == web.name:
                row["port"] = web.server.port


def stored(balancer):
    return json.loads((balancer.directory / FILE).read_bytes())


def with_whole_name(row):
    """Up to 0.13.0, the port of a range was stored apart from the name."""
    whole = dict(row)
    if "port" in whole:
        whole["server"] += f":{whole.pop('port')}"
    return whole


def lasting_part(states):
    """Return the rows by server, without the fields that follow HAProxy."""
    states = {**states, "servers": map(with_whole_name, states["servers"])}
    rows = {
        field: {row["server"]: dict(row) for row in states.get(field, ())} for field in ("servers", "away", "enabled")
    }
    for row in rows["servers"].values():
        row.pop("worker", None)
    for row in rows["away"].values():
        row.pop("state_in_haproxy", None)
    return rows


def lost_of(before, after):
    expected = lasting_part(before)
    for row in expected["away"].values():
        row["since"] = pytest.approx(row["since"], abs=2)
    return lost_in(lasting_part(after), expected)


def state_of(balancer, name):
    server = balancer.running_server(name)
    return server and server.state


def rewritten(balancer, release):
    """Make the daemon write the file, through a manual state that begins and ends. Return what it then has."""

    def is_noted():
        return any(row["server"] == "web0" for row in stored(balancer)["servers"])

    balancer.succeed(release, "maint", "--local", "--force", "web0")
    balancer.until(is_noted, "the note of web0")
    balancer.succeed(release, "ready", "--local", "web0")
    balancer.until(lambda: not is_noted(), "the end of that note")
    return stored(balancer)


def check_whole(balancer, release, before, serving):
    balancer.until(lambda: state_of(balancer, "web2") is AdminState.MAINT, "the end of the drain")
    after = rewritten(balancer, release)
    assert lost_of(before, after) == []
    assert len(after["away"]) == 2
    assert all(row["worker"] for row in after["servers"])
    assert state_of(balancer, "web1") is AdminState.MAINT
    assert balancer.daemon.server("web3")["kept"] == "enabled"
    balancer.wait_served(*serving)


@pytest.mark.parametrize("commit", since(V0_10))
def test_manual_states_of_ports_and_the_time_of_a_return_open_whole(tmp_path, commit):
    before = frozen_states(commit, "manual-states-of-ports.json")
    (tmp_path / FILE).write_text(json.dumps(before))
    with ShippedBalancer(tmp_path, PRESENT) as balancer:
        balancer.daemon.environ["ROSTERD_POLICY__STABLE_ADDRESSES"] = "true"
        balancer.start()
        balancer.wait_served(balancer.add_web(name="web0"))
        notes = {note["server"]: note["state"] for note in balancer.daemon.status()["manual_notes"]}
        assert notes == {"web1:3001": "maint", "web1:3002": "maint", "web2:3002": "drain"}
        assert lost_of(before, rewritten(balancer, PRESENT)) == []


@pytest.mark.parametrize("commit", sparing(since(V0_11), also=V0_11))
def test_away_servers_outlive_an_upgrade_and_a_rollback(tmp_path, commit, release):
    """HAProxy lacks web1, and has web4 without its manual state. So only the file can tell of these two."""
    with ShippedBalancer(tmp_path, release) as balancer:
        prepare_for_absences(balancer)
        balancer.start()
        web2 = balancer.add_web(name="web2")
        balancer.wait_served(web2)
        with open_request(balancer, web2) as request:
            web0, web3, web4 = (balancer.add_web(name=name) for name in ("web0", "web3", "web4"))
            balancer.wait_served(web0, web3, web4)
            assert balancer.daemon.end() == 0
            balancer.haproxy.ask("set server nodes/web2 state drain")
            for web in (web2, web3):
                web.agent.interrupt()
            for web in (web2, web3):
                web.agent.wait()
                balancer.agent.command("force-leave", web.name)  # Serf may take a leave for a failure
            before = frozen_states(commit, "manual-states-away.json")
            move_to(before, (web2, web4))
            (tmp_path / FILE).write_text(json.dumps(before))

            balancer.daemon.program = PRESENT.program
            balancer.daemon.start()
            balancer.wait_ready()
            for name in ("web1", "web4"):
                balancer.until(lambda name=name: state_of(balancer, name) is AdminState.MAINT, f"the state of {name}")
            web2.server.release()
            with request.getresponse() as response:
                assert response.status == 200
        check_whole(balancer, PRESENT, before, (web0, web3))
        if commit != LAST:
            return

        # The release takes this for an operator's act only if it knows the worker in the file as the running one.
        assert balancer.daemon.end() == 0
        balancer.haproxy.ask("enable server nodes/web4")
        before["servers"] = [row for row in before["servers"] if row["server"] != "web4"]
        balancer.daemon.program = release.program
        balancer.daemon.start()
        balancer.wait_ready()
        check_whole(balancer, release, before, (web0, web3, web4))
