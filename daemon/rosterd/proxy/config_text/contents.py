"""A configuration text in parts: its frame, and the options of the members' servers.

Pure. The frame of the desired text is compared with the frame of the text that HAProxy runs: only a reload removes a
difference between the frames, or in the options of a server. Rules:

- A member's server line stands in the `backend` or `listen` section of a service, and has the name of a member's
  server. Each other line belongs to the frame, `server` lines of other sections included.
- Comments, blank lines and the blanks between words are ignored. Quotes and escapes are compared as they are written.
- The other servers in a service's section are the template's own. A `server-template` line makes as many as it names.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from hashlib import blake2b
from itertools import pairwise

from rosterd.model import Contents, FrameLine, LineChange, Options, ServerKey
from rosterd.proxy.config_text.config_lines import ConfigLine, ConfigSection, config_lines, template_numbers
from rosterd.proxy.config_text.host_map import hosts_in
from rosterd.proxy.config_text.service_sections import backend_sections
from rosterd.proxy.runtime_api.replies import MARK

MAX_KNOWN_OPTIONS = 1_000
"""Maximum number of different options of servers that are remembered."""

MAX_TEMPLATE_SERVERS = 10_000
"""Servers of one `server-template` line whose names are read; further ones are ignored."""


def read_contents(text: str, members: Mapping[str, Container[str]]) -> Contents:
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
    return Contents(structure, tuple(frame), options, template_servers, hosts_in(text), backend_sections(frame))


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


def section_names(contents: Contents) -> frozenset[str]:
    """Return the names of the sections in which the frame has lines."""
    return frozenset(each.section.split()[1] for each in contents.frame if " " in each.section)


def frame_digest(contents: Contents) -> str:
    """Return a digest of the frame, 16 hexadecimal digits, without the backends that come and go at run time."""
    digest, apart = blake2b(digest_size=8), contents.backends.headings
    for each in (each for each in contents.frame if each.section not in apart):
        digest.update(f"{each.line}\n".encode("utf-8", "surrogateescape"))
    return digest.hexdigest()


def frame_changes(old: Contents, new: Contents) -> tuple[LineChange, ...]:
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
