"""Finds the services whose default health check gets 401, and remembers them.

An application may count each such request as a failed login, and lock its owner out. The catalog gives these services
a check that only connects (`proxy.check_after_401`).
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Any, Final

import structlog

from rosterd.config.revision import ConfigRevision
from rosterd.errors import ProxyError
from rosterd.model import Running, ServerKey
from rosterd.proxy.runtime_api.stats import statuses_in
from rosterd.proxy.socket import HAProxySocket
from rosterd.services.liveness import has_default_check
from rosterd.services.servers import static_name
from rosterd.system.state_writer import StateWriters
from rosterd.system.stored_json import StoredJson

log = structlog.get_logger(__name__)

DEFAULT_REQUEST: Final = "GET /"

ROUND_S: Final = 4.0
"""An application may get its password at any time, so services that have passed are read again, in turn."""

MAX_QUERIES: Final = 20
"""Services whose status one poll reads for the first time, and one round reads again."""

_SERVERS: Final = 4
"""The type in `show stat` that selects servers."""


def stored_in(state_dir: Path) -> StoredJson[frozenset[str]]:
    return StoredJson(state_dir / "unauthorized-checks.json", _names_in)


def _names_in(fields: Any) -> frozenset[str]:  # noqa: ANN401  any JSON value
    return frozenset(map(str, fields["services"]))


class UnauthorizedChecks:
    def __init__(self, socket: HAProxySocket, state_dir: Path, writers: StateWriters) -> None:
        self._socket = socket
        self._file = stored_in(state_dir)
        self._revision: ConfigRevision | None = None
        self._unread: dict[str, None] = {}
        """The services with the default check that have not had a server up yet."""
        self._read: dict[str, None] = {}
        """The other services with the default check, the most recently read last."""
        self._next_round_at = 0.0
        self._writer = writers.add(self._file.path, self._write, self._log_file_error)
        self.services = self._writer.load(self._file.read, frozenset())
        """The services whose default check has got 401."""

    async def update_from(self, running: Running, revision: ConfigRevision, now: float) -> None:
        """Read the status of the checks that are due after a poll, and store the services that get 401."""
        if revision is not self._revision:
            self._select_services(revision)
        statuses = await self._statuses(self._pick_due(running, revision, now))
        for (name, server), status in statuses.items():
            if status == "401" and name not in self.services:
                self.services |= {name}
                effect = (
                    "its check only connects from now on; "
                    "set check.path, or the label rosterd.check, to a path without a password"
                )
                log.warning("service.check_unauthorized", service=name, server=server, effect=effect)
        await self._writer.save(self.services)

    def _pick_due(self, running: Running, revision: ConfigRevision, now: float) -> Mapping[str, int]:
        """Return the services to read now, each with the id of one server, and move them to the end of the turn."""
        due = dict(islice(_one_server_each(self._unread, running, revision), MAX_QUERIES))
        if now >= self._next_round_at:
            self._next_round_at = now + ROUND_S
            due.update(islice(_one_server_each(self._read, running, revision), MAX_QUERIES))
        for name in due:
            self._unread.pop(name, None)
            self._read.pop(name, None)
            self._read[name] = None
        return due

    def _select_services(self, revision: ConfigRevision) -> None:
        """Forget the services that are gone or have a check of their own, and find those to watch."""
        self._revision = revision
        is_on = revision.settings.proxy.check_after_401 == "connect"
        services = revision.table.services if is_on else ()
        replaceable = {each.name for each in services if each.check.type == "connect" or has_default_check(each)}
        self.services &= replaceable
        # A custom template may send a request of its own, which has to stay.
        with_default = filter(has_default_check, services)
        watched = [each.name for each in with_default if revision.written_check(each) == DEFAULT_REQUEST]
        self._unread = dict.fromkeys(name for name in watched if name not in self._read)
        still_watched = set(watched)
        self._read = dict.fromkeys(name for name in self._read if name in still_watched)

    async def _statuses(self, server_ids: Mapping[str, int]) -> Mapping[ServerKey, str]:
        if server_ids:
            query = ";".join(f"show stat {service} {_SERVERS} {number}" for service, number in server_ids.items())
            with suppress(ProxyError):  # the next poll reports it, and the next round asks again
                return statuses_in(await self._socket.ask(query))
        return {}

    def _write(self, services: frozenset[str]) -> None:
        self._file.write({"services": sorted(services)})

    def _log_file_error(self, error: Exception) -> None:
        effect = "after a restart, health checks get 401 for a few seconds again"
        log.warning("checks.backup_failed", error=f"{self._file.path}: {error}", effect=effect)


def _one_server_each(services: Iterable[str], running: Running, revision: ConfigRevision) -> Iterator[tuple[str, int]]:
    """Yield each service that has a server up, with the id of one. A template's backup server does not count."""
    for service in services:
        of_template = revision.template_servers[service]
        static = revision.table.by_name[service].static_servers
        for name, server in running.backends.get(service, {}).items():
            has_status = server.up and not (server.check_off or server.checked_by_daemon)
            if has_status and (name not in of_template or name in map(static_name, static)):
                yield service, server.id
                break
