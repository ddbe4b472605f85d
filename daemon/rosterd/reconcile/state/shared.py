"""The state that several stages read, and that the features beside the loop may read too. Pure."""

from rosterd.reconcile.state.agent import AgentState
from rosterd.reconcile.state.decisions import Decisions
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.reconcile.state.membership import Membership
from rosterd.reconcile.state.node_entries import NodeEntries


class SharedState:
    def __init__(self, now: float) -> None:
        self.agent = AgentState(now)
        self.haproxy = HAProxyState(now)
        self.membership = Membership()
        self.decisions = Decisions()
        self.node_entries = NodeEntries()
