"""Parses a rendered configuration into what the planner needs: frame, services and server options."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from hashlib import blake2b
from itertools import pairwise

from rosterd.model import Backend, BackendSections, FrameLine, LineChange, Options, ParsedConfig, ServerKey
from rosterd.proxy.config_text.host_map import hosts_in
from rosterd.proxy.config_text.lines import ConfigLine, ConfigSection, config_lines, sections_for, template_numbers
from rosterd.proxy.runtime_api.actions import MAX_OPTIONS, is_word
from rosterd.proxy.runtime_api.master import DEFAULTS_SINCE, DYNAMIC_COOKIE_SINCE, is_refused_by_add_server, version_of
from rosterd.proxy.runtime_api.worker import MARK

# The factors of check intervals, as comments at the end of a configuration.
#
# A daemon that starts anew finds there how often HAProxy checks the servers of each service. Without that it would
# choose
# other intervals than those that came about with the number of servers, and reload HAProxy for them.

_HEADING = "# Services whose servers are checked less often than in the settings, by these factors.\n"
_MARK = "#x "
_LINE = re.compile(rf"(?m)^{_MARK}(\S+) ([0-9]{{1,9}})$")


def with_factors(text: str, backends: Iterable[Backend]) -> str:
    """Return the configuration with the factors of these services; unchanged if all are 1."""
    factors = [(each.service, each.check_interval_factor) for each in backends if each.check_interval_factor > 1]
    if not factors:
        return text
    return "".join((text, "\n", _HEADING, *(f"{_MARK}{service} {factor}\n" for service, factor in factors)))


def factors_in(text: str) -> tuple[Backend, ...]:
    """Return the services that have a factor in a configuration, without their servers."""
    begin = text.rfind(_HEADING)
    found = _LINE.findall(text, begin) if begin >= 0 else ()
    return tuple(Backend(service, (), int(factor)) for service, factor in found)


# The sections of a configuration that HAProxy can also make and remove at run time, from version 3.4 on.
#
# Pure. Such a section is a `backend NAME from DEFAULTS` that has nothing of its own but servers and their defaults: all
# else stands in a named `defaults` section. These sections are no part of the digest that HAProxy shows, so that they
# come and go without a reload. Rules:
#
# - A section with any other line, or under `.if`, is not one of them: its changes need a reload.
# - A `defaults` section that only such sections use comes and goes with them. A worker keeps those that it started
# with.

_KNOWN = frozenset({"default-server", "load-server-state-from-file", "guid"})
"""The lines that need no `defaults` section: what is added at run time gets the options of servers, and its `guid`, by
the commands."""


@dataclass(slots=True)
class _Section:
    heading: str
    lines: list[str] = field(default_factory=list)
    is_conditional: bool = False

    @property
    def keyword(self) -> str:
        return self.heading.partition(" ")[0]

    @property
    def base(self) -> str:
        """The name of the `defaults` section that the heading names; empty if it names none."""
        words = self.heading.split(" ")
        return words[-1] if len(words) > 2 and words[-2] == "from" else ""

    @property
    def name(self) -> str:
        return self.heading.split(" ")[1] if " " in self.heading else ""

    @property
    def is_made_at_run_time(self) -> bool:
        is_plain = self.keyword == "backend" and bool(self.base) and not self.is_conditional
        return is_plain and all(line.partition(" ")[0] in _KNOWN for line in self.lines)


def backend_sections(frame: Sequence[FrameLine]) -> BackendSections:
    """Find these sections among the lines of a text without the members' servers."""
    live: list[_Section] = []
    others: list[_Section] = []
    for each in _sections(frame):
        (live if each.is_made_at_run_time else others).append(each)
    found = {each.name: each.base for each in live}
    only_theirs = frozenset(found.values()).difference(_used(others)) if live else frozenset()
    bases = [each for each in others if each.keyword == "defaults" and each.name in only_theirs]
    return BackendSections(
        names=found,
        bases={each.name: (each.base, *each.lines) for each in bases},
        headings=frozenset(each.heading for each in (*live, *bases)),
    )


