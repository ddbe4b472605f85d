"""A fake Serf agent: its RPC runs in the test's own event loop, and can send wrong, late and very large replies.

`test_serf_contract.py` and `test_serf_rpc_contract.py` in `tests/contract` run the same tests on this and on a real
agent; the fake implements only what they cover. It answers in order, connection by connection. A change is in
`members`, `stats` and the log at once, and is sent as an event some seconds later. Like Serf, the fake sends one reply
to a command that comes before auth, and another to its body.
"""

import asyncio
import itertools
import re
from dataclasses import dataclass, field, replace
from functools import cached_property
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final, Self

import msgpack

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Mapping

EVENT_QUIET_S: Final = 1.0
EVENT_DELAY_S: Final = 3.0
"""Like Serf, the fake sends one event about many members: after a quiet second, or three seconds after the first."""

CLOSE_TIMEOUT_S: Final = 5.0

KNOWN: Final = frozenset(
    {"handshake", "auth", "stream", "monitor", "stop", "join", "query", "respond", "event", "tags", "force-leave"}
    | {"members-filtered", "get-coordinate"}
)
"""The commands with a body that it answers; it knows none of those about keys."""

EVENT_TYPES: Final = frozenset(
    {"*", "user", "query", *(f"member-{what}" for what in ("join", "leave", "failed", "update", "reap"))}
)

EVENT_OF: Final = {
    "EventMemberJoin": "member-join",
    "EventMemberLeave": "member-leave",
    "EventMemberUpdate": "member-update",
}

Body = dict[str, object]


@dataclass(frozen=True)
class FakeMember:
    """One row of the table; a lone surrogate in its text becomes the byte it stands for (surrogateescape)."""

    name: str
    address: str = "127.0.0.1"
    port: int = 7946
    tags: Mapping[str, str] = field(default_factory=dict)
    status: str = "alive"

    def packed(self) -> Body:
        """Return the row as Serf sends it."""
        return {
            "Name": self.name,
            "Addr": ip_address(self.address).packed,
            "Port": self.port,
            "Tags": dict(self.tags),
            "Status": self.status,
            **dict.fromkeys(("ProtocolMin", "ProtocolMax", "ProtocolCur"), 2),
            **dict.fromkeys(("DelegateMin", "DelegateMax", "DelegateCur"), 5),
        }

    @cached_property
    def encoded(self) -> bytes:
        """The row's bytes. Encoding 10,000 for each reply would take several times as long as Serf does."""
        return _encoded(self.packed())


def _encoded(value: object) -> bytes:
    return bytes(msgpack.packb(value, unicode_errors="surrogateescape"))


def _encoded_table(members: Collection[FakeMember]) -> bytes:
    packer = msgpack.Packer()
    head = packer.pack_map_header(1), packer.pack("Members"), packer.pack_array_header(len(members))
    return b"".join((*head, *(each.encoded for each in members)))


def many_members(count: int) -> list[FakeMember]:
    """Return `count` alive members with the tags of a web node."""
    return [
        FakeMember(
            f"web{n}", f"10.{n >> 16 & 255}.{n >> 8 & 255}.{n & 255}", tags={"role": "backend", "node": f"web{n}"}
        )
        for n in range(count)
    ]


def with_empty_maps(reply: bytes) -> bytes:
    """Replace the member list of a reply by 16 MB of lists of empty maps; decoded whole, it takes 1.2 GB."""
    start, found, _ = reply.partition(b"\x81\xa7Members")
    return start + found + b"\xdc\x00\xff" + (b"\xdc\xff\xff" + b"\x80" * 65_535) * 255 if found else reply


