"""Finding nodes by name."""

import pytest

from rosterd.errors import NodeUnknown
from rosterd.model import MemberRecord
from rosterd.serf.node_names import MAX_NAMES_SHOWN, Node, find, nodes_of


def row(name: str | bytes, status: str = "alive", **tags: str) -> MemberRecord:
    """Return one row of the agent's member table."""
    raw = name if isinstance(name, bytes) else name.encode()
    encoded = {key.encode(): value.encode(errors="surrogateescape") for key, value in tags.items()}
    return MemberRecord(raw, bytes((10, 0, 0, 1)), 7946, encoded, status.encode())


def names(wanted: list[str], *rows: MemberRecord) -> list[str]:
    """Return the Serf names of the nodes that are found."""
    return [node.name for node in find(nodes_of(rows), wanted)]


def refused(wanted: list[str], *rows: MemberRecord) -> str:
    """Return the reason why no node is found."""
    with pytest.raises(NodeUnknown) as problem:
        find(nodes_of(rows), wanted)
    return str(problem.value)


WEB1, WEB2 = row("web1-a1", node="web1"), row("web2-b2", node="web2")


@pytest.mark.parametrize("wanted", ["web1", "web1-a1"])
def test_node_is_found_by_its_tag_and_by_its_serf_name(wanted: str) -> None:
    assert names([wanted], WEB1, WEB2) == ["web1-a1"]


def test_node_without_the_tag_is_found_by_its_serf_name() -> None:
    """The Serf name is the default of the tag `node`."""
    assert names(["db1"], row("db1"), WEB1) == ["db1"]


def test_node_that_is_given_twice_is_found_once() -> None:
    """The nodes are in the order in which they are given."""
    assert names(["web2", "web1", "web2-b2"], WEB1, WEB2) == ["web2-b2", "web1-a1"]


@pytest.mark.parametrize("status", ["failed", "left", "leaving", "none"])
def test_earlier_member_of_a_restarted_node_is_ignored(status: str) -> None:
    """The member table has it for hours after the node has returned with another Serf name."""
    assert names(["web1"], row("web1-00", status, node="web1"), WEB1) == ["web1-a1"]


def test_node_that_is_not_alive_is_refused() -> None:
    """The message has the status of each member with this name."""
    dead = row("web1-00", "left", node="web1"), row("web1-11", "failed", node="web1")
    assert refused(["web1"], *dead, WEB2) == (
        "web1 (web1-00) is left, and only an alive node can set its state; "
        "web1 (web1-11) is failed, and only an alive node can set its state"
    )


def test_ambiguous_name_is_refused() -> None:
    """This includes Serf names: a member with the name of another one must not be drained in its place."""
    for other in row("web1-x9", node="web1"), row("evil", node="web1"):
        names_shown = ", ".join(sorted(["web1-a1", other.name.decode()]))
        reason = refused(["web1"], WEB1, WEB2, other)
        assert reason == f"'web1' is the name of 2 alive nodes; give one of these: {names_shown}"
    assert "--name" in refused(["web1"], WEB1, WEB2, row("web1"))


def test_all_unknown_names_are_reported_at_once() -> None:
    """Each has a line of its own."""
    reason = refused(["web8", "web1", "web9"], WEB1, WEB2).splitlines()
    assert reason == [f"there is no node '{name}'; alive are: web1, web2" for name in ("web8", "web9")]


def test_long_list_of_nodes_is_cut() -> None:
    """There may be thousands of nodes."""
    reason = refused(["web"], *(row(f"n{number:04}") for number in range(1000)))
    assert reason.endswith(f"n{MAX_NAMES_SHOWN - 1:04}, and {1000 - MAX_NAMES_SHOWN} more")


@pytest.mark.parametrize("name", [b"evil\n  server s9", b"\xff", b"", b"-x", b"a" * 129])
def test_member_with_an_invalid_name_is_ignored(name: bytes) -> None:
    """It must not make another name ambiguous, and the message does not show it."""
    assert names(["web1"], row(name, node="web1"), WEB1) == ["web1-a1"]
    assert refused(["x"], row(name, node="web7"), WEB1) == "there is no node 'x'; alive are: web1"


def test_node_with_other_invalid_tags_is_found() -> None:
    """An invalid tag `node` counts as absent. An invalid state is kept, so that it can be replaced."""
    broken = row("web3-c3", node="web 3\n", port="x", state="drian\n\udcff")
    assert nodes_of([broken]) == (Node("web3-c3", "web3-c3", "alive", "drian\\u000a\\xff"),)


def test_services_of_a_node_are_given_after_its_name() -> None:
    (node,) = find(nodes_of([WEB1, WEB2]), ["web1/shop", "web1-a1/blog/shop"])
    assert (node.services, node.tags) == (("shop", "blog"), ("state.shop", "state.blog"))


def test_node_that_is_given_with_and_without_a_service_is_refused() -> None:
    assert "web1 is given with a service and without" in refused(["web1", "web1/shop"], WEB1)
    assert "web1 is given with a service and without" in refused(["web1/shop", "web1"], WEB1)