def without_sections(text: str, headings: frozenset[str]) -> str:
    """Return a text without the sections that have these first lines."""
    if not headings:
        return text
    begins = {line.number: line.section.heading not in headings for line in config_lines(text) if line.begins_section}
    return "\n".join(_kept(text.split("\n"), begins))


def _kept(lines: Iterable[str], begins: Mapping[int, bool]) -> Iterator[str]:
    is_kept = True
    for number, line in enumerate(lines, 1):
        is_kept = begins.get(number, is_kept)
        if is_kept:
            yield line


def _sections(frame: Iterable[FrameLine]) -> Iterator[_Section]:
    found, depth = _Section(""), 0
    for each in frame:
        if each.line == each.section and each.section != found.heading:
            yield found
            found = _Section(each.section, is_conditional=depth > 0)
            continue
        depth += {".if": 1, ".endif": -1}.get(each.line.partition(" ")[0], 0)
        found.lines.append(each.line)
    yield found


def _used(sections: Iterable[_Section]) -> Iterator[str]:
    """Yield the names of the `defaults` sections that these sections use, be it without naming them."""
    last = ""
    for each in sections:
        if each.keyword == "defaults":
            last = each.name
        yield each.base or ("" if each.keyword == "defaults" else last)


# A configuration text in parts: its frame, and the options of the members' servers.
#
# Pure. The frame of the desired text is compared with the frame of the text that HAProxy runs: only a reload removes a
# difference between the frames, or in the options of a server. Rules:
#
# - A member's server line stands in the `backend` or `listen` section of a service, and has the name of a member's
#   server. Each other line belongs to the frame, `server` lines of other sections included.
# - Comments, blank lines and the blanks between words are ignored. Quotes and escapes are compared as they are written.
# - The other servers in a service's section are the template's own. A `server-template` line makes as many as it names.

MAX_KNOWN_OPTIONS = 1_000
"""Maximum number of different options of servers that are remembered."""

MAX_TEMPLATE_SERVERS = 10_000
"""Servers of one `server-template` line whose names are read; further ones are ignored."""


def read_contents(text: str, members: Mapping[str, Container[str]]) -> ParsedConfig:
    """Split a text into its parts; `members` has the names of the members' servers of each service."""
    frame: list[FrameLine] = []
    options: dict[ServerKey, Options] = {}
    template_servers: dict[ServerKey, int | None] = {}
    structure = ""
    defaults = ServerDefaults()
    for line in config_lines(text):
        words, section = line.words, line.section
        first = words[0]
        is_of_service = section.has_servers and section.name in members and len(words) > 2
        if line.begins_section:
            defaults.enter(section)
        elif first == "server" and is_of_service:
            if words[1] in members[section.name]:
                options[section.name, words[1]] = defaults.with_line(line)
                continue
            template_servers[section.name, words[1]] = _id_of(words)
        elif first == "server-template" and is_of_service:
            template_servers.update(dict.fromkeys((section.name, name) for name in _expanded(words)))
        elif first == "default-server":
            defaults.add(line)
        elif first == "description" and section.keyword == "global" and len(words) > 1 and words[1].startswith(MARK):
            structure = words[1].removeprefix(MARK)
            continue
        frame.append(FrameLine(section.heading, " ".join(line.written)))
    return ParsedConfig(structure, tuple(frame), options, template_servers, hosts_in(text), backend_sections(frame))