class FakeAgent:
    """Listens on `host` at `port`, or for 0 at a port of the system's choice, which is kept over `kill` and `start`.

    `own_name` is the agent's own member. `own_name`, `health_score` and `encrypted` go into `stats`. `garble`, if set,
    rewrites the bytes of every reply before they are sent. `requests` are the received commands, in order. `joinable`
    are the members that a `join` adds, each by its `address:port`. `handlers` are the handlers of members for a query
    of any name: each receives the payload with the newline that Serf appends, and returns the answer, or None on
    failure.
    """

    def __init__(self, host: str = "127.0.0.1", auth_key: str | None = None, port: int = 0) -> None:
        self.members: dict[str, FakeMember] = {}
        self.joinable: dict[str, FakeMember] = {}
        self.handlers: dict[str, Callable[[bytes], bytes | None]] = {}
        self.instant_queries: set[bytes] = set()
        """The names of the queries that end right after their responses, and not at their timeout."""
        self.coordinates: dict[str, list[float]] = {}
        """The coordinates of members by name; all other members are at the origin."""
        self.own_name = "fake"
        self.health_score = 0
        self.encrypted = False
        self.auth_key = auth_key
        self.garble: Callable[[bytes], bytes] | None = None
        self.requests: list[str] = []
        self._host = host
        self._port = port
        self._member_time = 1
        self._server: asyncio.Server | None = None
        self._lines: set[_Line] = set()
        self._responders: dict[int, Callable[[bytes], None]] = {}
        self._query_ids = itertools.count(1)
        self._unsent: dict[str, tuple[str, FakeMember]] = {}
        self._first_unsent_at = 0.0
        self._event_timer: asyncio.TimerHandle | None = None
        self._running = asyncio.Event()
        self._running.set()
        self._no_connections = asyncio.Event()
        self._no_connections.set()

    @property
    def rpc_address(self) -> tuple[str, int]:
        """The address and port of the RPC."""
        return self._host, self._port

    @property
    def connections(self) -> int:
        """The number of open connections."""
        return len(self._lines)

    async def start(self) -> Self:
        """Listen."""
        self._server = await asyncio.start_server(self._serve, self._host, self._port)
        self._port = self._server.sockets[0].getsockname()[1]
        return self

    def kill(self) -> None:
        """Stop listening and drop every connection."""
        if self._server is not None:
            self._server.close()
        for line in tuple(self._lines):
            line.writer.transport.abort()

    async def close(self) -> None:
        """Stop the agent, and wait until every connection is closed."""
        self.resume()
        self.kill()
        await self.until_disconnected()

    async def until_disconnected(self) -> None:
        """Wait until no connection is open."""
        async with asyncio.timeout(CLOSE_TIMEOUT_S):
            await self._no_connections.wait()

    def pause(self) -> None:
        """Accept connections and answer nothing."""
        self._running.clear()

    def resume(self) -> None:
        """Answer again, first the requests that came meanwhile."""
        self._running.set()

    # --- the cluster --------------------------------------------------------------------------------------------

    def put(self, member: FakeMember) -> None:
        """Add a member, or replace the one of that name, and announce it as Serf announces a join, leave or crash."""
        self.members[member.name] = member
        self._member_time += 1
        self._announce("EventMemberJoin" if member.status == "alive" else "EventMemberLeave", member)

    def begin_to_leave(self, name: str) -> None:
        """Show a member as leaving; only the log at the level DEBUG has a line about it."""
        self.members[name] = replace(self.members[name], status="leaving")
        self._member_time += 1
        self.write_log(f"[DEBUG] serf: messageLeaveType: {name}")

    def set_tags(self, name: str, tags: Mapping[str, str]) -> None:
        """Change a member's tags: the one change that `stats` does not show."""
        self.members[name] = replace(self.members[name], tags=tags)
        self._announce("EventMemberUpdate", self.members[name])

    def send_user_event(self, event: Body) -> None:
        """Send a user event to every subscriber."""
        self._send_event({"Event": "user", "LTime": 1, **event})

    def end_by_leaving(self) -> None:
        """End, as an agent that was asked to leave."""
        asyncio.get_running_loop().call_soon(self.kill)

    def write_log(self, text: str) -> None:
        """Write a line into the log."""
        for line in self._lines:
            line.send_log(text)

    def _announce(self, what: str, member: FakeMember) -> None:
        self.write_log(f"[INFO] serf: {what}: {member.name}")
        loop = asyncio.get_running_loop()
        if self._event_timer is not None:
            self._event_timer.cancel()
        if not self._unsent:
            self._first_unsent_at = loop.time()
        self._unsent[member.name] = what, member
        at = min(loop.time() + EVENT_QUIET_S, self._first_unsent_at + EVENT_DELAY_S)
        self._event_timer = loop.call_at(at, self._send_member_events)

    def _send_member_events(self) -> None:
        unsent, self._unsent = self._unsent, {}
        for what in dict.fromkeys(what for what, _ in unsent.values()):
            members = [member.packed() for each, member in unsent.values() if each == what]
            self._send_event({"Event": EVENT_OF[what], "Members": members})

    def _send_event(self, event: Body) -> None:
        for line in self._lines:
            line.send_event(event)

    # --- the RPC ------------------------------------------------------------------------------------------------

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        line = _Line(self, writer)
        self._lines.add(line)
        self._no_connections.clear()
        try:
            while data := await reader.read(65_536):
                await self._running.wait()
                if not line.take(data):
                    break
        except OSError:
            pass
        finally:
            writer.transport.abort()
            self._lines.discard(line)
            if not self._lines:
                self._no_connections.set()

    def stats(self) -> Body:
        """Return the counters as Serf gives them: all text."""
        statuses = [member.status for member in self.members.values()]
        serf = {
            "members": len(statuses),
            "failed": statuses.count("failed"),
            "left": statuses.count("left"),
            "member_time": self._member_time,
            "event_time": 1,
            "query_time": 1,
            "health_score": self.health_score,
            "encrypted": "true" if self.encrypted else "false",
        }
        return {"agent": {"name": self.own_name}, "serf": {key: str(value) for key, value in serf.items()}, "tags": {}}

    def join(self, addresses: list[bytes]) -> tuple[str, Body]:
        """Add the joinable members at these addresses."""
        found = [self.joinable[each] for each in map(bytes.decode, addresses) if each in self.joinable]
        for member in found:
            self.put(member)
        error = "" if found else f"1 error occurred:\n\t* Failed to join {addresses!r}\n\n"
        return error, {"Num": len(found)}

    def query(self, name: str, payload: bytes) -> list[Body]:
        """Return the records of a member for a query, without the end of the query."""
        member = self.members.get(name)
        if member is None or member.status != "alive":
            return []
        records: list[Body] = [{"Type": "ack", "From": name, "Payload": None}]
        answer = self.handlers[name](payload + b"\n") if name in self.handlers else None
        return [*records, {"Type": "response", "From": name, "Payload": answer}] if answer else records

    def pass_on_query(self, name: str, payload: bytes, lasts_s: float, respond: Callable[[bytes], None]) -> None:
        """Send a query for the agent's own member to its subscribers. `respond` gets the first response in time."""
        query_id = next(self._query_ids)
        self._responders[query_id] = respond
        asyncio.get_running_loop().call_later(lasts_s, self._responders.pop, query_id, None)
        self._send_event({"Event": "query", "ID": query_id, "LTime": 1, "Name": name, "Payload": payload})

    def respond(self, query_id: int, payload: bytes) -> str:
        """Pass on a subscriber's response to a query; return the error."""
        if query_id not in self._responders:
            return "No pending queries matching ID"
        self._responders.pop(query_id)(payload)
        return ""


