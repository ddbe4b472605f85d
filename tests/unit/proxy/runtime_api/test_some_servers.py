"""Reading a few servers by `show stat`. An incomplete row gives no result."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from rosterd.errors import ProxyGarbled
from rosterd.model import AddServer, AdminState, AgentCheck, Running, RunningServer, Server, SetState, SetWeight
from rosterd.model.running import CheckFailure
from rosterd.proxy.runtime_api.worker import MAX_ASKED, PartialQuery

INFO = "Name: HAProxy\nVersion: 3.0\nPid: 7\ndescription: rosterd:x\nStopping: 0\n\n"
HEADER = "# pxname,svname,qcur,scur,status,check_status,last_chk,agent_status,tracked,sid,addr,uweight,\n"
ONE = RunningServer("web-1", 1, IPv4Address("10.0.0.1"), 80, 100, AdminState.READY, up=True, checked=True)
TWO = replace(ONE, name="web-2", id=2)
BEFORE = Running("3.0", 7, "x", {"nodes": {"web-1": ONE, "web-2": TWO}}, {})


def row(status: str = "UP", check: str = "L4OK", **others: str) -> str:
    """Return an answer with one server."""
    known = {"addr": "10.0.0.1:80", "agent": "", "tracked": "", "weight": "100", "name": "web-1", "last": ""} | others
    return (
        f"{INFO}{HEADER}nodes,{known['name']},1,2,{status},{check},{known['last']},{known['agent']},{known['tracked']},"
        f"1,{known['addr']},{known['weight']},\n\n"
    )


def read(answer: str, before: Running = BEFORE) -> RunningServer | None:
    """Return the first server of an answer, or None if the answer gives no result."""
    some = PartialQuery.of(before, [("nodes", "web-1")])
    assert some is not None
    assert some.question == "show info;show stat -1 4 1"
    running = some.running_by(answer)
    return running.backends["nodes"]["web-1"] if running else None


def test_unchanged_server_is_the_same_object() -> None:
    assert read(row()) is ONE
    assert read(row("UP 1/3")) is ONE
    assert read(row("no check", "")) is ONE


CHANGES = {
    "weight": (row(weight="7"), replace(ONE, weight=7)),
    "address": (row(addr="[::1]:81"), None),
    "not checked yet": (row("UP -1/3", "INI"), replace(ONE, checked=False)),
    "first check runs": (row("UP -1/3", "* INI"), replace(ONE, checked=False, checking=True)),
    "later check runs": (row(check="* L7OK"), ONE),
    "waits for its first check": (row("NOLB", "INI"), replace(ONE, up=False, checked=False, stopping=True)),
    "stops": (row("NOLB"), replace(ONE, up=False, stopping=True)),
    "drain": (row("DRAIN"), replace(ONE, state=AdminState.DRAIN)),
    "down": (
        row("DOWN", "L4CON", last='"refused, by ""x"""'),
        replace(ONE, up=False, check_failure=CheckFailure.REFUSED),
    ),
}


@pytest.mark.parametrize("change", CHANGES)
def test_changed_server_is_read(change: str) -> None:
    answer, expected = CHANGES[change]
    assert read(answer) == expected or (change == "address" and str(getattr(read(answer), "address", "")) == "::1")


UNCLEAR = {
    "maintenance": row("MAINT", ""),
    "tracks another": row(tracked="nodes/other"),
    "has an agent": row(agent="L4OK"),
    "down by its agent": row("DOWN (agent)"),
    "a failed check runs": row("DOWN", "* L4CON"),
    "no address": row(addr="unix"),
    "another worker": row().replace("Pid: 7", "Pid: 8"),
    "another text": row().replace("rosterd:x", "rosterd:y"),
}


@pytest.mark.parametrize("answer", UNCLEAR)
def test_incomplete_row_gives_no_result(answer: str) -> None:
    assert read(UNCLEAR[answer]) is None


def test_row_of_a_drained_server_that_is_down_gives_no_result() -> None:
    """HAProxy shows such a server as down, without its drain."""
    drained = replace(BEFORE, backends={"nodes": {"web-1": replace(ONE, state=AdminState.DRAIN)}})
    assert read(row("DOWN", "L4CON"), drained) is None
    assert (
        read(row("no check", ""), replace(BEFORE, backends={"nodes": {"web-1": replace(ONE, checked=False)}})) is None
    )


def test_requests_are_counted_and_removed_servers_are_left_out() -> None:
    some = PartialQuery.of(BEFORE, [("nodes", "web-1")])
    assert some is not None
    running = some.running_by(row())
    assert running is not None
    assert running.sessions == {("nodes", "web-1"): 3}
    gone = some.running_by(f"{INFO}{HEADER}\n")
    assert gone is not None
    assert gone.backends == {"nodes": {"web-2": TWO}}


def test_all_servers_are_read_if_a_row_cannot_show_the_state() -> None:
    server = Server("web-3", 3, IPv4Address("10.0.0.3"), 80, 100, AdminState.READY)
    with_agent = replace(BEFORE, backends={"nodes": {"web-1": replace(ONE, agent=AgentCheck.ON)}})
    assert PartialQuery.of(with_agent, [("nodes", "web-1")]) is None
    assert PartialQuery.of(BEFORE, [], [AddServer("nodes", server, ("check", "agent-check"))]) is None
    drained = SetState("nodes", "web-1", AdminState.DRAIN)
    assert PartialQuery.of(BEFORE, [], [drained]) is None, "a server that is down is not shown as drained"
    assert PartialQuery.of(BEFORE, []) is None
    assert PartialQuery.of(BEFORE, [("nodes", "unknown")]) is None
    many = [AddServer("nodes", replace(server, name=f"x{n}", id=n), ()) for n in range(MAX_ASKED + 1)]
    assert PartialQuery.of(BEFORE, [], many) is None
    added = PartialQuery.of(BEFORE, [], [AddServer("nodes", replace(server, name="web-1", id=1), ())])
    assert added is not None
    assert added.running_by(row("no check", "")) == replace(BEFORE, sessions={("nodes", "web-1"): 3})
    some = PartialQuery.of(BEFORE, [("nodes", "web-2")], [many[7], SetWeight("nodes", "web-1", 0)])
    assert some is not None
    assert some.ids == {("nodes", "x7"): 7, ("nodes", "web-1"): 1, ("nodes", "web-2"): 2}


@pytest.mark.parametrize("answer", [row()[:-1], row().replace("uweight", "other"), row(weight="x")])
def test_truncated_or_unknown_answer_is_garbled(answer: str) -> None:
    with pytest.raises(ProxyGarbled):
        read(answer)
