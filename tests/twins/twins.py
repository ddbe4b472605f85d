"""One HAProxy and one daemon with two backends for each case: one with a fixed line, and one for a member."""

import asyncio
import csv
import re
import ssl
import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import count

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from testbed.authority import authority
from testbed.loopback import free_address
from tests.twins.recorder import REQUEST, Recorder
from tests.twins.table import Verdict

WITHIN_S = 60.0
"""How long twins may differ. A busy machine makes them differ for a moment, and an option for good."""

MIN_ATTEMPTS = 4
STATUS_WITHIN_S = 10.0
CHECKS_WITHIN_S = 6.0
PAIRS_AT_ONCE = 20
FIRST_PORT = 12000

HEAD = """\
global
    nbthread 2
    maxconn 1000
    external-check
    insecure-fork-wanted
    hard-stop-after 5s
    httpclient.ssl.verify none
    ssl-default-server-ciphersuites TLS_AES_256_GCM_SHA384:TLS_AES_128_GCM_SHA256
    ssl-default-server-ciphers ECDHE+AESGCM
defaults
    mode http
    retries 0
    http-reuse always
    timeout connect 10s
    timeout client 10s
    timeout server 10s
    timeout check 10s
"""

EXTERNAL_CHECK = """\
#!/bin/bash
exec 2>/dev/null
printf external >"/dev/tcp/$HAPROXY_SERVER_ADDR/$HAPROXY_SERVER_PORT"
"""

VALUES = (
    *("status", "weight", "uweight", "act", "bck", "throttle", "slim", "qlimit", "cookie", "tracked", "mode"),
    *("check_status", "check_rise", "check_fall", "check_health"),
    *("agent_status", "agent_rise", "agent_fall", "agent_health"),
)
COUNTERS = ("stot", "lbtot", "hrsp_2xx", "hrsp_5xx", "econ", "eresp", "wretr", "chkdown", "hanafail")
"""The columns of `show stat` that must be equal, and those that must grow equally."""


@dataclass(frozen=True)
class Place:
    """The name of a server, its addresses, and the address of the frontends that lead to it."""

    name: str
    address: str
    other_address: str
    front: str

    @classmethod
    def named(cls, name):
        return cls(name, free_address(), free_address(), free_address())


class Twin:
    """A backend with one server, the frontend that leads to it, and the recorder behind it."""

    def __init__(self, case, backend, place, port, files):
        self.case, self.backend, self.place, self.port = case, backend, place, port
        self.key = backend, place.name
        self._values = {
            "backend": backend,
            "files": files.folder,
            "address": place.address,
            "other_address": place.other_address,
            "port": port,
            "other_port": port + 1,
            "agent_port": port + 2,
        }
        self.recorder = Recorder(case, self._endpoints(), files.context)

    def _endpoints(self):
        written, place = " ".join((self.case.options, *self.case.lines)), self.place
        endpoints = {"server": (place.address, self.port)}
        if "{other_port}" in written:
            endpoints["other port"] = place.address, self.port + 1
        if "{other_address}" in written:
            endpoints["other address"] = place.other_address, self.port
        if "{agent_port}" in written:
            endpoints["agent"] = place.other_address if "agent-addr" in written else place.address, self.port + 2
        return endpoints

    def text(self, server, end="", name="one"):
        """Return the twin's sections; `server` begins the line of the server `name`, and `end` follows that line."""
        case = self.case
        mode = "tcp" if "mode tcp" in case.lines else "http"
        front = f"frontend {self.backend}.front\n mode {mode}\n bind {self.place.front}:{self.port}"
        lines = (case.section, front, " default_backend {backend}\nbackend {backend}", case.kind, *case.lines)
        options = f" {case.check} {case.options}\n".format(**self._values, name=name)
        return "".join(f"{line}\n" for line in lines if line).format(**self._values) + server + options + end

    async def ask(self):
        """Send some requests, each on a connection of its own, and return the responses."""
        responses = [await self._get(path) for path in ("/", "/", "/")]
        if "maxconn" in self.case.options:
            responses += await asyncio.gather(*(self._get("/slow") for _ in range(4)))
        if "ws " in self.case.options:
            key = "sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ=="
            responses.append(await self._get("/", f"connection: upgrade, close\r\nupgrade: websocket\r\n{key}"))
        return [*responses, await self._get("/error")]

    async def _get(self, path, headers="connection: close"):
        reader, writer = await asyncio.open_connection(self.place.front, self.port)
        try:
            writer.write(f"GET {REQUEST}{path} HTTP/1.1\r\nhost: twin.example\r\n{headers}\r\n\r\n".encode())
            return self.neutral((await reader.read()).decode("latin-1"))
        except ConnectionResetError:
            return ""
        finally:
            writer.close()

    def neutral(self, text):
        """Return a text without the names, addresses and times by which the twins must differ."""
        text = text.replace(self.backend, "BACKEND").replace(self.place.address, "ADDRESS")
        return re.sub(r"(S=|^)[0-9a-f]{16}\b|(date: ).*", r"\1\2", text)  # a dynamic cookie comes from the address

    @property
    def has_seen_check(self):
        return any(each.is_check for each in self.recorder.messages)

    def view(self, responses, before, after):
        """Return all that is compared; `before` and `after` are the statistics around the requests."""
        key, recorder = self.key, self.recorder
        if key not in before or key not in after:
            return {"status": "no server"}
        parts = {True: set(), False: set()}
        for message in recorder.messages:
            parts[message.is_check].update(message.layers, [self.neutral(message.payload)])
        return {
            "responses": responses,
            "checks": parts[True],
            "requests": parts[False],
            "reuses connections": recorder.has_reused_connection,
            "resumes TLS sessions": recorder.has_resumed_session,
            "requests at once": recorder.most_at_once,
            **{name: self.neutral(after[key][name]) for name in VALUES},
            **{name: _count(after[key][name]) - _count(before[key][name]) for name in COUNTERS},
        }


