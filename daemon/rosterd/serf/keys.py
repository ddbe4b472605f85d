"""Gossip keys: the agent's keyring file (Serf's `keyring_file`), and rotation across the cluster.

- A rotation has three steps: all members install the new key, all use it, all remove the old one. A step begins when
  every alive member has completed the previous one. Until the last step members accept both keys, so neither an
  interruption nor a hung member cuts anyone off.
- Steps are idempotent. The new key is saved beside the keyring, which only the agent writes, before any member gets
  it; an interrupted rotation restarts at the first step with the same key.
- Only keys that existed at the start are removed.
- Serf counts only alive members, so a command succeeds once a hung member is declared failed. The member list is
  therefore read after each command, and a failed node stops the rotation. So does a machine that Serf has
  forgotten, and that the status names as missing.
- A node that has left, or that the operator excludes, keeps the old key and cannot rejoin by itself; it is reported.
- Serf reports how many members responded, not which. A query that every agent acknowledges finds the others.
"""

import asyncio
import base64
import hashlib
import os
import secrets
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Iterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rosterd.errors import KeysError, SerfUnreachable
from rosterd.escaping import escaped
from rosterd.members.missing import Machine, still_missing
from rosterd.serf.node_names import Node, nodes_of
from rosterd.serf.rpc import record_of, serf_errors
from rosterd.system.files import decoded, parse_json, read_regular, replace_file
from rosterd_node.shared import advice
from serf_rpc import Agent, AgentUnreachable, KeyReport, KeysRefused, QueryAck, connect

KEY_BYTES: Final = 32
_SHOWN_DIGITS: Final = 8
_MAX_BYTES: Final = 1_024


def digest_of(key: str) -> str:
    """Return a short digest, for comparing keys without showing them."""
    return hashlib.sha256(key.encode()).hexdigest()[:_SHOWN_DIGITS]


def _is_key(text: bytes) -> bool:
    try:
        return len(base64.b64decode(text, validate=True)) == KEY_BYTES
    except ValueError:  # binascii.Error is one too
        return False


class Keyring:
    """The agent's keyring file, and the file beside it that has the new key during a rotation."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._next = path.with_name(f"{path.name}.next")

    def read(self) -> tuple[str, ...]:
        """Return the keys, the one in use first.

        Raises:
            KeysError: the file is absent, may not be read, or is no keyring.
        """
        with self._file_errors(self._path):
            content = read_regular(self._path)
        try:
            found = parse_json(decoded(content))
        except ValueError:
            found = None
        if isinstance(found, list) and found and all(isinstance(key, str) for key in found):
            return tuple(found)
        raise KeysError(f"{self._path} is not a Serf keyring")

    def next_key(self) -> str | None:
        """Return the new key of a rotation that has begun and not ended; None if there is none.

        Raises:
            KeysError: the file may not be read, or is a link.
        """
        with self._file_errors(self._next):
            try:
                # The agent's user owns the directory. A link there could name a file of root's, which all members get.
                descriptor = os.open(self._next, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
            except FileNotFoundError:
                return None
            with os.fdopen(descriptor, "rb") as file:
                content = file.read(_MAX_BYTES).strip()
        return content.decode("ascii") if _is_key(content) else None

    def make_next_key(self) -> str:
        """Make a new key, save it, and return it."""
        key = base64.b64encode(secrets.token_bytes(KEY_BYTES)).decode()
        with self._file_errors(self._next):
            replace_file(self._next, f"{key}\n".encode())
        return key

    def remove_next_key(self) -> None:
        """Remove the saved new key at the end of a rotation: the agent's own file has it."""
        with self._file_errors(self._next):
            self._next.unlink(missing_ok=True)

    def __str__(self) -> str:
        return str(self._path)

    @contextmanager
    def _file_errors(self, path: Path) -> Iterator[None]:
        """Convert an error of the system in this context to a KeysError with its remedy."""
        try:
            yield
        except PermissionError:
            raise KeysError(f"{path} is readable only by root and the agent: run this as root") from None
        except FileNotFoundError:
            raise KeysError(
                f"{path} does not exist: run this on a balancer that `rosterd init` has made, or name the agent's "
                "`keyring_file` with --keyring"
            ) from None
        except OSError as error:
            raise KeysError(f"{path}: {error.strerror or error}") from error


