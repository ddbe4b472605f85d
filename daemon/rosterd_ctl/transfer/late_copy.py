"""Copies the files of a stopped container into new storage on its host.

The app is down meanwhile, so the files do not pass through this machine: a container of rosterd's own image asks the
engine for them. It moves them into place only once it has them all, and only if the storage is still empty.
"""

import contextlib
import posixpath
import threading
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import PurePosixPath
from typing import Final

from requests import HTTPError

from rosterd_ctl.console import print_message, waiting
from rosterd_ctl.errors import CtlError
from rosterd_ctl.jobs import run
from rosterd_ctl.planning.late_copies import LateCopy
from rosterd_ctl.remote.container_files import read_changes
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.journals import WAL_REMEDY, open_journal
from rosterd_ctl.remote.ssh import ENGINE_SOCKET
from rosterd_ctl.remote.storage import read_entry
from rosterd_ctl.transfer import copy_scripts as scripts
from rosterd_ctl.waiting import POLL_S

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

_DISCARD: Final = 'cd "$1"; [ -e "$stage/data" ] || rm -rf "$stage"'
"""Once the data is being moved into place, the stage stays as the mark of a cut copy."""


def confirmed(host: Host, copy: LateCopy) -> LateCopy | None:
    """Return the copy as the stopped container needs it, or None if that has written nothing there."""
    if copy.example:
        return copy
    container = copy.container
    target = PurePosixPath(copy.target)
    with ignore_failure("some engines read no file of a container that has their socket", HTTPError):
        entry = read_entry(host.engine, container.id, copy.target)
        if entry is None or entry.is_empty_folder:  # a diff would hold the requests for seconds
            return None
        if not entry.is_folder:
            copy = replace(copy, example=copy.target)
    if any(map(target.is_relative_to, container.mounts)):  # a diff leaves out what lies in an outer volume
        return copy
    for path in map(PurePosixPath, read_changes(host.engine, container.id).leaves):
        is_content = path == target if copy.is_file else target in path.parents
        if is_content and not any(map(path.is_relative_to, copy.inner_mounts)):
            return copy
    return None


def fill_from_images(host: Host, copy: LateCopy) -> None:
    """Have Docker fill a volume that needs no copy, as it would have done for the new containers."""
    api = host.engine.api
    for image, folder in copy.image_folders:
        config = api.create_host_config(binds=[f"{copy.destination.name}:{folder}"], network_mode="none")
        api.remove_container(api.create_container(image, entrypoint=["true"], host_config=config)["Id"], v=True)


def copy_from_container(host: Host, project: str, copy: LateCopy, is_cancelled: Callable[[], bool]) -> None:
    """Give the destination what the stopped container has. Nothing is overwritten. Raises CtlError."""
    if copy.is_file and copy.destination.is_volume:
        raise CtlError(f"a volume cannot take the place of the file {copy.target}: mount a path there")
    if copy.is_file and (journal := open_journal(host, copy.container, copy.target)):
        raise CtlError(f"{copy.target} alone would lack the writes in {journal}: {WAL_REMEDY}")
    activity = f"{copy.service}: copying {copy}"
    print_message(activity)
    scripts.remove_receiver(host, project)
    is_whole = False
    try:
        with waiting(activity), _ending_receiver_if(is_cancelled, host, project):
            done = run(_command(host, project, copy), host.engine.environ)
        is_whole = done.stdout.strip() == scripts.WHOLE
    finally:
        scripts.remove_receiver(host, project)  # after Ctrl-C it would go on, and keep the old container from starting
        if not is_whole:
            _discard_partial_copy(host, project, copy)
    if not is_whole and is_cancelled():
        raise CtlError(f"the copy of {copy} is cancelled")
    if not is_whole:
        cause = "; ".join(done.stderr.strip().splitlines()[-2:]) or "it was cut"
        raise CtlError(f"the copy of {copy} has failed: {cause}")


@contextlib.contextmanager
def _ending_receiver_if(is_cancelled: Callable[[], bool], host: Host, project: str) -> Iterator[None]:
    """End the block's copy once the release is cancelled. A site copies in a thread, which no signal reaches."""
    has_ended = threading.Event()

    def watch() -> None:
        while not has_ended.wait(POLL_S):
            if is_cancelled():
                with ignore_failure("it is tried again"):
                    scripts.remove_receiver(host, project)

    watcher = threading.Thread(target=watch, daemon=True)
    watcher.start()
    try:
        yield
    finally:
        has_ended.set()
        watcher.join()


def _discard_partial_copy(host: Host, project: str, copy: LateCopy) -> None:
    """Free the disk in the background, so that the old container need not wait. The next copy would do it too."""
    source, folder = _mount_of(copy)
    options = ["--detach", f"--name={scripts.receiver_of(project)}", f"--volume={source}:{folder}"]
    run(scripts.command(host, options, _DISCARD, folder), host.engine.environ)


def _mount_of(copy: LateCopy) -> tuple[str, str]:
    """Return the storage that the receiver mounts, and its folder there."""
    if copy.is_file:
        return posixpath.dirname(copy.destination.name), scripts.PARENT
    return copy.destination.name, scripts.DATA


def _command(host: Host, project: str, copy: LateCopy) -> list[str]:
    source, folder = _mount_of(copy)
    if copy.is_file:
        destination = f"{folder}/{posixpath.basename(copy.destination.name)}"
        receive = scripts.RECEIVE_FILE
    else:
        destination = folder
        receive = scripts.RECEIVE_FOLDER
    top = posixpath.dirname(copy.target)
    exclusions = [f"--exclude={posixpath.relpath(inner, top)}" for inner in copy.inner_mounts]
    options = [
        f"--name={scripts.receiver_of(project)}",
        f"--volume={source}:{folder}",
        f"--volume={ENGINE_SOCKET}:{ENGINE_SOCKET}",
    ]
    return scripts.command(host, options, _UNPACK + receive, copy.container.id, destination, copy.target, *exclusions)
