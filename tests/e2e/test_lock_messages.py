"""Today's image obeys what a released rosterctl has sent to its lock, on that release's files. No host is needed.

tests/compat/freeze.py has recorded both. test_upgrade.py has today's rosterctl with the lock of a release.
"""

import gzip
import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from uuid import uuid4

import pytest

from rosterd_node.lock import protocol
from rosterd_node.lock.log_keeper import MAX_TOTAL_BYTES
from testbed.containers.hosts import attempt, run
from testbed.containers.lab import needs_lab
from testbed.polling import until
from tests.compat.frozen_engine import FROZEN, Record, content_of
from tests.compat.releases import V0_6, V0_7, V0_8, V0_9, V0_10, V0_11, V0_12, V0_13, since, sparing

pytestmark = [needs_lab, pytest.mark.usefixtures("images"), pytest.mark.stored_data]

IMAGE = "rosterd-registrar"
STARTS = {V0_6: V0_6, V0_7: V0_6, V0_8: V0_8, V0_9: V0_9, V0_10: V0_10, V0_11: V0_11, V0_12: V0_12, V0_13: V0_13}
"""The record with each release's command and greeting. That of 0.7.0 has those of `rosterctl snapshots` instead."""
FOLDER, VOLUME = "/var/lib/rosterctl/projects/wiki", "wiki_data"


class Wiki:
    """The recorded project under a name of its own, so that no message touches anything else on this engine."""

    def __init__(self, parent: Path, commit: str) -> None:
        self.recorded = json.loads((FROZEN / commit / "lock.json").read_bytes())
        self.start = json.loads((FROZEN / STARTS[commit] / "lock.json").read_bytes())
        self.name = f"rosterd-test-{uuid4().hex[:8]}"
        self.folder, self.volume, self.lock = parent / self.name, f"{self.name}_data", f"{self.name}-lock"
        for path, file in Record(FROZEN / commit / "web1.jsonl").files.items():
            if path.startswith(f"{FOLDER}/") and (content := content_of(file)) is not None:
                copy = self.folder / Path(path).relative_to(FOLDER)
                copy.parent.mkdir(parents=True, exist_ok=True)
                copy.write_bytes(content.replace(VOLUME.encode(), self.volume.encode()))

    def renamed(self, text: str) -> str:
        return text.replace(FOLDER, str(self.folder)).replace(VOLUME, self.volume)

    def message(self, kind: str) -> dict:
        return json.loads(self.renamed(self.recorded["exchanges"][kind]["sent"]))

    def lock_command(self) -> list[str]:
        arguments = [self.renamed(argument) for argument in self.start["command"]]
        arguments[0] = f"--name={self.lock}"
        arguments[arguments.index("-m") - 1] = IMAGE
        return ["docker", "run", "--interactive", *arguments]

    def in_volume(self, script: str) -> str:
        return run("docker", "run", "--rm", f"--volume={self.volume}:/data", "--entrypoint=sh", IMAGE, "-ec", script)

    def create(self, part: str, script: str = "exec sleep 600") -> str:
        """Create a container, and return its id."""
        options = f"--name={self.name}-{part}", "--label=com.docker.compose.service=pages", "--network=none"
        return run("docker", "create", *options, "--stop-signal=KILL", "--entrypoint=sh", IMAGE, "-c", script).strip()

    def containers(self) -> dict[str, str]:
        listed = run("docker", "ps", "--all", f"--filter=name={self.name}", "--format={{.Names}} {{.State}}")
        return dict(line.removeprefix(f"{self.name}-").split() for line in listed.splitlines())


