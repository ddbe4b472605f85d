"""Decides which marks, such as `gpc0`, a reload ends in the stick tables that rosterd keeps. Pure.

- A mark ends in one table, when a rule that writes it there is edited, or an ACL that the rule names. So undoing a bad
  limit ends its bans. `--from-files` ends all marks.
- The mark is set to zero, so its client keeps its server. The entry is deleted only if no command can do that.

Source: HAProxy's configuration manual, "stick-table", "track-sc0", "sc-inc-gpc" and "sc_inc_gpc".
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from rosterd.proxy.config_text.kept_tables import kept_table_lines
from rosterd.proxy.config_text.lines import ConfigLine, ConfigSection
from rosterd.proxy.config_text.rules import Rule, is_any_edited, rules_with
from rosterd.proxy.runtime_api.tables import SERVER_ID, Entry, clear_key, clear_where, set_field

MAX_KEYS: Final = 5000
"""So many entries of a table are changed one by one, which takes about a second. Further ones are deleted at once."""

_STORED: Final = re.compile(r"\b(gp[ct])(?:([01])\b|\((\d+)\))")
_WRITE: Final = re.compile(
    r"\b(?P<source>sc|src|table)(?P<counter>\d?)[-_](?:inc|add|set)[-_](?P<kind>gp[ct])(?P<index>[01]?)\b"
    r"(?:\((?P<arguments>[^)]*)\))?"
)
_TRACK: Final = re.compile(r"\btrack-sc\(?(\d+)")


class Mark(NamedTuple):
    table: str
    kind: str
    """`gpc` for a counter, and `gpt` for a tag."""
    number: int
    is_in_array: bool

    @property
    def shown_as(self) -> str:
        return f"{self.kind}{self.number}"

    @property
    def in_commands(self) -> str:
        """Its name in commands. Up to HAProxy 3.0, only the first element of an array has one."""
        if not self.is_in_array:
            return self.shown_as
        return "" if self.number else self.kind


class _Track(NamedTuple):
    section: ConfigSection
    counter: str
    table: str


def ended_marks(running_text: str, text: str, *, from_files: bool) -> list[Mark]:
    """Return the marks that a reload from `running_text` to `text` ends."""
    stored = set(_stored_marks(running_text))
    marks = [mark for mark in _stored_marks(text) if mark in stored]
    if from_files or not marks:
        return marks
    before = _rules_by_mark(running_text)
    after = _rules_by_mark(text)
    places = {mark: (mark.table, mark.shown_as) for mark in marks}
    return [mark for mark, place in places.items() if is_any_edited(before.get(place, ()), after.get(place, ()))]


def commands_to_end(mark: Mark, entries: Iterable[Entry]) -> list[str]:
    marked = [entry for entry in entries if entry.fields.get(mark.shown_as, "0") != "0"]
    named = [(entry.key, entry) for entry in marked if entry.key]
    if not mark.in_commands:
        return [command for key, entry in named for command in _with_only_its_server(mark.table, key, entry)]
    commands = [set_field(mark.table, key, mark.in_commands, 0) for key, _ in named[:MAX_KEYS]]
    if len(commands) < len(marked):
        commands.append(clear_where(mark.table, mark.in_commands, "gt 0"))
    return commands


def _with_only_its_server(table: str, key: str, entry: Entry) -> Iterator[str]:
    yield clear_key(table, key)
    if (server_id := entry.fields.get(SERVER_ID, "0")) != "0":
        yield set_field(table, key, SERVER_ID, server_id)


def _stored_marks(text: str) -> Iterator[Mark]:
    for line in kept_table_lines(text):
        for kind, number, length in _STORED.findall(" ".join(line.words)):
            numbers = range(int(length)) if length else (int(number),)
            yield from (Mark(line.section.name, kind, each, is_in_array=bool(length)) for each in numbers)


def _rules_by_mark(text: str) -> Mapping[tuple[str, str], Sequence[Rule]]:
    """Return the rules that write each mark of each table. It may be an ACL of the rule that writes."""
    tracks = [track for rule in rules_with(text, _TRACK) for track in _tracks_in(rule.line)]
    rules = defaultdict[tuple[str, str], list[Rule]](list)
    for rule in rules_with(text, _WRITE):
        for write in _WRITE.finditer(rule.wording):
            for place in _written_by(write, rule.line.section, tracks):
                rules[place].append(rule)
    return rules


def _tracks_in(line: ConfigLine) -> Iterator[_Track]:
    for position, word in enumerate(line.words):
        if found := _TRACK.match(word):
            match line.words[position + 2 :]:
                case ["table", table, *_]:
                    yield _Track(line.section, found[1], table)
                case _:
                    yield _Track(line.section, found[1], line.section.name)


def _written_by(write: re.Match[str], section: ConfigSection, tracks: Sequence[_Track]) -> set[tuple[str, str]]:
    """Return the tables and the mark. The arguments are index, counter and table, each unless the name implies it."""
    arguments = iter((write["arguments"] or "").split(","))
    mark = write["kind"] + (write["index"] or next(arguments, ""))
    if write["source"] != "sc":
        return {(next(arguments, "") or section.name, mark)}
    counter = write["counter"] or next(arguments, "")
    if table := next(arguments, ""):
        return {(table, mark)}
    return {(table, mark) for table in _tracked_tables(counter, section, tracks)}


def _tracked_tables(counter: str, section: ConfigSection, tracks: Sequence[_Track]) -> set[str]:
    """Return the tables that a section tracks by this counter, or else those that any other section does."""
    of_counter = [track for track in tracks if track.counter == counter]
    own = [track for track in of_counter if track.section == section]
    return {track.table for track in own or of_counter}
