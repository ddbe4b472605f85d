"""Time from a change to the first correct response, without load."""

import selectors
import socket
import time
from contextlib import ExitStack, suppress
from functools import partial
from http.client import HTTPConnection, HTTPException
from typing import TYPE_CHECKING, Protocol

from testbed.handshake import certificate_shown
from tools.bench.figures import Figures, rounded, spread
from tools.bench.waiting import FINE_S, until

if TYPE_CHECKING:
    from tools.bench.scenarios.scenario import Bench

HTTP_ANSWER_S = 2.0
RELOADS_APART_S = 0.6
"""A change that comes sooner after a reload would wait for `reload.min_interval_s` too."""

_PRECISION = 0.02
_WITHIN_S = 60.0


class Edited(Protocol):
    """A proxy with files that an operator edits while it runs."""

    names: dict[str, list[str]]
    """The hosts of the shop, as `host`, and the other services, as `service`, which have one host each."""

    def write_settings(self) -> None:
        """Write the settings with the current names."""

    def renew(self, name: str) -> bytes:
        """Write a new certificate for a host name, and return it as clients will receive it."""

    def is_shown(self, certificate: bytes, name: str) -> bool:
        """Return True if a client that requests this name gets this certificate."""

    def leads_to_shop(self, name: str) -> bool:
        """Return True if the shop's server answers a request for this host."""

    def worker(self) -> int:
        """Return the pid of the process that serves now."""


def host_of(name: str) -> str:
    """Return the complete host name."""
    return f"{name}.example.org"


def shows(address: tuple[str, int], certificate: bytes, name: str) -> bool:
    """Return True if a client of this address that requests this name gets this certificate."""
    with suppress(OSError):
        return certificate_shown(address, host_of(name)) == certificate
    return False


def leads_to(address: tuple[str, int], name: str, server: str) -> bool:
    """Return True if this server answers a request for this host."""
    connection = HTTPConnection(*address, timeout=HTTP_ANSWER_S)
    try:
        connection.request("GET", "/", headers={"Host": host_of(name)})
        answer = connection.getresponse()
    except OSError, HTTPException:
        return False
    else:
        return answer.status == 200 and answer.getheader("x-backend-ip") == server
    finally:
        connection.close()


def until_first_response(address: tuple[str, int], host: str, server: str) -> None:
    """Send requests for a host until this server answers one with 200.

    No request waits for an earlier one, which the proxy may hold. They are a millisecond apart, and later a fiftieth
    of the time so far, so that they do not slow down what they wait for.
    """
    request = f"GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode()
    wanted, begin = f"x-backend-ip: {server}\r\n".encode(), time.monotonic()
    with ExitStack() as stack:
        pending = stack.enter_context(selectors.SelectSelector())  # the others round a timeout up to milliseconds
        while (waited := time.monotonic() - begin) < _WITHIN_S:
            next_at = begin + waited + max(FINE_S, waited * _PRECISION)
            with suppress(OSError):
                client = stack.enter_context(socket.create_connection(address, HTTP_ANSWER_S))
                client.sendall(request)
                pending.register(client, selectors.EVENT_READ, client)
            while (left := next_at - time.monotonic()) > 0:
                for key, _ in pending.select(left):
                    pending.unregister(key.fileobj)
                    with key.data as client, suppress(OSError):
                        head = client.recv(4096).lower()
                        if head.startswith(b"http/1.1 200") and wanted in head:
                            return
    raise TimeoutError(f"waited {_WITHIN_S:g} s for a response of {server} for {host}")


def first_answers(bench: Bench, edited: Edited) -> Figures:
    """Add hosts, services and certificates one by one, and return the time for each kind."""
    figures = Figures()
    for kind in ("host", "service", "certificate"):
        took = []
        for number in range(bench.of(11, 2)):
            worker = edited.worker()
            took.append(_first_answer(edited, kind, f"{kind}-{number}"))
            if kind != "certificate" and edited.worker() != worker:
                time.sleep(RELOADS_APART_S)
        figures |= {**spread(took, 0.5, prefix=f"{kind}_"), f"{kind}_longest_s": rounded(max(took))}
    return figures


def _first_answer(edited: Edited, kind: str, name: str) -> float:
    """Write a file with something new, and return the time until the first correct response."""
    begin = time.monotonic()
    if kind == "certificate":
        is_there = partial(edited.is_shown, edited.renew(name), name)
    else:
        edited.names[kind].append(name)
        edited.write_settings()
        is_there = partial(edited.leads_to_shop, name)
    until(is_there, f"the {kind} {name}")
    return time.monotonic() - begin