def _text(raw: object) -> str:
    assert isinstance(raw, bytes)
    return raw.decode("utf-8", "surrogateescape")


def _changed(tags: Mapping[str, str], body: dict[bytes, object]) -> dict[str, str]:
    changes, deleted = body[b"Tags"] or {}, body[b"DeleteTags"] or []  # Serf's own client leaves an empty one out
    assert isinstance(changes, dict)
    assert isinstance(deleted, list)
    kept = {key: value for key, value in tags.items() if key.encode() not in deleted}
    return kept | {_text(key): _text(value) for key, value in changes.items()}


def _coordinate(vector: list[float] | None) -> Body:
    error = 0.0 if vector is None else 1.5
    return {"Coord": {"Vec": vector, "Error": error, "Adjustment": 0.0, "Height": 0.0}, "Ok": vector is not None}


def _matching(members: Iterable[FakeMember], body: dict[bytes, object]) -> list[FakeMember]:
    """Return the members that match; each expression is compiled once, since there may be thousands of members."""
    assert isinstance(body[b"Tags"], dict)
    tags = {_text(key): re.compile(_text(wanted)).fullmatch for key, wanted in body[b"Tags"].items()}
    name, status = (re.compile(_text(body[key])).fullmatch if body[key] else None for key in (b"Name", b"Status"))
    found = [member for member in members if name(member.name)] if name else list(members)
    return [
        member
        for member in found
        if (not status or status(member.status)) and all(fits(member.tags.get(tag, "")) for tag, fits in tags.items())
    ]


