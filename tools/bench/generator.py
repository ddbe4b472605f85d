"""The load generator: an open loop of GET requests that counts every one, in a separate process.

`python -m tools.bench.generator ADDRESS PORT RATE [SECONDS [NAME...]]` sends requests until its standard input is
closed or the time is over, waits for the last responses, and writes each request as a record (`samples`) to standard
output.

Rules:

- Open loop: a request is due every 1/RATE seconds, whatever the result of the earlier ones, and its wait starts when it
  was due. So a proxy that hangs is charged for all requests that should have been sent meanwhile.
- Every second request uses one of `_KEPT` kept connections in turn. The others open a new connection each. Over TLS,
  only every tenth request opens one, because a handshake costs the load generator more than the proxy. For the same
  reason, a request waits there while all kept connections are busy. Otherwise a short delay would cause hundreds of
  handshakes, which would cause a long delay.
- No request is retried. A request has failed unless it gets a complete response of status 200. A kept connection that
  the server closed before the next request was written is replaced, because nothing was sent on it.
- With names, each connection uses TLS and requests the certificate for one of them in turn. It is not verified.
- The time, the number of requests and the open requests are limited, and so are the addresses, to 127.0.0.0/8.

Existing tools do not meet these rules: `wrk` is a closed loop and does not count truncated connections, `ab` is a
closed loop, and no open-loop tool in Debian reports which server answered each request and when.
"""

import errno
import fcntl
import gc
import os
import re
import socket
import ssl
import sys
import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from itertools import cycle

from testbed.handshake import ANY_CERTIFICATE
from tools.bench.event_loop import READABLE, WRITABLE, Poller, ignore_interrupt
from tools.bench.samples import Outcome, Sample, number_of, packed

TIMEOUT_S = 5.0
LONGEST_S = 600.0
PIPE_SIZE = 1024 * 1024

_LOOPBACK = ip_network("127.0.0.0/8")
_KEPT = 64
_NEW_EACH, _NEW_TLS_EACH = 2, 10
_MOST_OPEN = 4_000
_ORDERS = 0
_RECORDS = 1
_FLUSH_S = 0.005
_LARGEST_READ = 65_536
_LARGEST_ANSWER = 1_000_000
# Each address has 28,000 ports. Closed connections block their ports for a minute.
_SOURCES = tuple(f"127.0.1.{number}" for number in range(1, 65))

_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)\r\n", re.IGNORECASE)
_BACKEND = re.compile(rb"\r\nx-backend-ip: *([0-9.]+)\r\n", re.IGNORECASE)
_CLOSE = re.compile(rb"\r\nconnection: *close\r\n", re.IGNORECASE)
_STATUS = re.compile(rb"HTTP/1\.[01] (\d{3})[ \r]")

_RESULT_OF = {errno.ECONNREFUSED: Outcome.REFUSED, errno.ECONNRESET: Outcome.RESET, errno.EPIPE: Outcome.RESET}


@dataclass(slots=True, eq=False)
class _Line:
    """A connection with its request while `busy`. `secured` is True after the TLS handshake, or without TLS."""

    socket: socket.socket
    file: int
    kept: bool
    secured: bool
    busy: bool = True
    connected: bool = False
    due: float = 0.0
    sent: float = 0.0
    data: bytes = b""


@dataclass(frozen=True, slots=True)
class _Answer:
    outcome: Outcome
    status: int
    backend: int
    closes: bool


def read_answer(data: bytes, *, ended: bool) -> _Answer | None:
    """Parse a response. Return `None` if it is incomplete. `ended` means that no more data will follow."""
    head_end = data.find(b"\r\n\r\n")
    if head_end < 0:
        return _Answer(Outcome.CLOSED, 0, 0, closes=True) if ended or len(data) > _LARGEST_ANSWER else None
    head = data[: head_end + 2]
    status, length = _STATUS.match(head), _LENGTH.search(head)
    if status is None or (length is None and not _CLOSE.search(head)):
        return _Answer(Outcome.GARBLED, 0, 0, closes=True)
    if length is None and not ended:
        return None
    if length is not None and len(data) < head_end + 4 + int(length[1]):
        return _Answer(Outcome.CLOSED, int(status[1]), 0, closes=True) if ended else None
    backend = _BACKEND.search(head)
    return _Answer(
        Outcome.ANSWERED if status[1] == b"200" else Outcome.STATUS,
        int(status[1]),
        number_of(backend[1].decode()) if backend else 0,
        closes=_CLOSE.search(head) is not None,
    )


