"""Takes and restores snapshots for the warden, in a container of their own.

Only that container has the site's mounts, and the right to give files to their owners. `Copier` runs in the warden and
starts it. `main` runs inside it, with a request as its argument.
"""

from __future__ import annotations

import contextlib
import json
import socket
import sys
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any

from docker.types import LogConfig

from rosterd_node.lock import journals, protocol, retention
from rosterd_node.lock.snapshots import FOLDER, OF_FAILED_RELEASE, Label, Store, flush

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from docker import APIClient

MODULE = "rosterd_node.lock.copier"
"""The copier has the warden's own image, so both are always of one release."""
INBOX = Path("/run")
"""Where the copier's container gets a journal."""


class HalfRestored(Exception):
    """A restore cannot be finished now, so no container may start on the data."""


class Copier:
    def __init__(self, api: APIClient, project_folder: Path) -> None:
        self._api = api
        self._folder = project_folder / FOLDER
        self._container_name = f"rosterd-copier-{project_folder.name}"
        self._store = Store(self._folder, {})
        self._history = project_folder / protocol.HISTORY
        self._taken: list[Label] = []

    def execute(self, request: protocol.SnapshotRequest) -> protocol.SnapshotResult:
        """Carry out a request. Even with an error, the live data is whole afterwards. Raises HalfRestored."""
        self._folder.mkdir(exist_ok=True)
        match request:
            case protocol.ListSnapshots():
                error = ""
            case protocol.UnknownAction(action):
                error = f"this host cannot {action} a snapshot: run `rosterctl setup`"
            case protocol.TakeSnapshot(label=label):
                self._taken.append(label)
                error = self._settle_journals(request) or self._run(request)
            # The journal that an undo finds is that of the old version, and so belongs to the snapshot.
            case protocol.RestoreSnapshot(label=label) if label.reason != OF_FAILED_RELEASE:
                error = self._settle_journals(request) or self._run(request)
            case _:
                error = self._run(request)
        if self.finish_restore():
            error = ""  # the restore has succeeded at the second attempt
        return protocol.SnapshotResult(error, self._store.copies())

    def finish_restore(self) -> bool:
        """Finish a restore that was cut short, and return whether there was one. Raises HalfRestored."""
        if not self._folder.exists():
            return False
        for earlier in self._api.containers(all=True, filters={"name": f"^/?{self._container_name}$"}):
            self._api.remove_container(earlier["Id"], force=True)
        copy = self._store.unfinished()
        if copy is None:
            return False
        if error := self._run(protocol.FinishRestore(copy.sources)):
            raise HalfRestored(f"{copy.site} stays stopped until snapshot {copy.number} is restored in full: {error}")
        return True

    def prune(self) -> None:
        """Delete what this run's snapshots outdate, now that the history says whether their release was kept."""
        for label in self._taken:
            with contextlib.suppress(OSError):  # the next snapshot deletes what is left
                self._store.prune(label, self._spared(label.site))

    def _spared(self, site: str) -> list[int]:
        return retention.spared(self._store.copies(), site, self._store.taken_by(), self._outcomes())

    def _outcomes(self) -> retention.Outcomes:
        if not self._history.exists():
            return retention.Outcomes()
        return retention.parse_outcomes(self._history.read_bytes())

    def _settle_journals(self, request: protocol.TakeSnapshot | protocol.RestoreSnapshot) -> str:
        """Bring what SQLite has left in containers into the data. Return the error, which is empty after a success."""
        is_restore = _replaces_live_data(request)
        try:
            self._require_unused(request.sources, allows_readers=not is_restore)
            has_emptied = journals.merge_latest(self._api, request.sources, self._merge_journal)
            if is_restore:
                has_emptied |= journals.discard_all(self._api, request.sources)
            if has_emptied:
                flush(Path("/"))  # the disk that has all containers' files
        except OSError as failure:
            return str(failure)
        return ""

    def _merge_journal(self, journal: journals.Journal) -> bool:
        """Return whether the journal has fitted its database. Raises OSError."""
        request = protocol.MergeJournal([journal.user.source], journal.path.name, journal.user.stopped_at)
        error = self._run(request, journal.archive)
        if error and error != journals.MISFIT:
            raise OSError(error)
        return not error

    def _run(self, request: protocol.CopierRequest, inbox: IO[bytes] | None = None) -> str:
        """Run the copier's container to its end. Return its error, which is empty after a success.

        `inbox` is a tar file that the container gets first.
        """
        try:
            if not isinstance(request, protocol.MeasureSnapshot):
                self._require_unused(request.sources, allows_readers=not _replaces_live_data(request))
            container = self._create(request)
            if inbox:
                self._api.put_archive(container, str(INBOX), inbox)
            self._api.start(container)
            error = self._wait_for(container)
        except OSError as failure:
            return str(failure)
        with contextlib.suppress(OSError):  # it may have been pruned
            self._api.remove_container(container)
        return error

    def _wait_for(self, container: str) -> str:
        exit_code = self._api.wait(container, timeout=None)["StatusCode"]
        if exit_code == 0:
            return ""
        last_line: str = self._api.logs(container, tail=1).decode(errors="replace").strip()
        return last_line or f"copying has ended with code {exit_code}"

    def _require_unused(self, sources: Sequence[str], *, allows_readers: bool) -> None:
        """Raise OSError if a running container has mounted one of the sources, or a part of one."""
        for container in self._api.containers(all=False):
            for mount in container["Mounts"] or ():
                mounted = Path(mount.get("Name") or mount["Source"])
                has_data = any(mounted.is_relative_to(source) for source in sources)
                is_allowed = allows_readers and not mount["RW"]
                if has_data and not is_allowed:
                    name = container["Names"][0].lstrip("/")
                    raise OSError(f"{name} runs on {mounted}: stop that container")

    def _create(self, request: protocol.CopierRequest) -> str:
        is_writing = _replaces_live_data(request) or isinstance(request, protocol.MergeJournal)
        mode = "rw" if is_writing else "ro"
        binds = [f"{source}:{path}:{mode}" for source, path in _mount_points(request.sources).items()]
        config = self._api.create_host_config(
            binds=[f"{self._folder}:/{FOLDER}", *binds],
            network_mode="none",
            userns_mode="host",
            security_opt=["label=disable"],
            log_config=LogConfig(type="json-file"),
        )
        image = self._api.inspect_container(socket.gethostname())["Image"]
        entrypoint = ["python", "-m", MODULE, json.dumps(self._message_for(request))]
        created = self._api.create_container(
            image, name=self._container_name, entrypoint=entrypoint, host_config=config
        )
        return str(created["Id"])

    def _message_for(self, request: protocol.CopierRequest) -> dict[str, object]:
        """Return the request, with what the copier has to know of the history."""
        message = protocol.snapshot_request_fields(request)
        if isinstance(request, protocol.TakeSnapshot):
            message |= {"taken_by": self._outcomes().newest, "spared": self._spared(request.label.site)}
        return message