def _count(cell):
    return int(cell or 0)


@dataclass(frozen=True)
class Pair:
    name: str
    fixed: Twin
    member: Twin
    verdict: Verdict

    @property
    def case(self):
        return self.fixed.case

    @property
    def service(self):
        member = self.member
        return {"name": member.backend, "match": {"role": member.place.name}, "port": member.port, "min_servers": 0}

    @property
    def text(self):
        fixed, loop = self.fixed, f'{{% for server in services["{self.member.backend}"].servers %}}\n'
        line = f"server {fixed.place.name} {fixed.place.address}:{fixed.port} id 7 weight 100"
        return fixed.text(line) + self.member.text(loop + "{{ server.line }}", "{% endfor %}\n", "{{ server.name }}")


class Files:
    """The certificates and the command that the cases name, and the servers' TLS context."""

    def __init__(self, folder):
        self.folder = folder
        issuer = authority()
        server = issuer.issue("twin.example")
        contents = {
            "ca.pem": issuer.pem,
            "other-ca.pem": authority("Other").pem,
            "server.pem": server.bundle,
            "client.pem": issuer.issue("client.example").bundle,
            "revoked.pem": _revocation(issuer, server),
            "check": EXTERNAL_CHECK.encode(),
        }
        for name, content in contents.items():
            (folder / name).write_bytes(content)
        (folder / "check").chmod(0o755)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.load_cert_chain(folder / "server.pem")
        self.context.load_verify_locations(folder / "ca.pem")
        self.context.verify_mode = ssl.CERT_OPTIONAL
        self.context.set_alpn_protocols(["h2", "http/1.1"])


def _revocation(issuer, revoked):
    yesterday = datetime.now(UTC) - timedelta(days=1)
    entry = x509.RevokedCertificateBuilder(revoked.certificate.serial_number, yesterday).build()
    made = x509.CertificateRevocationListBuilder(issuer.certificate.subject, yesterday, yesterday + timedelta(days=9))
    return made.add_revoked_certificate(entry).sign(issuer.key, hashes.SHA256()).public_bytes(Encoding.PEM)


class Twins:
    """The pairs of all cases. The member `early` has those that need no reload, and `late` the others."""

    def __init__(self, cases, version, folder):
        files = Files(folder)
        self.early, self.late = [], []
        self.places = {name: Place.named(name) for name in ("early", "late")}
        fixed_places = {name: Place.named(name) for name in self.places}
        for number, (name, case) in enumerate(cases.items()):
            verdict = case.verdict(version)
            member, pairs = ("late", self.late) if verdict is Verdict.RELOAD else ("early", self.early)
            port = FIRST_PORT + 3 * number
            fixed = Twin(case, f"fixed{number:03}", fixed_places[member], port, files)
            pairs.append(Pair(name, fixed, Twin(case, f"case{number:03}", self.places[member], port, files), verdict))
        self.all = [*self.early, *self.late]

    @property
    def undeletable(self):
        """The services whose servers HAProxy cannot delete, once it has read them from the file."""
        return [pair.member.backend for pair in self.all if pair.name == "resolvers"]

    @property
    def template(self):
        return HEAD + "".join(pair.text for pair in self.all)

    @property
    def settings(self):
        return {"services": [pair.service for pair in self.all]}

    def start_servers(self):
        for pair in self.all:
            pair.fixed.recorder.start()
            pair.member.recorder.start()

    async def stop_servers(self):
        await asyncio.gather(*(twin.recorder.stop() for pair in self.all for twin in (pair.fixed, pair.member)))


