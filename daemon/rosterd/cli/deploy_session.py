"""`rosterd deploy-step --protocol`: the balancer's side of `rosterd_node.shared.deploy_protocol`."""

import asyncio
import contextlib
import sys
import threading
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final

from rosterd.cli.cluster import AgentAccess, agent_of
from rosterd.cli.deploy import Driver, begin_now
from rosterd.errors import SerfError
from rosterd.escaping import escaped
from rosterd.releases.deploy import Decision
from rosterd.releases.deploy_state import OF_PROJECT, answer_for, state_in
from rosterd_node.shared.deploy_protocol import Answer, Cancel, Message, Progress, Renew, Report, line_of, message_in

SILENCE_S: Final = 300.0
"""The input of a client that is cut off may never end."""


def serve(settings_file: Path | None) -> str:
    """Return when the input ends, or with the reason why a line of it is refused."""
    return asyncio.run(_serve(agent_of(settings_file)))


async def _serve(agent: AgentAccess) -> str:
    async with asyncio.TaskGroup() as tasks:
        session = _Session(agent, tasks)
        try:
            async for line in _input():
                session.take(message_in(line))
        except ValueError as error:
            return str(error)
        finally:
            session.end()
    return ""


class _Session:
    def __init__(self, agent: AgentAccess, tasks: asyncio.TaskGroup) -> None:
        self._agent = agent
        self._tasks = tasks
        self._drivers: dict[int, Driver] = {}
        self._work: dict[int, asyncio.Task[None]] = {}

    def take(self, message: Message) -> None:
        """Raises ValueError."""
        if isinstance(message, Progress | Answer):
            raise ValueError(f"only a balancer sends {type(message).__name__}")  # noqa: TRY004  it is input
        driver = self._driver_for(message)
        work = self._work.get(message.site)
        if driver is None:
            return
        match message:
            case Report():
                if work:
                    work.cancel()
                if message.state:
                    driver.deploy = state_in(message.state)
                self._work[message.site] = self._tasks.create_task(_answer(driver, message))
            case Renew() if work is None or work.done():
                self._work[message.site] = self._tasks.create_task(_renew(driver))
            case Cancel() if not driver.is_cancelled:
                driver.is_cancelled = True
                self._tasks.create_task(driver.switch_back())

    def end(self) -> None:
        """No deploy goes on without its client. Only a switch back does."""
        for work in self._work.values():
            work.cancel()

    def _driver_for(self, message: Report | Renew | Cancel) -> Driver | None:
        """During a step, a driver is further than the state that the client knows."""
        if message.site not in self._drivers:
            if message.state:
                self._drivers[message.site] = Driver(self._agent, state_in(message.state))
            elif isinstance(message, Report):
                self._drivers[message.site] = Driver(self._agent, begin_now(message.request, OF_PROJECT))
        return self._drivers.get(message.site)


async def _answer(driver: Driver, report: Report) -> None:
    def show(decision: Decision) -> None:
        for text in decision.messages:
            _send(Progress(report.site, escaped(text)))

    decision = await driver.step(report.engines, show)
    _send(answer_for(report.site, decision))


async def _renew(driver: Driver) -> None:
    with contextlib.suppress(SerfError):  # the agent may be restarting
        await driver.renew()


def _send(message: Message) -> None:
    with contextlib.suppress(OSError):  # the client may be dead, and a switch back has to go on
        sys.stdout.buffer.write(line_of(message))
        sys.stdout.buffer.flush()


async def _input() -> AsyncIterator[bytes]:
    loop = asyncio.get_running_loop()
    lines = asyncio.Queue[bytes]()

    def read() -> None:
        # Python aborts at its exit if a thread still reads sys.stdin itself. RuntimeError is that of a closed loop.
        with contextlib.suppress(RuntimeError), open(sys.stdin.fileno(), "rb", closefd=False) as stream:
            for line in stream:
                loop.call_soon_threadsafe(lines.put_nowait, line)
            loop.call_soon_threadsafe(lines.put_nowait, b"")

    threading.Thread(target=read, daemon=True).start()
    with contextlib.suppress(TimeoutError):
        while (line := await asyncio.wait_for(lines.get(), SILENCE_S)).endswith(b"\n"):
            yield line
