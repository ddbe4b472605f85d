"""`rosterctl record` and `replay`, with a file on this machine."""

import os
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from rosterd_ctl.commands.passthrough import calls
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.remote.hosts import BALANCER, Host

_PRIVATE: Final = 0o600


def record(balancer: Host, arguments: Sequence[str], file: Path | None) -> int:
    """Save a recording, here if `file` is given. A failure on the balancer leaves an earlier file as it is."""
    if file is None:
        exit_code = calls.attached(balancer, ["record", *arguments])
        if "-" not in arguments:
            print_message(
                "note: FILE is in the balancer's container; "
                f"for this machine, {rosterctl('record', '--save', 'recording.jsonl')}"
            )
        return exit_code
    done = calls.captured(balancer, ["record", "-", *arguments])
    sys.stderr.write(done.stderr)
    if done.returncode == 0:
        _write_privately(file, done.stdout)
        print_message(f"done: saved the decisions of {balancer.name}; {rosterctl('replay', str(file))} repeats them")
    return done.returncode


def replay(balancer: Host, arguments: Sequence[str]) -> int:
    """Replay a file of this machine, unless the container has one of that name, which FILE has always meant."""
    for place, word in enumerate(arguments):
        if not word.startswith("-") and _is_only_here(balancer, word):
            with Path(word).open("rb") as file:
                return calls.fed(balancer, ["replay", *arguments[:place], "-", *arguments[place + 1 :]], file)
    return calls.attached(balancer, ["replay", *arguments])


def _is_only_here(balancer: Host, name: str) -> bool:
    if not os.path.isfile(name):  # noqa: PTH113  Path raises for a folder that this user cannot read
        return False
    is_missing, _, _ = balancer.engine.execute(BALANCER, ["test", "-e", name])
    if not is_missing:
        print_message(
            f"note: this is the balancer's {name}; for this machine's, run `rosterctl replay - <{shlex.quote(name)}`"
        )
    return bool(is_missing)


def _write_privately(path: Path, text: str) -> None:
    try:
        with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, _PRIVATE), "wb") as file:
            if path.is_file():  # an earlier file has kept its mode, and a device has to
                os.fchmod(file.fileno(), _PRIVATE)
            file.write(text.encode())
    except OSError as error:
        raise CtlError(f"{path} cannot be written ({error.strerror}): give --save another file") from None
