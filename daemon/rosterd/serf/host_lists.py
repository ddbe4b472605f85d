"""Polls the Docker hosts among Serf's members for their lists, and adds the listed containers to each snapshot.

Each alive host has one long poll. The lists are also stored, for the commands and for the daemon's next start.
A superseded host is not asked: a copy's list could retire the original's containers, which have the same ids.
"""

import asyncio
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

import structlog

from rosterd.errors import KeysError, SerfUnreachable
from rosterd.escaping import escaped
from rosterd.members.hosts import (
    Host,
    HostList,
    address_problems,
    expects_no_server,
    hosts_in,
    problems_of,
    superseded_hosts,
    with_containers,
    with_superseded_marked,
)
from rosterd.serf.keys import Keyring
from rosterd.serf.stored_lists import read_lists, read_retired, write_lists
from rosterd_node.hosts import list_client, listing, tls
from rosterd_node.hosts.address_note import read_note

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path
    from ssl import SSLContext

    from rosterd.errors import SerfError
    from rosterd.model import Snapshot
    from rosterd.serf.subscription import SerfListener
    from rosterd.system.state_writer import StateWriters

log = structlog.get_logger(__name__)

CONNECT_WITHIN_S: Final = 2.0
RETRY_S: Final = 0.5
MIN_INTERVAL_S: Final = 0.02
"""The pause between two requests to a host, which bounds the work that it can cause."""
WARN_AFTER_S: Final = 5.0
"""How long a host's list may be unreadable without a warning. A restart of the host's agent takes less."""
KEPT_S: Final = 600.0
"""How long a host's list is kept while the local agent does not list that host, as after a restart of the agent."""
MAX_RETIRED: Final = 20 * listing.MAX_RETIRED


class _Stored(NamedTuple):
    lists: Mapping[str, HostList]
    retired: tuple[str, ...]


