"""A terminal for a command on a lab's host, with someone who answers its questions."""

import os
import select
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

PROMPT = b"[y/N]:"


@contextmanager
def terminal(answer: Callable[[str], str]) -> Iterator[str]:
    """Yield the path of a terminal. At each prompt, `answer` gets what the screen has shown since the last one."""
    screen, device = os.openpty()
    has_ended = threading.Event()

    def attend() -> None:
        shown = b""
        while not has_ended.is_set():
            if select.select([screen], [], [], 0.2)[0]:
                shown += os.read(screen, 4096)
            if PROMPT in shown:
                question, _, shown = shown.partition(PROMPT)
                os.write(screen, f"{answer(question.decode())}\n".encode())

    person = threading.Thread(target=attend)
    person.start()
    try:
        yield os.ttyname(device)
    finally:
        has_ended.set()
        person.join()
        os.close(screen)
        os.close(device)