def check_requests(text: str) -> Mapping[str, str]:
    """Return method and path of the HTTP check of each backend that has one, such as `GET /health`."""
    found: dict[str, str] = {}
    defaults: dict[str, str] = {}
    request = last = ""
    for line in config_lines(text):
        section = line.section
        match line.words:
            case _ if line.begins_section:
                request = defaults.get(section.base, "") if section.base or section.keyword == "defaults" else last
            case ["option", "httpchk", *words]:
                request = " ".join(words[:2] if len(words) > 1 else ("OPTIONS", *(words or "/")))
            case ["http-check", "send", *words] if request:
                given, (method, path) = dict(pairwise(words)), request.split(" ", 1)
                request = f"{given.get('meth', method)} {given.get('uri', path)}"
            case ["option", "tcp-check"]:
                request = ""
        if section.keyword == "defaults":
            last = defaults[section.name or " "] = request
        elif section.has_servers:
            found[section.name] = request
    return {name: request for name, request in found.items() if request}


def section_names(contents: ParsedConfig) -> frozenset[str]:
    """Return the names of the sections in which the frame has lines."""
    return frozenset(each.section.split()[1] for each in contents.frame if " " in each.section)


def frame_digest(contents: ParsedConfig) -> str:
    """Return a digest of the frame, 16 hexadecimal digits, without the backends that come and go at run time."""
    digest, apart = blake2b(digest_size=8), contents.backends.headings
    for each in (each for each in contents.frame if each.section not in apart):
        digest.update(f"{each.line}\n".encode("utf-8", "surrogateescape"))
    return digest.hexdigest()


def frame_changes(old: ParsedConfig, new: ParsedConfig) -> tuple[LineChange, ...]:
    """Return the lines in which two frames differ: the removed lines in their order, then the added lines in theirs.

    If lines have only moved, each line between the first and the last difference is reported as removed and as added.
    """
    if old.frame == new.frame:
        return ()
    before, after = Counter(old.frame), Counter(new.frame)
    gone = [LineChange(False, each.section, each.line) for each in _picked(old.frame, before - after)]
    come = [LineChange(True, each.section, each.line) for each in _picked(new.frame, after - before)]
    return (*gone, *come) if gone or come else tuple(_moved(old.frame, new.frame))


def _picked(lines: Iterable[FrameLine], wanted: Counter[FrameLine]) -> Iterator[FrameLine]:
    for line in lines:
        if wanted[line] > 0:
            wanted[line] -= 1
            yield line


def _moved(old: Sequence[FrameLine], new: Sequence[FrameLine]) -> Iterator[LineChange]:
    """Yield the lines between the first and the last difference of two orders of the same lines."""
    differing = [number for number, pair in enumerate(zip(old, new, strict=True)) if pair[0] != pair[1]]
    first, last = differing[0], differing[-1] + 1
    yield from (LineChange(False, each.section, each.line) for each in old[first:last])
    yield from (LineChange(True, each.section, each.line) for each in new[first:last])


def _id_of(words: Sequence[str]) -> int | None:
    """Return the id of a server line; None if it has none, so that HAProxy assigns one."""
    for word, value in pairwise(words[3:]):
        if word == "id" and value.isascii() and value.isdecimal() and len(value) < 11:
            return int(value)
    return None


def _expanded(words: Sequence[str]) -> Iterator[str]:
    """Yield the names that a `server-template` line makes: `server-template web 1-3 …` makes web1 to web3."""
    return (f"{words[1]}{number}" for number in template_numbers(words[2])[:MAX_TEMPLATE_SERVERS])


class ServerDefaults:
    """The `default-server` words that apply to a line, those that its section inherits included."""

    def __init__(self) -> None:
        self._named: dict[str, Options] = {}
        self._last: Options = ()
        self._current: Options = ()
        self._name: str | None = None
        """The name of the current section if it is a `defaults` section; None in other sections."""

    def enter(self, section: ConfigSection) -> None:
        """Start a section, with the words of the section that it inherits from."""
        base = self._named.get(section.base) if section.base else None
        if section.keyword == "defaults":
            self._name = section.name
            self._current = self._last = self._named[self._name] = base or ()
        else:
            self._name, self._current = None, self._last if base is None else base

    def add(self, line: ConfigLine) -> None:
        """Add the words of a `default-server` line to those that apply."""
        self._current = (*self._current, *line.written[1:])
        if self._name is not None:
            self._last = self._named[self._name] = self._current

    @property
    def words(self) -> Options:
        """The words that apply to the next server line."""
        return self._current

    def with_line(self, line: ConfigLine) -> Options:
        """Return the options of a server line, the `default-server` words before its own."""
        return _joined(self._current, tuple(without_own(line.written[3:])))


