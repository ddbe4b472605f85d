"""Notifications to the service manager, on a socket of the test."""

import socket
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from rosterd.system.sd_notify import Notifier

PID = 7


class Clock:
    """A clock that the test sets."""

    now = 100.0

    def __call__(self) -> float:
        """Return the time."""
        return self.now


@pytest.fixture
def clock() -> Clock:
    """Return a clock."""
    return Clock()


@pytest.fixture
def manager(tmp_path: Path) -> Iterator[socket.socket]:
    """Return the socket of a service manager."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind(str(tmp_path / "notify"))
        listener.setblocking(False)
        yield listener


def received(manager: socket.socket) -> list[str]:
    """Return the notifications since the last call."""
    found = []
    try:
        while True:
            found.append(manager.recv(4096).decode())
    except BlockingIOError:
        return found


def notifier(manager: socket.socket, clock: Clock, **environ: str) -> Notifier:
    """Return a notifier of this manager."""
    return Notifier({"NOTIFY_SOCKET": manager.getsockname(), **environ}, PID, clock)


def test_each_state_is_sent_once(manager: socket.socket, clock: Clock) -> None:
    """The time of a reload distinguishes it from other reloads."""
    sender = notifier(manager, clock)
    for _ in range(2):
        sender.ready()
    sender.reloading()
    sender.ready()
    sender.stopping()
    assert received(manager) == ["READY=1", "RELOADING=1\nMONOTONIC_USEC=100000000", "READY=1", "STOPPING=1"]


def test_status_is_sent_only_if_it_has_changed(manager: socket.socket, clock: Clock) -> None:
    sender = notifier(manager, clock)
    for text in ("2 servers", "2 servers", "3 servers"):
        sender.status(text)
    assert received(manager) == ["STATUS=2 servers", "STATUS=3 servers"]


def test_state_that_could_not_be_sent_is_sent_with_the_next_report(manager: socket.socket, clock: Clock) -> None:
    """Without READY=1, systemd would end the daemon after `TimeoutStartSec`."""
    sender = notifier(manager, clock)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as others, suppress(BlockingIOError):
        others.setblocking(False)
        while True:
            others.sendto(b"X=1", manager.getsockname())
    sender.ready()
    sender.status("2 servers")
    assert set(received(manager)) == {"X=1"}
    for _ in range(2):
        sender.ready()
        sender.status("2 servers")
    assert received(manager) == ["READY=1", "STATUS=2 servers"]


@pytest.mark.parametrize(
    ("environ", "every_s"),
    [
        ({"WATCHDOG_USEC": "2000000"}, 1.0),
        ({"WATCHDOG_USEC": "2000000", "WATCHDOG_PID": "7"}, 1.0),
        ({"WATCHDOG_USEC": "2000000", "WATCHDOG_PID": "8"}, 0.0),
        ({"WATCHDOG_USEC": "soon"}, 0.0),
        ({}, 0.0),
    ],
)
def test_watchdog_is_notified_twice_in_each_deadline(
    manager: socket.socket, clock: Clock, environ: dict[str, str], every_s: float
) -> None:
    """No notification is sent without a watchdog, or for that of another process."""
    sender = notifier(manager, clock, **environ)
    assert sender.alive_every_s == every_s
    sender.alive()
    sender.alive()
    assert received(manager) == ["WATCHDOG=1", "WATCHDOG=1"]


@pytest.mark.parametrize("address", ["", "relative", "/no/such/socket"])
def test_missing_service_manager_is_no_error(clock: Clock, address: str) -> None:
    sender = Notifier({"NOTIFY_SOCKET": address, "WATCHDOG_USEC": "1"}, PID, clock)
    sender.ready()
    sender.alive()


def test_socket_in_the_abstract_namespace_is_used(clock: Clock) -> None:
    """Its address begins with an at sign."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind("\0rosterd-test-notify")
        listener.setblocking(False)
        Notifier({"NOTIFY_SOCKET": "@rosterd-test-notify"}, PID, clock).ready()
        assert received(listener) == ["READY=1"]
