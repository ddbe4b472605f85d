"""Parses a rendered configuration once, into all that the planner needs.

- A member's server line stands in the `backend` or `listen` section of a service, and has the name of a member's
  server. The other servers of that section are static: the template defines them.
- All other lines are the *frame*. A difference between two frames, or in the options of a server, needs a reload.
- Comments, blank lines and the blanks between words are ignored. Quotes and escapes are compared as they are written.

Source: HAProxy's configuration manual, "Proxies" and "Server and default-server options".
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache
from hashlib import blake2b
from itertools import pairwise

from rosterd.model import (
    Backend,
    BackendSections,
    FrameLine,
    LineChange,
    Options,
    ParsedConfig,
    ProxyOptions,
    ServerKey,
)
from rosterd.proxy.config_text.host_map import hosts_in
from rosterd.proxy.config_text.lines import ConfigLine, ConfigSection, config_lines, template_numbers
from rosterd.proxy.runtime_api.worker import MARK

MAX_TEMPLATE_SERVERS = 10_000
"""Servers of one `server-template` line whose names are read; further ones are ignored."""

_NO_OPTIONS = ProxyOptions()

_AFFECTING_SERVERS = frozenset({"server", "default-server", "balance", "hash-type", "cookie"})
"""Lines that affect how a server is added. Only HAProxy knows whether a line under `.if` applies."""


def lines_with_options(text: str) -> Iterator[tuple[ConfigLine, ProxyOptions]]:
    """Yield each line with the options that its section has up to and including that line.

    A proxy inherits from the `defaults` section that it names after `from`, or else from the last one above it. A
    `defaults` section inherits only from one that it names.
    """
    named: dict[str, ProxyOptions] = {}
    last = current = _NO_OPTIONS
    for line in config_lines(text):
        section = line.section
        is_defaults = section.keyword == "defaults"
        if line.begins_section:
            current = named.get(section.base, _NO_OPTIONS if is_defaults else last)
        elif line.words[0] != "server" or line.is_conditional:  # skips thousands of lines that change nothing
            current = _with_line(current, line)
        if is_defaults:
            last = current
            if section.name:
                named[section.name] = current
        yield line, current


def _with_line(options: ProxyOptions, line: ConfigLine) -> ProxyOptions:
    if line.is_conditional and line.words[0] in _AFFECTING_SERVERS:
        options = replace(options, conditional=line.words[0])
    match line.words:
        case ["default-server", *_]:
            added = line.written[1:]
            certain = options.certain_defaults if line.is_conditional else (*options.certain_defaults, *added)
            options = replace(options, server_defaults=(*options.server_defaults, *added), certain_defaults=certain)
        case ["balance", algorithm, *_]:
            options = replace(options, balance=algorithm)
        case ["hash-type", method, *_]:
            options = replace(options, hash_type=method)
        case ["cookie", _, *words]:
            options = replace(options, dynamic_cookie="dynamic" in words)
        case ["option", "httpchk", *words]:
            request = words[:2] if len(words) > 1 else ("OPTIONS", *(words or "/"))
            options = replace(options, check_request=" ".join(request))
        case ["http-check", "send", *words] if options.check_request:
            given, (method, path) = dict(pairwise(words)), options.check_request.split(" ", 1)
            options = replace(options, check_request=f"{given.get('meth', method)} {given.get('uri', path)}")
        case ["option", "tcp-check"]:
            options = replace(options, check_request="")
    return options


def read_contents(text: str, members: Mapping[str, Container[str]]) -> ParsedConfig:
    """Parse a configuration; `members` has the names of the members' servers of each service."""
    frame: list[FrameLine] = []
    sections = [_Section(ConfigSection(), is_conditional=False)]
    options: dict[ServerKey, Options] = {}
    proxies: dict[str, ProxyOptions] = {}
    static: dict[ServerKey, int | None] = {}
    structure = ""
    for line, proxy in lines_with_options(text):
        words, section = line.words, line.section
        first, is_of_service = words[0], False
        if section.has_servers:
            proxies[section.name] = proxy
            is_of_service = section.name in members and len(words) > 2
        if first == "server" and is_of_service:
            if words[1] in members[section.name]:
                options[section.name, words[1]] = server_options(proxy.server_defaults, line.written)
                continue
            static[section.name, words[1]] = _id_of(words)
        elif first == "server-template" and is_of_service:
            static.update(dict.fromkeys((section.name, name) for name in _expanded(words)))
        elif first == "description" and section.keyword == "global" and len(words) > 1 and words[1].startswith(MARK):
            structure = words[1].removeprefix(MARK)
            continue
        frame.append(FrameLine(section.heading, " ".join(line.written)))
        if line.begins_section:
            sections.append(_Section(section, line.is_conditional))
        else:
            sections[-1].lines.append(frame[-1].line)
    return ParsedConfig(structure, tuple(frame), options, static, hosts_in(text), _dynamic_backends(sections), proxies)


