"""Gives the tests and their programs the same surroundings, however pytest was started.

A test that is about a signal, the umask, the locale, the time zone or a terminal sets that itself.
"""

import fcntl
import locale
import os
import signal
import termios
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

UMASK: Final = 0o022
LOCALE: Final = "C.UTF-8"
OF_THE_LOCALE: Final = ("LANGUAGE", "PYTHONUTF8", "PYTHONIOENCODING")
OF_THE_TERMINAL: Final = ("COLUMNS", "LINES", "COLORTERM", "NO_COLOR", "FORCE_COLOR", "TTY_COMPATIBLE")
IGNORED_BY_PYTHON: Final = frozenset({signal.SIGPIPE, signal.SIGXFSZ})
"""`subprocess` restores these for each program."""


def reset() -> None:
    _reset_signals()
    os.umask(UMASK)
    _reset_locale()
    os.environ["TZ"] = "UTC"
    time.tzset()
    _reset_terminal()


def _reset_signals() -> None:
    """Undo what `nohup` or a shell's `&` ignores, since each program of a test would ignore it too."""
    if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN and os.getpgrp() != os.getpid():
        os.setpgid(0, 0)  # a hangup goes to the shell's job, and `nohup make test` has to outlive it
    for number in signal.valid_signals() - IGNORED_BY_PYTHON:
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())


def _reset_locale() -> None:
    for name in list(os.environ):
        if name.startswith("LC_") or name in OF_THE_LOCALE:
            del os.environ[name]
    os.environ["LANG"] = LOCALE
    locale.setlocale(locale.LC_CTYPE, LOCALE)


def _reset_terminal() -> None:
    """Drop the terminal's variables, and the access to it by /dev/tty. Ctrl-C and pytest's own output still work."""
    for name in OF_THE_TERMINAL:
        os.environ.pop(name, None)
    os.environ["TERM"] = "xterm"
    if os.getsid(0) == os.getpid():
        return  # the leader of a session would hang the terminal up
    with suppress(OSError), Path("/dev/tty").open("rb", buffering=0) as terminal:  # there may be none
        fcntl.ioctl(terminal, termios.TIOCNOTTY)
