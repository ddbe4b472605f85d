"""Contenders without a Serf client: the benchmark's watcher writes their servers as soon as it sees a change.

Their times include Serf like those of the others, and an ideal watcher without any cost. A real setup would have
another program there (consul-template or a control plane), whose delay and processor time are not included.
"""

import threading
from abc import abstractmethod
from typing import TYPE_CHECKING, ClassVar, override

from tools.bench.contenders.contender import Contender, serving

if TYPE_CHECKING:
    from pathlib import Path

    from tools.bench.watcher import Row, Table


class Driven(Contender):
    """A contender that gets its servers through `serve`, which is called whenever they have changed."""

    def __init__(self, directory: Path, joins: tuple[str, ...]) -> None:
        super().__init__(directory, joins)
        self.servers: tuple[Row, ...] = ()
        # The watcher's thread reports changes, while the scenario's thread starts, edits and stops the contender.
        self.one_at_a_time = threading.RLock()
        self._is_following = False

    @override
    def follow(self, table: Table) -> None:
        with self.one_at_a_time:
            found = serving(table)
            if self._is_following and found != self.servers:
                self.servers = found
                self.serve()

    def begin_following(self) -> None:
        """Use the current members, and follow every change from now on."""
        with self.one_at_a_time:
            self._is_following = True
        self.follow(self.watcher.table)

    def end_following(self) -> None:
        """Ignore further changes."""
        with self.one_at_a_time:
            self._is_following = False

    @abstractmethod
    def serve(self) -> None:
        """Make the proxy use `servers`."""


class DrivenByFile(Driven):
    """A contender that reads its servers from a file."""

    files_apart_s: ClassVar[float] = 0.1
    """The time in which it finishes one change before the next is measured."""

    def loader_pid(self) -> int:
        """Return the pid of the process that loads the file."""
        return self.proxy_pid()

    @override
    def serve(self) -> None:
        self.take(self.text())

    @abstractmethod
    def launch(self) -> None:
        """Start the proxy with `servers`, without an agent."""

    @abstractmethod
    def text(self) -> str:
        """Return the file for `servers`."""

    @abstractmethod
    def take(self, text: str) -> None:
        """Write the file, and make the proxy read it."""

    @abstractmethod
    def wait_in_force(self) -> None:
        """Wait until the proxy uses the last file."""
