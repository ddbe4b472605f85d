"""When the sessions of a server that is on its way out end. Pure."""

from __future__ import annotations

from dataclasses import dataclass

from rosterd.config.revision import ConfigRevision


@dataclass(frozen=True, slots=True)
class DrainDeadline:
    """Its times count from the moment at which a server ceases to get new requests."""

    drain_s: float = 0.0

    @classmethod
    def of(cls, revision: ConfigRevision) -> DrainDeadline:
        return cls(revision.settings.proxy.drain_timeout_s)

    def has_passed(self, since: float, now: float) -> bool:
        return now >= since + self.drain_s