class Generator:
    """Sends requests, and writes their results."""

    def __init__(
        self, address: str, port: int, rate: float, longest_s: float = LONGEST_S, names: tuple[str, ...] = ()
    ) -> None:
        if ip_address(address) not in _LOOPBACK:
            raise ValueError(f"{address}: the load goes to {_LOOPBACK} only")
        self._longest_s = longest_s
        self._target = (address, port)
        self._interval = 1.0 / rate
        self._request = f"GET / HTTP/1.1\r\nHost: {address}:{port}\r\nUser-Agent: bench\r\n\r\n".encode()
        self._names = cycle(names)
        self._tls = ANY_CERTIFICATE if names else None
        self._poller = Poller()
        self._lines: dict[int, _Line] = {}
        self._idle: deque[_Line] = deque()
        self._kept = 0
        self._in_flight: deque[tuple[float, _Line]] = deque()
        self._waiting: deque[float] = deque()
        self._open = 0
        self._sources = cycle(_SOURCES)
        self._records = bytearray()
        self._flush_at = 0.0

    def run(self) -> None:
        """Send requests until the end is requested, then wait for the last responses up to their timeout."""
        self._poller.watch(_ORDERS)
        new_each = _NEW_TLS_EACH if self._tls else _NEW_EACH
        begin = time.monotonic()
        due, number, stopping = begin, 0, False
        while True:
            now = time.monotonic()
            while not stopping and due <= now:
                kept = number % new_each != 0
                if kept and self._tls:
                    self._waiting.append(due)
                else:
                    self._launch(due, kept=kept)
                number += 1
                due = begin + number * self._interval
            self._launch_waiting(now)
            stopping = stopping or now - begin > self._longest_s
            self._expire(now)
            self._flush(now)
            if stopping and not self._open and not self._waiting:
                break
            wait = min(due - time.monotonic(), _FLUSH_S) if not stopping else _FLUSH_S
            for file, _ in self._poller.ready(wait):
                if file == _ORDERS:
                    self._poller.forget(_ORDERS)
                    stopping = True
                elif file in self._lines:
                    self._progress(self._lines[file])
        self._flush(float("inf"))

    # --- one request --------------------------------------------------------------------------------------------

    def _launch_waiting(self, now: float) -> None:
        """Send requests that wait for a kept connection if one is free, and record those that have timed out."""
        while self._waiting and now - self._waiting[0] >= TIMEOUT_S:
            self._record(Sample(self._waiting.popleft(), now, now, 0, 0, Outcome.LATE, kept=True))
        while self._waiting and (self._idle or self._kept < _KEPT):
            self._launch(self._waiting.popleft(), kept=True)

    def _launch(self, due: float, *, kept: bool) -> None:
        if self._open >= _MOST_OPEN:
            now = time.monotonic()
            self._record(Sample(due, now, now, 0, 0, Outcome.UNSENT, kept))
            return
        line = self._idle.popleft() if kept and self._idle and self._kept >= _KEPT else None
        try:
            line = line or self._connect(kept=kept)
        except OSError as error:
            now = time.monotonic()
            self._record(Sample(due, now, now, 0, 0, _RESULT_OF.get(error.errno or 0, Outcome.RESET), kept))
            return
        line.busy, line.due, line.sent, line.data = True, due, time.monotonic(), b""
        self._open += 1
        self._in_flight.append((due, line))
        self._send(line)

    def _connect(self, *, kept: bool) -> _Line:
        connection = socket.socket()
        try:
            connection.setblocking(False)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # The kernel chooses the port at `connect`, so the port only has to be free for this target.
            connection.setsockopt(socket.IPPROTO_IP, socket.IP_BIND_ADDRESS_NO_PORT, 1)
            connection.bind((next(self._sources), 0))
            with suppress(BlockingIOError):
                connection.connect(self._target)
            self._poller.watch(connection)
        except OSError:
            connection.close()
            raise
        file = connection.fileno()
        line = self._lines[file] = _Line(connection, file, kept, secured=self._tls is None)
        self._kept += kept
        return line

    def _send(self, line: _Line) -> None:
        """Send the request now. On loopback, `connect` usually succeeds at once. Otherwise, wait until it has."""
        try:
            if self._tls is not None and not line.secured:
                self._secure(line, self._tls)
            line.socket.send(self._request)
        except ssl.SSLWantReadError:
            return  # the handshake continues when the proxy has answered
        except BlockingIOError:
            self._poller.change(line.socket, WRITABLE)
        except OSError as error:
            self._end(line, _RESULT_OF.get(error.errno or 0, Outcome.RESET))
        else:
            line.connected = True

    def _secure(self, line: _Line, tls: ssl.SSLContext) -> None:
        """Continue the handshake. Raise OSError if another step is needed or if it has failed."""
        if not isinstance(line.socket, ssl.SSLSocket):
            line.socket.send(b"")  # raises the same errors as a request without a connection
            line.socket = tls.wrap_socket(line.socket, do_handshake_on_connect=False, server_hostname=next(self._names))
        line.socket.do_handshake()
        line.secured = True

    def _progress(self, line: _Line) -> None:
        if not line.connected:
            self._poller.change(line.socket, READABLE)
            self._send(line)
            return
        try:
            data = line.socket.recv(_LARGEST_READ)
        except BlockingIOError, ssl.SSLWantReadError:
            return
        except OSError as error:
            if line.busy:
                self._end(line, _RESULT_OF.get(error.errno or 0, Outcome.RESET))
            else:
                self._drop(line)
            return
        if not line.busy:
            self._drop(line)  # the server closed the connection or sent data without a request
            return
        line.data += data
        answer = read_answer(line.data, ended=not data)
        if answer is not None:
            self._finish(line, answer, ended=not data)

    def _finish(self, line: _Line, answer: _Answer, *, ended: bool) -> None:
        self._record_end(line, answer.outcome, answer)
        if line.kept and not ended and not answer.closes:
            line.busy = False
            self._idle.append(line)
        else:
            self._drop(line)

    def _end(self, line: _Line, outcome: Outcome) -> None:
        self._record_end(line, outcome if line.secured else Outcome.HANDSHAKE, None)
        self._drop(line)

    def _record_end(self, line: _Line, outcome: Outcome, answer: _Answer | None) -> None:
        self._open -= 1
        done = time.monotonic()
        status, backend = (answer.status, answer.backend) if answer else (0, 0)
        if outcome == Outcome.ANSWERED and done - line.due > TIMEOUT_S:
            outcome = Outcome.LATE
        self._record(Sample(line.due, line.sent, done, backend, status, outcome, line.kept))

    def _drop(self, line: _Line) -> None:
        if self._lines.pop(line.file, None) is None:
            return
        self._kept -= line.kept
        line.socket.close()
        if not line.busy:
            self._idle.remove(line)
        line.busy = False

    def _expire(self, now: float) -> None:
        """Record the requests that have timed out. The requests are in the order of their start."""
        while self._in_flight:
            due, line = self._in_flight[0]
            if line.busy and line.due == due:
                if now - line.sent < TIMEOUT_S:
                    return
                self._end(line, Outcome.LATE)
            self._in_flight.popleft()

    # --- records ------------------------------------------------------------------------------------------------

    def _record(self, sample: Sample) -> None:
        self._records += packed(sample)

    def _flush(self, now: float) -> None:
        if self._records and now >= self._flush_at:
            self._flush_at = now + _FLUSH_S
            data = memoryview(bytes(self._records))
            self._records.clear()
            while data:
                data = data[os.write(_RECORDS, data) :]


def main(address: str, port: str, rate: str, longest_s: str = str(LONGEST_S), *names: str) -> None:
    """Send requests to this address at this rate for a limited time. With names, use TLS."""
    ignore_interrupt()
    gc.disable()  # there are no reference cycles, and a collection would be a pause
    fcntl.fcntl(_RECORDS, fcntl.F_SETPIPE_SZ, PIPE_SIZE)  # so that a busy reader does not delay the requests
    Generator(address, int(port), float(rate), float(longest_s), names).run()


if __name__ == "__main__":
    main(*sys.argv[1:])
