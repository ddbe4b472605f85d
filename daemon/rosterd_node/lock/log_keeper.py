"""Keeps the end of a container's log in the project's folder, when the container is about to be removed.

The engine goes on sending a log that it has opened, also once the container is gone. So a removal waits only for
the opening, and the lines are read beside the release.

This is part of the guard. On a host of 0.5.0, rosterctl runs this file's text beside the guard, so it imports
nothing of rosterd.
"""

from __future__ import annotations

import contextlib
import gzip
import io
import json
import shutil
import sys
import threading
import time
from collections import deque
from dataclasses import asdict, dataclass, fields
from pathlib import Path
from typing import TYPE_CHECKING, Any

import docker
from urllib3.exceptions import HTTPError

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

FOLDER = "logs"
INDEX = "index.json"

MAX_LINES = 50_000
MAX_BYTES = 8_000_000
MAX_LOGS = 500
MAX_TOTAL_BYTES = 50_000_000
"""Compressed, for one project on one host."""
MIN_FREE_BYTES = 100_000_000
"""The last room on a disk is for the history and the data."""
MIN_AGE_S = 7 * 24 * 3600
"""A day with many releases must not push yesterday's logs out."""

OPEN_WITHIN_S = 0.5
FINISH_WITHIN_S = 6.0
"""Less than the time for which the next run waits for the lock."""
_FRAME_HEADER = 8


@dataclass(frozen=True, slots=True)
class KeptLog:
    """`release` has created the container, and `last_release` is the last one that it was part of."""

    id: str
    name: str
    service: str
    release: int | None
    last_release: int
    removed_at: float
    size: int
    is_cut: bool

    @property
    def file(self) -> str:
        return f"{self.id}.log.gz"


def logs_in(index: bytes) -> list[KeptLog]:
    """The oldest is first. A damaged index has none."""
    names = [field.name for field in fields(KeptLog)]
    try:
        return [KeptLog(*(entry[name] for name in names)) for entry in json.loads(index)["logs"]]
    except (ValueError, LookupError, TypeError):
        return []


def worth_keeping(logs: Sequence[KeptLog], oldest_release: int, now: float) -> list[KeptLog]:
    """`oldest_release` is the first to which a rollback can return."""
    kept = [log for log in logs if log.last_release >= oldest_release or now < log.removed_at + MIN_AGE_S]
    while len(kept) > MAX_LOGS or sum(log.size for log in kept) > MAX_TOTAL_BYTES:
        del kept[0]
    return kept


def end_of(lines: Iterable[bytes]) -> tuple[bytes, bool]:
    """Return the last lines that fit, and whether there were more."""
    end, size, is_cut = deque[bytes](), 0, False
    for line in lines:
        end.append(line)
        size += len(line)
        while size > MAX_BYTES or len(end) > MAX_LINES:
            size -= len(end.popleft())
            is_cut = True
    return b"".join(end), is_cut


class LogKeeper:
    """No failure reaches the caller. `rosterctl logs` says which logs are missing."""

    def __init__(self, api: docker.APIClient, history: Path) -> None:
        self._api, self._history, self._folder = api, history, history.with_name(FOLDER)
        self._readers: list[threading.Thread] = []
        self._storing = threading.Lock()

    def keep(self, container: str) -> None:
        """Return as soon as the stopped container may be removed."""

        def read() -> None:
            with contextlib.suppress(OSError, HTTPError, ValueError, LookupError):
                self._copy(container, may_go)
            may_go.set()

        may_go, reader = threading.Event(), threading.Thread(target=read, daemon=True)
        reader.start()
        if may_go.wait(OPEN_WITHIN_S):  # a log driver that hangs is not waited for again
            self._readers.append(reader)

    def finish(self) -> None:
        give_up_at = time.monotonic() + FINISH_WITHIN_S
        for reader in self._readers:
            reader.join(max(0, give_up_at - time.monotonic()))

    def _copy(self, container: str, may_go: threading.Event) -> None:
        inspected = self._api.inspect_container(container)
        if inspected["State"]["Status"] == "created":
            return
        history = self._history.read_bytes()
        with self._opened(container) as stream:
            may_go.set()
            text, is_cut = end_of(_lines_of(stream, has_terminal=inspected["Config"].get("Tty", False)))
        content, releases = gzip.compress(text, compresslevel=1), json.loads(history)["releases"]
        labels = inspected["Config"]["Labels"]
        release = int(labels.get("org.rosterd.release", 0)) or None
        log = KeptLog(
            id=inspected["Id"],
            name=inspected["Name"].removeprefix("/"),
            service=labels["com.docker.compose.service"],
            release=release,
            last_release=_last_release(release, releases[-1]),
            removed_at=time.time(),
            size=len(content),
            is_cut=is_cut,
        )
        with self._storing:
            self._store(log, content, min((entry["number"] for entry in releases if entry["project"]), default=0))

    @contextlib.contextmanager
    def _opened(self, container: str) -> Iterator[io.BufferedIOBase]:
        """The SDK would read the log of a container with a terminal byte by byte."""
        url = f"{self._api.base_url}/v{self._api.api_version}/containers/{container}/logs"
        params = {"stdout": 1, "stderr": 1, "timestamps": 1, "tail": MAX_LINES + 1}
        with self._api.get(url, params=params, stream=True) as response:
            response.raise_for_status()
            response.raw.auto_close = False
            yield io.BufferedReader(response.raw)

    def _store(self, new: KeptLog, content: bytes, oldest_release: int) -> None:
        self._folder.mkdir(mode=0o700, exist_ok=True)
        index = self._folder / INDEX
        logs = logs_in(index.read_bytes()) if index.exists() else []
        if shutil.disk_usage(self._folder).free >= MIN_FREE_BYTES + new.size:
            _write(self._folder / new.file, content)
            logs = [*(log for log in logs if log.id != new.id), new]
        logs = worth_keeping(logs, oldest_release, new.removed_at)
        for file in set(self._folder.iterdir()) - {index, *(self._folder / log.file for log in logs)}:
            file.unlink()
        _write(index, json.dumps({"logs": [asdict(log) for log in logs]}).encode())


def _lines_of(stream: io.BufferedIOBase, *, has_terminal: bool) -> Iterator[bytes]:
    """Without a terminal, the engine sends each line as a frame, whose header ends with the length."""
    if has_terminal:
        while line := stream.readline(MAX_BYTES):
            yield line
    else:
        while header := stream.read(_FRAME_HEADER):
            yield stream.read(int.from_bytes(header[4:]))


def _last_release(created_by: int | None, newest: dict[str, Any]) -> int:
    number: int = newest["number"]
    is_replaced_by_it = newest["outcome"] in ("unfinished", "finishing") and created_by != number
    return number - 1 if is_replaced_by_it else number


def _write(file: Path, content: bytes) -> None:
    """A log is not worth a wait for the disk."""
    draft = file.with_suffix(".new")
    draft.touch(mode=0o600)
    draft.write_bytes(content)
    draft.replace(file)


def main() -> None:
    """Answer each container's id with a line, until an empty line comes."""
    keeper = LogKeeper(docker.from_env().api, Path(sys.argv[1]))
    while container := sys.stdin.readline().strip():
        keeper.keep(container)
        sys.stdout.write("\n")
        sys.stdout.flush()
    keeper.finish()


if __name__ == "__main__":
    main()