@lru_cache(maxsize=MAX_KNOWN_OPTIONS)
def _joined(defaults: Options, own: Options) -> Options:
    """Return the options of a server line: the same object for the same words, since most servers have the same."""
    return (*without_own(defaults), *own)


_OWN_WITH_VALUE = frozenset({"id", "weight"})
_OWN = frozenset({"disabled", "enabled"})


def without_own(words: Iterable[str]) -> Iterator[str]:
    """Yield the words of a server line without id, weight and state, which rosterd compares and sets separately."""
    rest = iter(words)
    for word in rest:
        if word in _OWN_WITH_VALUE:
            next(rest, None)
        elif word not in _OWN:
            yield word


# The server lines of a configuration text, as options for `add server` at run time.
#
# Pure. `add server` inherits nothing from `default-server`, so the command must name every option that the server has
# in
# the file. This module reads the rendered text for these options. Rules:
#
# - Options have only words with the same meaning on HAProxy's socket as in its file. A line with quotes, escapes or
# other
#   words that the socket might read differently has an obstacle instead of options, and only a reload adds the server.
# - The differences between versions of HAProxy are in `proxy/runtime_api/master.py`.
# - The characters of a word and the maximum number of words are in `proxy/runtime_api/actions.py`.
#
# Sources: HAProxy's configuration manual, "Server and default-server options", and management guide, "add server".

_OF_NAMES = frozenset({"init-addr", "resolvers", "resolve-prefer", "resolve-net", "resolve-opts"})
"""Options with a value for the resolution of a host name. A member's server has a literal address, so they have no
effect, and no version accepts them at run time."""

_DEFAULTS = {"pool-max-conn": "-1", "pool-purge-delay": "5s"}
"""Options whose default differs between command and file: without them, HAProxy 2.6 keeps no idle connection to a
server that was added at run time, and each request opens a new one."""

_DEFAULTS_OF_OBSERVE = {"error-limit": "10", "on-error": "fail-check"}
"""The defaults of `observe` in a file. Without them, one error marks a server down that was added to HAProxy 2.6 at run
time."""

_CONDITIONAL = frozenset({"server", "default-server", "balance", "hash-type", "cookie"})
"""Lines that affect how a server is added. Only HAProxy knows whether a line under `.if` applies."""

_ELSEWHERE = frozenset({"check-ssl", "no-check-ssl", "no-ssl", "port", "addr"})
"""With one of these options, the health checks of a TLS server do not use TLS merely because the server does."""

_AGENT_CHECK = "agent-check"
_CHECKS = frozenset({"check", _AGENT_CHECK})
_FALL_1 = "fall 1"
"""Option and value. HAProxy has no state `stopping` for such a server: it would begin as down."""

_STARTS = frozenset({_AGENT_CHECK, "init-state", "disabled", "track", _FALL_1})
"""With one of these options, something else than the first health check decides how a server starts."""

_ENDED_BY = {"no-check": "check", "no-agent-check": _AGENT_CHECK, "enabled": "disabled"}

_DYNAMIC_BALANCE = frozenset({"roundrobin", "leastconn", "first", "random"})
_STATIC_BALANCE = frozenset({"static-rr"})


@dataclass(frozen=True, slots=True)
class Addition:
    """The options of a server for `add server`; `obstacle` says why it cannot be added at run time, or is empty."""

    options: tuple[str, ...]
    obstacle: str


