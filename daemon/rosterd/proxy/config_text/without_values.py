"""Lines and errors as the log, the API and notifications show them: without values, which may be secrets. Pure.

Only words that are known to be harmless pass, since a mistake can put a password anywhere, also at a line's start.
"""

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from rosterd.proxy.config_text.diagnostics import MAX_LINES, with_places, with_remedies
from rosterd.proxy.config_text.lines import SECTIONS
from rosterd.proxy.config_text.origins import Origin, Origins
from rosterd.proxy.runtime_api.free_text import HIDDEN, is_free_text
from rosterd_node.shared import advice
from rosterd_node.shared.server_keywords import split_options

_STEMS: Final = SECTIONS | frozenset(
    """
    acl backlog balance bind ca capture chroot compression cookie cpu crt daemon declare default description disabled
    dispatch dynamic email enabled errorfile errorfiles errorloc external filter force fullconn gid group guid h1 hard
    hash hold http httpclient id ignore load localpeer log lua mailer master max maxconn mode monitor mworker
    nameserver nbthread no node option parse peer persist pidfile presetenv rate redirect resolve retries retry server
    set setenv source spread srvtcpka ssl stats stick table tcp timeout total tune uid ulimit unique use user
    """.split()  # noqa: SIM905  a table of words
)
"""The keywords of HAProxy's usual lines, up to their first punctuation."""

_KEYWORD: Final = re.compile(
    r"(?:no )?(?:(?:(?:http|tcp)-(?:request|response|after-response|check)|stats|option|timeout) [a-z-]+(?=[ (]|$)"
    r"|\.(?:if|elif|else|endif)|[a-z][a-z0-9._-]*(?= |$))"
)

_NUMBER: Final = re.compile(r"\d{1,6}[a-z]{0,2}")

_CAUSES: Final = (
    *("unknown keyword", "could not resolve address", "unable to find required use_backend", "stats-file", "Lua"),
    *("unable to find required default_backend", "unable to find required resolvers", "unable to find stick-table"),
    *("unable to find table", "unable to find sync peers"),
    *("cannot bind", "Address already in use", "Cannot assign requested address", "failed to open"),
    *("No such file or directory", "Permission denied", "Too many open files", "Cannot allocate memory"),
    *("Cannot chroot", "Cannot set uid", "Cannot set gid", "Cannot raise FD limit", "Cannot create pidfile"),
)
"""What is kept of HAProxy's messages. `rosterd check` cannot repeat a failure that only a start shows."""

_PLACE: Final = re.compile(r"\[(/[^\s\]]+):(\d{1,9})\]")
_LINE_OF_FILE: Final = re.compile(r"line \d{1,9} of file")


def line_keyword(line: str) -> str:
    """Return the keyword of a line, such as `stats auth`; of a section's first line, also the name."""
    words = line.split()
    if words and words[0] in SECTIONS:
        return " ".join(words[:2])
    found = _KEYWORD.match(" ".join(words))
    is_known = found is not None and (found[0].startswith(".") or re.split(r"[ ._-]", found[0])[0] in _STEMS)
    return found[0] if found and is_known else HIDDEN


def options_in_numbers(options: Iterable[str]) -> str:
    """Return a server's options, which HAProxy may not have accepted yet, with numbers as their only values."""
    shown = []
    for keyword, *values in split_options(options):
        shown.append(keyword if values or _is_flag(keyword) else HIDDEN)
        shown += (value if _NUMBER.fullmatch(value) and not is_free_text(keyword) else HIDDEN for value in values)
    return " ".join(shown)


def _is_flag(word: str) -> bool:
    return word.removeprefix("no-").partition("-")[0] in ("check", "backup", "ssl", "agent", "send", "disabled")


class RefusedFile(NamedTuple):
    """A rendered configuration, with the path under which HAProxy names it."""

    path: str
    text: str
    origins: Origins


class _Place(NamedTuple):
    """A line that HAProxy names. Keyword and origin are known only for a line of the `RefusedFile`."""

    file_and_line: str
    keyword: str = ""
    origin: Origin | None = None

    def __str__(self) -> str:
        keyword = "" if self.keyword in ("", HIDDEN) else f" `{self.keyword}`"
        return f"{self.origin or self.file_and_line}{keyword}"


def refusal_without_values(message: str, file: RefusedFile | None = None) -> str:
    """Return where HAProxy refuses a file. That begins with the place in the template, if it is known."""
    causes = ", ".join((*(each for each in _CAUSES if each in message), *_LINE_OF_FILE.findall(message)[:1]))
    places = _places_in(with_places(message, file.path, file.text) if file else message, file)
    if places and (first := places[0]).origin:
        subject = "this line" if first.keyword == HIDDEN else f"this `{first.keyword}` line"
        refusal = f"{first.origin}: HAProxy refuses {', and '.join((subject, *map(str, places[1:])))}"
    else:
        refusal = f"HAProxy refuses {'; '.join(map(str, places)) or 'it'}"
    return with_remedies(f"{refusal}{causes and f' ({causes})'}; {run_check()}")


def warnings_without_values(warnings: Iterable[str]) -> list[str]:
    """Return the place of each warning of HAProxy."""
    found = []
    for warning in warnings:
        details = ", ".join((*map(str, _places_in(warning)), *(each for each in _CAUSES if each in warning)))
        found.append(f"HAProxy warns{details and f' ({details})'}; {run_check()}")
    return list(dict.fromkeys(found))


def _places_in(message: str, file: RefusedFile | None = None) -> list[_Place]:
    """Return the first lines that a message names, those with an origin first. The lines of one loop count as one."""
    lines = file.text.split("\n") if file else []
    places: dict[str, _Place] = {}
    for path, number in list(dict.fromkeys(_PLACE.findall(message)))[:MAX_LINES]:
        place = _Place(f"{path}:{number}")
        line = "".join(lines[int(number) - 1 : int(number)])
        if file and path == file.path and line.strip():
            place = place._replace(keyword=line_keyword(line), origin=file.origins.at(lines, int(number)))
        places.setdefault(str(place), place)
    return sorted(places.values(), key=lambda place: place.origin is None)


def with_origins(message: str, file: RefusedFile) -> str:
    """Return a message of the daemon's own, with the template's places for the first ones of the rendered file."""
    lines = file.text.split("\n")

    def origin(found: re.Match[str]) -> str:
        place = file.origins.at(lines, int(found[1]))
        return f"{place}:" if place else found[0]

    return re.sub(rf"\[{re.escape(file.path)}:(\d+)\] :", origin, message, count=MAX_LINES)


def run_check() -> str:
    return f"run `{advice.rosterd('check')}`"
