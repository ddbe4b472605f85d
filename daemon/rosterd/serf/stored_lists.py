"""The hosts' lists as the daemon has last read them. A command adds them to the members that it reads from Serf."""

import json
from typing import TYPE_CHECKING, Any, Final

from rosterd import compat
from rosterd.members.hosts import HostList
from rosterd.system.files import MIB, read_regular, replace_file
from rosterd.system.stored_json import OF_DAMAGE
from rosterd_node.hosts.twins import parse_admission

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from rosterd_node.hosts.listing import Listing

VERSION: Final = 1
MAX_BYTES: Final = 64 * MIB


def read_lists(path: Path | None) -> Mapping[str, HostList]:
    """Return the lists by `Host.key`. A file that cannot be read has none: the hosts send their lists again."""
    if path is None:
        return {}
    try:
        stored = json.loads(read_regular(path, MAX_BYTES))
        hosts = stored["hosts"] if stored["version"] == VERSION else {}
        return {key: _host_list(each) for key, each in hosts.items()}
    except (OSError, *OF_DAMAGE):
        return {}


def read_retired(path: Path) -> tuple[str, ...]:
    """Return the short ids of the retired containers, which outlive the lists that have named them."""
    try:
        stored = json.loads(read_regular(path, MAX_BYTES))
        return tuple(map(str, stored["retired"])) if stored["version"] == VERSION else ()
    except (OSError, *OF_DAMAGE):
        return ()


def _host_list(stored: Mapping[str, Any]) -> HostList:
    return HostList(
        running=_listing(stored["running"]),
        departed=_listing(stored["departed"]),
        superseded_by=parse_admission(stored.get("superseded_by")),
    )


def _listing(stored: Listing) -> Listing:
    return {name: {key: str(value) for key, value in tags.items()} for name, tags in stored.items()}


def _version_of(path: Path) -> int:
    """Return the version of the stored file. One that is absent or damaged counts as ours, and may be replaced."""
    try:
        stored = json.loads(read_regular(path, MAX_BYTES))
        return int(stored["version"])
    except (OSError, *OF_DAMAGE):
        return VERSION


def write_lists(path: Path, lists: Mapping[str, HostList], retired: Sequence[str] = ()) -> None:
    """Replace the file. Raises OSError if that fails, or if a newer release has written the file."""
    if (version := _version_of(path)) > VERSION:
        raise OSError(f"{path} {compat.version_error(version, VERSION)}, or remove the file")
    hosts = {
        key: {"running": each.running, "departed": each.departed, "superseded_by": each.superseded_by}
        for key, each in lists.items()
    }
    stored = {"version": VERSION, "hosts": hosts, "retired": retired}
    replace_file(path, json.dumps(stored).encode())
