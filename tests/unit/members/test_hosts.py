"""The containers in the hosts' lists as members: their statuses, their names in commands, and their servers."""

from ipaddress import ip_address

import pytest

from rosterd.errors import NodeUnknown
from rosterd.members.hosts import MAX_DEPARTED, REMOVED, HostList, with_containers
from rosterd.members.validation import parse_member
from rosterd.model import MemberRecord, Quarantined, Snapshot
from rosterd.policy import PolicyInput, decide
from rosterd.policy.inputs import Own
from rosterd.serf.endpoints import other_alive_members
from rosterd.serf.node_names import find, nodes_of
from rosterd.settings import PolicySettings, ServiceSettings
from testbed.members import record, table_of


def agent(number: int, status: str = "alive", start: str = "a") -> MemberRecord:
    tags = {"role": "registrar", "registrar.host": f"web{number}", "registrar.list": "7948"}
    return record(f"web{number}-agent-{start}", f"10.0.0.{number}", status, **tags)


def running(*names: str) -> dict[str, dict[str, str]]:
    return {f"{name}-r": {"node": name, "role": "backend", "port": str(61000 + at)} for at, name in enumerate(names)}


LISTS = {"web1 10.0.0.1": HostList(running("shop")), "web2 10.0.0.2": HostList(running("shop", "blog"))}
CLUSTER = with_containers([agent(1), agent(2)], LISTS)


def statuses(records: tuple[MemberRecord, ...]) -> dict[str, str]:
    return {each.name.decode(): each.status.decode() for each in records if each.is_listed}


@pytest.mark.parametrize(
    ("agents", "status"),
    [(["alive"], "alive"), (["failed"], "failed"), (["left"], "failed"), (["left", "alive", "failed"], "alive")],
)
def test_containers_do_not_leave_with_their_hosts_agent(agents: list[str], status: str) -> None:
    members = [agent(1, each, str(start)) for start, each in enumerate(agents)]
    assert statuses(with_containers(members, LISTS)) == {"shop-r.web1": status}


def test_container_has_left_once_a_list_lacks_it() -> None:
    lists = {"web1 10.0.0.1": HostList(running("old")).after(running("new"))}
    assert statuses(with_containers([agent(1, "failed")], lists)) == {"old-r.web1": "left", "new-r.web1": "failed"}


@pytest.mark.parametrize(
    ("status", "roles", "is_removed"),
    [("alive", set(), True), ("alive", {"backend"}, False), ("alive", None, False), ("left", set(), False)],
    ids=["stopped", "crashed", "not known", "host shut down"],
)
def test_container_was_removed_only_if_its_host_says_so(status, roles, is_removed) -> None:
    lists = {"web1 10.0.0.1": HostList(running("shop")).after({}, roles)}
    _, container = with_containers([agent(1, status)], lists)
    assert (REMOVED.encode() in container.tags) == is_removed


def test_departed_containers_are_forgotten_but_for_the_latest() -> None:
    containers = HostList()
    for number in range(200):
        containers = containers.after(running(f"app{number}"))
    assert list(containers.departed) == [f"app{198 - age}-r" for age in range(MAX_DEPARTED + 1)]


def test_list_displaces_no_member_of_serf() -> None:
    machine = record("shop-r.web1", "10.0.0.9")
    assert with_containers([agent(1), machine], LISTS) == (agent(1), machine)


def test_member_of_serf_cannot_pose_as_a_container() -> None:
    assert isinstance(parse_member(record("a", node="shop@web1", **{"registrar.host": "web1"})), Quarantined)


def test_containers_take_no_part_in_gossip() -> None:
    assert other_alive_members(Snapshot(CLUSTER, 0, agent(1).name)) == (agent(2),)


@pytest.mark.parametrize(
    ("wanted", "paths"),
    [
        ("blog", ["blog@web2"]),
        ("shop@web1", ["shop@web1"]),
        ("shop-r.web2", ["shop@web2"]),
        ("@web2", ["blog@web2", "shop@web2"]),
        ("@web1/api", ["shop@web1/api"]),
    ],
)
def test_containers_are_found_with_the_agent_that_sets_their_state(wanted: str, paths: list[str]) -> None:
    found = find(nodes_of(CLUSTER), [wanted])
    assert [node.path for node in found] == paths
    assert all(node.host_agent == f"{node.node.partition('@')[2]}-agent-a" for node in found)


@pytest.mark.parametrize(("wanted", "words"), [("shop", "shop@web1, shop@web2"), ("@web", "no node"), ("@", "no node")])
def test_name_that_is_not_unique_or_not_known_is_refused(wanted: str, words: str) -> None:
    with pytest.raises(NodeUnknown, match=words):
        find(nodes_of(CLUSTER), [wanted])


def test_each_container_is_a_server_at_its_own_port_also_on_the_balancers_host() -> None:
    """A member of Serf at the balancer's address is still barred, whatever its port."""
    table = table_of(*CLUSTER, record("intruder", "10.0.0.2", port="61005"))
    view = PolicyInput(served={}, answering={}, health_score=0, own=Own(frozenset({ip_address("10.0.0.2")})))
    services = (ServiceSettings(name="nodes"), ServiceSettings(name="metrics", port=9100))
    for backend in decide(table, services, view, PolicySettings(), 0.0).backends:
        servers = {server.name: server.port for server in backend.servers}
        assert servers == {"shop-r.web1": 61000, "shop-r.web2": 61000, "blog-r.web2": 61001}
