"""The node entries that this balancer has, and the members as they are with them. Pure."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace

from rosterd.escaping import shown_name
from rosterd.members.node_entries import NodeEntry, matches, with_entries
from rosterd.members.table import Table
from rosterd.model import Snapshot
from rosterd.services.table import ServiceTable


class NodeEntries:
    """`daemon/maintenance.py` writes the entries, and the stage `decide` applies them."""

    def __init__(self) -> None:
        self.all: tuple[NodeEntry, ...] = ()
        self.applied: tuple[NodeEntry, ...] = ()
        """Those that `apply_to` has last used."""
        self.names: Mapping[str, str] = {}
        """The names of their nodes by digest, as far as this balancer has ever seen them."""
        self.are_awaited: Callable[[], bool] = lambda: False
        """Returns whether other balancers may have entries that this one has yet to get."""
        self._inputs: tuple[Snapshot, ServiceTable] | None = None
        self._result: Snapshot | None = None

    def apply_to(self, snapshot: Snapshot | None, table: ServiceTable) -> Snapshot | None:
        """Return the agent's reply with the entries as tags. It is the same object while nothing changes."""
        entries = self.all
        is_same = self._inputs is not None and self._inputs[0] is snapshot and self._inputs[1] is table
        if snapshot is None or not entries:
            self._inputs, self._result = None, snapshot
        elif not is_same or entries != self.applied:
            records = with_entries(snapshot.records, matches(entries, snapshot.records, table.by_name))
            self._inputs, self._result = (snapshot, table), replace(snapshot, records=records)
        self.applied = entries
        return self._result

    def are_in(self, table: Table, members: Collection[str]) -> bool:
        """Return whether a member table has these members as they are with the present entries."""
        if self.applied != self.all or self._result is None:
            return False
        wanted = {shown_name(each.name): each for each in self._result.records}
        return all(name in table.entries and table.entries[name].record == wanted.get(name) for name in members)
