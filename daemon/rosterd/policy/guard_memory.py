"""What the isolation guard remembers between decisions. Pure."""

from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping

from rosterd.members.table import Table
from rosterd.model import ServerKey, Status, member_of
from rosterd.model.layered import changed_keys, with_changes
from rosterd.policy.decision import Decision
from rosterd.policy.hold import LOST, Held
from rosterd.policy.inputs import ServersByBackend


class GuardMemory:
    """Keeps `down_since`, `forgotten` and `written_off` of the `PolicyInput`."""

    def __init__(self, written_off: Iterable[ServerKey] = ()) -> None:
        self.down_since: Mapping[ServerKey, float] = {}
        self.forgotten = frozenset[ServerKey]()
        self.written_off = frozenset(written_off)
        self._down: Mapping[ServerKey, None] = {}
        """The servers that were down at the last poll. A mapping, so that `changed_keys` can compare it."""
        self._missing = frozenset[ServerKey]()
        """The servers that were down when HAProxy last had them, and that the last good decision still has."""
        self._is_cut_off = False
        """Whether the guard is engaged and does not trust the checks."""

    def record_checks(
        self, down: Mapping[ServerKey, None], now: float, is_missing: Callable[[ServerKey], bool] = lambda _: False
    ) -> None:
        """Record since when each server has been down without interruption.

        Unknown health interrupts that time, as after a restart of HAProxy. So does a time in which this balancer was
        cut off: when that ends, the servers come up one after the other.
        A server that `is_missing` in HAProxy stays down, or an edit on trial that has removed it would add it again.
        """
        if self._is_cut_off:
            down = {}
        changed = changed_keys(self._down, down)
        went_down = {key: now for key in changed if key in down}
        not_down = self._missing.union(changed) - went_down.keys()
        self._missing = frozenset() if self._is_cut_off else frozenset(filter(is_missing, not_down))
        self.down_since = with_changes(self.down_since, went_down, not_down - self._missing)
        self._down = down

    def forget(self, machine: str, served: ServersByBackend, table: Table, enabled: Container[ServerKey] = ()) -> bool:
        """End the holds of a member, node or Docker host that is failed, unseen or `enabled`; true if it has any."""
        keys = frozenset(_held_servers_of(machine, served, table, enabled))
        self.forgotten |= keys
        return bool(keys)

    def forget_dead(self, service: str, servers: Collection[str], table: Table) -> None:
        """End the holds of a service whose `servers` are all down, with no member alive.

        A server that answers stays: gossip may have lost its member on this balancer alone.
        """
        if all((service, name) in self._down and not _is_alive(name, table) for name in servers):
            self.forgotten |= {(service, name) for name in servers}

    def record_decision(self, before: Decision, decision: Decision, table: Table) -> None:
        """Update the memory for a decision that has replaced the one `before`."""
        self._is_cut_off = bool(decision.guard) and not decision.trusts_checks
        self.written_off = self.written_off_after(before, decision, table)
        self.forgotten = frozenset(
            key for key in self.forgotten if _is_served(decision, key) and not _is_alive(key[1], table)
        )

    def written_off_after(self, before: Decision, decision: Decision, table: Table) -> frozenset[ServerKey]:
        """Return the machines that are written off once the decision has replaced the one `before`."""
        if not decision.guard or not any(_needs_guard(hold, decision, table) for hold in decision.held):
            return frozenset()  # no server is left that they could protect
        machines = self.written_off.union(self._removed_machines(before, decision))
        if machines:  # a machine that still has a held port counts for the guard by that port
            machines -= {(hold.service, member_of(hold.name)) for hold in decision.held}
        return frozenset(key for key in machines if _is_lost(key[1], table))

    def _removed_machines(self, before: Decision, decision: Decision) -> Iterator[ServerKey]:
        """Yield service and member of each dead or forgotten server that the decision has removed."""
        if before.held is decision.held:
            return
        excluded = {(each.service, each.name) for each in decision.exclusions}
        for hold in before.held:
            key = hold.service, hold.name
            is_dead = key in self.down_since or key in self.forgotten
            if is_dead and not _is_served(decision, key) and key not in excluded:
                yield hold.service, member_of(hold.name)


def _needs_guard(hold: Held, decision: Decision, table: Table) -> bool:
    """Return whether the guard protects a held server: its member is lost, and nothing else keeps it."""
    has_manual_state = decision.lines[hold.service][hold.name].is_by_hand
    return not (hold.is_last_resort or has_manual_state) and _is_lost(hold.name, table)


def _held_servers_of(
    machine: str, served: ServersByBackend, table: Table, enabled: Container[ServerKey]
) -> Iterator[ServerKey]:
    """Yield the servers of a member, node or Docker host that is failed, unseen or `enabled`."""
    for service, servers in served.items():
        for name, server in servers.items():
            entry = table.entry_of(name)
            if entry is None or not (entry.status in LOST or (service, name) in enabled):
                continue
            node = server.node_tag or entry.node  # only the line knows the node of an inherited server
            if machine in (entry.name, node) or node.endswith(f"@{machine}"):
                yield service, name


def _is_served(decision: Decision, key: ServerKey) -> bool:
    service, name = key
    return name in decision.lines.get(service, ())


def _is_lost(server: str, table: Table) -> bool:
    """Return whether the server's member is failed, unseen or not in the table."""
    entry = table.entry_of(server)
    return entry is None or entry.status in LOST


def _is_alive(server: str, table: Table) -> bool:
    entry = table.entry_of(server)
    return entry is not None and entry.status is Status.ALIVE
