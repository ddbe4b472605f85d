"""When the sessions of a server that is on its way out end. Pure.

| the server's sessions | end |
|---|---|
| all, with `proxy.drain_timeout_s` in the settings | at that deadline |
| TCP: a pool sends new work over old sessions, and a database has one writer | at the deadline |
| with `option persist` or `force-persist`, whose clients maintenance does not stop | at the deadline |
| with `on-marked-down shutdown-sessions`, by which maintenance cuts them | at the deadline |
| of a member that has failed, and will not respond | at the deadline |
| other HTTP requests | by themselves, or after the service's `hard_stop_after_s` |

Past the deadline, a server with such requests is *finishing*: it is in maintenance, and nothing else is left to do.
"""

from dataclasses import dataclass

from rosterd.config.revision import ConfigRevision
from rosterd.members.table import EMPTY, Table
from rosterd.model import ServerKey, Status


@dataclass(frozen=True, slots=True)
class DrainDeadline:
    """Its times count from the moment at which a server ceases to get new requests."""

    drain_s: float = 0.0
    revision: ConfigRevision | None = None
    """None if the deadline ends all sessions."""
    table: Table = EMPTY

    @classmethod
    def of(cls, revision: ConfigRevision, table: Table = EMPTY) -> DrainDeadline:
        proxy = revision.settings.proxy
        ends_all = "drain_timeout_s" in proxy.model_fields_set
        return cls(proxy.drain_timeout_s, None if ends_all else revision, table)

    def has_passed(self, since: float, now: float) -> bool:
        return now >= since + self.drain_s

    def limit_s(self, key: ServerKey) -> float:
        """Return the time after which a server's sessions are cut."""
        service, name = key
        revision = self.revision
        facts = revision and revision.facts.get(service)
        if not (revision and facts) or facts.mode != "http" or facts.ignores_down or facts.cuts_sessions:
            return self.drain_s
        entry = self.table.entry_of(name)
        if entry is not None and entry.status in (Status.FAILED, Status.UNSEEN):
            return self.drain_s
        settings = revision.table.by_name.get(service)
        hard_stop_s = (settings and settings.hard_stop_after_s) or revision.settings.proxy.hard_stop_after_s
        return max(self.drain_s, hard_stop_s)

    def limits_s(self) -> frozenset[float]:
        """Return all values that `limit_s` may have."""
        if self.revision is None:
            return frozenset({self.drain_s})
        own = (each.hard_stop_after_s or 0.0 for each in self.revision.table.services)
        return frozenset(
            max(self.drain_s, each) for each in (0.0, self.revision.settings.proxy.hard_stop_after_s, *own)
        )
