"""`python -m rosterd_node.hosts.agent`: the host's member of the cluster.

Reports of the registrar, drains, gossip and the kernel's interfaces change what the agent knows, and wake its loop.
Each pass stores that, then sets the firewall, and only then publishes the list. So no balancer learns of a port that
does not work yet, or that a crash could give out again.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import secrets
import signal
import socket
import sys
import time
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from rosterd_node import disk, state_handler
from rosterd_node.hosts import config, firewall, listing, peer_lists, peers, tls, twins
from rosterd_node.hosts.address import await_address, await_change, stored_peers, temporary_problem
from rosterd_node.hosts.config import HostConfig, HostError
from rosterd_node.hosts.dead_connections import close_dead_connections
from rosterd_node.hosts.gossip import MEMBERS_SIGNAL, STATE_SOCKET, Gossip
from rosterd_node.hosts.inventory import Inventory, Run
from rosterd_node.hosts.list_server import ListServer
from rosterd_node.hosts.namesakes import Namesakes
from rosterd_node.json_log import log
from rosterd_node.serf_agent import LONGEST_SERVICE_WAIT_S, SERVICE_POLL_S
from rosterd_node.shared import advice
from rosterd_node.shared.endpoints import join_endpoint, split_endpoint
from rosterd_node.shared.tags import STATES

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence

    from rosterd_node.member.membership import Member

CHECK_INTERVAL_S = 5.0
"""Interval at which the rules, the members and the key are checked without a sign of a change."""
REPORT_WITHIN_S = 60.0
"""The registrar reports every two seconds."""
SERF_POLL_S = 0.1
MAX_JOINS = 8
MAX_MESSAGE_BYTES = 16 * listing.MAX_BYTES

DISK_FULL = "Docker's disk is full, so a container that ends may not start again: free some space"

_RTMGRP_LINK = 1


class Agent:
    def __init__(self, configured: HostConfig, address: str) -> None:
        self._own_address = configured.address
        host = configured
        suspended = None
        if address != configured.address:
            host = replace(configured, address=address, admission=0)
            suspended = twins.Admission(configured.admission, configured.address)
        self._host = host
        self._stored_admissions = config.read_admissions()
        admission = twins.Admission(host.admission, address)
        self._namesakes = Namesakes(host.name, admission, self._stored_admissions, suspended)
        # After the loss of the volume, a random start is unlikely to meet the ports that balancers remember.
        new = {"inventory": Inventory(secrets.choice(listing.PORTS)).as_json(), "peers": {}}
        self._stored = config.read_stored(config.INVENTORY) or new
        self._inventory = Inventory.from_json(self._stored["inventory"])
        self._peers = peers.Peers(stored_peers(configured, address), time.monotonic())
        self._retired: Sequence[str] = (config.read_stored(config.RETIRED) or {}).get("containers", ())
        self._gossip = Gossip(host)
        self._server = ListServer()
        self._keys = config.read_keys()
        self._members: Sequence[Member] = ()
        self._joins: dict[str, asyncio.Task[None]] = {}
        self._starting: dict[str, asyncio.Task[None]] = {}
        self._roles: list[str] | None = None
        self._stopped: list[str] | None = None
        self._container_problems: list[listing.Problem] = []
        self._publish_applied: Callable[..., None] | None = None
        self._has_report = False
        self._reported_at = time.monotonic()
        self._tables = firewall.Tables()
        self._docker_rules = firewall.DockerRules()
        self._is_check_due = True
        self._has_exception = False
        self._problems: dict[str, str] = {}
        self._warnings: dict[str, str] = {}  # unlike problems, they do not fail `rosterd-host up`
        self._wake = asyncio.Event()
        self._members_changed = asyncio.Event()
        self._members_read = asyncio.Event()

    async def run(self) -> None:
        """Work until cancelled, or until another address is to be used. Raises HostError if Serf ends."""
        asyncio.get_running_loop().add_signal_handler(MEMBERS_SIGNAL, self._members_changed.set)
        async with contextlib.AsyncExitStack() as stack:
            stack.enter_context(_interface_changes(self._wake.set))
            await stack.enter_async_context(self._server.serving(self._host.address, config.LIST_PORT, self._read_keys))
            for path, respond in ((config.SOCKET, self._respond), (STATE_SOCKET, self._change_state)):
                await asyncio.start_unix_server(_one_message(respond), path, limit=MAX_MESSAGE_BYTES)
            serf = await stack.enter_async_context(self._gossip.running())
            log("host.started", name=self._host.name, address=self._host.address)
            serf_ended = self._gossip.wait(serf)
            work = (serf_ended, self._apply_changes(), self._follow_members(), self._check_at_intervals())
            address_change = asyncio.create_task(await_change(self._own_address, self._host.address))
            tasks = [address_change, *map(asyncio.create_task, work), asyncio.create_task(self._follow_admissions())]
            for task in tasks:
                stack.callback(task.cancel)
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            if address_change in done:
                log("host.address_changed", "warning", address=self._host.address)
                return
            exit_code = done.pop().result()
            raise HostError(f"Serf has ended with code {exit_code}: see its lines above")

    # --- a pass -------------------------------------------------------------------------------------------------

    async def _catch_up(self) -> None:
        """Learn whether this host or its containers were replaced while it was down, before any port opens.

        This host's HAProxy starts with the servers that it had, seconds before its daemon reads any list.
        """
        others = self._peers.addresses(peers.HOST) - {self._host.address}
        own = {container[:12] for container in self._inventory.ports}
        if not (others and own):
            return
        retired: set[str] = set()
        for body in await self._read_lists(others):
            retired.update(listing.retired_in(body))
        if self._host.settings and own & retired:
            self._retire(sorted(own & retired))

    async def _read_lists(self, addresses: Collection[str]) -> list[bytes]:
        """Return the lists of the hosts that respond, and note the admissions in them."""
        try:
            responses = await peer_lists.lists_at(addresses, self._keys[0])
        except OSError:  # the balancers report a certificate that cannot be made
            return []
        lists = {address: body for address, body in responses.items() if body}
        for address, body in lists.items():
            self._namesakes.take_list(address, body)
        return list(lists.values())

    async def _apply_changes(self) -> None:
        await self._catch_up()
        while True:
            self._wake.clear()
            self._inventory.drop_ended({name for _, name in socket.if_nameindex()})
            with self._reported("host.firewall_failed"):
                await self._apply()
                if self._is_check_due:
                    self._publish()  # a new container does not wait for the check
                    await self._check_firewall()
            self._check_peers()
            self._check_machine()
            self._publish()
            await self._wake.wait()

    async def _apply(self) -> None:
        address = self._host.address
        containers = {name: tags for name, tags in self._inventory.listing().items() if name not in self._starting}
        publish = partial(self._server.publish, containers, self._roles, stopped=self._stopped)
        balancers = self._peers.addresses(peers.BALANCER) | ({address} if self._host.settings else set())
        forwards = self._inventory.forwards(frozenset(self._retired))
        if self._namesakes.successor:
            publish = partial(self._server.publish, {})
            forwards = []
        tables = firewall.tables(address, forwards, balancers, self._peers.addresses(peers.HOST))
        if not await self._store():
            return
        if tables != self._tables.text:
            await asyncio.to_thread(self._tables.set, tables)
        with self._reported("host.forwarding_blocked"):
            if balancers - {address} and not self._has_exception:
                await asyncio.to_thread(firewall.set_exception)
                self._has_exception = True
        self._publish_applied = publish

    def _publish(self) -> None:
        """Publish the last list whose ports work, with the present problems."""
        if self._publish_applied is None:  # the balancers keep the list of the agent's previous run
            return
        is_alone = not self._host.seeds and self._peers.are_all_at(self._host.address)
        own = map(listing.Problem, (*self._problems.values(), *self._warnings.values()))
        is_superseded = self._namesakes.successor is not None
        self._publish_applied(
            is_alone=is_alone,
            problems=[*own, *self._container_problems],
            retired=() if is_superseded else self._retired,  # a copy's containers have the original's ids
            host=self._host.name,
            admissions=self._namesakes.known,
        )

    async def _store(self) -> bool:
        """Return whether all ports that are given out are on disk. A full disk holds up no other change."""
        inventory = self._inventory.as_json()
        content: dict[str, Any] = {"inventory": inventory, "peers": dict(self._peers.kinds)}
        content["address"] = self._host.address
        with self._reported("host.state_unsaved"):
            if content != self._stored:
                await asyncio.to_thread(config.store, config.INVENTORY, content)
                self._stored = content
            if (admissions := self._namesakes.known) != self._stored_admissions:
                await asyncio.to_thread(config.store, config.ADMISSIONS, {"hosts": admissions})
                self._stored_admissions = admissions
        return bool(inventory["next_port"] == self._stored["inventory"]["next_port"])

    @contextlib.contextmanager
    def _reported(self, event: str) -> Iterator[None]:
        """Log an error when it is new. The next pass tries again."""
        try:
            yield
        except (HostError, OSError) as error:
            _note(self._problems, event, str(error))
        else:
            _note(self._problems, event, "")

    async def _check_firewall(self) -> None:
        were_changed = await asyncio.to_thread(self._tables.repair)
        lacks_exception = self._has_exception and not await asyncio.to_thread(firewall.has_exception)
        if were_changed or lacks_exception:
            log("host.firewall_lost", "warning", reason="another program changed the rules; setting them again")
            self._has_exception = False
            self._wake.set()
        veths = [run.veth for run in self._inventory.runs.values()]
        _note(self._warnings, "host.containers_exposed", await asyncio.to_thread(self._docker_rules.problem, veths))
        self._is_check_due = False

    def _check_peers(self) -> None:
        refusal = self._server.readers.problem(self._peers.addresses(peers.BALANCER), time.monotonic())
        _note(self._warnings, "host.balancer_refused", refusal)
        _note(self._warnings, "host.name_shared", self._namesakes.problem())
        if self._host.address != self._own_address:
            _note(self._warnings, "host.address_taken", temporary_problem(self._own_address, self._host.address))

    def _read_admission(self) -> None:
        """Take a new admission or new seeds from `up` or `join`. At another address, they are for the next agent."""
        with contextlib.suppress(HostError, OSError):  # `leave` has removed the file
            stored = HostConfig.read()
            is_new = (stored.admission, stored.seeds) != (self._host.admission, self._host.seeds)
            if is_new and stored.address == self._host.address:
                self._host = replace(self._host, admission=stored.admission, seeds=stored.seeds)
                self._namesakes.own = twins.Admission(stored.admission, self._host.address)
                self._check_peers()
                self._members_changed.set()
                self._wake.set()

    def _check_machine(self) -> None:
        """Warn of a full disk, and of a registrar that Docker has failed to restart, as it does on such a disk."""
        _note(self._warnings, "host.disk_full", DISK_FULL if disk.is_full(config.VOLUME) else "")
        is_silent = time.monotonic() > self._reported_at + REPORT_WITHIN_S
        text = f"its registrar is silent, so no new container is listed: run `{advice.UPDATE_HOST}`"
        _note(self._warnings, "host.registrar_silent", text if is_silent else "")

    async def _check_at_intervals(self) -> None:
        while True:
            await self._prepare_certificates()
            await asyncio.sleep(CHECK_INTERVAL_S)
            self._is_check_due = True
            self._read_keys()
            self._read_admission()
            self._members_changed.set()
            self._wake.set()

    async def _prepare_certificates(self) -> None:
        """Make the certificate of each new key, so that no handshake has to wait for it."""
        with contextlib.suppress(OSError):  # a handshake that needs it tries again, and the balancer reports a failure
            for key in self._keys:
                await asyncio.to_thread(tls.key_and_certificate, key)

    def _read_keys(self) -> Sequence[str]:
        """Return the gossip keys, and pass the one in use on to the next start of this host's balancer."""
        with contextlib.suppress(OSError, ValueError):  # Serf rewrites the file in place
            self._keys = config.read_keys()
            config.pass_on_key(self._keys[0])
        return self._keys

    # --- gossip -------------------------------------------------------------------------------------------------

    async def _follow_members(self) -> None:
        while True:
            self._members_changed.clear()
            self._members = await self._gossip.members()
            if not self._members:
                await asyncio.sleep(SERF_POLL_S)
                continue
            self._peers.see(self._members, time.monotonic())
            self._namesakes.see(self._members)
            self._members_read.set()
            self._wake.set()
            self._join_missing()
            own = join_endpoint(self._host.address, config.GOSSIP_PORT)
            for member in self._members:
                if member.endpoint == own and member.status == "failed":  # an earlier run of this agent
                    await self._gossip.forget(member)
            if self._host.settings:
                await asyncio.gather(*map(close_dead_connections, peers.failed_hosts(self._members)))
            await self._members_changed.wait()

    async def _follow_admissions(self) -> None:
        """Show this host's admission in gossip, and ask each host that becomes alive which admissions it knows."""
        own = join_endpoint(self._host.address, config.GOSSIP_PORT)
        while True:
            await self._members_read.wait()
            self._members_read.clear()
            shown = [twins.number_in(each.tags) for each in self._members if each.endpoint == own and each.is_alive]
            if self._host.admission not in shown:
                await self._gossip.show_admission(self._host.admission)
            if unread := self._namesakes.unread_hosts():
                await self._read_lists(unread)
                self._wake.set()

    def _join_missing(self) -> None:
        """Join the seeds and peers that are not alive, so that no order of starts and no partition leaves halves."""
        seeds = [join_endpoint(*split_endpoint(seed, config.GOSSIP_PORT)) for seed in self._host.seeds]
        alive = {member.endpoint for member in self._members if member.is_alive}
        self._joins = {endpoint: task for endpoint, task in self._joins.items() if not task.done()}
        missing = list({*seeds, *self._peers.kinds} - alive - self._joins.keys())
        room = min(len(missing), MAX_JOINS - len(self._joins))
        for endpoint in secrets.SystemRandom().sample(missing, room):
            self._joins[endpoint] = asyncio.create_task(self._gossip.join(endpoint))

    # --- messages -----------------------------------------------------------------------------------------------

    def _respond(self, message: bytes) -> str:
        """Retire containers; or take the registrar's report, if there is one, and return the agent's status."""
        request = json.loads(message)
        if "retire" in request:
            return self._retire(request["retire"])
        self._read_admission()
        refused = []
        if "runs" in request:
            runs = [Run(**fields) for fields in request["runs"]]
            self._has_report = True
            self._reported_at = time.monotonic()
            self._roles = request.get("roles")
            self._stopped = request.get("stopped")
            reported = (*request.get("problems", ()), *request.get("crashing", ()))
            self._container_problems = [listing.Problem(*each) for each in reported]
            known = set(self._inventory.runs)
            refused = self._inventory.take_report(runs, request["containers"], self._is_free)
            for name in self._inventory.runs.keys() - known:
                self._starting[name] = asyncio.create_task(self._list_once_it_listens(self._inventory.runs[name]))
            self._wake.set()
        alive = [member for member in self._members if member.is_alive]
        balancers = [member.endpoint for member in alive if member.is_balancer]
        heard = {self._host.address, *self._server.readers.addresses(time.monotonic())}
        status = {
            "listed": list(self._inventory.runs),
            "refused": [run.id for run in refused],
            "has_rules": bool(self._tables.text),
            "has_report": self._has_report,
            "problems": list(self._problems.values()),
            "warnings": list(self._warnings.values()),
            "balancers": balancers,
            "awaited_balancers": sorted({split_endpoint(each, 0)[0] for each in balancers} - heard),
            "hosts": [[each.tags[listing.HOST], each.endpoint] for each in alive if listing.HOST in each.tags],
        }
        if refusal := self._warnings.get("host.balancer_refused"):  # an older registrar rejects a field that is new
            status["refused_balancer"] = refusal
        return json.dumps(status)

    def _retire(self, short_ids: Sequence[str]) -> str:
        """Return OK, or the error. With a full disk, the balancers learn of the containers all the same."""
        for short_id in short_ids:
            if not listing.SHORT_ID.fullmatch(short_id):
                return f"{short_id!r:.80} is not the first 12 characters of a container's id"
        self._retired = listing.with_retired(self._retired, short_ids)
        self._wake.set()
        log("container.retired", containers=short_ids)
        try:
            config.store(config.RETIRED, {"containers": self._retired})
        except OSError as error:
            return f"{config.RETIRED}: {error.strerror}"
        return state_handler.OK

    async def _list_once_it_listens(self, run: Run) -> None:
        """A server whose first health check passes serves at once; after a failed one it needs several more."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LONGEST_SERVICE_WAIT_S):
                while not await _listens(run.address, int(run.tags["port"])):  # noqa: ASYNC110  nothing announces it
                    await asyncio.sleep(SERVICE_POLL_S)
        self._starting.pop(run.name, None)
        self._wake.set()

    def _is_free(self, port: int) -> bool:
        """Return False if a program of the host listens on a port, whose clients our rule would take."""
        with socket.socket() as trial:
            try:
                trial.bind((self._host.address, port))
            except OSError:
                return False
        return True

    def _change_state(self, payload: bytes) -> str:
        """Respond to the query `rosterd-state`. An error names its member, since a command may ask for several."""
        state, _, path = payload.decode("ascii", "replace").strip().partition(" ")
        name, *services = path.split("/")
        runs = {listing.member_name(run, self._host.name): each for run, each in self._inventory.runs.items()}
        if name not in runs:
            return f"error: {name[:200]}: this host runs no such container; `@{self._host.name}` names all that it runs"
        if state not in STATES or not all(map(state_handler.SERVICE.fullmatch, services)):
            return f"error: {name}: the payload is not STATE NAME or STATE NAME/SERVICE"
        tags = self._inventory.tags_of(runs[name]) | {f"state.{service}": state for service in services}
        if services and state != "ready" and (problem := listing.problem_of(tags, listing.TAGS_OF_AGENT)):
            return f"error: {name}: with this state it {problem}"
        self._inventory.set_state(runs[name].name, state, services)
        log("container.state_set", container=runs[name].tags["node"], state=state, services=services)
        self._wake.set()
        return state_handler.OK


def _note(known: dict[str, str], event: str, reason: str) -> None:
    """Keep an event's reason while there is one, and log it when it is new."""
    if not reason:
        known.pop(event, None)
    elif known.get(event) != reason:
        known[event] = reason
        log(event, "error", reason=reason)


