#!/usr/bin/env python3
"""Keeps a program's output from blocking the program: `log_relay.py COMMAND ...` executes the command behind a relay.

A pipe to a supervisor that does not read takes 64 KiB, and a journal little more. Then each write blocks, and with it
the whole program. The relay always reads, and drops the lines that its own output does not take. Rules:

- Lines are copied whole, or in pieces of `MAX_PIECE` bytes where they are longer: a pipe or a socket takes so much
  whole or not at all.
- Dropped lines are counted, and their number is written as soon as there is room again.
- Signals of the terminal are ignored: the relay ends when the last writer closes the pipe.

The file imports nothing of the package and runs with Python 3.9 or newer. Without a command it is the relay itself.
"""

from __future__ import annotations

import contextlib
import os
import signal
import stat
import sys

MAX_PIECE = 4096
STDIN = 0
STDOUT = 1
STDERR = 2


def start(watched: str = "", mark: str = "") -> None:
    """Put a relay between this process and its standard output, if that is a pipe or a socket.

    Standard error goes the same way. The process keeps its id, so that it can become another program.
    With a `watched` text there is always a relay, and it creates the file `mark` when a line has that text.
    """
    mode = os.fstat(STDOUT).st_mode
    if not (watched or stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode)):
        return
    read_end, write_end = os.pipe()
    if os.fork() == 0:
        os.dup2(read_end, STDIN)
        os.environ.update(LOG_RELAY_WATCHED=watched, LOG_RELAY_MARK=mark)
        # Each other descriptor is closed at the execution. The path names this file, not a command of a user.
        os.execv(sys.executable, [sys.executable, "-I", "-S", __file__])  # noqa: S606
    for descriptor in (STDOUT, STDERR):
        os.dup2(write_end, descriptor)
    os.close(read_end)
    os.close(write_end)


def relay() -> None:
    """Copy the input until its end."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    os.set_blocking(STDOUT, False)
    watched = os.environb.get(b"LOG_RELAY_WATCHED")
    dropped = 0
    rest = b""
    while chunk := os.read(STDIN, 65536):
        *lines, rest = (rest + chunk).split(b"\n")
        for line in lines:
            if watched and watched in line:
                _create(os.environ["LOG_RELAY_MARK"])
            dropped = _pass_on(line, dropped)
        if len(rest) >= MAX_PIECE:
            dropped = _pass_on(rest, dropped)
            rest = b""
    if rest:
        dropped = _pass_on(rest, dropped)
    if dropped:
        _put(_report(dropped))


def _create(path: str) -> None:
    with contextlib.suppress(OSError):  # a full disk must not end the log
        os.close(os.open(path, os.O_CREAT | os.O_WRONLY, 0o600))


def _pass_on(line: bytes, dropped: int) -> int:
    """Write the number of lines that were dropped, if any, and then a line; return the number still to report."""
    if dropped and not _put(_report(dropped)):
        return dropped + 1  # a line without the report would hide the gap before it
    return 0 if _put(line) else 1


def _report(dropped: int) -> bytes:
    return b"log_relay: %d lines were dropped while the log's reader stood still" % dropped


def _put(line: bytes) -> bool:
    """Write a line; False if there is no room for all of it."""
    text = line + b"\n"
    try:
        for begin in range(0, len(text), MAX_PIECE):
            os.write(STDOUT, text[begin : begin + MAX_PIECE])
    except OSError:  # the pipe is full, or has no reader
        return False
    return True


def main(command: list[str]) -> None:
    """Execute the command behind a relay. Without a command, this process is the relay."""
    if not command:
        relay()
        return
    start()
    try:
        os.execvp(command[0], command)  # noqa: S606  the command is that of the unit
    except OSError as error:
        sys.exit(f"log_relay: {command[0]}: {error.strerror}")


if __name__ == "__main__":
    main(sys.argv[1:])
