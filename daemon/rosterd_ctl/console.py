"""Messages and questions for the user, and Ctrl-C."""

import contextlib
import fcntl
import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import TextIO

import click

from rosterd_ctl.errors import Refused

_INTERRUPTS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
_FIRST_PROGRESS_S = 3.0
_NEXT_PROGRESS_S = 10.0


def print_message(text: str) -> None:
    with contextlib.suppress(OSError):  # the terminal may be gone, and an undo has to go on
        sys.stderr.write(f"{printable(text)}\n")


@contextlib.contextmanager
def waiting(activity: str) -> Iterator[None]:
    """Print what is going on, if the block takes long."""
    ended = threading.Event()
    began_at = time.monotonic()

    def report() -> None:
        pause_s = _FIRST_PROGRESS_S
        while not ended.wait(pause_s):
            print_message(f"{activity}: {time.monotonic() - began_at:.0f} s")
            pause_s = _NEXT_PROGRESS_S

    threading.Thread(target=report, daemon=True).start()
    try:
        yield
    finally:
        ended.set()


def print_table(rows: Sequence[Sequence[str]]) -> None:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        click.echo(printable("  ".join(map(str.ljust, row, widths)).rstrip()))


def printable(text: str) -> str:
    """Return text from a host without the characters that control a terminal."""
    return "".join(each if each.isprintable() or each in "\n\t" else "?" for each in text)


def has_terminal() -> bool:
    return sys.stdin is not None and sys.stdin.isatty()


@contextlib.contextmanager
def asking(subject: Sequence[str] = ()) -> Iterator[None]:
    """Print the subject of a question. The terminal shows it and the block's prompt, wherever the output goes."""
    for line in subject:
        print_message(line)
    if sys.stderr.isatty():
        yield
        return
    with _open_terminal() as terminal, contextlib.redirect_stdout(terminal), contextlib.redirect_stderr(terminal):
        for line in subject:
            print_message(line)
        yield


def _open_terminal() -> TextIO:
    """Open the terminal of the input for writing. After `su -c` or `setsid`, there is no /dev/tty."""
    keyboard = sys.stdin.fileno()
    if fcntl.fcntl(keyboard, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDWR:
        descriptor = os.dup(keyboard)
    else:
        descriptor = os.open(os.ttyname(keyboard), os.O_WRONLY | os.O_NOCTTY)
    return os.fdopen(descriptor, "w", errors="backslashreplace")


def confirm(changes: Sequence[str], *, yes: bool) -> None:
    """Return if the user agrees to these changes. Raises Refused."""
    subject = [f"attention: {change}" for change in changes]
    needs_answer = bool(changes) and not yes
    if needs_answer and has_terminal():
        ask_to_go_on(subject)
        return
    for line in subject:
        print_message(line)
    if needs_answer:
        raise Refused("nothing was changed: to agree, run this in a terminal, or give --yes")


def ask_to_go_on(subject: Sequence[str]) -> None:
    """Return if the person at the terminal says yes. Raises Refused."""
    with asking(subject):
        if not click.confirm("Go on?", err=True):
            raise Refused("nothing was changed")


def interrupt_on_signals() -> None:
    """Treat a closed terminal and a cancelled CI job like Ctrl-C, unless `nohup` says otherwise."""
    for number in _INTERRUPTS:
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)


def ignore_interrupts() -> None:
    for number in _INTERRUPTS:
        signal.signal(number, signal.SIG_IGN)


@contextlib.contextmanager
def uninterrupted() -> Iterator[None]:
    """Ignore Ctrl-C for the time of the block."""
    handlers = {number: signal.getsignal(number) for number in _INTERRUPTS}
    ignore_interrupts()
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)


def on_interrupt(action: Callable[[], None]) -> None:
    """Do this in the signal's handler. The exception may wait for other threads, and a SIGKILL may come first."""

    def interrupt(*_: object) -> None:
        ignore_interrupts()
        action()
        raise KeyboardInterrupt

    for number in _INTERRUPTS:
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, interrupt)
