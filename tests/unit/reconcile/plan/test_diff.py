"""Comparison of the desired with the running state: no plan where they agree, and a reason for each difference."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from ipaddress import IPv4Address, IPv6Address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.model import (
    AdminState,
    Backend,
    Desired,
    Nothing,
    ReasonKind,
    Reload,
    Running,
    RunningServer,
    Server,
)
from rosterd.reconcile.plan.diff import compare

WEB_1 = Server("web-1", 7, IPv4Address("10.0.0.1"), 80, 100, AdminState.READY)
DESIRED = Desired("digest", (Backend("nodes", (WEB_1,)),), "")


def as_haproxy_shows(server: Server) -> RunningServer:
    """Return the server as HAProxy shows it: one that its tag drains has weight 0 there and no state of its own."""
    draining = server.state is AdminState.DRAIN and server.weight == 0
    return RunningServer(
        name=server.name,
        id=server.id,
        address=server.address,
        port=server.port,
        weight=0 if draining else server.weight,
        state=AdminState.READY if draining else server.state,
        up=True,
        checked=True,
    )


def loaded(desired: Desired) -> Running:
    """Return what an HAProxy runs that has loaded the desired state. HAProxy does not list backends without servers."""
    backends = {
        backend.service: {server.name: as_haproxy_shows(server) for server in backend.servers}
        for backend in desired.backends
        if backend.servers
    }
    return Running("2.6.12", 4711, desired.structure, backends, {})


def reasons(desired: Desired, running: Running) -> list[tuple[ReasonKind, str]]:
    """Return the reasons of a plan that reloads."""
    plan = compare(desired, running, None)
    assert isinstance(plan, Reload)
    return [(reason.kind, reason.detail) for reason in plan.reasons]


def with_server(server: Server) -> Desired:
    """Return a desired state of this one server."""
    return Desired("digest", (Backend("nodes", (server,)),), "")


def running_as(shown: RunningServer) -> Running:
    """Return what an HAProxy runs that has this one server."""
    return Running("2.6.12", 4711, "digest", {"nodes": {shown.name: shown}}, {})


class TestNothing:
    """Cases that are no difference."""

    def test_haproxy_that_has_loaded_the_text_needs_nothing(self) -> None:
        """Otherwise each turn would end with a reload."""
        assert compare(DESIRED, loaded(DESIRED), None) == Nothing()

    def test_health_is_no_difference(self) -> None:
        """A server that HAProxy sees down is as desired as one that is up."""
        assert compare(DESIRED, running_as(replace(as_haproxy_shows(WEB_1), up=False)), None) == Nothing()

    def test_backend_without_servers_is_no_difference(self) -> None:
        """HAProxy does not list such a backend."""
        assert (
            compare(Desired("digest", (Backend("nodes", ()),), ""), Running("3.0", 1, "digest", {}, {}), None)
            == Nothing()
        )

    def test_other_backends_of_the_template_are_no_difference(self) -> None:
        """The servers of a template's own backend do not belong to members."""
        running = loaded(DESIRED)
        own = {**running.backends, "letsencrypt": {"local": as_haproxy_shows(WEB_1)}}
        assert compare(DESIRED, replace(running, backends=own), None) == Nothing()

    @pytest.mark.parametrize("state", [AdminState.DRAIN, AdminState.MAINT])
    def test_server_that_its_tag_takes_out_of_service_is_no_difference(self, state: AdminState) -> None:
        """Its weight is 0 in the file and in HAProxy."""
        desired = with_server(replace(WEB_1, state=state, weight=0))
        assert compare(desired, loaded(desired), None) == Nothing()

    @pytest.mark.parametrize("state", [AdminState.DRAIN, AdminState.MAINT])
    def test_server_that_was_taken_out_manually_is_no_difference(self, state: AdminState) -> None:
        """It keeps its weight and the state that the operator set."""
        desired = with_server(replace(WEB_1, state=state))
        assert compare(desired, running_as(replace(as_haproxy_shows(WEB_1), state=state)), None) == Nothing()

    def test_ready_server_with_weight_0_is_no_difference(self) -> None:
        """HAProxy shows a draining server in the same way."""
        desired = with_server(replace(WEB_1, weight=0))
        assert compare(desired, loaded(desired), None) == Nothing()


