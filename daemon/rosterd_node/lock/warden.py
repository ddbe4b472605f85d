"""The warden: the program in the container that is a project's lock on a host. Its argument is the project's folder.

While rosterctl has the lock, the warden carries out its requests, which `protocol` describes. If rosterctl dies or
falls silent, or the host reboots, the warden starts the containers again that the release has stopped. Then it removes
its own container, which frees the lock.

While a snapshot is half restored, the warden responds to nothing, starts nothing, and keeps the lock.
"""

from __future__ import annotations

import json
import os
import queue
import shutil
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, TextIO

import docker

from rosterd_node.files import write_durably
from rosterd_node.lock import protocol
from rosterd_node.lock.copier import Copier, HalfRestored
from rosterd_node.lock.log_keeper import LogKeeper

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from rosterd_node.lock.swap import Swap

OPEN_SWAPS = Path("/swaps.json")
"""In the container's own file system, which outlasts a reboot and ends with the lock."""

REVERT_ATTEMPTS = 30
SILENCE_S = 60.0
"""How long the client may be silent. An image that is being sent can delay its pings."""
SILENCE_IN_SWAP_S = 12.0
"""The same while a swap is open. The old version has to be back before the requests that wait for it give up."""


class Warden:
    def __init__(self, api: docker.APIClient, folder: Path, swaps_file: Path) -> None:
        self._api = api
        self._folder = folder
        self._swaps_file = swaps_file
        self._copier = Copier(api, folder)
        self._log_keeper = LogKeeper(api, folder / protocol.HISTORY)

    def serve(self, source: Iterable[bytes], output: TextIO) -> None:
        """Carry out the client's requests until its input ends, it falls silent, or the disk fails."""

        def respond(response: protocol.Response) -> None:
            output.write(protocol.encode_response(response))
            output.flush()

        try:
            self._write_swaps([])
            self._folder.chmod(0o700)
            self._copier.finish_restore()  # somebody may have removed the warden that began one
            lines = _read_in_background(source)
            respond(protocol.Greeting(protocol.VERSION))
            respond(protocol.Done())
            while line := self._next_line(lines):
                for request in protocol.decode_requests(line):
                    if result := self._execute(request):
                        respond(result)
                respond(protocol.Done())
        except OSError as error:
            cause = error.strerror or error
            respond(protocol.Failure(f"cannot record the release ({cause}): check that host's disk"))

    def clean_up(self) -> None:
        """Make the data whole, and then revert the swaps that the client has left open. Raises HalfRestored."""
        self._copier.finish_restore()
        with ThreadPoolExecutor() as pool:
            for swap in self._open_swaps():
                pool.submit(self._revert, swap)
        self._copier.prune()
        self._log_keeper.finish()

    def _next_line(self, lines: queue.SimpleQueue[bytes]) -> bytes | None:
        """Wait for a whole line, and return None if the client is gone."""
        limit_s = SILENCE_IN_SWAP_S if self._open_swaps() else SILENCE_S
        try:
            line = lines.get(timeout=limit_s)
        except queue.Empty:
            return None
        return line if line.endswith(b"\n") else None

    def _execute(self, request: protocol.Request) -> protocol.SnapshotResult | None:
        match request:
            case protocol.Ping():
                pass
            case protocol.WriteRecords(history, ledger):
                self._write_records(history, ledger)
            case protocol.SetSwaps(swaps):
                self._write_swaps(swaps)
            case protocol.PruneShipped(kept_digests):
                self._prune_shipped(kept_digests)
            case protocol.KeepLog(container):
                self._log_keeper.keep(container, is_urgent=bool(self._open_swaps()))
            case _:
                return self._copier.execute(request)
        return None

    def _write_records(self, history: str | None, ledger: str | None) -> None:
        if ledger is not None:  # first, so that it knows every release of the history
            write_durably(self._folder / protocol.LEDGER, ledger)
        if history is not None:
            write_durably(self._folder / protocol.HISTORY, history)

    def _prune_shipped(self, kept_digests: Collection[str]) -> None:
        mounted: set[Path] = set()
        for container in self._api.containers(all=True):
            mounted.update(Path(mount["Source"]).parent for mount in container["Mounts"] or ())
        for folder in (self._folder / "shipped").glob("*"):
            if folder.name not in kept_digests and folder not in mounted:
                shutil.rmtree(folder)

    def _write_swaps(self, swaps: Iterable[Swap]) -> None:
        write_durably(self._swaps_file, json.dumps([asdict(swap) for swap in swaps]))

    def _open_swaps(self) -> list[Swap]:
        if not self._swaps_file.exists():
            return []
        return protocol.parse_swaps(json.loads(self._swaps_file.read_bytes()))

    def _revert(self, swap: Swap) -> None:
        """Revert a swap, in several attempts, since the engine may still be busy with the dead run's last call.

        The attempts are limited, so that a container that never starts does not keep the lock.
        """
        for _ in range(REVERT_ATTEMPTS):
            try:
                swap.remove_new(self._api, self._log_keeper.keep)
                swap.start_old(self._api)
            except OSError:
                time.sleep(1)
            else:
                return


def _read_in_background(source: Iterable[bytes]) -> queue.SimpleQueue[bytes]:
    """Return a queue of the source's lines, so that a wait for one can have a limit. An empty line is the end."""
    lines: queue.SimpleQueue[bytes] = queue.SimpleQueue()

    def read() -> None:
        for line in source:
            lines.put(line)
        lines.put(b"")

    threading.Thread(target=read, daemon=True).start()
    return lines


def keep_watch(api: docker.APIClient, folder: Path, swaps_file: Path, source: Iterable[bytes], output: TextIO) -> None:
    """Serve the client, and then clean up after it. Raises HalfRestored.

    Docker restarts the warden after an error or a reboot. It has no client then, and only cleans up.
    """
    warden = Warden(api, folder, swaps_file)
    is_first_start = not swaps_file.exists()
    if is_first_start:
        warden.serve(source, output)
    warden.clean_up()


def main() -> None:
    api = docker.from_env().api
    source = os.fdopen(sys.stdin.fileno(), "rb")  # Python aborts at its end if a thread holds `sys.stdin`
    try:
        keep_watch(api, Path(sys.argv[1]), OPEN_SWAPS, source, sys.stdout)
    except HalfRestored as error:
        sys.exit(str(error))  # Docker starts the next attempt
    api.remove_container(socket.gethostname(), force=True)


if __name__ == "__main__":
    main()
