"""Has proxies find the new address of a service. nginx looks the name of an upstream up only at its start.

This follows the containers and not the steps, so it is the same for a switch, an undo and a recovery.
"""

import contextlib
import threading
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from rosterd_ctl.apply.context import ApplyContext
from rosterd_ctl.console import print_message
from rosterd_ctl.project.units import proxies_of
from rosterd_ctl.remote.engine import FAILURES, describe_error
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import Container
from rosterd_ctl.state.history import History
from rosterd_node.lock.swap import stop

POLL_S: Final = 0.5
RELOAD_NGINX: Final = ("sh", "-c", "kill -HUP $(grep -ls '^nginx: master' /proc/[0-9]*/cmdline | cut -d/ -f3)")
"""`nginx -s reload` would need the options with which it was started."""

_Start = tuple[str, float]
"""A container may get another address at each start."""


@contextlib.contextmanager
def proxies_following(context: ApplyContext, history: History, *, is_recovery: bool = False) -> Iterator[None]:
    """During the block, reload each proxy whose upstream gets a new address through the unfinished release."""
    followers = []
    if pairs := _proxies_and_upstreams(history):
        followers = [_Follower(host, context.project, pairs, is_recovery=is_recovery) for host in context.hosts]
    for follower in followers:
        follower.follow()
        follower.start()
    try:
        yield
    finally:
        for follower in followers:
            follower.is_over.set()
        for follower in followers:
            follower.join()


def _proxies_and_upstreams(history: History) -> set[tuple[str, str]]:
    """Return each proxy with an upstream that the unfinished release starts, by its definitions or the earlier ones."""
    release = history.releases[-1]
    pairs = set()
    for project in (history.current, release.project):
        if project is None:
            continue
        for upstream in release.hosts.keys() & project.services.keys():
            for proxy in proxies_of(project, project.services[upstream]):
                pairs.add((proxy, upstream))
    return pairs


class _Follower(threading.Thread):
    """Watches the proxies of one host, since no address changes between hosts. `pairs` has (proxy, upstream)."""

    def __init__(self, host: Host, project: str, pairs: Collection[tuple[str, str]], *, is_recovery: bool) -> None:
        super().__init__(daemon=True)
        self._host = host
        self._project = project
        self._pairs = sorted(pairs)
        self._is_recovery = is_recovery
        self._known: dict[tuple[_Start, str], set[_Start]] = {}
        """For a proxy and the name of an upstream, the containers whose addresses it has looked up."""
        self.is_over = threading.Event()

    def run(self) -> None:
        while not self.is_over.wait(POLL_S):
            self.follow()
        for failure in self.follow():
            print_message(f"warning: {failure}")

    def follow(self) -> list[str]:
        """Update every proxy once, and return what has failed. The next call tries that again."""
        failures = []
        for proxy, upstream in self._pairs:
            try:
                for container in self._running(proxy):
                    self._update(container, upstream)
            except FAILURES as error:
                failures.append(
                    f"restart {proxy} on {self._host.name} if it misses {upstream}: {describe_error(error)}"
                )
        return failures

    def _update(self, proxy: Container, upstream: str) -> None:
        """Reload a proxy that has a stale address. Leaving any other alone keeps it from a version on trial."""
        running = self._running(upstream)
        key = (_start(proxy), upstream)
        present = _starts(running)
        known = self._known.setdefault(key, self._known_at_first(proxy, running))
        is_stale = not known or not known <= present
        if present and is_stale:
            self._reload(proxy, upstream)
            self._known[key] = present

    def _known_at_first(self, proxy: Container, running: Sequence[Container]) -> set[_Start]:
        if self._is_recovery:  # nobody has watched since that command died
            running = [container for container in running if container.started_at <= proxy.started_at]
        return _starts(running)

    def _reload(self, proxy: Container, upstream: str) -> None:
        """Have nginx reload, and restart any other proxy."""
        engine = self._host.engine
        done = "reloaded"
        exit_code, _, _ = engine.execute(proxy.id, RELOAD_NGINX)
        if exit_code:
            was_just_stopped = _start(proxy) not in _starts(self._running(proxy.service))
            if was_just_stopped:
                return
            stop(engine.api, proxy.id)
            engine.api.start(proxy.id)
            done = "restarted"
        print_message(f"{proxy.service}: {done} {proxy.name} on {self._host.name}, so that it finds {upstream}")

    def _running(self, service: str) -> list[Container]:
        containers = self._host.containers(self._project, service)
        return [container for container in containers if container.status == "running"]


def _start(container: Container) -> _Start:
    return container.id, container.started_at


def _starts(containers: Sequence[Container]) -> set[_Start]:
    return {_start(container) for container in containers}
