"""The shell scripts of `--copy-data`, which run in a container of rosterd's own image.

A script that receives calls `unpack` to fill a hidden folder, and then moves the data into place.
"""

from collections.abc import Sequence
from typing import Final

from docker.errors import APIError

from rosterd_ctl.project.sources import SEEDED_AT
from rosterd_ctl.remote.engine import WITHOUT_PROXY, ignore_failure
from rosterd_ctl.remote.hosts import Host

DATA: Final = "/store/data"
PARENT: Final = "/parent"
WHOLE: Final = "whole"

_FUNCTIONS: Final = r"""
set -euo pipefail
stage=.rosterctl-copy
archive() { tar --numeric-owner --warning=no-file-ignored --warning=no-timestamp --exclude="data/$stage" "$@"; }
exactly() { archive --format=posix --acls --xattrs --xattrs-include='user.*' --preserve-permissions "$@"; }
digest() { archive --format=gnu --sort=name --mtime=@0 -C "$1" -c data | sha256sum | cut -d' ' -f1; }
unpack() {
  trap 'rm -rf "$stage"' EXIT
  mkdir -m 700 "$stage"
  exactly -C "$stage" -xz
  found=$(digest "$stage")
  [ "$found" = "$1" ] || { echo 'the copy differs from the original' >&2; exit 1; }
  sync -f .
}
"""
_CONTENT_OF: Final = rf"""
content_of() {{
  if [ -d "$1" ]; then find "$1" -path "$1/$stage" -prune -o ! -type d -print -quit
  elif [ -s "$1" ]; then stat -c %Y "$1" | sed '/^{SEEDED_AT}$/d'
  fi
}}
"""
"""It prints nothing for a path that has only folders, an empty file, or a seeded file that no app has written."""
DESCRIBE: Final = rf"""
if [ -d {DATA} ]; then kind=folder; else kind=file; fi
content=$(content_of {DATA})
found=$(digest /store) || [ $? = 1 ]  # tar's code for a file that has changed meanwhile, as in a dry run
echo "$kind $found ${{#content}} $(du -sk {DATA} | cut -f1)"
"""
FIRST_FILE: Final = f'[ -d "{DATA}/$stage" ] || content_of {DATA}; echo'
SEND: Final = "exactly --sparse -C /store -c data | gzip -1"
RECEIVE_FOLDER: Final = rf"""
cd {DATA}
rm -rf "$stage"
find . -mindepth 1 -type d -empty -delete
unpack "$1"
exactly --no-recursion -C "$stage" -cf /tmp/folder.tar data
find "$stage/data" -mindepth 1 -maxdepth 1 -exec mv -t . {{}} +
rm -r "$stage"
exactly -C /store -xf /tmp/folder.tar
sync -f .
echo {WHOLE}
"""
RECEIVE_FILE: Final = rf"""
cd {PARENT}
rm -rf "$stage"
unpack "$1"
mv -T "$stage/data" "$2"
sync -f .
echo {WHOLE}
"""


def command(host: Host, options: Sequence[str], script: str, *arguments: str) -> list[str]:
    """Return the command that runs a script as root. It has no log, which would get a further copy of the data."""
    isolation = ["--network=none", "--user=0", "--userns=host", "--security-opt=label=disable", *WITHOUT_PROXY]
    docker = ["docker", "run", "--rm", "--log-driver=none", "--no-healthcheck", "--sig-proxy=false", *isolation]
    return [
        *docker,
        *options,
        "--entrypoint=bash",
        host.image,
        "-c",
        _FUNCTIONS + _CONTENT_OF + script,
        "copy",
        *arguments,
    ]


def receiver_of(project: str) -> str:
    """Return the name of the container that writes a copy. So only one runs at a time."""
    return f"rosterd-copy-{project}"


def remove_receiver(host: Host, project: str) -> None:
    """End the copy that a run has left behind."""
    with ignore_failure("it has usually removed itself", APIError):
        host.engine.api.remove_container(receiver_of(project), force=True)
