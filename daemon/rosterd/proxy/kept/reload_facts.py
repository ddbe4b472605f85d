"""What the control loop knows about one reload, and the text of the configuration does not say. Pure."""

from collections.abc import Collection, Container, Mapping
from dataclasses import dataclass, field
from typing import Final

from rosterd.model import RunningServer, ServerKey


@dataclass(frozen=True, slots=True, kw_only=True)
class ReloadFacts:
    members: Container[ServerKey] = ()
    """The members' servers. All others are static."""
    polled: Mapping[str, Mapping[str, RunningServer]] = field(default_factory=dict)
    """HAProxy's servers at the last poll. A member's maintenance that is newer is kept."""
    starting_down: Collection[ServerKey] = ()
    """The new servers that need `rise` checks."""
    from_files: bool = False
    """Drop what was set on the socket, as the table in `state` says."""
    is_edit: bool = False
    """The settings or the template differ. Otherwise a line comes or goes with the members, and we drain it."""
    warm: Container[ServerKey] | None = None
    """Only in a follow-up reload, which looks no name up: the servers whose `slowstart` it ends."""


NO_FACTS: Final = ReloadFacts()
"""Those of a reload without members, and without an edit."""