# --- the comparison ---------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Phase:
    """The status that a fixed line with a passing check must have, so that two broken twins do not count as equal."""

    name: str
    status: str
    gets_checks: bool = True
    is_from_file: bool = False

    def has_status(self, case, status):
        if status == "no check":
            return not case.check or "no-check" in case.options.split()
        return status == (self.status if case.is_up else "DOWN")

    def awaits_checks(self, case):
        return self.gets_checks and case.is_up and case.shows_checks


async def differences(haproxy, pairs, phase):
    """Compare the twins until each pair has been equal once, and return the differences that stay, by case."""
    await _await_statuses(haproxy, pairs, phase)
    deadline = time.monotonic() + WITHIN_S
    for attempt in count(1):
        found = await _compare(haproxy, pairs, phase)
        pairs = [pair for pair in pairs if found[pair.name]]
        if not pairs or (attempt >= MIN_ATTEMPTS and time.monotonic() > deadline):
            break
        await asyncio.sleep(0.2)
    return {pair.name: [f"{phase.name}, {pair.name}: {line}" for line in found[pair.name]] for pair in pairs}


async def _await_statuses(haproxy, pairs, phase):
    """Wait a while for the status of the phase. Polling it costs much less than a comparison."""
    deadline = time.monotonic() + STATUS_WITHIN_S
    while pairs and time.monotonic() < deadline:
        await asyncio.sleep(0.3)
        statistics = await _statistics(haproxy)
        pairs = [pair for pair in pairs if not _has_settled(pair, statistics, phase)]


def _has_settled(pair, statistics, phase):
    fixed, member = (statistics.get(twin.key) for twin in (pair.fixed, pair.member))
    is_alike = member and all(fixed[name] == member[name] for name in ("status", "weight"))
    return is_alike and phase.has_status(pair.case, fixed["status"])


async def _compare(haproxy, pairs, phase):
    twins = [twin for pair in pairs for twin in (pair.fixed, pair.member)]
    before = await _statistics(haproxy)
    for twin in twins:
        twin.recorder.forget()
    await _await_checks([twin for twin in twins if phase.awaits_checks(twin.case)])
    places = asyncio.Semaphore(2 * PAIRS_AT_ONCE)

    async def ask(twin):
        async with places:
            return await twin.ask()

    responses = await asyncio.gather(*map(ask, twins))
    after = await _statistics(haproxy)
    views = {twin: twin.view(answers, before, after) for twin, answers in zip(twins, responses, strict=True)}
    return {pair.name: list(_differing(pair, views[pair.fixed], views[pair.member], phase)) for pair in pairs}


async def _await_checks(twins):
    deadline = time.monotonic() + CHECKS_WITHIN_S
    while not all(twin.has_seen_check for twin in twins) and time.monotonic() < deadline:  # noqa: ASYNC110
        await asyncio.sleep(0.1)


def _differing(pair, fixed, member, phase):
    case = pair.case
    if pair.verdict is Verdict.NO_REUSE and not phase.is_from_file:
        fixed = {**fixed, "reuses connections": False}
    if not phase.has_status(case, fixed["status"]):
        yield f"the line is {fixed['status']} ({fixed['check_status']})"
    elif phase.awaits_checks(case) and not fixed["checks"]:
        yield "the line's server has got no check"
    for name, value in member.items():
        if value == fixed[name]:
            continue
        if isinstance(value, set):
            missing, surplus = sorted(fixed[name] - value), sorted(value - fixed[name])
            yield f"{name}: only the line has {missing}, only the member {surplus}"
        else:
            yield f"{name}: the line has {fixed[name]!r}, the member {value!r}"


async def _statistics(haproxy):
    text = await asyncio.to_thread(haproxy.ask, "show stat -1 4 -1")
    rows = list(csv.DictReader(text.removeprefix("# ").splitlines()))
    for row in rows:
        for name in "check_status", "agent_status":
            row[name] = row[name].removeprefix("* ")  # the next check is running
    return {(row["pxname"], row["svname"]): row for row in rows}
