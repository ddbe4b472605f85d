"""`python -m rosterd_node.lock.warden FOLDER`: stands in for `rosterctl` on a host while a project is released.

The name of its container is the project's lock. If `rosterctl` dies or falls silent, or the host reboots, the guard
starts the containers again that the release has stopped. Then it removes itself, which frees the lock.

Each line of its input is a JSON object, which it answers with `ok`. An empty object is a sign of life.

    swaps     all swaps that are open on this host
    history   the new text of the project's history
    ledger    the new text of its ledger
    shipped   the digests of the shipped files to keep; others that no container has are deleted
    keep_log  a stopped container that is about to be removed
    snapshot  an order for the copier; a line of JSON with the result comes before the `ok`

While a snapshot is half restored, the guard answers nothing, starts nothing, and keeps the lock.
"""

from __future__ import annotations

import contextlib
import json
import os
import queue
import shutil
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, Any, TextIO

import docker

from rosterd_node.hosts.config import write_durably
from rosterd_node.lock.copier import Copier, HalfRestored
from rosterd_node.lock.log_keeper import LogKeeper
from rosterd_node.lock.protocol import HISTORY, LEDGER
from rosterd_node.lock.swap import Swap

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator

OK = "ok"
KEEPS_LEDGER = "this guard keeps a ledger"
"""Its first line. The guard of 0.5.0 ignores that key, and `snapshot` and `keep_log` too."""
OPEN_SWAPS = Path("/swaps.json")
"""In the container's own file system, which outlasts a reboot and ends with the lock."""

ATTEMPTS = 30
SILENCE_S = 60.0
"""An image that is being sent can delay the signs of life."""
SILENCE_IN_SWAP_S = 12.0
"""The old version has to be back before the requests that wait for it give up."""


def _messages(swaps_file: Path, source: Iterable[bytes], output: TextIO) -> Iterator[dict[str, Any]]:
    """A message is answered when the next one is asked for."""
    lines: queue.SimpleQueue[bytes] = queue.SimpleQueue()

    def read() -> None:
        for line in source:
            lines.put(line)
        lines.put(b"")

    threading.Thread(target=read, daemon=True).start()
    print(KEEPS_LEDGER, file=output)
    while True:
        print(OK, file=output, flush=True)
        try:
            line = lines.get(timeout=SILENCE_IN_SWAP_S if _open_swaps(swaps_file) else SILENCE_S)
        except queue.Empty:
            return
        if not line.endswith(b"\n"):
            return
        yield json.loads(line)


def _obey(api: docker.APIClient, folder: Path, swaps_file: Path, message: dict[str, Any]) -> None:
    if "ledger" in message:  # first, so that it knows every release of the history
        write_durably(folder / LEDGER, message["ledger"])
    if "history" in message:
        write_durably(folder / HISTORY, message["history"])
    if "swaps" in message:
        write_durably(swaps_file, json.dumps(message["swaps"]))
    if "shipped" in message:
        _prune(api, folder / "shipped", message["shipped"])


def _prune(api: docker.APIClient, shipped: Path, kept: Collection[str]) -> None:
    mounted = {Path(mount["Source"]).parent for each in api.containers(all=True) for mount in each["Mounts"] or ()}
    for folder in shipped.glob("*"):
        if folder.name not in kept and folder not in mounted:
            shutil.rmtree(folder)


def _open_swaps(swaps_file: Path) -> list[Swap]:
    if not swaps_file.exists():
        return []
    return [Swap(each["old"], each["new"]) for each in json.loads(swaps_file.read_bytes())]


def _revert(api: docker.APIClient, swap: Swap, keeper: LogKeeper) -> None:
    """The engine may still be busy with the dead run's last call. What never starts must not keep the lock."""
    for _ in range(ATTEMPTS):
        with contextlib.suppress(OSError):
            swap.remove_new(api, keeper.keep)
            swap.start_old(api)
            return
        time.sleep(1)


def keep_watch(api: docker.APIClient, folder: Path, swaps_file: Path, source: Iterable[bytes], output: TextIO) -> None:
    """Docker restarts the guard after an error or a reboot. It then only takes back what is open."""
    copier, keeper = Copier(api, folder), LogKeeper(api, folder / HISTORY)
    if not swaps_file.exists():
        try:
            write_durably(swaps_file, "[]")
            folder.chmod(0o700)
            copier.make_whole()  # somebody may have removed the guard that began a restore
            for message in _messages(swaps_file, source, output):
                _obey(api, folder, swaps_file, message)
                if "keep_log" in message:
                    keeper.keep(message["keep_log"])
                if "snapshot" in message:
                    print(json.dumps(copier.obey(message["snapshot"])), file=output)
        except OSError as error:
            cause = error.strerror or error
            print(f"cannot record the release ({cause}): check that host's disk", file=output, flush=True)
    copier.make_whole()
    with ThreadPoolExecutor() as pool:
        for swap in _open_swaps(swaps_file):
            pool.submit(_revert, api, swap, keeper)
    keeper.finish()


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