class TestReload:
    """Each difference is a reason that names the service, the server and the fields."""

    def test_another_structure_is_a_reason_to_reload(self) -> None:
        """The digest of the structure differs after a change of the template or a setting."""
        running = replace(loaded(DESIRED), structure="old")
        assert reasons(DESIRED, running) == [(ReasonKind.STRUCTURE, "template or settings: old to digest")]

    def test_configuration_of_another_program_is_a_reason_to_reload(self) -> None:
        """HAProxy was started with a file that has no digest."""
        running = replace(loaded(DESIRED), structure="")
        assert reasons(DESIRED, running) == [(ReasonKind.STRUCTURE, "template or settings: unknown to digest")]

    def test_new_server_is_a_reason_to_reload(self) -> None:
        """The reason contains the address of the server."""
        running = replace(loaded(DESIRED), backends={})
        assert reasons(DESIRED, running) == [(ReasonKind.SERVER_ADDED, "nodes/web-1 at 10.0.0.1 port 80")]

    def test_server_that_is_not_desired_is_a_reason_to_reload(self) -> None:
        """The server belongs to an earlier desired state, or an operator has added it."""
        desired = Desired("digest", (Backend("nodes", ()),), "")
        assert reasons(desired, loaded(DESIRED)) == [(ReasonKind.SERVER_REMOVED, "nodes/web-1")]

    @pytest.mark.parametrize(
        ("shown", "detail"),
        [
            ({"id": 8}, "id 8 to 7"),
            ({"address": IPv4Address("10.0.0.2")}, "address 10.0.0.2 to 10.0.0.1"),
            ({"address": None}, "address None to 10.0.0.1"),
            ({"port": 81}, "port 81 to 80"),
            ({"weight": 0}, "weight 0 to 100"),
            ({"weight": 99}, "weight 99 to 100"),
            ({"state": AdminState.DRAIN}, "state drain to ready"),
            ({"state": AdminState.MAINT}, "state maint to ready"),
            ({"port": 81, "weight": 1}, "port 81 to 80, weight 1 to 100"),
        ],
    )
    def test_changed_server_is_a_reason_with_each_field(self, shown: Mapping[str, object], detail: str) -> None:
        """The reason has the running and the desired value of each field that differs."""
        running = running_as(replace(as_haproxy_shows(WEB_1), **shown))  # type: ignore[arg-type]
        assert reasons(DESIRED, running) == [(ReasonKind.SERVER_CHANGED, f"nodes/web-1: {detail}")]

    @pytest.mark.parametrize(
        ("wanted", "state", "weight", "detail"),
        [
            (AdminState.DRAIN, AdminState.READY, 100, "weight 100 to 0"),
            (AdminState.DRAIN, AdminState.MAINT, 0, "state maint to ready"),
            (AdminState.MAINT, AdminState.READY, 100, "weight 100 to 0, state ready to maint"),
            (AdminState.MAINT, AdminState.DRAIN, 100, "weight 100 to 0, state drain to maint"),
        ],
    )
    def test_state_that_a_tag_sets_is_a_reason_until_haproxy_has_it(
        self, wanted: AdminState, state: AdminState, weight: int, detail: str
    ) -> None:
        """In HAProxy, a drain by tag is weight 0, and maintenance by tag is weight 0 with the state maintenance."""
        running = running_as(replace(as_haproxy_shows(WEB_1), state=state, weight=weight))
        assert reasons(with_server(replace(WEB_1, state=wanted, weight=0)), running) == [
            (ReasonKind.SERVER_CHANGED, f"nodes/web-1: {detail}")
        ]

    def test_reasons_are_in_a_fixed_order(self) -> None:
        """The structure is first, then each service in its order: its servers by name, and the removed ones last."""
        desired = Desired(
            "new",
            (
                Backend("nodes", (replace(WEB_1, name="a"), replace(WEB_1, name="b", weight=1))),
                Backend("cache", (replace(WEB_1, name="c"),)),
            ),
            "",
        )
        running = loaded(
            Desired("old", (Backend("nodes", tuple(replace(WEB_1, name=name) for name in ("b", "y", "x"))),), "")
        )
        assert [kind for kind, _ in reasons(desired, running)] == [
            ReasonKind.STRUCTURE,
            ReasonKind.SERVER_ADDED,
            ReasonKind.SERVER_CHANGED,
            ReasonKind.SERVER_REMOVED,
            ReasonKind.SERVER_REMOVED,
            ReasonKind.SERVER_ADDED,
        ]
        assert [detail for _, detail in reasons(desired, running)][3:5] == ["nodes/x", "nodes/y"]


