"""The events that each idiom goes through."""

from typing import NamedTuple

MACHINES = "web1", "web2", "web3", "web4"
FIRST_MEMBERS = "web1", "web3", "web4"
"""web2 joins later, so that it changes the places of others in a loop."""

DRAIN_S = 2.0
"""`proxy.drain_timeout_s`."""

CHECKS_S = 1.5
"""HAProxy's checks follow an application within this time."""
LEAVE_S = DRAIN_S + 3.0
"""Old workers end a leaver's sessions up to two seconds after the deadline."""
POLL_S = 5.0
"""A daemon has found a change on the socket, and has acted on it, within this time."""
LOSS_S = 6.5
"""Two of the daemon's own checks can time out within this time."""


class Step(NamedTuple):
    """An event, and the time that it is given at least. It also gets the time that the daemon takes to come to rest."""

    name: str
    kind: str
    machines: tuple[str, ...] = ()
    lasts_s: float = 0.0
    is_under_load: bool = False
    """True if more requests come than one server with `maxconn` can take."""


SCRIPT = (
    Step("start", "start"),
    Step("join", "join", ("web2",)),
    Step("app dies", "kill", ("web1",)),
    Step("edit while it is dead", "edit"),
    Step("app returns", "revive", ("web1",)),
    Step("edit after its return", "edit"),
    Step("app asks for a drain", "ask", ("web3",)),
    Step("gossip loses a machine", "lose", ("web4",), LOSS_S),
    Step("crash", "crash", ("web3",), LEAVE_S),
    Step("both return", "join", ("web3", "web4")),
    Step("disable server", "disable", ("web1",)),
    Step("it leaves", "leave", ("web1",), LEAVE_S),
    Step("enable server", "enable", ("web1",)),
    Step("it returns", "join", ("web1",)),
    Step("all but one leave", "leave", ("web1", "web2", "web3"), LEAVE_S),
    Step("last leave", "leave", ("web4",), LEAVE_S, is_under_load=True),
    Step("all return", "join", MACHINES),
    Step("restart of the daemon", "restart"),
    Step("weight 0", "zero", ("web3",), POLL_S),
    Step("its weight again", "weigh", ("web3",), POLL_S),
    Step("one failed check after a reload", "stumble", MACHINES),
)
