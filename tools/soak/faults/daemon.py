"""The daemon exits, hangs, or receives signals and many events."""

import asyncio
import socket
from signal import SIGCONT, SIGHUP, SIGKILL, SIGSTOP, SIGTERM, Signals
from typing import TYPE_CHECKING, ClassVar

import msgpack

from tools.soak.census import DAEMON
from tools.soak.faults.fault import Fault, Replaced
from tools.soak.faults.template import with_header
from tools.soak.schedule import Part

if TYPE_CHECKING:
    from collections.abc import Mapping

_EVENTS = 10_000
_RPC_S = 20.0


class DaemonKilled(Fault):
    """The daemon crashes, and supervisord starts it again."""

    name = "daemon-killed"
    what = "rosterd gets SIGKILL"
    parts = frozenset({Part.DAEMON})
    signal: ClassVar[Signals] = SIGKILL

    async def inject(self) -> None:
        """Send the signal."""
        self.daemon = Replaced(DAEMON, lambda: self.place.pids(DAEMON))
        self.place.signal(self.daemon.before, self.signal)

    async def remaining_effect(self) -> str:
        """Report a missing successor."""
        return self.daemon.remaining_effect()


class DaemonTerminated(DaemonKilled):
    """The daemon is stopped in order, and supervisord starts it again."""

    name = "daemon-terminated"
    what = "rosterd gets SIGTERM"
    signal = SIGTERM


class DaemonKilledAgain(DaemonKilled):
    """The daemon is killed several times, also while it starts."""

    name = "daemon-killed-again"
    what = "rosterd gets SIGKILL five times, 0.1 to 3 s after each other"

    async def inject(self) -> None:
        """Kill the current process each time."""
        for _ in range(4):
            self.place.signal(self.place.pids(DAEMON), SIGKILL)
            await asyncio.sleep(self.rng.uniform(0.1, 3.0))
        await self.place.pids_to_signal(DAEMON)
        await super().inject()


class DaemonKilledInReload(DaemonKilled):
    """The daemon is killed between writing, checking, renaming and reloading."""

    name = "daemon-killed-in-reload"
    what = "rosterd gets SIGKILL up to 0.6 s after an edit of the template"
    parts = frozenset({Part.DAEMON, Part.TEMPLATE})

    async def inject(self) -> None:
        """Edit the template, and kill the daemon."""
        self.text = self.place.balancer.template.read_text(encoding="utf-8")
        self.place.write_template(with_header(self.text, "killed"))
        await asyncio.sleep(self.rng.uniform(0.0, 0.6))
        await super().inject()

    async def heal(self) -> None:
        """Restore the template."""
        self.place.write_template(self.text)


class DaemonHungUp(Fault):
    """The daemon reads its files again."""

    name = "daemon-hung-up"
    what = "rosterd gets SIGHUP ten times within a second or two"
    parts = frozenset({Part.DAEMON})

    async def inject(self) -> None:
        """Send the signals."""
        for _ in range(10):
            self.place.signal(await self.place.pids_to_signal(DAEMON), SIGHUP)
            await asyncio.sleep(self.rng.uniform(0.0, 0.2))


class DaemonStopped(Fault):
    """The daemon reads nothing while the agent has ten thousand events for it."""

    name = "daemon-stopped"
    what = f"rosterd is stopped (SIGSTOP) for 3 to 10 s, while the agent is sent {_EVENTS:,} events"
    parts = frozenset({Part.DAEMON, Part.AGENT})
    lasts: ClassVar[tuple[float, float]] = (3.0, 10.0)

    async def inject(self) -> None:
        """Stop the daemon, and send the events."""
        self.pids = await self.place.pids_to_signal(DAEMON)
        self.place.signal(self.pids, SIGSTOP)
        address, port = self.place.balancer.address, self.place.cluster.ports.rpc
        key = self.place.secret("rpc_auth").read_text(encoding="utf-8")
        await asyncio.to_thread(_send_events, (address, port), key, _EVENTS)

    async def heal(self) -> None:
        """Continue the daemon."""
        self.place.signal(self.pids, SIGCONT)


def _send_events(rpc: tuple[str, int], key: str, number: int) -> None:
    """Send this number of user events through an agent, as fast as it accepts them."""
    answers = msgpack.Unpacker(raw=True)
    with socket.create_connection(rpc, timeout=_RPC_S) as line:

        def ask(seq: int, command: str, body: Mapping[str, object]) -> None:
            line.sendall(msgpack.packb({"Command": command, "Seq": seq}) + msgpack.packb(body))

        def wait_for(seq: int) -> None:
            while True:
                for answer in answers:
                    if isinstance(answer, dict) and answer.get(b"Seq") == seq:
                        return
                data = line.recv(65_536)
                if not data:
                    raise ConnectionError("the agent closed the connection")
                answers.feed(data)

        ask(0, "handshake", {"Version": 1})
        ask(1, "auth", {"AuthKey": key})
        for seq in range(2, number + 2):
            ask(seq, "event", {"Name": f"e{seq % 100}", "Payload": b"x" * 100, "Coalesce": False})
            if seq % 500 == 0:
                wait_for(seq)
