"""What `rosterd apply` keeps beside the settings' folder, as in `/etc/.rosterd.apply`.

| path | content | until |
|---|---|---|
| `applied.json` | digest, time and user of the last whole folder, which the daemon reads | the next one |
| `root/record.json` | the files of that folder | the next one |
| `root/unjudged.json`, `root/unjudged/` | an edit without a verdict, and the files that it replaces | the verdict |
| `root/kept/TIME/` | deleted files | the first run after 30 days |
| `root/trials/` | edited copies of the folder | the end of their check |
"""

import shutil
import stat
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from tempfile import TemporaryDirectory, mkdtemp
from typing import Any, Final, NamedTuple

from rosterd.cli.apply import edit
from rosterd.cli.apply.edit import Change, File, Link
from rosterd.cli.apply.record import Record
from rosterd.cli.apply.serving import Backends, ServerHealth
from rosterd.config.editing.applied import store_beside
from rosterd.errors import EditRefused
from rosterd.system.files import flush
from rosterd.system.stored_json import StoredJson

KEPT_DAYS: Final = 30
_DAY_S: Final = 86_400
_MAX_SAVED_SERVERS: Final = 100
"""Of each backend. The others come back by their own checks."""


class Unjudged(NamedTuple):
    """The edit of a run that was killed. `before` is what served then. Others have changed the files in `touched`."""

    changes: Sequence[Change]
    touched: Sequence[Path]
    runtime_socket: Path
    before: Backends


@dataclass(frozen=True, slots=True)
class Store:
    folder: Path

    @property
    def _root(self) -> Path:
        return store_beside(self.folder) / "root"

    def create(self) -> None:
        """Make the folders. Whoever may write into them could have root install any file."""
        for path, mode in ((self._root.parent, 0o755), (self._root, 0o700)):
            try:
                with suppress(FileExistsError):
                    path.mkdir(mode)
                    path.chmod(mode)
                    flush(path.parent)
            except OSError as error:
                remedy = f"`rosterd apply` keeps its own files there, so {path.parent} has to be writable"
                raise EditRefused(f"{path} cannot be made ({error.strerror}): {remedy}") from None
            found = path.lstat()
            if not stat.S_ISDIR(found.st_mode) or found.st_uid != 0 or stat.S_IMODE(found.st_mode) & 0o777 & ~mode:
                raise EditRefused(f"{path} has to be a folder of root with the mode {mode:o}: correct or remove it")

    def prune(self) -> None:
        """Remove the deleted files that have had their time, and the copies that killed checks have left."""
        for kind, days in (("kept", KEPT_DAYS), ("trials", 1)):
            for path in (self._root / kind).glob("*"):
                with suppress(FileNotFoundError):  # a dry run takes no lock
                    if path.lstat().st_mtime < time.time() - days * _DAY_S:
                        shutil.rmtree(path)

    @contextmanager
    def place_for_copy(self) -> Iterator[Path]:
        """Yield a free path on the folder's file system: the temporary folder may forbid running a check script."""
        (self._root / "trials").mkdir(exist_ok=True)
        with TemporaryDirectory(dir=self._root / "trials") as place:
            yield Path(place, "folder")

    def keep(self, changes: Sequence[Change]) -> Path:
        """Save the previous files of these changes, and return where."""
        (self._root / "kept").mkdir(exist_ok=True)
        place = Path(mkdtemp(prefix=time.strftime("%Y%m%dT%H%M%SZ-", time.gmtime()), dir=self._root / "kept"))
        edit.put_back(changes, place)
        for path in place.parent, self._root:
            flush(path)
        return place

    # --- the record ------------------------------------------------------------------------------------------------

    @property
    def _record(self) -> StoredJson[Record]:
        return StoredJson(self._root / "record.json", lambda found: Record(dict(found["files"]), dict(found["left"])))

    def read_record(self) -> Record:
        with _naming(self._record.path):
            return self._record.read() or Record({}, {})

    def write_record(self, record: Record) -> None:
        self._record.write(record._asdict())

    # --- an edit without a verdict ---------------------------------------------------------------------------------

    @property
    def _unjudged(self) -> StoredJson[Unjudged]:
        return StoredJson(self._root / "unjudged.json", self._decode_unjudged)

    def begin(self, changes: Sequence[Change], runtime_socket: Path, before: Backends) -> None:
        """Save all that a later run needs to take the edit back."""
        self.end()
        edit.put_back(changes, self._root / "unjudged")
        self._unjudged.write(
            {
                "files": {str(each.name): _states_of(each) for each in changes},
                "runtime_socket": str(runtime_socket),
                "served": {name: _first_serving(servers) for name, servers in before.items()},
            }
        )

    def end(self) -> None:
        self._unjudged.path.unlink(missing_ok=True)
        flush(self._root)
        shutil.rmtree(self._root / "unjudged", ignore_errors=True)

    @property
    def has_unjudged(self) -> bool:
        return self._unjudged.path.exists()

    def read_unjudged(self) -> Unjudged | None:
        with _naming(self._unjudged.path):
            return self._unjudged.read()

    def _decode_unjudged(self, found: Mapping[str, Any]) -> Unjudged:
        changes, touched = [], []
        for text, states in found["files"].items():
            name = Path(text)
            old = edit.present(self._root / "unjudged", name)
            if _state_of(old) != states["old"]:
                raise ValueError(f"the previous {name} is missing")
            now = edit.present(self.folder, name)
            if _state_of(now) not in states.values():  # the run may have ended between two files
                touched.append(name)
            changes.append(Change(name, old, now if isinstance(now, File) else None))
        before = {name: [ServerHealth(**each) for each in servers] for name, servers in found["served"].items()}
        return Unjudged(changes, touched, Path(found["runtime_socket"]), before)


def _first_serving(servers: Sequence[ServerHealth]) -> list[dict[str, object]]:
    return [asdict(each) for each in [each for each in servers if each.serves][:_MAX_SAVED_SERVERS]]


def _states_of(change: Change) -> dict[str, str]:
    return {"old": _state_of(change.old), "new": _state_of(change.new)}


def _state_of(found: File | Link | None) -> str:
    if isinstance(found, Link):
        return f"link to {found.target}"
    return found.digest if found else ""


@contextmanager
def _naming(path: Path) -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise EditRefused(f"{path}: {error}") from None
