"""The commands that a balancer carries out."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

from rosterd_ctl.commands.needs import Connects, Needs, Option, Reads
from rosterd_ctl.commands.passthrough import calls, recordings, reload
from rosterd_ctl.commands.session import Session

_REACH_ALL_BALANCERS: Final = ("drain", "maint", "ready", "watch", "forget", "keys")
"""--on only chooses the balancer that passes these on."""


def needs_of(name: str) -> Needs:
    """Return the declaration of one of these commands. With --on, it asks that balancer and no other."""
    if name in _REACH_ALL_BALANCERS:
        acts_on, follows = "the whole cluster, for all projects and on all balancers", [Option.ENV_FILE]
    elif name == "reload":
        acts_on, follows = "whole balancers, with all their projects", [Option.ENV_FILE, Option.ON]
    else:
        acts_on, follows = "a whole balancer, with all its projects", [Option.ENV_FILE, Option.ON]
    return Needs(
        acts_on=acts_on,
        follows=follows,
        reads=Reads.TARGETS,
        connects=Connects.ANY,
        on_replaces_all_hosts=True,
        accepts_empty_name=True,
    )


def run_on_balancer(session: Session, name: str, arguments: Sequence[str], save: Path | None) -> int:
    """Run a command of `rosterd`, and return its exit code. `save` is the file of `record --save`."""
    if name == "record":
        return recordings.record(session.balancer, arguments, save)
    if name == "reload":
        return reload.on_each_balancer(session, arguments)
    if name == "replay":
        return recordings.replay(session.balancer, arguments)
    return calls.attached(session.balancer, [name, *arguments])
