"""The policy: from members and services to the servers that should be configured. Pure.

Serf decides which members exist, HAProxy's health checks decide which servers are healthy. Gossip alone never removes a
healthy server at once. By the member's status:

    alive           served as its tags say, in the services that they match
    alive, invalid  quarantined: keeps its last server line for `quarantine_hold_s`; without one it is not served
    alive, flapping damped until the time that `members/flap_damping.py` computes, unless no other server would serve
    leaving, left   not served: the node itself announced it
    failed, unseen  held: keeps its last server line for `hold_s`, then while its health check passes, up to
                    `max_hold_s`. The hold ends when an alive member claims its address and port. A server that never
                    passed its check is not held.

Where addresses are reused, as among containers, `stable_addresses` is false: see `hold`.

A manual state (drain or maintenance, set on HAProxy) stays until an operator clears it there. It may outlast the
member's absence: see `away`.

    inputs          what a decision depends on, besides the member table
    candidates      the server line that each member would get
    hold            holds, and the isolation guard that keeps them from expiring
    guard_memory    what the guard remembers between decisions
    rules           the rules of one service, in order: addresses, damping, conflicts, minimum, maximum, ids
    ids             the id of each server
    exclusions      why a rule leaves a member out, and how that is shown
    decision        all services together
    incremental     the same decision, computed for the changed members only
    away            the lines that stay beside a decision, for members that are away with a manual state
    check_interval  longer health check intervals for large clusters
"""

from rosterd.policy.decision import NO_DECISION, Decision, decide
from rosterd.policy.exclusions import Category, Exclusion
from rosterd.policy.hold import Held, end_of
from rosterd.policy.ids import LARGEST_ID
from rosterd.policy.inputs import (
    Own,
    PolicyInput,
    ServersByBackend,
    TemplateServers,
    answer_of,
    answers_in,
    inherited_lines,
)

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
