"""Copies the files of a stopped container into new storage on its host.

The app is down meanwhile, so the files do not pass through this machine: a container of rosterd's own image asks the
engine for them. It moves them into place only once it has them all, and only if the storage is still empty.
"""

from __future__ import annotations

import posixpath
from typing import Final

from rosterd_ctl.console import print_message, waiting
from rosterd_ctl.errors import CtlError
from rosterd_ctl.jobs import run
from rosterd_ctl.planning.late_copies import LateCopy
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.journals import open_journal
from rosterd_ctl.remote.ssh import ENGINE_SOCKET
from rosterd_ctl.transfer import copy_scripts as scripts

FETCH: Final = """python -c '
import sys, docker
chunks, _ = docker.APIClient(timeout=None).get_archive(*sys.argv[1:])
sys.stdout.buffer.writelines(chunks)
' "$container" "$path" """
"""It fails if the engine's response is cut. The program is given here, so that an older host's image runs it too."""

_UNPACK: Final = rf"""
container=$1 destination=$2 path=$3 exclusions=("${{@:4}}")
require_empty() {{
  content=$(content_of "$destination")
  [ -z "$content" ] || {{ echo 'it is not empty, and is not overwritten' >&2; exit 1; }}
}}
unpack() {{
  trap 'rm -rf "$stage"' EXIT
  mkdir -m 700 "$stage" "$stage/archive"
  {FETCH}| exactly --anchored --no-wildcards "${{exclusions[@]}}" -C "$stage/archive" -x
  mv -T "$stage/archive/${{path##*/}}" "$stage/data"
  sync -f .
  require_empty
  # Where a file is to be mounted and is missing, a folder has been created.
  if [ ! -d "$stage/data" ] && [ -d "$destination" ]; then rmdir "$destination"; fi
}}
require_empty
"""


def copy_from_container(host: Host, project: str, copy: LateCopy) -> None:
    """Give the destination what the stopped container has. Nothing is overwritten. Raises CtlError."""
    if copy.is_file and (journal := open_journal(host, copy.container, copy.target)):
        raise CtlError(f"{copy.target} alone would lack the writes in {journal}: mount a folder for both")
    activity = f"{copy.service}: copying {copy}"
    print_message(activity)
    scripts.remove_receiver(host, project)
    try:
        with waiting(activity):
            done = run(_command(host, project, copy), host.engine.environ)
    finally:
        scripts.remove_receiver(host, project)  # after Ctrl-C it would go on, and keep the old container from starting
    if done.stdout.strip() != scripts.WHOLE:
        cause = "; ".join(done.stderr.strip().splitlines()[-2:]) or "it was cut"
        raise CtlError(f"the copy of {copy} has failed: {cause}")


def _command(host: Host, project: str, copy: LateCopy) -> list[str]:
    if copy.is_file:
        folder, name = posixpath.split(copy.destination.name)
        mount, destination, receive = f"{folder}:{scripts.PARENT}", f"{scripts.PARENT}/{name}", scripts.RECEIVE_FILE
    else:
        mount, destination, receive = f"{copy.destination.name}:{scripts.DATA}", scripts.DATA, scripts.RECEIVE_FOLDER
    top = posixpath.dirname(copy.target)
    exclusions = [f"--exclude={posixpath.relpath(inner, top)}" for inner in copy.inner_mounts]
    options = [
        f"--name={scripts.receiver_of(project)}",
        f"--volume={mount}",
        f"--volume={ENGINE_SOCKET}:{ENGINE_SOCKET}",
    ]
    return scripts.command(host, options, _UNPACK + receive, copy.container.id, destination, copy.target, *exclusions)
