"""Stage 3, the policy: from members and services to the servers that should be configured.

Pure. Serf decides which members exist, HAProxy's health checks decide which servers are healthy; gossip alone never
removes a server that still answers. Rules for a member, by its status:

    alive          served as its tags say
    alive, but it no longer parses
                   keeps its last server line for `quarantine_hold_s`; without one it is not served
    alive, but it flaps
                   damped until a time that `flap_damping.py` computes, unless no other server would serve
    leaving, left  not served: the node itself announced it
    alive, but its tags match no longer
                   not served in this service
    failed, unseen held: keeps its last server line for `hold_s`; then for as long as its health check passes, at most
                   `max_hold_s`; not at all once an alive member claims its address and port

Minimum of servers: a server that these rules would remove stays while fewer than `min_servers` others answer. The
server of a member that left, or that its tag drains, stays only while it answers and no other server does.

Maximum of servers: a service has at most `max_servers`, and those that served first stay. A server whose check fails
and never passed is not held, and only servers that have answered count for the isolation guard.

Isolation guard: while the local agent reports a bad health score or does not answer, or more than `guard_failed_ratio`
of a service's servers (and at least two) are failed or unseen, this balancer is probably cut off. Meanwhile no held
server is removed, unless an operator overrides the guard.

A state that an operator sets on HAProxy (drain, maintenance) stays until the operator clears it there, or the member
leaves.

No member serves from outside `networks`, from loopback unless `networks` names it, at an address and port on which the
balancer itself listens, or at any other port of this machine that `own_ports` does not name. Otherwise every program
that reaches the gossip port could direct requests to anything that this machine can connect to.

One address and port is served once in a service. A member that takes traffic precedes one that does not, an alive one
precedes a held one, the one that served there first (and is back) precedes the one that has the place now, and that
one precedes a newcomer.

The parts, in the order in which a service passes through them: `candidate` (the members that may serve, with their
lines; `hold` for members that are not alive, `guard` for when holds do not end), `networks` (where servers may be),
`admission` (flap damping), `conflicts` (one server for each address and port; `endpoint_history` remembers the
members that served there), `minimum` (servers that stay because too few others serve), `max_servers`, `ids`,
`tracking` (servers that take their health from another service's),
`ports` (the port of a member's server in each service). `check_pace` sets how often HAProxy checks them.
`inputs` has their common input, `rules` passes the members of one service through them, and `decision` combines the
services. `incremental` passes only those members that a change concerns; `others` says what the rules know of the rest.
"""

from rosterd.policy.decision import NO_DECISION, Decision, decide
from rosterd.policy.exclusions import Category, Exclusion
from rosterd.policy.hold import Held, end_of
from rosterd.policy.inputs import (
    Own,
    PolicyInput,
    ServersByBackend,
    TemplateServers,
    answer_of,
    answers_in,
    inherited_lines,
)
from rosterd.policy.rules import LARGEST_ID

__all__ = [
    "LARGEST_ID",
    "NO_DECISION",
    "Category",
    "Decision",
    "Exclusion",
    "Held",
    "Own",
    "PolicyInput",
    "ServersByBackend",
    "TemplateServers",
    "answer_of",
    "answers_in",
    "decide",
    "end_of",
    "inherited_lines",
]
