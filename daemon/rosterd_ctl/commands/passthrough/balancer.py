"""The commands that a balancer carries out."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from rosterd_ctl.commands.passthrough import calls, recordings, reload
from rosterd_ctl.commands.session import Session


def run_on_balancer(session: Session, name: str, arguments: Sequence[str], save: Path | None) -> int:
    """Run a command of `rosterd`, and return its exit code. `save` is the file of `record --save`."""
    if name == "record":
        return recordings.record(session.balancer, arguments, save)
    if name == "reload":
        return reload.on_each_balancer(session, arguments)
    if name == "replay":
        return recordings.replay(session.balancer, arguments)
    return calls.attached(session.balancer, [name, *arguments])