async def _listens(address: str, port: int) -> bool:
    try:
        _, writer = await asyncio.open_connection(address, port)
    except OSError:
        return False
    writer.close()
    return True


def _one_message(
    respond: Callable[[bytes], str],
) -> Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]:
    """Return a handler for connections that carry one line and its response."""

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            writer.write(respond(await reader.readline()).encode())
            await writer.drain()

    return handle


@contextlib.contextmanager
def _interface_changes(changed: Callable[[], None]) -> Iterator[None]:
    """Call back when the kernel adds or removes a network interface."""
    loop = asyncio.get_running_loop()
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE) as kernel:

        def read() -> None:
            with contextlib.suppress(OSError):  # messages were lost, and the pass reads all interfaces anyway
                kernel.recv(1)
            changed()

        kernel.bind((0, _RTMGRP_LINK))
        loop.add_reader(kernel, read)
        try:
            yield
        finally:
            loop.remove_reader(kernel)


async def _main() -> None:
    task = asyncio.current_task()
    assert task is not None  # noqa: S101  it runs
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    host = HostConfig.read()
    with contextlib.suppress(asyncio.CancelledError):
        await Agent(host, await await_address(host)).run()  # after a change of the address, Docker restarts this


if __name__ == "__main__":
    try:
        asyncio.run(_main())
    except (HostError, OSError, ValueError) as error:
        log("host.failed", "error", reason=str(error))
        sys.exit(2)