# --- laws -------------------------------------------------------------------------------------------------------

addresses = st.one_of(st.integers(1, 2**32 - 2).map(IPv4Address), st.integers(1, 2**64).map(IPv6Address))
servers = st.builds(
    Server,
    name=st.sampled_from([f"web-{number}" for number in range(9)]),
    id=st.integers(1, 2**31 - 1),
    address=addresses,
    port=st.integers(1, 65535),
    weight=st.integers(0, 256),
    state=st.sampled_from(AdminState),
)
backends = st.lists(servers, max_size=3, unique_by=lambda server: server.name).map(tuple)
desires = st.builds(
    lambda structure, nodes, cache: Desired(structure, (Backend("nodes", nodes), Backend("cache", cache)), ""),
    st.text("0123456789abcdef", min_size=16, max_size=16),
    backends,
    backends,
)

Mutation = Callable[[RunningServer], RunningServer]
MUTATIONS: Mapping[str, Mutation] = {
    "id": lambda shown: replace(shown, id=shown.id % (2**31 - 1) + 1),
    "address": lambda shown: replace(shown, address=IPv4Address("192.0.2.1")),
    "port": lambda shown: replace(shown, port=shown.port % 65535 + 1),
    "weight": lambda shown: replace(shown, weight=(shown.weight + 1) % 257),
    "state": lambda shown: replace(
        shown, state=AdminState.READY if shown.state is AdminState.MAINT else AdminState.MAINT
    ),
}


@given(desires)
def test_no_plan_follows_a_reload(desired: Desired) -> None:
    """Otherwise one reload would follow another."""
    assert compare(desired, loaded(desired), None) == Nothing()


@given(desires.filter(lambda desired: any(backend.servers for backend in desired.backends)), st.data())
def test_one_changed_field_is_one_reason_with_service_server_and_field(desired: Desired, data: st.DataObject) -> None:
    running = loaded(desired)
    service = data.draw(st.sampled_from(sorted(running.backends)))
    name = data.draw(st.sampled_from(sorted(running.backends[service])))
    field = data.draw(st.sampled_from(sorted(MUTATIONS)))
    changed = {**running.backends[service], name: MUTATIONS[field](running.backends[service][name])}
    plan = compare(desired, replace(running, backends={**running.backends, service: changed}), None)
    assert isinstance(plan, Reload)
    (reason,) = plan.reasons
    assert reason.kind is ReasonKind.SERVER_CHANGED
    assert reason.detail.startswith(f"{service}/{name}: ")
    assert field in reason.detail


@given(desires, desires)
def test_plan_without_reasons_means_equal_servers_and_structure(one: Desired, other: Desired) -> None:
    """Any two states are compared; a plan that is not empty has reasons."""
    plan = compare(one, loaded(other), None)
    if isinstance(plan, Nothing):
        assert loaded(one).backends == loaded(other).backends
        assert one.structure == other.structure
    else:
        assert isinstance(plan, Reload)
        assert plan.reasons
        assert all(reason.detail for reason in plan.reasons)
