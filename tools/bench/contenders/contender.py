"""Base class of all contenders: a balancer in the cluster, and a program that follows the members.

    with contender_type(directory, joins) as contender:
        contender.start(nodes)

Entering the context starts the Serf agent and a watcher on it; `start` starts the rest. Leaving the context stops every
process. Contenders are set up like a competent operator would do it, and each module describes how.
"""

import os
import signal
import subprocess
from abc import ABC, abstractmethod
from pathlib import Path
from typing import TYPE_CHECKING, ClassVar, Self

from testbed.loopback import free_address
from testbed.serf_agent import AgentFailed, SerfAgent
from tools.bench.watcher import Row, Table, Watcher

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from tools.bench.cluster import Node

STOP_S = 5.0
SBIN = ("/usr/local/sbin", "/usr/sbin", "/sbin")
"""Directories of daemons, which are not in every user's PATH."""


class Contender(ABC):
    """A balancer that is compared with others."""

    name: ClassVar[str]
    never_changes: ClassVar[bool] = False

    def __init__(self, directory: Path, joins: tuple[str, ...]) -> None:
        directory.mkdir(parents=True)
        self.directory = directory
        self.address = free_address(*self.ports())
        self.agent = SerfAgent(
            self.address,
            directory / "serf",
            tags={"role": "balancer"},
            join=joins,
            settings=self.agent_settings(),
        )
        self.watcher: Watcher

    def __enter__(self) -> Self:
        self.agent.start()
        try:
            self.watcher = Watcher(self.agent.rpc_address, self.follow).__enter__()
        except BaseException:
            self.agent.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self.stop()
            self.watcher.__exit__()
            self.agent.leave()
        except AgentFailed:
            pass  # the agent had ended earlier
        finally:
            self.agent.close()

    # --- properties -----------------------------------------------------------------------------------------------

    @classmethod
    def missing(cls) -> str:
        """Return the missing program, or an empty text if everything is installed."""
        return ""

    @classmethod
    def ports(cls) -> tuple[int, ...]:
        """Return the ports on which it listens, on its own address."""
        return ()

    def agent_settings(self) -> Mapping[str, object]:
        """Return additional settings of its Serf agent."""
        return {}

    # --- operation ------------------------------------------------------------------------------------------------

    @property
    @abstractmethod
    def target(self) -> tuple[str, int]:
        """The address and port for its traffic."""

    @abstractmethod
    def start(self, nodes: Sequence[Node]) -> None:
        """Start everything except for the agent. `nodes` are the current web nodes."""

    @abstractmethod
    def stop(self) -> None:
        """Stop everything started by `start`. It must work after a partial start too."""

    def follow(self, table: Table) -> None:  # noqa: B027  most contenders do nothing here
        """Process a changed member table. Only contenders without their own Serf client need it."""

    def edit(self, number: int) -> None:
        """Change something that is not a server, so that the proxy has to load its configuration again.

        Raises:
            NotImplementedError: the contender is not measured with edits.
        """
        raise NotImplementedError(f"{self.name}: edit {number}")

    # --- measured values ------------------------------------------------------------------------------------------

    @abstractmethod
    def proxy_pid(self) -> int:
        """Return the pid of the process that serves now. It changes with a reload."""

    @abstractmethod
    def reloads(self) -> int:
        """Return how often the proxy has loaded its configuration since its start."""

    def control_cpu_s(self) -> float | None:
        """Return the processor seconds of the program that follows the members, or None without such a program."""
        return None


def serving(table: Table) -> tuple[Row, ...]:
    """Return the members that should get requests, ordered by name."""
    return tuple(sorted((row for row in table.values() if row.serves), key=lambda row: row.name))


def found(program: str) -> str:
    """Return the program's path, or an empty text if it is not installed."""
    places = (Path(place) / program for place in (*os.environ.get("PATH", "").split(":"), *SBIN) if place)
    return next((str(path) for path in places if os.access(path, os.X_OK)), "")


def end(process: subprocess.Popen[bytes] | None, how: signal.Signals = signal.SIGTERM) -> None:
    """Ask a process to end, and kill it if it does not."""
    if process is None or process.poll() is not None:
        return
    process.send_signal(how)
    try:
        process.wait(STOP_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def replace(path: Path, text: str) -> None:
    """Write a file under another name and rename it, so that no program reads a partial text."""
    beside = path.with_name(f"{path.name}~")
    beside.write_text(text, encoding="utf-8")
    beside.replace(path)