PING: Final = "_serf_ping"
"""A query that every Serf agent acknowledges."""

PING_WITHIN_S: Final = 2.0
RETRY_S: Final = 0.5
"""Delay before a command is repeated: gossip may miss a member once."""

_NOT_ENCRYPTED: Final = "encryption not enabled"


@dataclass(frozen=True, slots=True)
class KeyTable:
    """The gossip keys of the cluster, each with the number of members that have it; `away` names absent members."""

    keys: Mapping[str, int]
    members: int
    away: tuple[str, ...]

    @property
    def is_settled(self) -> bool:
        """True if there is one key, and all members have it."""
        return list(self.keys.values()) == [self.members]


Progress = Callable[[str], None]
KeyCommand = Callable[[str], Awaitable[KeyReport]]
"""One of Serf's key commands, which takes the key."""


@asynccontextmanager
async def key_rotation(
    address: tuple[str, int],
    auth_key: str | None,
    within_s: float,
    without: Collection[str] = (),
    missing: Collection[Machine] = (),
) -> AsyncIterator[KeyRotation]:
    """Connect to the agent whose RPC is at `address`; its members have `within_s` seconds for each step.

    `without` names failed nodes or members that do not count. `missing` are the machines that the daemon remembers.

    Raises:
        SerfUnreachable, SerfAuthRefused, SerfRefused, SerfOutOfStep: the local agent fails, also within the context.
    """
    with serf_errors():
        async with AsyncExitStack() as stack:
            try:
                agent = await stack.enter_async_context(connect(address, auth_key=auth_key))
            except AgentUnreachable as error:
                where = f"{address[0]} port {address[1]}"
                raise SerfUnreachable(f"{where}: {error}; is the agent up, and is serf.rpc_address right?") from error
            yield KeyRotation(agent, within_s, without, missing)


