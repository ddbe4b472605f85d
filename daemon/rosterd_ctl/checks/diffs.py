"""Runs `docker diff` in the background. It walks a container's whole image, which takes seconds for an ordinary app."""

import threading
import time
from typing import Final

from rosterd_ctl.remote.container_files import Changes, read_changes
from rosterd_ctl.remote.engine import ALL_FAILURES
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import Container

FRESH_FACTOR: Final = 10
"""A diff is repeated once it is so many times older than it took. That adds at most a tenth to a long build."""


class _Diff:
    """One call to an engine. It changes nothing, so a command may end without waiting for it."""

    def __init__(self, host: Host, container: Container) -> None:
        self._outcome: Changes | Exception = TimeoutError()
        self._has_ended = threading.Event()
        self._stale_at = float("inf")
        threading.Thread(target=self._read, args=(host, container), daemon=True).start()

    def _read(self, host: Host, container: Container) -> None:
        began_at = time.monotonic()
        try:
            self._outcome = read_changes(host.engine, container.id)
            self._stale_at = time.monotonic() + FRESH_FACTOR * (time.monotonic() - began_at)
        except ALL_FAILURES as error:
            self._outcome = error
            self._stale_at = began_at
        finally:
            self._has_ended.set()

    @property
    def is_stale(self) -> bool:
        return time.monotonic() >= self._stale_at

    def result(self, limit_s: float | None) -> Changes:
        self._has_ended.wait(limit_s)
        if isinstance(self._outcome, Exception):
            raise self._outcome
        return self._outcome


class Diffs:
    """What the containers have written outside their mounts, as far as this command has asked."""

    def __init__(self) -> None:
        self._latest: dict[str, _Diff] = {}
        self._earlier: dict[str, _Diff] = {}

    def begin(self, host: Host, container: Container) -> None:
        """Ask the engine, unless a fresh result is there or on its way."""
        latest = self._latest.get(container.id)
        if latest and not latest.is_stale:
            return
        if latest:
            self._earlier[container.id] = latest
        self._latest[container.id] = _Diff(host, container)

    def result(self, container: Container, limit_s: float | None = None) -> Changes:
        """Wait for a diff that has begun. After `limit_s`, a stale one will do. Raises one of `ALL_FAILURES`."""
        try:
            return self._latest[container.id].result(limit_s)
        except TimeoutError:
            if limit_s is None or container.id not in self._earlier:
                raise
        return self._earlier[container.id].result(0)
