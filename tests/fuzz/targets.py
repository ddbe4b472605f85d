"""The fuzzing targets: each accepts any bytes, and may raise only rosterd's own errors.

- `wire`: Serf's RPC as bytes, with every kind of request open.
- `session`: a whole session with an agent, with bytes and time.
- `observation`: HAProxy's answer to the periodic observation.
- `answers`: HAProxy's other answers: processes, reloads, replies to commands, messages of `haproxy -c`.
- `server_lines`: a rendered configuration, read back.
- `member`: a member from gossip, parsed and decided on.
"""

import contextlib
from collections.abc import Callable
from ipaddress import ip_address
from pathlib import Path

from rosterd.errors import ProxyError
from rosterd.escaping import printable, raw_of
from rosterd.members.table import EMPTY, advance
from rosterd.members.validation import parse_member
from rosterd.model import Member, MemberRecord, RemoveServer
from rosterd.policy import PolicyInput, decide
from rosterd.proxy.config_text.parser import frame_changes, read_contents
from rosterd.proxy.config_text.start_requirements import read_needs
from rosterd.proxy.runtime_api import master
from rosterd.proxy.runtime_api import master as messages
from rosterd.proxy.runtime_api import worker as replies
from rosterd.proxy.runtime_api.actions import result_of, split_replies
from rosterd.settings import PolicySettings, ServiceSettings
from serf_rpc import SerfRpcError, requests
from serf_rpc.protocol import Wire
from serf_rpc.requests import Reading
from serf_rpc.rhythm import Rhythm
from serf_rpc.session import Session
from tests.support.desired import addition_in

FIXTURES = Path(__file__).parents[1] / "fixtures"
SERVICES = (ServiceSettings(name="nodes"), ServiceSettings(name="api", match={"role": "api"}, hosts=("api.example",)))


def wire(data: bytes) -> None:
    """Receive the bytes in two pieces; the first byte is the place of the cut."""
    line = Wire()
    for request in (
        requests.handshake(), requests.auth("k"), requests.stream(), requests.monitor(), requests.stats(),
        requests.members(), requests.join(["a"]), requests.query("q", b"", nodes=["a"], within=1.0),
        requests.members_filtered({}, "", ""), requests.list_keys(), requests.get_coordinate("a"), requests.stop(3),
        requests.event("e", b""), requests.respond(1, b""), requests.stream(reading=Reading.SKIPPED),
    ):  # fmt: skip
        line.request(request)
    cut = data[0] if data else 0
    with contextlib.suppress(SerfRpcError):
        for piece in (data[:cut], data[cut:]):
            list(line.receive(piece))


def session(data: bytes) -> None:
    """Receive pieces, each with its length in its first byte, with a little time between them, and run due timers."""
    talk, now, rest = Session(None, Rhythm()), 0.0, data
    with contextlib.suppress(SerfRpcError):
        talk.open(now)
        while rest:
            length, now = 1 + rest[0], now + 0.01
            piece, rest = rest[1:length], rest[length:]
            talk.receive(piece, now)
            talk.data_to_send()
            if talk.next_timer() <= now:
                talk.timer(now)
    talk.close()


def observation(data: bytes) -> None:
    """Parse the bytes as the text of an observation."""
    with contextlib.suppress(ProxyError):
        replies.parse_observation(data.decode("utf-8", "replace"))


def answers(data: bytes) -> None:
    """Give the same text to all parsers of answers."""
    text = data.decode("utf-8", "replace")
    for parse in (master.parse_proc, master.parse_reload, messages.parse_messages):
        with contextlib.suppress(ProxyError):
            parse(text)
    with contextlib.suppress(ProxyError):
        result_of(RemoveServer("nodes", "a"), split_replies(text, 2))


def server_lines(data: bytes) -> None:
    """Read the text as a rendered configuration, since a template may contain anything."""
    text = data.decode("utf-8", "replace")
    addition_in(text, "2.6.12", name="web-1")
    read_needs(text, "balancer")
    one, other = (read_contents(each, {"nodes": {"web-1"}}) for each in (text, text[: len(text) // 2]))
    assert bool(frame_changes(one, other)) is (one.frame != other.frame)


def member(data: bytes) -> None:
    """Make a member of the bytes, and check that only valid words become a part of the decision."""
    fields = data.split(b"\xff\xff", 9)
    name, address, *rest = [*fields, b"", b""]
    tags = dict(zip((b"role", b"port", b"weight", b"state", b"node"), rest, strict=False))
    record = MemberRecord(name, address, 7946, tags, b"alive")
    assert raw_of(printable(name)) == name
    found = parse_member(record)
    table, _ = advance(EMPTY, [record], 0.0, served=())
    decision = decide(table, SERVICES, PolicyInput(served={}, answering={}, health_score=0), PolicySettings(), 0.0)
    served = [server for backend in decision.backends for server in backend.servers]
    if not isinstance(found, Member):
        assert served == []
        assert found.reason.isprintable()
        return
    for server in served:
        assert server.name.encode() == name
        assert server.name.isascii()
        assert not set(server.name) & set(" \t\n\"'#;\\${}[]()*/")
        assert server.address == (ip_address(address) if len(address) == 4 else found.address)
        assert 0 < server.port < 65_536
        assert 0 <= server.weight <= 256


TARGETS: dict[str, Callable[[bytes], None]] = {
    target.__name__: target for target in (wire, session, observation, answers, server_lines, member)
}


def corpus(name: str) -> list[bytes]:
    """Return the first inputs of a target: recorded from real programs, or written by hand."""
    serf = [path.read_bytes() for path in sorted((FIXTURES / "serf").glob("*.bin"))]
    haproxy = [path.read_bytes() for path in sorted((FIXTURES / "haproxy").rglob("*.txt"))]
    rendered = [path.read_bytes() for path in sorted((FIXTURES / "render").glob("*.cfg"))]
    members = [
        b"\xff\xff".join(fields)
        for fields in (
            (b"web-1", bytes((10, 0, 0, 1)), b"backend", b"80", b"10", b"drain", b"shop"),
            (b"web-2", bytes(15) + b"\1", b"api", b"65536", b"-1", b"gone", b"../x"),
            (b"a\nserver evil 10.9.9.9:80", bytes(4), b"${HOME}", b'"$HOME"', b"{{ x }}", b"*", b"-a"),
        )
    ]
    return {"wire": serf, "session": serf, "server_lines": rendered, "member": members}.get(name, haproxy)