class HostLists:
    """A `SerfListener` that adds the hosts' containers to each snapshot, and passes everything on to `listener`."""

    def __init__(self, listener: SerfListener, keyring_file: Path, lists_file: Path, writers: StateWriters) -> None:
        self._listener = listener
        self._keyring = Keyring(keyring_file)
        self._file = lists_file
        self._writer = writers.add(lists_file, self._write, _log_unsaved)
        self._lists = dict(read_lists(lists_file))
        """The last list of each host, by `Host.key`."""
        self._retired = dict.fromkeys(read_retired(lists_file))
        """The short ids of the containers that any host has called retired. An ordered set: the oldest go first."""
        self._seen_at = dict.fromkeys(self._lists, time.monotonic())
        """When the agent last listed each host, for `KEPT_S`."""
        self._snapshot: Snapshot | None = None
        """The agent's last snapshot, without containers."""
        self._hosts: tuple[Host, ...] = ()
        self._hosts_changed = asyncio.Event()
        self._contexts: dict[str, SSLContext] = {}
        """The TLS context of the gossip key in use, by that key."""
        self._making_context = asyncio.Lock()

    def snapshot_read(self, snapshot: Snapshot) -> None:
        if snapshot == self._snapshot:
            return
        now = time.monotonic()
        self._seen_at |= {host.key: now for host in self._hosts}  # they were listed until this snapshot
        self._snapshot = snapshot
        self._hosts = hosts_in(snapshot.records)
        self._drop_expired_lists(now)
        marked = with_superseded_marked(self._hosts, self._lists)
        if marked != self._lists:
            self._lists = marked
            self._save()
        self._hosts_changed.set()
        self._publish()

    def agent_reached(self) -> None:
        self._listener.agent_reached()

    def agent_joins(self) -> None:
        self._listener.agent_joins()

    def agent_lost(self, error: SerfError) -> None:
        # The local agent cannot start while its Docker host lacks its address. That cause says more than the error.
        address_note = read_note()
        if address_note and address_note.problem:
            error = SerfUnreachable(escaped(address_note.problem))
        self._listener.agent_lost(error)

    async def run(self) -> None:
        """Keep one poll running for each alive host that is not superseded, until cancelled."""
        polls: dict[Host, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                self._hosts_changed.clear()
                superseded = superseded_hosts(self._hosts, self._lists)
                serving = {host for host in self._hosts if host.is_alive and host.key not in superseded}
                for host in polls.keys() - serving:
                    polls.pop(host).cancel()
                for host in serving - polls.keys():
                    polls[host] = group.create_task(self._poll(host))
                await self._hosts_changed.wait()

    def _drop_expired_lists(self, now: float) -> None:
        present = {host.key for host in self._hosts}
        self._seen_at = {key: at for key, at in self._seen_at.items() if now < at + KEPT_S}
        self._lists = {key: each for key, each in self._lists.items() if key in present or key in self._seen_at}

    def _publish(self) -> None:
        """Give the listener the last snapshot, with the hosts' containers and problems."""
        if self._snapshot is None:
            return
        records = self._snapshot.records
        with_hosts = replace(
            self._snapshot,
            records=with_containers(records, self._lists),
            expects_no_server=expects_no_server(self._hosts, self._lists),
            host_problems=(*problems_of(self._hosts, self._lists), *address_problems(records, self._hosts)),
        )
        self._listener.snapshot_read(with_hosts)

    async def _poll(self, host: Host) -> None:
        """Read a host's list whenever it changes, until cancelled. A loss and a return are each logged once."""
        etag = ""
        read_at = time.monotonic()
        is_lost = False
        while True:
            try:
                etag = await self._read(host, etag)
            except (OSError, ValueError, KeysError) as error:
                if not is_lost and time.monotonic() > read_at + WARN_AFTER_S:
                    is_lost = True
                    _log_lost(host, error)
                etag = ""
                await asyncio.sleep(RETRY_S)
                continue
            if is_lost:
                log.info("host_list.returned", host=host.name)
            read_at = time.monotonic()
            is_lost = False
            await asyncio.sleep(MIN_INTERVAL_S)

    async def _read(self, host: Host, etag: str) -> str:
        """Make one long poll for a list other than `etag`, apply it, and return the ETag of the newest list."""
        key = self._keyring.read()[0]
        context = await self._context_of(key)
        async with asyncio.timeout(CONNECT_WITHIN_S):
            reader, writer = await list_client.connect(str(host.address), host.list_port, key, context)
        async with asyncio.timeout(listing.LONG_POLL_S + 2 * CONNECT_WITHIN_S):
            response = await list_client.request_list(reader, writer, etag)
        if response.body:
            self._apply_list(host, response.body)
        return response.etag

    async def _context_of(self, key: str) -> SSLContext:
        """Return the TLS context for a gossip key. Making one starts a process, so all polls share the result."""
        async with self._making_context:
            if key not in self._contexts:
                self._contexts = {key: await asyncio.to_thread(tls.client_context, key)}
            return self._contexts[key]

    def _apply_list(self, host: Host, body: bytes) -> None:
        running = listing.decode(body)
        roles = listing.roles_in(body)
        is_alone = listing.is_from_lone_host(body)
        if self._lists.get(host.key, HostList()).superseded_by:  # its poll is about to be cancelled
            return
        has_new_retired = self._add_retired(listing.retired_in(body))
        before = self._lists.get(host.key, HostList())
        after = before.after(running, roles, is_alone=is_alone).with_retired(self._retired)
        after = replace(after, problems=listing.problems_in(body), stopped=listing.roles_in(body, "stopped"))
        # `HostList.after` trims the departed containers even if the host has reported nothing new.
        has_changed = replace(after, departed=before.departed) != before
        if has_new_retired or has_changed:
            self._lists[host.key] = after
            self._save()
            self._publish()

    def _add_retired(self, short_ids: tuple[str, ...]) -> bool:
        """Mark these containers in the lists of all hosts, and return whether any of them is new."""
        if self._retired.keys() >= set(short_ids):
            return False
        self._retired = dict.fromkeys(listing.with_retired(self._retired, short_ids, MAX_RETIRED))
        self._lists = {key: host_list.with_retired(self._retired) for key, host_list in self._lists.items()}
        return True

    def _save(self) -> None:
        self._writer.save_soon(_Stored(dict(self._lists), tuple(self._retired)))

    def _write(self, stored: _Stored) -> None:
        write_lists(self._file, stored.lists, stored.retired)


def _log_lost(host: Host, error: Exception) -> None:
    log.warning(
        "host_list.lost",
        host=host.name,
        error=escaped(str(error)[:300]) or "no response in time",
        effect="its last list counts; see that the host's agent runs, and that its port "
        f"{host.list_port} is open to this balancer",
    )


def _log_unsaved(error: Exception) -> None:
    effect = "commands such as `drain` do not see the changes of containers"
    log.warning("host_list.unsaved", error=str(error), effect=effect)
