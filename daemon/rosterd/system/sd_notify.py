"""Notifications to the service manager that started the daemon: systemd, or another one with its protocol.

Rules:

- Without NOTIFY_SOCKET in the environment nothing is sent.
- A state or a status is sent when it changes; the watchdog's keep-alive is sent each time.
- A datagram that cannot be sent does not block the daemon. A state or a status is sent again at its next report.

Source: sd_notify(3). The protocol is one datagram of KEY=VALUE lines, too simple to need a library.
"""

import socket
from collections.abc import Callable, Mapping

_MICROSECONDS = 1_000_000


class Notifier:
    def __init__(self, environ: Mapping[str, str], pid: int, clock: Callable[[], float]) -> None:
        """Take address and deadline from the environment of the process `pid`; `clock` is monotonic seconds."""
        self._address = _address(environ.get("NOTIFY_SOCKET", ""))
        self.alive_every_s = _watchdog_s(environ, pid) / 2
        """Interval at which `alive` should be called; 0 if the manager has no watchdog."""
        self._clock = clock
        self._state = ""
        self._status = ""

    def ready(self) -> None:
        """Report that the first complete state is applied, or that settings were reloaded."""
        self._enter("READY=1")

    def reloading(self) -> None:
        """Report that settings and template are being read again."""
        self._enter(f"RELOADING=1\nMONOTONIC_USEC={int(self._clock() * _MICROSECONDS)}")

    def stopping(self) -> None:
        self._enter("STOPPING=1")

    def status(self, text: str) -> None:
        """Send the status as one line for people."""
        if text != self._status and self._send(f"STATUS={text}"):
            self._status = text

    def alive(self) -> None:
        """Send a keep-alive for the watchdog: the event loop is running."""
        self._send("WATCHDOG=1")

    def _enter(self, state: str) -> None:
        if state != self._state and self._send(state):
            self._state = state

    def _send(self, text: str) -> bool:
        """Return whether the manager has the text; True without a manager."""
        if not self._address:
            return True
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
                manager.setblocking(False)
                manager.sendto(text.encode(), self._address)
        except OSError:
            return False
        return True


def _address(text: str) -> str:
    """Return the address of the socket: a path, or `@` and a name in the abstract name space; empty if neither."""
    if text.startswith("@"):
        return "\0" + text[1:]
    return text if text.startswith("/") else ""


def _watchdog_s(environ: Mapping[str, str], pid: int) -> float:
    """Return the timeout of the watchdog for this process; 0 if there is none."""
    if environ.get("WATCHDOG_PID", str(pid)) != str(pid):
        return 0.0
    try:
        return max(0, int(environ.get("WATCHDOG_USEC", "0"))) / _MICROSECONDS
    except ValueError:
        return 0.0