class KeyRotation:
    """Sends key commands to all members through one agent."""

    def __init__(self, agent: Agent, within_s: float, without: Collection[str], missing: Collection[Machine]) -> None:
        self._missing = missing
        self._without = without
        self._agent = agent
        self._within_s = within_s

    async def table(self) -> KeyTable:
        """Return the keys of all members.

        Raises:
            KeysError: a member does not respond, or gossip is not encrypted.
        """
        report = await self._repeat_until_done(lambda _: self._agent.list_keys(), "")
        return KeyTable(report.keys, report.nodes, away_nodes(await self._nodes()))

    async def require_no_failed_node(self) -> None:
        """Raise KeysError for failed nodes: they may only hang, and could not come back after a rotation."""
        if names := failed_nodes(await self._nodes(), self._without):
            options = " ".join(f"--without {name}" for name in names)
            raise KeysError(
                f"no response from {', '.join(names)}, which a new key would cut off: repair the agent or its network, "
                f"or continue with {options}"
            )

    async def rotate(self, keyring: Keyring, progress: Progress) -> None:
        """Replace the key of all members; `progress` gets a line for each step that is done.

        Raises:
            KeysError: a member did not complete a step; the next call continues.
        """
        in_use = keyring.read()[0]
        existing = (await self.table()).keys
        await self.require_no_failed_node()
        if in_use not in existing:
            raise KeysError(f"the agent here does not use the keys in {keyring}: start it with this `keyring_file`")
        new = pending_key(keyring.next_key(), existing)
        progress("a rotation that was interrupted continues" if new else "a new key is made")
        new = new or keyring.make_next_key()
        old = sorted(existing.keys() - {new})
        try:
            await self._replace(new, old, keyring, progress)
        except KeysError as error:
            raise KeysError(
                f"{error}\nthe rotation is not complete; responsive members stay connected. "
                f"Run `{advice.rosterd('keys', 'rotate')}` again to continue"
            ) from error
        keyring.remove_next_key()

    async def _replace(self, new: str, old: Iterable[str], keyring: Keyring, progress: Progress) -> None:
        """Run the three steps: install the new key, use it, and remove the old ones."""
        report = await self._step(self._agent.install_key, new)
        progress(f"the new key {digest_of(new)} is accepted by {_member_count(report)}")
        if new not in keyring.read():
            raise KeysError(f"the agent here does not keep its keys in {keyring}: start it with this `keyring_file`")
        # Install it again first: a member that has joined since the first step has only the old key.
        report = await self._step(self._agent.use_key, new, before=self._agent.install_key)
        progress(f"it is used by {_member_count(report)}")
        for key in old:
            report = await self._step(self._agent.remove_key, key)
            progress(f"the old key {digest_of(key)} is removed from {_member_count(report)}")

    async def _step(self, command: KeyCommand, key: str, before: KeyCommand | None = None) -> KeyReport:
        report = await self._repeat_until_done(command, key, before)
        await self.require_no_failed_node()  # the command also succeeds once Serf has declared a hung member failed
        return report

    async def _repeat_until_done(self, command: KeyCommand, key: str, before: KeyCommand | None = None) -> KeyReport:
        """Repeat a command until every member has carried it out, or the time is over.

        `before` is sent ahead of each attempt.
        """
        loop = asyncio.get_running_loop()
        give_up_at = loop.time() + self._within_s
        while True:
            try:
                if before is not None:
                    await before(key)
                return await command(key)
            except KeysRefused as refused:
                if any(_NOT_ENCRYPTED in message for message in refused.report.messages.values()):
                    raise KeysError("the cluster has no key: its gossip is not encrypted") from refused
                if loop.time() >= give_up_at:
                    problems = await self._problems(refused.report)
                    raise KeysError("\n".join(problems)) from refused
            await asyncio.sleep(RETRY_S)

    async def _problems(self, report: KeyReport) -> list[str]:
        """Return a line for each member that refused, and one for those that did not respond."""
        nodes = await self._nodes()
        labels = {node.name: str(node) for node in nodes}
        problems = []
        for name, message in report.messages.items():
            label = labels.get(name, escaped(name))
            problems.append(f"{label}: {escaped(message)}")
        if silent_count := report.nodes - report.responses:
            which = ", ".join(await self._silent(nodes)) or "a response was lost; try again"
            problems.append(f"{silent_count} of {report.nodes} members did not respond: {which}")
        return problems

    async def _silent(self, nodes: Collection[Node]) -> list[str]:
        """Return the alive members that do not acknowledge a query, and the nodes that have failed."""
        silent = {node.name: str(node) for node in nodes if node.is_alive}
        async for record in self._agent.query(PING, within=PING_WITHIN_S):
            if isinstance(record, QueryAck):
                silent.pop(record.sender, None)
        return [*silent.values(), *failed_nodes(nodes, self._without)]

    async def _nodes(self) -> tuple[Node, ...]:
        """Return Serf's members, and as failed ones the missing machines that it has forgotten."""
        records = [record_of(member) for member in await self._agent.members()]
        nodes = nodes_of(records)
        listed = {node.name for node in nodes}
        forgotten = [each for each in still_missing(self._missing, records, time.time()) if each.member not in listed]
        as_failed = [Node(machine.member, escaped(machine.node), status="failed", state="") for machine in forgotten]
        return (*nodes, *as_failed)


def pending_key(saved: str | None, keys: Mapping[str, int]) -> str | None:
    """Return the new key of a rotation that was interrupted; None if there is nothing to continue.

    If no member has the `saved` key, it was never sent, or another balancer has replaced it since. If it is the only
    key, its rotation was completed, and the next rotation needs a new key.
    """
    return saved if saved in keys and len(keys) > 1 else None


def away_nodes(nodes: Iterable[Node]) -> tuple[str, ...]:
    """Return the nodes that have no alive member; each start of an agent creates a new member."""
    alive = {node.node for node in nodes if node.is_alive}
    return tuple(dict.fromkeys(node.node for node in nodes if node.node not in alive))


def failed_nodes(nodes: Collection[Node], without: Collection[str]) -> tuple[str, ...]:
    """Return the nodes that are away and have not left, except those in `without`."""
    excluded = set(without)
    failed = {node.node for node in nodes if node.status == "failed" and excluded.isdisjoint((node.node, node.name))}
    return tuple(name for name in away_nodes(nodes) if name in failed)


def _member_count(report: KeyReport) -> str:
    return "1 member" if report.nodes == 1 else f"{report.nodes} members"
