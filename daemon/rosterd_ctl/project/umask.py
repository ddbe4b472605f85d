"""Tells the files that only a umask has closed from those that are meant to be private.

Git stores no readers, so a clone under `umask 027` has the whole site closed, and its Compose file too.
"""

import os
import re
from functools import cached_property
from pathlib import Path
from typing import Final

from rosterd_ctl.errors import Refused
from rosterd_ctl.jobs import run_process

_READERS: Final = 0o044
_OPEN_FILTERS: Final = (b"unspecified", b"unset", b"lfs")
"""Any other filter may decrypt a secret, as that of git-crypt does."""
_KEY_SUFFIXES: Final = (".key", ".p12", ".pfx", ".jks", ".ppk")
_PRIVATE_KEY: Final = re.compile(
    rb"PRIVATE KEY( BLOCK)?-----(\s|\\[rn]){1,80}([\w-]+: [^\n]{1,200}\s{1,80}){0,5}[A-Za-z0-9+/]{40}"
)
"""It needs the key's first line, since a library's code has the marker too."""


class Umask:
    """The umask of the checkout that has this Compose file."""

    def __init__(self, compose_file: Path) -> None:
        self._folder = compose_file.parent
        self._readers = compose_file.stat().st_mode & _READERS

    def mode_without(self, path: Path, content: bytes = b"") -> int:
        """Return the mode of a file or a folder as git would have made it, unless it is meant to be private."""
        mode = path.stat().st_mode & 0o777
        is_like_compose_file = not mode & 0o004 and mode & _READERS == self._readers
        if not is_like_compose_file or not mode & 0o200 or path.resolve() not in self._tracked:
            return mode
        if path.suffix in _KEY_SUFFIXES or _PRIVATE_KEY.search(content):
            return mode
        return mode | (0o055 if mode & 0o100 else _READERS)

    @cached_property
    def _tracked(self) -> set[Path]:
        """The files that git checks out as it has stored them, and the folders of all tracked files."""
        places = os.fsdecode(_git(self._folder, "rev-parse", "--show-toplevel", "--absolute-git-dir")).splitlines()
        if len(places) != 2:
            return set()
        top, repository = map(Path, places)
        # A clone makes the first, and each pull the second. If both are open, a person has closed the Compose file.
        if all(path.stat().st_mode & 0o004 for path in (repository, repository / "index") if path.exists()):
            return set()
        names = _git(top, "ls-files", "-z", "--recurse-submodules")
        fields = _git(top, "check-attr", "-z", "--stdin", "filter", names=names).split(b"\0")
        filters = {Path(os.fsdecode(name)): value for name, value in zip(fields[::3], fields[2::3], strict=False)}
        folders = {folder for parent in {file.parent for file in filters} for folder in (parent, *parent.parents)}
        plain = {file for file, value in filters.items() if value in _OPEN_FILTERS}
        return {top / path for path in plain | folders}


def _git(folder: Path, *arguments: str, names: bytes = b"") -> bytes:
    """Return git's output; none outside a repository, or on a machine without git."""
    try:
        return bytes(run_process(["git", *arguments], input=names, cwd=folder, capture_output=True).stdout)
    except Refused:
        return b""