class Lock:
    """Reads the answers as 0.6.0 does: the last line of JSON before `ok` is the result, and other lines are ignored."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process
        self.greeting = self._answer()

    def send(self, message: dict) -> dict | None:
        self._process.stdin.write(f"{json.dumps(message)}\n")
        self._process.stdin.flush()
        results = [line for line in self._answer() if line.startswith("{")]
        return json.loads(results[-1]) if results else None

    def snapshots(self, message: dict) -> list[dict]:
        result = self.send(message)
        assert result["error"] == ""
        return result["copies"]

    def _answer(self) -> list[str]:
        lines = []
        while lines[-1:] != ["ok\n"]:
            lines.append(self._process.stdout.readline())
            assert lines[-1], f"the lock has ended after {lines}"
        return lines


@pytest.fixture(params=since(V0_6))
def wiki(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Wiki]:
    project = Wiki(tmp_path, request.param)
    yield project
    attempt("docker", "rm", "--force", *run("docker", "ps", "-aq", f"--filter=name={project.name}").split())
    attempt("docker", "volume", "rm", project.volume)


@contextmanager
def locked(wiki: Wiki) -> Iterator[Lock]:
    """At the end of its input, the lock has to remove itself."""
    with subprocess.Popen(wiki.lock_command(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield Lock(process)
            process.stdin.close()
            until(lambda: "lock" not in wiki.containers(), "the lock to be free", every_s=0.3)
        finally:
            process.kill()


def test_lock_greets_and_stores_the_history_and_the_ledger(wiki: Wiki) -> None:
    records, shipped = wiki.message("history and ledger"), wiki.folder / "shipped"
    for name in records:
        (wiki.folder / f"{name}.json").unlink()
    for digest in ("kept", "outdated"):
        (shipped / digest).mkdir(parents=True)
    with locked(wiki) as lock:
        assert json.loads(lock.greeting[0]) == {"version": protocol.VERSION}
        lock.send(wiki.message("sign of life"))
        lock.send(records)
        assert {name: (wiki.folder / f"{name}.json").read_text() for name in records} == records
        lock.send({"shipped": [*wiki.message("shipped")["shipped"], "kept"]})
        assert [folder.name for folder in shipped.iterdir()] == ["kept"]


def test_frozen_snapshots_are_listed_and_restored_and_new_ones_are_taken(wiki: Wiki) -> None:
    frozen = [
        json.loads(about.read_bytes()) | {"number": int(about.parent.name)}
        for about in sorted(wiki.folder.glob("snapshots/*/about.json"))
    ]
    listed, *_ = json.loads(wiki.recorded["exchanges"]["snapshot list"]["received"][0])["copies"]
    assert listed == json.loads(json.dumps(frozen[0]).replace(wiki.volume, VOLUME))
    assert {snapshot["reason"] for snapshot in frozen} == {"release", "failed", "restore"}
    restore = wiki.message("snapshot restore")
    with locked(wiki) as lock:
        # 0.6.0 fails on a field that it does not know.
        assert lock.snapshots(wiki.message("snapshot list")) == frozen
        wiki.in_volume("echo later >/data/other")
        assert lock.snapshots(wiki.message("snapshot measure")) == frozen

        *_, aside = lock.snapshots(restore)
        assert wiki.in_volume("ls /data; cat /data/journal") == "journal\nmigrated by 1\n"
        assert (wiki.folder / "snapshots" / str(aside["number"]) / "0" / "other").read_text() == "later\n"

        take = wiki.message("snapshot take")
        *_, taken = lock.snapshots(take)
        assert taken.keys() == aside.keys() == frozen[0].keys()
        assert taken.items() >= take["snapshot"]["label"].items()
        assert taken["number"] == aside["number"] + 1

        restore["snapshot"]["number"] = 99
        assert lock.send(restore)["error"]


def test_kept_log_joins_the_frozen_ones(wiki: Wiki) -> None:
    index = wiki.folder / "logs" / "index.json"
    frozen = json.loads(index.read_bytes())["logs"]
    container = wiki.create("old", "echo last words")
    run("docker", "start", "--attach", container)
    with locked(wiki) as lock:
        lock.send(dict.fromkeys(wiki.message("keep_log"), container))
    *earlier, added = json.loads(index.read_bytes())["logs"]
    assert len(frozen) > 5
    for before, now in zip(frozen, earlier, strict=True):
        assert now.items() >= before.items()
        assert index.with_name(f"{now['id']}.log.gz").exists()
    assert added.keys() >= frozen[0].keys()
    assert gzip.decompress(index.with_name(f"{container}.log.gz").read_bytes()).endswith(b"Z last words\n")


@pytest.mark.parametrize("wiki", [V0_8], indirect=True)
def test_only_the_oldest_kept_log_makes_room(wiki: Wiki) -> None:
    index = wiki.folder / "logs" / "index.json"
    oldest, *others = json.loads(index.read_bytes())["logs"]
    index.write_text(json.dumps({"logs": [oldest | {"size": MAX_TOTAL_BYTES}, *others]}))
    assert index.with_name(f"{oldest['id']}.log.gz").exists()
    container = wiki.create("old", "echo last words")
    run("docker", "start", "--attach", container)
    with locked(wiki) as lock:
        lock.send(dict.fromkeys(wiki.message("keep_log"), container))
    stored = {file.name.removesuffix(".log.gz") for file in index.parent.glob("*.log.gz")}
    assert stored == {container, *(log["id"] for log in others)}


@pytest.mark.parametrize(
    ("is_closed", "expected"), [(False, {"old": "running"}), (True, {"old": "created", "new": "running"})]
)
def test_only_an_open_swap_is_reverted_when_rosterctl_ends(wiki: Wiki, expected: dict, *, is_closed: bool) -> None:
    old, new = wiki.create("old"), wiki.create("new")
    run("docker", "start", new)
    swap, *_ = wiki.message("swaps")["swaps"]
    before, *_ = swap["old"].values()
    with locked(wiki) as lock:
        lock.send({"swaps": [swap | {"old": {old: before}, "new": [new]}]})
        if is_closed:
            lock.send(wiki.message("no swaps"))
    assert wiki.containers() == expected


ADD_ROWS = """
import os, sqlite3
database = sqlite3.connect("/tmp/app.db", isolation_level=None)
database.executescript("PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS orders (text)")
database.executemany("INSERT INTO orders VALUES (randomblob(2000))", [()] * 10)
print(*database.execute("SELECT count(*), (SELECT * FROM pragma_integrity_check) FROM orders").fetchone(), flush=True)
os._exit(0)
"""


@pytest.mark.parametrize("wiki", sparing(STARTS, also=V0_8), indirect=True)
def test_wal_in_a_container_gets_into_a_snapshot_and_not_onto_a_restored_file(wiki: Wiki, tmp_path: Path) -> None:
    file, app = tmp_path / "app.db", f"{wiki.name}-app"
    file.touch()
    file.chmod(0o666)
    options = f"--name={app}", f"--volume={file}:/tmp/app.db", "--user=1000", "--network=none", "--entrypoint=python"
    assert run("docker", "run", *options, IMAGE, "-c", ADD_ROWS) == "10 ok\n"
    take, restore = wiki.message("snapshot take"), wiki.message("snapshot restore")
    take["snapshot"]["sources"] = restore["snapshot"]["sources"] = [str(file)]
    restore["snapshot"]["label"]["reason"] = "restore"
    with locked(wiki) as lock:
        *_, taken = lock.snapshots(take)
        assert [run("docker", "start", "--attach", app) for _ in range(2)] == ["20 ok\n", "30 ok\n"]
        restore["snapshot"]["number"] = taken["number"]
        *_, aside = lock.snapshots(restore)
        assert run("docker", "start", "--attach", app) == "20 ok\n"
        restore["snapshot"]["number"] = aside["number"]
        lock.snapshots(restore)
    assert run("docker", "start", "--attach", app) == "40 ok\n"