def _replaces_live_data(request: protocol.CopierRequest) -> bool:
    return isinstance(request, protocol.RestoreSnapshot | protocol.FinishRestore)


def _mount_points(sources: Sequence[str]) -> dict[str, Path]:
    """Return where each volume or path is mounted in the copier's container."""
    return {source: Path(f"/live/{index}") for index, source in enumerate(sources)}


# --- inside the copier's container -------------------------------------------------------------------------------


def carry_out(message: dict[str, Any], folder: Path, live: Mapping[str, Path]) -> None:
    """Carry out a request on the snapshots in `folder`. `live` says where each source is mounted. Raises OSError."""
    _refuse_inner_mounts(live)
    store = Store(folder, live)
    match protocol.parse_snapshot_request(message):
        case protocol.MeasureSmallSnapshot(max_bytes=max_bytes):
            store.require_small(max_bytes)
            store.require_room()
        case protocol.MeasureSnapshot():
            store.require_room()
        case protocol.TakeSnapshot(label=label):
            store.take(label, message.get("taken_by"), message.get("spared", ()))
        case protocol.RestoreSnapshot(number=number, label=label):
            store.restore(number, label)
        case protocol.FinishRestore():
            store.finish()
        case protocol.MergeJournal(sources=[source], name=name, stopped_at=stopped_at):
            journals.merge(INBOX / name, live[source], stopped_at)
        case other:
            raise OSError(f"the copier cannot {other.action} a snapshot")


def _refuse_inner_mounts(live: Mapping[str, Path]) -> None:
    """Raise OSError if a source has a mount point within it.

    A restore would empty the other file system, and could never delete its mount point.
    """
    mounts = Path("/proc/mounts").read_text(errors="replace").splitlines()
    points = [Path(line.split()[1]) for line in mounts]
    for source, path in live.items():
        if any(path in point.parents for point in points):
            raise OSError(f"another file system is mounted within {source}: mount that elsewhere")


def main() -> None:
    message = json.loads(sys.argv[1])
    try:
        carry_out(message, Path("/", FOLDER), _mount_points(message["sources"]))
    except OSError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
