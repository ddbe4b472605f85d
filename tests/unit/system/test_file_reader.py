"""Reading files with a deadline. A function that blocks represents a mount that does not answer."""

import gc
import subprocess
import sys
import threading
from queue import SimpleQueue

import pytest

from rosterd.system.file_reader import FileReader, FilesHang, read_within

WITHIN_S = 60.0


async def test_result_and_error_of_the_function_reach_the_caller() -> None:
    reader = FileReader(WITHIN_S)
    assert await reader.run(lambda: 7) == 7
    with pytest.raises(ValueError, match="invalid literal"):
        await reader.run(lambda: int("x"))


async def test_reader_continues_after_a_bug(monkeypatch: pytest.MonkeyPatch) -> None:
    """Python reports the bug, as for every thread."""
    reported: SimpleQueue[type[BaseException]] = SimpleQueue()
    monkeypatch.setattr(threading, "excepthook", lambda error: reported.put(error.exc_type))

    def fail() -> None:
        raise KeyError

    reader = FileReader(WITHIN_S)
    for _ in range(2):
        with pytest.raises(FilesHang, match="a bug"):
            await reader.run(fail)
        assert reported.get(timeout=WITHIN_S) is KeyError
    assert await reader.run(lambda: 7) == 7


async def test_thread_ends_with_its_reader() -> None:
    """This also holds if its last function refers to the reader."""

    async def thread_of_a_reader() -> threading.Thread:
        reader = FileReader(WITHIN_S)
        return await reader.run(lambda: (threading.current_thread(), reader)[0])

    thread = await thread_of_a_reader()
    for _ in range(100):  # the thread may release the function only after a collection
        gc.collect()
        thread.join(WITHIN_S / 100)
        if not thread.is_alive():
            break
    assert not thread.is_alive()


async def test_function_that_hangs_does_not_block_the_caller() -> None:
    """While it hangs, no second thread is started."""
    release, ended = threading.Event(), threading.Event()
    begun: list[int] = []

    def hang() -> None:
        begun.append(threading.get_ident())
        release.wait(WITHIN_S)
        ended.set()

    reader = FileReader(0.05)
    for _ in range(2):
        with pytest.raises(FilesHang, match="is the file system responding"):
            await reader.run(hang)
    release.set()
    assert ended.wait(WITHIN_S)
    assert len(begun) == 1


def test_deadline_holds_without_a_loop() -> None:
    release = threading.Event()
    try:
        with pytest.raises(FilesHang):
            read_within(lambda: release.wait(WITHIN_S), 0.05)
    finally:
        release.set()


def test_thread_that_hangs_does_not_keep_the_process_from_ending() -> None:
    program = (
        "import threading\n"
        "from rosterd.system.file_reader import FilesHang, read_within\n"
        "try:\n    read_within(threading.Event().wait, 0.05)\n"
        "except FilesHang:\n    print('hangs')\n"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, timeout=WITHIN_S, check=False)
    assert (done.returncode, done.stdout) == (0, b"hangs\n")
