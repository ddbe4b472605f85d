"""Lends the user's terminal to a command in a container."""

import contextlib
import os
import queue
import signal
import termios
import threading
import tty
from collections.abc import Iterator

from rosterd_ctl.feeder import STDIN
from rosterd_ctl.remote.engine import Engine, ignore_failure
from rosterd_ctl.remote.execs import Exec


def rows_and_columns() -> tuple[int, int]:
    size = os.get_terminal_size(STDIN)
    return size.lines, size.columns


@contextlib.contextmanager
def lent_to(engine: Engine, process: Exec) -> Iterator[None]:
    """Leave all keys to the command during the block, also Ctrl-C, and give it each new size of the window."""
    resized = queue.SimpleQueue[bool]()

    def follow_size() -> None:
        while resized.get():
            with ignore_failure("the command may have ended"):
                engine.api.exec_resize(process.id, *rows_and_columns())

    modes = termios.tcgetattr(STDIN)
    handler = signal.signal(signal.SIGWINCH, lambda *_: resized.put(item=True))
    resized.put(item=True)  # an engine before 23 takes no size at the start
    threading.Thread(target=follow_size, daemon=True).start()
    try:
        tty.setraw(STDIN, termios.TCSADRAIN)
        yield
    finally:
        signal.signal(signal.SIGWINCH, handler)
        resized.put(item=False)
        with contextlib.suppress(termios.error):  # the terminal may be gone
            termios.tcsetattr(STDIN, termios.TCSADRAIN, modes)
