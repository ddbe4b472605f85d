"""Desired servers, those in the file and those that run are compared by their digests."""

from collections.abc import Mapping
from dataclasses import replace
from ipaddress import IPv4Address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.model import AdminState, Backend, Desired, Running, RunningServer, Server
from rosterd.model.fingerprint import of_desired, of_running
from rosterd.model.layered import with_changes

ONE = RunningServer("web-1", 1, IPv4Address("10.0.0.1"), 3000, 100, AdminState.READY, up=False, checked=True)
TWO = replace(ONE, name="web-2", address=None)


def running(*servers: RunningServer, service: str = "nodes", structure: str = "x") -> Running:
    """Return an HAProxy that runs these servers."""
    return Running("3.0", 7, structure, {service: {each.name: each for each in servers}}, {})


def test_digest_depends_only_on_what_is_served() -> None:
    """Two balancers with the same servers have the same digest. Order and health do not matter, all else does."""
    one, two = ONE, TWO

    def digest(*servers: RunningServer, service: str = "nodes") -> str:
        return of_running(running(*servers, service=service), 0.0, None).servers_digest

    assert digest(one, two) == digest(two, replace(one, up=True, id=5, checked=False))
    changed = [
        replace(one, port=1),
        replace(one, weight=1),
        replace(one, state=AdminState.MAINT),
        replace(one, address=IPv4Address("10.0.0.2")),
    ]
    others = [digest(one), digest(one, two, service="cache"), *(digest(two, other) for other in changed)]
    assert digest(one, two) not in others
    assert len(set(others)) == len(others)


def test_internal_backend_is_in_no_digest() -> None:
    """Other balancers discard a response with such a name, and a balancer of 0.3.0 has no such backend."""
    plain = running(ONE)
    switching = replace(plain, backends={**plain.backends, "rosterd:switch": {TWO.name: TWO}})
    one, other = of_running(plain, 0.0, None), of_running(switching, 0.0, None)
    assert (other.servers_digest, other.service_digests) == (one.servers_digest, one.service_digests)


@pytest.mark.parametrize(
    ("wanted", "runs"),
    [
        ((100, AdminState.READY), (100, AdminState.READY)),
        ((0, AdminState.DRAIN), (0, AdminState.READY)),  # a drain by tag
        ((0, AdminState.MAINT), (0, AdminState.MAINT)),
        ((100, AdminState.DRAIN), (100, AdminState.DRAIN)),  # a manual drain
    ],
)
def test_running_server_has_the_digest_of_the_desired_one(
    wanted: tuple[int, AdminState], runs: tuple[int, AdminState]
) -> None:
    """HAProxy shows a drain by tag as a ready server of weight 0."""
    server = Server("web-1", 1, IPv4Address("10.0.0.1"), 3000, *wanted)
    seen = replace(ONE, weight=runs[0], state=runs[1])
    desired = of_desired(Desired("x", (Backend("nodes", (server,)),), ""), 5.0, None)
    assert desired.servers_digest == of_running(running(seen), 6.0, None).servers_digest
    assert of_running(running(seen), 7.0, desired) is desired


def test_health_and_order_do_not_change_the_generation() -> None:
    """Results of checks change all the time."""
    first = of_running(running(ONE, TWO), 5.0, None)
    later = of_running(running(TWO, replace(ONE, up=True, checked=False)), 6.0, first)
    assert later is first
    assert later.since == 5.0


@pytest.mark.parametrize(
    "other",
    [
        running(ONE),
        running(ONE, TWO, structure="y"),
        running(ONE, TWO, service="cache"),
        running(ONE, replace(TWO, weight=1)),
        running(ONE, replace(TWO, state=AdminState.MAINT)),
        running(ONE, replace(TWO, port=1)),
    ],
)
def test_any_other_difference_changes_the_generation(other: Running) -> None:
    first = of_running(running(ONE, TWO), 5.0, None)
    second = of_running(other, 6.0, first)
    assert (second.since, of_running(running(ONE, TWO), 7.0, second).since) == (6.0, 7.0)


def test_weights_of_the_zone_of_a_balancer_do_not_change_the_digest() -> None:
    """Balancers in two zones have different weights for the same servers, but a drain applies to both."""

    def digest(weight: int) -> str:
        found = running(replace(ONE, weight=weight))
        return of_running(found, 0.0, None, unweighted=frozenset({"nodes"})).servers_digest

    assert digest(1) == digest(200)
    assert digest(1) != digest(0)


def test_digest_ignores_such_weights_once_the_settings_are_known() -> None:
    """A daemon that starts reads HAProxy before that, and its servers may stay the same for days."""
    found, own = running(ONE), frozenset({"nodes"})
    first = of_running(found, 0.0, None)
    second = of_running(found, 1.0, first, found, own)
    assert second.servers_digest == of_running(found, 1.0, None, unweighted=own).servers_digest


def test_only_changed_servers_are_hashed_again() -> None:
    """This also holds if the digests of some generations in between were never computed."""
    servers: Mapping[str, RunningServer] = {f"web-{n}": replace(ONE, name=f"web-{n}") for n in range(100)}
    found = Running("3.0", 7, "x", {"nodes": servers}, {})
    last = of_running(found, 0.0, None)
    assert len([*last.add_up()]) == 100
    for n in range(3):
        before, servers = found, with_changes(servers, {f"web-{n}": replace(ONE, name=f"web-{n}", weight=1)})
        found = replace(found, backends={"nodes": servers})
        last = of_running(found, 1.0, last, before)
    assert len([*last.add_up()]) == 3
    assert not [*last.add_up()]
    assert last.servers_digest == of_running(found, 1.0, None).servers_digest


_NAMES = "abc"
_SERVER = st.none() | st.builds(
    replace, st.just(ONE), weight=st.integers(0, 2), up=st.booleans(), state=st.sampled_from(AdminState)
)
_CHANGES = st.dictionaries(st.sampled_from(_NAMES), st.dictionaries(st.sampled_from(_NAMES), _SERVER), min_size=1)


@given(st.lists(st.tuples(_CHANGES, st.booleans(), st.sets(st.sampled_from(_NAMES))), min_size=1, max_size=8))
def test_incremental_digests_equal_the_complete_ones(
    sequence: list[tuple[dict[str, dict[str, RunningServer | None]], bool, set[str]]],
) -> None:
    """The digests of earlier generations may or may not have been computed."""
    backends: dict[str, Mapping[str, RunningServer]] = {}
    last, before = None, None
    for number, (changes, is_asked, unweighted) in enumerate(sequence, 1):
        for service, servers in changes.items():
            new = {name: replace(each, name=name) for name, each in servers.items() if each is not None}
            backends = {**backends, service: with_changes(backends.get(service, {}), new, servers.keys() - new.keys())}
        found = Running("3.0", 7, "x", backends, {})
        last = of_running(found, 1.0, last, before, frozenset(unweighted))
        alone = of_running(found, 1.0, None, unweighted=frozenset(unweighted))
        if is_asked or number == len(sequence):
            assert (last.servers_digest, last.service_digests) == (alone.servers_digest, alone.service_digests)
        before = found