class _Line:
    """One connection: its decoder, its authentication and its subscriptions."""

    def __init__(self, agent: FakeAgent, writer: asyncio.StreamWriter) -> None:
        self.writer = writer
        self._agent = agent
        self._unpacker = msgpack.Unpacker(raw=True)
        self._greeted = False
        self._admitted = agent.auth_key is None
        self._command = ""
        self._seq = 0
        self._has_header = False
        self._streams: dict[int, str] = {}
        self._monitor: int | None = None

    def take(self, data: bytes) -> bool:
        """Answer every complete request; return False to close the connection, as Serf does after an invalid one."""
        self._unpacker.feed(data)
        return all(self._take_item(item) for item in self._unpacker)

    def send_log(self, text: str) -> None:
        if self._monitor is not None:
            self._send(self._monitor, "", {"Log": text})

    def send_event(self, event: Body) -> None:
        for seq, types in tuple(self._streams.items()):
            if {"*", event["Event"], f"{event['Event']}:{event.get('Name')}"} & set(types.split(",")):
                self._send(seq, "", event)

    def _take_item(self, item: dict[bytes, object]) -> bool:
        if self._has_header:
            self._has_header = False
            return self._answer(item)
        if b"Command" in item:  # Serf's header variable keeps its old values where a map has none
            command, seq = item[b"Command"], item[b"Seq"]
            assert isinstance(command, bytes)
            assert isinstance(seq, int)
            self._command, self._seq = command.decode(), seq
            self._agent.requests.append(self._command)
        if not self._greeted and self._command != "handshake":
            self._send(self._seq, "Handshake required")
            return False
        if not self._admitted and self._command not in {"handshake", "auth"}:
            self._send(self._seq, "Authentication required")
            return True
        if self._command in {"members", "stats", "leave"}:
            return self._answer({})
        if self._command in KNOWN:
            self._has_header = True
            return True
        self._send(self._seq, "Unsupported command")
        return False

    def _answer(self, body: dict[bytes, object]) -> bool:
        seq = self._seq
        match self._command:
            case "handshake":
                self._greeted = True
                self._send(seq, "")
            case "auth":
                right = self._agent.auth_key is not None and body[b"AuthKey"] == self._agent.auth_key.encode()
                self._admitted = self._admitted or right
                self._send(seq, "" if right else "Invalid authentication token")
            case "stream" | "monitor" | "stop":
                self._subscribe(seq, body)
            case "stats":
                self._send(seq, "", self._agent.stats())
            case "members":
                self._send(seq, "", _encoded_table(self._agent.members.values()))
            case "members-filtered":
                try:
                    found = [each.packed() for each in _matching(self._agent.members.values(), body)]
                except re.error:
                    return False
                self._send(seq, "", {"Members": found})
            case "join":
                addresses = body[b"Existing"]
                assert isinstance(addresses, list)
                error, reply = self._agent.join(addresses)
                self._send(seq, error, reply)
            case "query":
                self._query(seq, body)
            case _:
                self._send(seq, *self._change(body))
        return True

    def _subscribe(self, seq: int, body: dict[bytes, object]) -> None:
        match self._command:
            case "stop":
                stopped = body[b"Stop"]
                assert isinstance(stopped, int)
                self._streams.pop(stopped, None)
                self._monitor = None if self._monitor == stopped else self._monitor
                self._send(seq, "")
            case "stream":
                types = _text(body[b"Type"])
                is_known = all(each.partition(":")[0] in EVENT_TYPES for each in types.split(","))
                if is_known:
                    self._streams[seq] = types
                self._send(seq, "" if is_known else "Invalid event filter")
            case _ if self._monitor is not None:
                self._send(seq, "Monitor already exists")
            case _:
                self._monitor = seq
                self._send(seq, "")
                self.send_log("[INFO] agent: Serf agent starting")

    def _change(self, body: dict[bytes, object]) -> tuple[str, Body | None]:
        """Execute the command; return the error and the body of the reply."""
        agent = self._agent
        match self._command:
            case "event":
                event = {"Name": _text(body[b"Name"]), "Payload": body[b"Payload"], "Coalesce": body[b"Coalesce"]}
                asyncio.get_running_loop().call_soon(agent.send_user_event, event)
            case "tags":
                agent.set_tags(agent.own_name, _changed(agent.members[agent.own_name].tags, body))
            case "force-leave":
                member = agent.members.get(_text(body[b"Node"]))
                if member is not None and body[b"Prune"]:
                    del agent.members[member.name]
                elif member is not None and member.status == "failed":
                    agent.put(replace(member, status="left"))
            case "get-coordinate":
                name = _text(body[b"Node"])
                return "", _coordinate(agent.coordinates.get(name, [0.0] * 8) if name in agent.members else None)
            case "respond":
                query_id, payload = body[b"ID"], body[b"Payload"]
                assert isinstance(query_id, int)
                assert isinstance(payload, bytes)
                return agent.respond(query_id, payload), None
            case "leave":
                agent.end_by_leaving()
        return "", None

    def _query(self, seq: int, body: dict[bytes, object]) -> None:
        names, tags = body[b"FilterNodes"], body.get(b"FilterTags", {})
        payload, nanoseconds = body[b"Payload"], body[b"Timeout"]
        assert isinstance(names, list)
        assert isinstance(tags, dict)
        assert isinstance(payload, bytes)
        assert isinstance(nanoseconds, int)
        if tags:
            wanted: dict[bytes, object] = {b"Tags": tags, b"Status": b"", b"Name": b""}
            names = [member.name.encode() for member in _matching(self._agent.members.values(), wanted)]
        self._send(seq, "")
        for name in names:
            for record in self._agent.query(name.decode(), payload):
                self._send(seq, "", record)
        lasts_s = 0 if body[b"Name"] in self._agent.instant_queries else nanoseconds / 1e9
        own_name = self._agent.own_name
        if own_name.encode() in names:

            def respond(response: bytes) -> None:
                self._send(seq, "", {"Type": "response", "From": own_name, "Payload": response})

            self._agent.pass_on_query(_text(body[b"Name"]), payload, lasts_s, respond)
        no_sender: Body = {"From": "", "Payload": None}
        for kind in ("ack", "done"):  # an agent may send hundreds of such acks before the end
            asyncio.get_running_loop().call_later(lasts_s, self._send, seq, "", {"Type": kind, **no_sender})

    def _send(self, seq: int, error: str, body: Body | bytes | None = None) -> None:
        data = _encoded({"Error": error, "Seq": seq})
        if body is not None:
            data += body if isinstance(body, bytes) else _encoded(body)
        self.writer.write(data if self._agent.garble is None else self._agent.garble(data))
