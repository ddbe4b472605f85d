"""A running daemon notifies its service manager of its state."""

import signal
import socket
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed.balancer import WITHIN_S, Balancer


class Manager:
    """A service manager's socket, and the messages that it has received."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.received: list[str] = []
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._listener.bind(str(path))

    def wait_for(self, text: str) -> None:
        """Wait for a message that begins with this text."""
        give_up_at = time.monotonic() + WITHIN_S
        while not any(message.startswith(text) for message in self.received):
            self._listener.settimeout(max(0.01, give_up_at - time.monotonic()))
            self.received.append(self._listener.recv(4096).decode())

    def close(self) -> None:
        """Close the socket."""
        self._listener.close()


@pytest.fixture
def manager(tmp_path: Path) -> Iterator[Manager]:
    """Return a service manager."""
    made = Manager(tmp_path / "notify")
    yield made
    made.close()


def test_service_manager_is_notified_of_each_state(tmp_path: Path, manager: Manager) -> None:
    """The daemon is ready with the first complete state; it sends its watchdog message before, too."""
    with Balancer(tmp_path) as balancer:
        balancer.daemon.environ = {"NOTIFY_SOCKET": str(manager.path), "WATCHDOG_USEC": "1000000"}
        balancer.agent.start()
        balancer.daemon.start()
        manager.wait_for("STATUS=0 servers; HAProxy: ")
        manager.wait_for("WATCHDOG=1")
        assert "READY=1" not in manager.received
        balancer.start_haproxy()
        manager.wait_for("READY=1")
        web = balancer.add_web()
        manager.wait_for("STATUS=1 servers")
        balancer.wait_served(web)

        manager.received.clear()
        balancer.daemon.process.send_signal(signal.SIGHUP)  # type: ignore[union-attr]
        manager.wait_for("RELOADING=1\nMONOTONIC_USEC=")
        manager.wait_for("READY=1")
        assert balancer.daemon.end() == 0
        manager.wait_for("STOPPING=1")
        balancer.daemon.environ = {}
        balancer.daemon.start()
        balancer.remove(web)
