"""The members that served at an endpoint before."""

import math
from ipaddress import IPv4Address

from hypothesis import given
from hypothesis import strategies as st

from rosterd.model import AdminState, Server
from rosterd.policy import inputs as endpoint_history
from rosterd.policy.inputs import MAX_NAMES, EndpointHistory, EndpointUse, EndpointUses, ServersByBackend

AT = IPv4Address("10.0.0.1")
ENDPOINT = ("nodes", AT, 80)


def lines(name: str = "", weight: int = 100) -> ServersByBackend:
    """Return the lines of a service with this one server, or without servers if the name is empty."""
    return {"nodes": {name: Server(name, 1, AT, 80, weight, AdminState.READY)} if name else {}}


class Past:
    """The history of all lines that were served."""

    def __init__(self, max_hold_s: float = 60) -> None:
        self._history = EndpointHistory()
        self._served: ServersByBackend = {}
        self._max_hold_s = max_hold_s

    def serve(self, served: ServersByBackend, now: float) -> EndpointUses:
        """Serve these lines from now on."""
        self._history = self._history.after(self._served, served, self._max_hold_s, now)
        self._served = served
        return self.history

    @property
    def history(self) -> EndpointUses:
        """The members of each endpoint."""
        return self._history.uses


def test_names_are_kept_in_the_order_in_which_they_served() -> None:
    """The entry of the present holder has no end. The others are kept for a while."""
    past = Past()
    for now, name in enumerate(["a", "b", "a", "c"]):
        past.serve(lines(name), now)
    assert past.history[ENDPOINT] == (EndpointUse("a", 63), EndpointUse("b", 62), EndpointUse("c", math.inf))


def test_former_holder_is_forgotten_while_another_server_has_the_endpoint() -> None:
    """The first holder has returned, and no line changes after that."""
    past = Past()
    for now, name in enumerate(["a", "b", "a"]):
        past.serve(lines(name), now)
    served = lines("a")
    past.serve(served, 3)
    assert past.serve(served, 61)[ENDPOINT] == (EndpointUse("a"), EndpointUse("b", 62))
    assert past.serve(served, 62)[ENDPOINT] == (EndpointUse("a"),)


def test_server_without_traffic_gets_no_history() -> None:
    """An entry begins with the first traffic, and is kept while the server drains."""
    past = Past()
    assert past.serve(lines("a", weight=0), 0) == {}
    assert past.serve(lines("a", weight=1), 0) == {ENDPOINT: (EndpointUse("a"),)}
    assert past.serve(lines("a", weight=0), 1) == {ENDPOINT: (EndpointUse("a"),)}


@given(st.lists(st.sampled_from(["", *map(str, range(20))]), max_size=60), st.integers(1, 30))
def test_history_of_an_endpoint_is_bounded_and_ends(holders: list[str], max_hold_s: int) -> None:
    """Each name is in it once. The present holder is missing only if the history was full."""
    past = Past(max_hold_s)
    for now, name in enumerate(holders):
        history = past.serve(lines(name), now)
        kept = [each.name for each in history.get(ENDPOINT, ())]
        assert len(kept) == len(set(kept)) <= MAX_NAMES
        assert not name or name in kept or len(kept) == MAX_NAMES
    past.serve(lines(), len(holders))
    assert past.serve(lines(), len(holders) + max_hold_s) == {}


PORTS = st.dictionaries(st.sampled_from("abc"), st.tuples(st.integers(1, 3), st.integers(0, 1)), max_size=3)
"""Port and weight of some servers."""


@given(st.lists(st.tuples(st.floats(0, 40), PORTS), max_size=12))
def test_incremental_history_equals_the_complete_one(steps: list[tuple[float, dict[str, tuple[int, int]]]]) -> None:
    """The history is the same as if each endpoint were updated in each step."""
    past, now = Past(30), 0.0
    whole: dict[int, tuple[EndpointUse, ...]] = {}
    known: dict[str, Server] = {}
    for pause, ports in steps:
        now += pause
        unique = {port: name for name, (port, _) in ports.items()}
        known = {
            name: known[name] if name in known and (known[name].port, known[name].weight) == ports[name] else fresh
            for name in unique.values()
            for fresh in [Server(name, 1, AT, *ports[name], AdminState.READY)]
        }
        history = past.serve({"nodes": known}, now)
        for port in (1, 2, 3):
            holder = known.get(unique.get(port, ""))
            kept = [
                EndpointUse(use.name, math.inf if holder and use.name == holder.name else min(use.until, now + 30))
                for use in whole.get(port, ())
                if use.until > now or (holder and use.name == holder.name)
            ]
            if holder and holder.weight and all(use.name != holder.name for use in kept):
                kept.append(EndpointUse(holder.name))
            whole[port] = tuple(kept)
        assert history == {("nodes", AT, port): uses for port, uses in whole.items() if uses}


def test_number_of_endpoints_is_bounded() -> None:
    """Members choose their addresses freely. The endpoints that were lost longest ago are forgotten first."""
    past = Past()
    count = endpoint_history.MAX_PLACES
    first = {f"x{n}": Server(f"x{n}", 1, IPv4Address(n), 80, 100, AdminState.READY) for n in range(count)}
    past.serve({"nodes": first}, 0)
    past.serve(lines("a"), 1)
    assert len(past.history) == count
    assert ENDPOINT in past.history
