"""Messages and questions for the user, and Ctrl-C."""

from __future__ import annotations

import contextlib
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence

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
    ended, began_at = threading.Event(), time.monotonic()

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


def confirm(changes: Sequence[str], *, yes: bool) -> None:
    """Return if the user agrees to these changes. Raises Refused."""
    for change in changes:
        print_message(f"attention: {change}")
    if not changes or yes:
        return
    if not has_terminal():
        raise Refused("nothing was changed: to agree, run this in a terminal, or give --yes")
    ask_to_go_on()


def ask_to_go_on() -> None:
    """Return if the person at the terminal says yes. Raises Refused."""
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