@dataclass(frozen=True, slots=True)
class CheckedServer:
    """A server with a check of its own, `agent-check` included: its endpoint, and whether it has an agent check.

    `starts_up` is true if a new worker sends it requests until a health check has failed, `is_out` if a new worker
    sends it none by its line.
    """

    endpoint: str
    has_agent: bool
    starts_up: bool = False
    is_out: bool = False


@dataclass(slots=True)
class _ServerSection:
    """The lines of a backend, of another kind of proxy, or of a `defaults` section."""

    defaults: list[str] = field(default_factory=list)
    balance: str = ""
    hash_type: str = ""
    dynamic_cookie: bool = False
    obstacle: str = ""
    servers: dict[str, tuple[tuple[str, ...], ConfigLine]] = field(default_factory=dict)
    """Each server's line, with the `default-server` words above it; those below do not apply to it."""
    checks: frozenset[str] = frozenset()
    """What `default-server` lines say of checks and of the start, those with quotes included."""
    checked: dict[str, CheckedServer] = field(default_factory=dict)

    def derived(self) -> _ServerSection:
        return _ServerSection(
            list(self.defaults),
            self.balance,
            self.hash_type,
            self.dynamic_cookie,
            self.obstacle,
            checks=self.checks,
        )


class ServerLines:
    """The server lines of one text, for one version of HAProxy."""

    def __init__(self, text: str, version: str) -> None:
        """Begin with a text; `version` is HAProxy's own text of its version (`2.6.12-1+deb12u4`)."""
        self._text = text
        self._backends: dict[str, _ServerSection | None] = {}
        self._version = version_of(version)

    def addition(self, service: str, server: str) -> Addition:
        """Return how to add this server to the backend of this service."""
        if service not in self._backends:
            self._backends[service] = _read(sections_for(self._text, (service,))).get(service)
        backend = self._backends[service]
        found = backend.servers.get(server) if backend else None
        if backend is None or found is None:
            return Addition((), "the text has no such server line")
        defaults, line = found
        if obstacle := backend.obstacle or _balance_obstacle(backend) or self._cookie_obstacle(backend):
            return Addition((), obstacle)
        if not line.is_plain:
            return Addition((), "its line has quotes or escapes")
        # server NAME ENDPOINT option ...
        words = list(self._for_command([*defaults, *line.words[3:]]))
        options = (*words, *_implied(words))
        obstacle = _tracking_obstacle(server, options) or self._option_obstacle(options)
        return Addition(options, obstacle)

    def _cookie_obstacle(self, backend: _ServerSection) -> str:
        if backend.dynamic_cookie and self._version < DYNAMIC_COOKIE_SINCE:
            return "this HAProxy gives no dynamic cookie to a server that is added at run time"
        return ""

    def _for_command(self, words: Sequence[str]) -> Iterator[str]:
        """Yield the words of a server line for the command, without the words that have no effect there."""
        rest = iter(without_own(words))
        for word in rest:
            if word in _OF_NAMES:
                next(rest, None)
            elif word not in DEFAULTS_SINCE or self._version < DEFAULTS_SINCE[word]:
                yield word

    def _option_obstacle(self, options: Sequence[str]) -> str:
        if len(options) > MAX_OPTIONS:
            return f"its line has {len(options)} options, and HAProxy takes {MAX_OPTIONS} at run time"
        for word in options:
            if is_refused_by_add_server(word, self._version):
                return f"this HAProxy does not take '{word}' at run time"
            if not is_word(word):
                return f"{word!r} cannot be part of a command"
        return ""


def _tracking_obstacle(server: str, options: Sequence[str]) -> str:
    """Return why a server that tracks the same member's server elsewhere is not added; that one was just added too."""
    if any(word == "track" and value.endswith(f"/{server}") for word, value in pairwise(options)):
        return "HAProxy lets no server track one that was added at run time"
    return ""