def server_options(defaults: Options, written: Sequence[str]) -> Options:
    """Return the options of a `server` line with these words, after those of the `default-server` lines above it."""
    return _joined(defaults, tuple(_without_managed(written[3:])))


@lru_cache(maxsize=1000)  # most servers have the same options, and then share one tuple
def _joined(defaults: Options, own: Options) -> Options:
    return (*_without_managed(defaults), *own)


def _without_managed(words: Iterable[str]) -> Iterator[str]:
    """Leave out id, weight and state, which rosterd compares and sets separately."""
    rest = iter(words)
    for word in rest:
        if word in {"id", "weight"}:
            next(rest, None)
        elif word not in {"disabled", "enabled"}:
            yield word


def _id_of(words: Sequence[str]) -> int | None:
    """Return the id of a server line; None if it has none, so that HAProxy assigns one."""
    for word, value in pairwise(words[3:]):
        if word == "id" and value.isascii() and value.isdecimal() and len(value) < 11:
            return int(value)
    return None


def _expanded(words: Sequence[str]) -> Iterator[str]:
    """Yield the names that a `server-template` line makes: `server-template web 1-3 …` makes web1 to web3."""
    return (f"{words[1]}{number}" for number in template_numbers(words[2])[:MAX_TEMPLATE_SERVERS])


# --- dynamic backends -------------------------------------------------------------------------------------------

# HAProxy 3.4 adds and removes backends at run time, if they are a `backend NAME from DEFAULTS` with nothing but servers
# and their defaults. They are left out of the digest that HAProxy shows, so that they come and go without a reload. So
# is a `defaults` section that only they use; a worker keeps those that it started with.

_OF_DYNAMIC_BACKEND = frozenset({"default-server", "load-server-state-from-file", "guid"})
"""Lines that such a backend may have itself: the runtime commands carry the servers' options and the `guid`."""


@dataclass(slots=True)
class _Section:
    head: ConfigSection
    is_conditional: bool
    lines: list[str] = field(default_factory=list)

    @property
    def is_dynamic(self) -> bool:
        is_plain = self.head.keyword == "backend" and bool(self.head.base) and not self.is_conditional
        return is_plain and all(line.partition(" ")[0] in _OF_DYNAMIC_BACKEND for line in self.lines)


def _dynamic_backends(sections: Iterable[_Section]) -> BackendSections:
    dynamic: list[_Section] = []
    others: list[_Section] = []
    for each in sections:
        (dynamic if each.is_dynamic else others).append(each)
    names = {each.head.name: each.head.base for each in dynamic}
    only_theirs = frozenset(names.values()).difference(_used_defaults(each.head for each in others))
    bases = [each for each in others if each.head.keyword == "defaults" and each.head.name in only_theirs]
    return BackendSections(
        names=names,
        bases={each.head.name: (each.head.base, *each.lines) for each in bases},
        headings=frozenset(each.head.heading for each in (*dynamic, *bases)),
    )


def _used_defaults(sections: Iterable[ConfigSection]) -> Iterator[str]:
    """Yield the names of the `defaults` sections that these sections inherit from, by name or by position."""
    last = ""
    for each in sections:
        if each.keyword == "defaults":
            last = each.name
        yield each.base or ("" if each.keyword == "defaults" else last)


def without_sections(text: str, headings: frozenset[str]) -> str:
    """Return the configuration without the sections that have these headings."""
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


# --- comparing frames -------------------------------------------------------------------------------------------


def section_names(contents: ParsedConfig) -> frozenset[str]:
    return frozenset(each.section.split()[1] for each in contents.frame if " " in each.section)


def frame_digest(contents: ParsedConfig) -> str:
    """Return a digest of the frame, 16 hexadecimal digits, without the dynamic backends."""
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


# --- check interval factors -------------------------------------------------------------------------------------

# Comments at the end of the file keep each service's factor across a restart of the daemon. It would otherwise choose
# other intervals than those that came about as the services grew, and reload HAProxy for them.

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
