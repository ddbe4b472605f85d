"""The commands that a balancer carries out."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from rosterd_ctl.commands.needs import Connects, Needs, Reads
from rosterd_ctl.commands.passthrough import calls, recordings
from rosterd_ctl.commands.session import Session


def needs_of(_name: str) -> Needs:
    """Return the declaration of one of these commands. With --on, it asks that balancer and no other."""
    return Needs(reads=Reads.TARGETS, connects=Connects.ANY, on_replaces_all_hosts=True, accepts_empty_name=True)


def run_on_balancer(session: Session, name: str, arguments: Sequence[str], save: Path | None) -> int:
    """Run a command of `rosterd`, and return its exit code. `save` is the file of `record --save`."""
    if name == "record":
        return recordings.record(session.balancer, arguments, save)
    if name == "replay":
        return recordings.replay(session.balancer, arguments)
    return calls.attached(session.balancer, [name, *arguments])