def _implied(words: Sequence[str]) -> Iterator[str]:
    """Yield the options that are defaults in the file, and not in a command."""
    for option, value in _DEFAULTS.items():
        if option not in words:
            yield from (option, value)
    for option, value in _DEFAULTS_OF_OBSERVE.items() if "observe" in words else ():
        if option not in words:
            yield from (option, value)
    # HAProxy 2.6 uses no TLS for the checks of a server that was added at run time, although the server requires TLS.
    if "ssl" in words and "check" in words and _ELSEWHERE.isdisjoint(words):
        yield "check-ssl"


def _read(text: str) -> Mapping[str, _ServerSection]:
    named: dict[str, _ServerSection] = {}
    backends: dict[str, _ServerSection] = {}
    last = current = _ServerSection()
    for line in config_lines(text):
        keyword, name, base, _ = line.section
        if line.is_conditional and line.words[0] in _CONDITIONAL:
            current.obstacle = f"a line of it with '{line.words[0]}' stands under .if"
        if not line.begins_section:
            _take(current, line)
            continue
        if keyword == "defaults":
            current = last = named[name] = named[base].derived() if base in named else _ServerSection()
        else:
            current = named.get(base, last).derived()
        if line.section.has_servers:
            backends[name] = current
    return backends


def checked_servers(text: str) -> Mapping[ServerKey, CheckedServer]:
    """Return all servers with a check of their own, by proxy and server, those of `server-template` lines included."""
    return {
        (proxy, server): found for proxy, section in _read(text).items() for server, found in section.checked.items()
    }


def _take_check(section: _ServerSection, words: Sequence[str]) -> None:
    match words:
        case ["default-server", *options]:
            section.checks = _checks(section.checks, options)
        case ["server", name, endpoint, *options] if checked := _checked_server(section, endpoint, options):
            section.checked[name] = checked
        case ["server-template", prefix, numbers, endpoint, *options] if checked := _checked_server(
            section, endpoint, options
        ):
            section.checked.update((f"{prefix}{number}", checked) for number in template_numbers(numbers))


def _checked_server(section: _ServerSection, endpoint: str, options: Sequence[str]) -> CheckedServer | None:
    """Return a server, or None if it has no check."""
    checks = _checks(section.checks, options)
    if _CHECKS.isdisjoint(checks):
        return None
    is_out = "disabled" in checks or ("weight", "0") in pairwise(options)
    return CheckedServer(endpoint, _AGENT_CHECK in checks, _STARTS.isdisjoint(checks), is_out)


def _checks(before: frozenset[str], words: Sequence[str]) -> frozenset[str]:
    """Return which options that concern checks and the start hold after these words."""
    now = before
    for word, value in pairwise((*words, "")):
        if word == "fall":
            now = now | {_FALL_1} if value == "1" else now - {_FALL_1}
        elif word in _CHECKS or word in _STARTS:
            now |= {word}
        elif word in _ENDED_BY:
            now -= {_ENDED_BY[word]}
    return now


def _take(section: _ServerSection, line: ConfigLine) -> None:
    words = line.words
    _take_check(section, words)
    match words[0]:
        case "server" if len(words) > 2:
            section.servers[words[1]] = (tuple(section.defaults), line)
        case "default-server" if line.is_plain:
            section.defaults += words[1:]
        case "default-server":
            section.obstacle = "its default-server line has quotes or escapes"
        case "balance":
            section.balance = words[1] if len(words) > 1 else ""
        case "cookie":
            section.dynamic_cookie = "dynamic" in words[2:]
        case "hash-type":
            section.hash_type = words[1] if len(words) > 1 else ""


def _balance_obstacle(backend: _ServerSection) -> str:
    algorithm = backend.balance.partition("(")[0]
    if not algorithm or algorithm in _DYNAMIC_BALANCE:
        return ""
    if algorithm in _STATIC_BALANCE:
        return f"'balance {algorithm}' takes no servers at run time"
    if backend.hash_type != "consistent":
        return f"'balance {algorithm}' takes servers at run time only with 'hash-type consistent'"
    return ""
