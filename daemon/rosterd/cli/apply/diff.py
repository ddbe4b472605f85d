"""The changed lines of a file. `diff` finds them: `difflib` takes 15 s for a list of a million."""

import os
import subprocess
import tempfile
from pathlib import Path
from typing import Final

from rosterd.cli.apply.edit import Change

WITHIN_S: Final = 10.0


def diff_of(change: Change, folder: Path) -> list[str]:
    """Return the lines of a unified diff. It shows no content that is private, before or after the edit."""
    path = os.fspath(folder / change.name)
    old, new = change.old_file, change.new
    if new is None:
        return [f"{path} is deleted"]
    if new.is_private or (old and old.is_private):
        return [f"{path} is private, and changes"]
    contents = (old.content if old else b"", new.content)
    if any(b"\0" in each for each in contents):
        return [f"{path} is binary, and changes"]
    try:
        return _unified(*contents, path) or [f"{path} is added, and empty"]
    except subprocess.TimeoutExpired:
        return [f"{path} changes too much for a diff"]
    except OSError as error:
        return [f"{path} changes, and the program diff does not run: {error.strerror}"]


def _unified(old: bytes, new: bytes, label: str) -> list[str]:
    with tempfile.TemporaryFile() as file:
        file.write(old)
        file.flush()
        command = ["diff", "-u", "-L", label, "-L", label, f"/dev/fd/{file.fileno()}", "-"]
        done = subprocess.run(  # noqa: S603  a program of this machine, by name
            command, input=new, stdout=subprocess.PIPE, pass_fds=[file.fileno()], timeout=WITHIN_S, check=False
        )
    return done.stdout.decode(errors="replace").splitlines()
