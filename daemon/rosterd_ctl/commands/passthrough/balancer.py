"""The commands that a balancer carries out."""

from collections.abc import Sequence
from pathlib import Path

from rosterd_ctl.commands.needs import RUN_ON_EACH_BALANCER
from rosterd_ctl.commands.passthrough import calls, each_balancer, recordings
from rosterd_ctl.commands.session import Session


def run_on_balancer(session: Session, name: str, arguments: Sequence[str], save: Path | None) -> int:
    """Run a command of `rosterd`, and return its exit code. `save` is the file of `record --save`."""
    if name == "record":
        return recordings.record(session.balancer, arguments, save)
    if name in RUN_ON_EACH_BALANCER:
        return each_balancer.run(session, [name, *arguments])
    if name == "replay":
        return recordings.replay(session.balancer, arguments)
    return calls.attached(session.balancer, [name, *arguments])
