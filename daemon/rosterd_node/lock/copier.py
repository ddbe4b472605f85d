"""Works on snapshots for the guard, in a container that has the site's mounts and the right to give files away.

An order has an `action`, and what that needs:

    list
    measure   sources
    take      sources, label
    restore   sources, number, and the label of the data that is set aside
"""

from __future__ import annotations

import contextlib
import json
import socket
import sys
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Any

from docker.types import LogConfig

from rosterd_node.lock.snapshots import FOLDER, Label, Store

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from docker import APIClient

MODULE = "rosterd_node.lock.copier"


class HalfRestored(Exception):
    """No container may start on the data."""


class Copier:
    def __init__(self, api: APIClient, project_folder: Path) -> None:
        self._api, self._folder = api, project_folder / FOLDER
        self._name, self._store = f"rosterd-copier-{project_folder.name}", Store(self._folder, {})

    def obey(self, order: dict[str, Any]) -> dict[str, object]:
        """Return only once the live data is whole, also with an error. Raises HalfRestored."""
        self._folder.mkdir(exist_ok=True)
        error = "" if order["action"] == "list" else self._run(order)
        if self.make_whole():
            error = ""
        return {"error": error, "copies": [asdict(copy) for copy in self._store.copies()]}

    def make_whole(self) -> bool:
        """Finish a restore that was cut short, and return whether there was one. Raises HalfRestored."""
        if not self._folder.exists():
            return False
        for earlier in self._api.containers(all=True, filters={"name": f"^/?{self._name}$"}):
            self._api.remove_container(earlier["Id"], force=True)
        if (copy := self._store.unfinished()) is None:
            return False
        if error := self._run({"action": "finish", "sources": copy.sources}):
            raise HalfRestored(f"{copy.site} stays stopped until snapshot {copy.number} is restored in full: {error}")
        return True

    def _run(self, order: dict[str, Any]) -> str:
        """Return the error, if there is one."""
        try:
            if order["action"] != "measure":
                self._require_unused(order["sources"], allows_readers=order["action"] == "take")
            container = self._create(order)
            self._api.start(container)
            exit_code = self._api.wait(container, timeout=None)["StatusCode"]
            last_words = self._api.logs(container, tail=1).decode(errors="replace").strip() if exit_code else ""
        except OSError as error:
            return str(error)
        with contextlib.suppress(OSError):  # it may have been pruned
            self._api.remove_container(container)
        return (last_words or f"copying has ended with code {exit_code}") if exit_code else ""

    def _require_unused(self, sources: Sequence[str], *, allows_readers: bool) -> None:
        for container in self._api.containers(all=False):
            for mount in container["Mounts"] or ():
                source = Path(mount.get("Name") or mount["Source"])
                if any(map(source.is_relative_to, sources)) and (mount["RW"] or not allows_readers):
                    raise OSError(f"{container['Names'][0].lstrip('/')} runs on {source}: stop that container")

    def _create(self, order: dict[str, Any]) -> str:
        mode = "rw" if order["action"] in ("restore", "finish") else "ro"
        binds = [f"{source}:{path}:{mode}" for source, path in _mount_points(order["sources"]).items()]
        config = self._api.create_host_config(
            binds=[f"{self._folder}:/{FOLDER}", *binds],
            network_mode="none",
            userns_mode="host",
            security_opt=["label=disable"],
            log_config=LogConfig(type="json-file"),
        )
        image = self._api.inspect_container(socket.gethostname())["Image"]
        entrypoint = ["python", "-m", MODULE, json.dumps(order)]
        return str(self._api.create_container(image, name=self._name, entrypoint=entrypoint, host_config=config)["Id"])


def _mount_points(sources: Sequence[str]) -> dict[str, Path]:
    return {source: Path(f"/live/{index}") for index, source in enumerate(sources)}


def _refuse_inner_mounts(live: Mapping[str, Path]) -> None:
    """A restore would empty another file system, and could never delete its mount point."""
    points = [Path(line.split()[1]) for line in Path("/proc/mounts").read_text(errors="replace").splitlines()]
    for source, path in live.items():
        if any(path in point.parents for point in points):
            raise OSError(f"another file system is mounted within {source}: mount that elsewhere")


def carry_out(order: dict[str, Any], folder: Path, live: Mapping[str, Path]) -> None:
    _refuse_inner_mounts(live)
    store = Store(folder, live)
    match order["action"]:
        case "measure":
            store.require_room()
        case "take":
            store.take(Label(**order["label"]))
        case "restore":
            store.restore(order["number"], Label(**order["label"]))
        case "finish":
            store.finish()
        case unknown:
            raise OSError(f"this host cannot {unknown} a snapshot: run `rosterctl setup`")


def main() -> None:
    order = json.loads(sys.argv[1])
    try:
        carry_out(order, Path("/", FOLDER), _mount_points(order["sources"]))
    except OSError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
