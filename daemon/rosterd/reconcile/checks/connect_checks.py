"""Connects to the held servers whose lines have no health check.

HAProxy counts such a server as up, whatever happens. Nothing else tells a dead machine from one that gossip has lost.
In `mode tcp`, the first connection that succeeds is the last: a database blocks a host after many without a login.
"""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache
from typing import Final

import structlog

from rosterd.model import AdminState, Options, ParsedConfig, ProxyOptions, Server, ServerKey
from rosterd.policy.hold import DRAINED, LEFT, QUARANTINED
from rosterd.proxy.own_check import CONNECT_WITHIN_S, OwnCheck
from rosterd.reconcile.state.outcome import Outcome
from rosterd.settings import ServiceSettings
from rosterd_node.shared.server_keywords import is_any_on

log = structlog.get_logger(__name__)

INTERVAL_S: Final = 1.0

FALL: Final = 2
"""After this many failures in a row, a server is unreachable."""

MAX_AT_ONCE: Final = 100
"""Each check takes a file descriptor."""

_CHECKED_BY_HAPROXY: Final = frozenset({"check", "track"})
"""An agent check is not among them: it does not notice a dead machine."""

_OTHER_PATH: Final = frozenset({"source", "namespace", "socks4"})
"""With these, HAProxy may reach a server that the daemon cannot."""


class ConnectChecks:
    """Owns the running checks and their results. `wake` is called when `unreachable` changes."""

    def __init__(self, check: OwnCheck, wake: Callable[[], object]) -> None:
        self.unreachable = frozenset[ServerKey]()
        """The servers that have failed `FALL` checks in a row, and passed none since."""
        self._check = check
        self._wake = wake
        self._tasks: dict[ServerKey, asyncio.Task[None]] = {}
        self._slots = asyncio.Semaphore(MAX_AT_ONCE)
        self._outcome: Outcome | None = None

    def update_from(self, outcome: Outcome) -> None:
        """Check exactly the servers that this outcome holds without a check."""
        if outcome is self._outcome:
            return
        self._outcome = outcome
        servers = dict(_held_without_check(outcome))
        self._cancel_all_but(servers)
        new = servers.keys() - self._tasks.keys()
        services = {each.name: each for each in outcome.revision.services} if new else {}
        in_http = _http_backends(outcome) if new else ()
        for key in new:
            service_name, _ = key
            service = _only_connecting(services[service_name])
            checks = self._run(key, servers[key], service, ends_with_success=service_name not in in_http)
            self._tasks[key] = asyncio.create_task(checks)

    def close(self) -> None:
        self._cancel_all_but({})

    def _cancel_all_but(self, servers: Mapping[ServerKey, Server]) -> None:
        for key in self._tasks.keys() - servers.keys():
            self._tasks.pop(key).cancel()
        self.unreachable = self.unreachable.intersection(servers)

    async def _run(self, key: ServerKey, server: Server, service: ServiceSettings, *, ends_with_success: bool) -> None:
        failures = 0
        while True:
            async with self._slots:
                has_passed = await self._check(server, service)
            failures = 0 if has_passed else failures + 1
            if failures == FALL:
                self.unreachable |= {key}
                log.warning(
                    "server.unreachable",
                    service=service.name,
                    server=server.name,
                    effect="its hold ends, unless this balancer may be cut off or no other server is left",
                )
                self._wake()
            elif has_passed and key in self.unreachable:
                self.unreachable -= {key}
                self._wake()
            if has_passed and ends_with_success:
                return
            await asyncio.sleep(INTERVAL_S)


def _held_without_check(outcome: Outcome) -> Iterator[tuple[ServerKey, Server]]:
    """Yield the servers of absent members that may get requests, and whose health HAProxy does not know."""
    contents = outcome.desired.contents
    if contents is None or not outcome.revision.settings.policy.stable_addresses:
        return
    for hold in outcome.decision.held:
        key = hold.service, hold.name
        if hold.why not in (QUARANTINED, DRAINED, LEFT) and _has_no_check(key, contents):
            server = outcome.decision.lines[hold.service][hold.name]
            if server.state is not AdminState.MAINT:
                yield key, server


def _has_no_check(key: ServerKey, contents: ParsedConfig) -> bool:
    """Return whether it is certain that HAProxy does not check a server, and reaches it as the daemon would."""
    options = contents.options.get(key)
    if options is None or not _allow_connect_check(options):
        return False
    service, _ = key
    return _is_plain_section(contents.proxies[service])


@lru_cache(maxsize=256)
def _is_plain_section(proxy: ProxyOptions) -> bool:
    """A firewall may admit only the `source` of the section, or of its `defaults`."""
    has_source = any(line.removeprefix(".if ").startswith("source ") for line in proxy.check_lines)
    return not has_source and proxy.uncertain.isdisjoint(("server", "default-server"))


@lru_cache(maxsize=256)  # thousands of held servers have the same options
def _allow_connect_check(options: Options) -> bool:
    has_variable = any(word.lstrip('"').startswith("$") for word in options)  # it may stand for `check`
    return not (has_variable or is_any_on(_CHECKED_BY_HAPROXY | _OTHER_PATH, options))


def _only_connecting(service: ServiceSettings) -> ServiceSettings:
    """Return the service with a check that only opens a TCP connection to the server's own port."""
    check = service.check.model_copy(update={"type": "connect", "port": None, "timeout_s": CONNECT_WITHIN_S})
    return service.with_keys({"mode": "http", "server_tls": None, "check": check})


def _http_backends(outcome: Outcome) -> frozenset[str]:
    """Return the backends whose mode is certainly HTTP."""
    proxies = outcome.desired.contents.proxies if outcome.desired.contents else {}
    return frozenset(name for name, each in proxies.items() if each.is_http and "mode" not in each.uncertain)
