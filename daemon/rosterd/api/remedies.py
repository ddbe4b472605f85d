"""For each kind of trouble, the section of the operator's guide and the command that helps. Pure.

The guide is `docs/troubleshooting.md`; the daemon serves it as `/help.html`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from shlex import quote

from rosterd.api import troubles
from rosterd.api.troubles import Trouble


@dataclass(frozen=True, slots=True)
class Remedy:
    """The heading of a section as an anchor, and a command; `NODE` in it stands for the node or service concerned."""

    section: str
    command: str


_EXPLAIN = "rosterd explain NODE"

REMEDIES: Mapping[str, Remedy] = {
    troubles.AGENT: Remedy("the-agent-is-lost", "rosterd check"),
    troubles.HAPROXY: Remedy("haproxy-is-lost", "rosterd check"),
    troubles.NOT_READY: Remedy("rosterd-is-not-ready", "rosterd status"),
    troubles.NOT_SERVING: Remedy("a-service-does-not-serve", _EXPLAIN),
    troubles.GUARD: Remedy("the-guard-is-engaged", "rosterd members"),
    troubles.GUARD_OVERRIDDEN: Remedy("the-guard-is-engaged", "rosterd members"),
    troubles.EDIT_REJECTED: Remedy("an-edit-is-rejected", "rosterd check"),
    troubles.ACTION_FAILED: Remedy("a-change-cannot-be-applied", "rosterd plan"),
    troubles.NOT_APPLIED: Remedy("a-change-cannot-be-applied", "rosterd plan"),
    troubles.CERTIFICATE: Remedy("a-certificate-is-rejected-or-expires", "rosterd check"),
    troubles.OPEN: Remedy("gossip-is-open", "serf keygen"),
    troubles.DISPLACED: Remedy("a-server-is-displaced", _EXPLAIN),
    troubles.BARRED: Remedy("a-server-is-barred", _EXPLAIN),
    troubles.FULL: Remedy("a-service-is-full", _EXPLAIN),
    troubles.EJECTED: Remedy("a-server-is-ejected", _EXPLAIN),
    troubles.CHECKS_IGNORED: Remedy("checks-are-ignored", _EXPLAIN),
    troubles.SPILLED: Remedy("a-zone-spills-over", _EXPLAIN),
    troubles.DAMPED: Remedy("a-server-is-damped", _EXPLAIN),
    troubles.QUARANTINED: Remedy("a-member-is-quarantined", _EXPLAIN),
    troubles.STRAY_STATE: Remedy("a-node-does-not-follow", _EXPLAIN),
    troubles.DOWN: Remedy("a-server-is-down", _EXPLAIN),
    troubles.KEPT: Remedy("a-server-is-kept", _EXPLAIN),
    troubles.MANUAL_STATE: Remedy("a-servers-state-was-set-manually", _EXPLAIN),
}
"""The remedies by `Trouble.kind`."""


def remedy_for(trouble: Trouble) -> Remedy:
    """Return the section and the complete command for this trouble, ready for a shell whatever the node is called."""
    remedy = REMEDIES[trouble.kind]
    if "NODE" not in remedy.command:
        return remedy
    command = remedy.command.replace("NODE", quote(trouble.node)) if trouble.node else "rosterd status"
    return Remedy(remedy.section, command)
