"""The file watcher: the reported changes, and the end of watching."""

import asyncio
import threading
from collections import defaultdict
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from rosterd.system.settling import FileChange
from rosterd.system.watcher import Watcher
from tests.support.waiting import until

WITHIN_S = 60.0


@dataclass
class Reports:
    """Changes that a watcher reports for each file."""

    watcher: Watcher = field(default_factory=Watcher)
    found: dict[Path, list[FileChange]] = field(default_factory=lambda: defaultdict(list))
    news: asyncio.Event = field(default_factory=asyncio.Event)

    def note(self, path: Path, change: FileChange, /) -> None:
        """Record a report."""
        self.found[path].append(change)
        self.news.set()

    def watching(self) -> AbstractContextManager[None]:
        """Watch until the context ends."""
        return self.watcher.watching(self.note)

    async def until(self, path: Path, change: FileChange) -> None:
        """Wait for a report."""
        async with asyncio.timeout(WITHIN_S):
            while change not in self.found[path]:
                self.news.clear()
                await self.news.wait()


@pytest.fixture
def reports() -> Reports:
    """Return the reports of a watcher that has not started yet."""
    return Reports()


async def test_each_kind_of_change_is_reported(reports: Reports, tmp_path: Path) -> None:
    """The kind of a change shows whether the file is complete."""
    file, other = tmp_path / "haproxy.cfg.j2", tmp_path / "haproxy.cfg.j2.new"
    file.write_text("one", encoding="utf-8")
    with reports.watching():
        reports.watcher.follow([file])
        with file.open("w", encoding="utf-8") as opened:
            opened.write("two")
            opened.flush()
            await reports.until(file, FileChange.WRITTEN)
            assert FileChange.CLOSED not in reports.found[file]
        await reports.until(file, FileChange.CLOSED)
        other.write_text("three", encoding="utf-8")
        other.replace(file)
        await reports.until(file, FileChange.REPLACED)
        file.replace(other)
        await reports.until(file, FileChange.GONE)
        assert set(reports.found) == {file}, "other files in the directory are not reported"


async def test_file_behind_a_link_is_reported_with_the_path_of_the_link(reports: Reports, tmp_path: Path) -> None:
    """A file that is no longer followed is not reported."""
    (tmp_path / "real").mkdir()
    target, link, last = tmp_path / "real" / "target", tmp_path / "link", tmp_path / "last"
    target.write_text("one", encoding="utf-8")
    link.symlink_to(target)
    with reports.watching():
        reports.watcher.follow([link])
        target.write_text("two", encoding="utf-8")
        await reports.until(link, FileChange.CLOSED)
        reports.watcher.follow([last])
        reports.found.clear()
        target.write_text("three", encoding="utf-8")
        last.write_text("the end", encoding="utf-8")
        await reports.until(last, FileChange.CLOSED)
        assert set(reports.found) == {last}


@pytest.mark.parametrize("is_removed", [True, False])
async def test_directory_that_was_replaced_is_watched_again(reports, tmp_path, is_removed):
    folder = tmp_path / "lists"
    folder.mkdir()
    file = folder / "file"

    def is_reported() -> bool:
        reports.watcher.follow([file])
        file.write_text("one", encoding="utf-8")
        return FileChange.CLOSED in reports.found[file]

    with reports.watching():
        reports.watcher.follow([file])
        if is_removed:
            folder.rmdir()
        else:
            folder.rename(tmp_path / "old")
        folder.mkdir()
        await until(is_reported)


async def test_directory_that_cannot_be_watched_is_logged_once(reports: Reports, tmp_path: Path) -> None:
    """The other directories are still watched."""
    absent, file = tmp_path / "absent" / "part.j2", tmp_path / "file"
    with capture_logs() as logs, reports.watching():
        for _ in range(2):
            reports.watcher.follow([absent, file])
        file.write_text("one", encoding="utf-8")
        await reports.until(file, FileChange.CLOSED)
    (failed,) = logs
    assert (failed["event"], failed["directory"]) == ("watch.failed", str(absent.parent))


async def test_daemon_stops_although_a_watched_directory_does_not_answer() -> None:
    """The thread that starts to watch such a directory holds a lock that the end of watching needs too."""
    held, release, released = threading.Event(), threading.Event(), threading.Event()
    watcher = Watcher()
    with watcher.watching(lambda _path, _change: None):
        observer = watcher._observer

        def hold() -> None:
            assert observer is not None
            with observer._lock:
                held.set()
                release.wait(WITHIN_S)
                released.set()

        holder = threading.Thread(target=hold)
        holder.start()
        assert held.wait(WITHIN_S)
    assert not released.is_set()
    release.set()
    holder.join()


async def test_watching_may_end_while_another_thread_changes_the_files(reports, tmp_path, monkeypatch):
    """The thread is held in a slow read of the file system, until the context has ended."""
    is_reading, has_ended = threading.Event(), threading.Event()

    def slow_inode_of(_path):
        is_reading.set()
        assert has_ended.wait(WITHIN_S)
        return (0, 0)

    files = [tmp_path / "site.pem"]
    with reports.watching():
        reports.watcher.follow(files)
        monkeypatch.setattr("rosterd.system.watcher._inode_of", slow_inode_of)
        following = asyncio.get_running_loop().run_in_executor(None, reports.watcher.follow, files)
        assert is_reading.wait(WITHIN_S)
    has_ended.set()
    assert await asyncio.gather(following, return_exceptions=True) == [None]
