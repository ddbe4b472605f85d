"""Reads and checks the URLs of `[notify]`. A URL is a secret, so every text names it by its place."""

import hashlib
import re
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final
from urllib.parse import quote, urlsplit

from pydantic import SecretStr

from rosterd.notify import sender
from rosterd.settings.notify import NotifySettings
from rosterd.system.files import not_utf8, read_text, unreadable

MAX_RECEIVERS: Final = 10
"""Each gets a process of its own, and all may run at once."""
MAX_FILE_BYTES: Final = 100_000
BALANCER: Final = "{balancer}"

_COMMENT: Final = re.compile(r"^\s*#.*|\s#(\s.*)?$")
_SCHEME: Final = r"[A-Za-z0-9]{1,32}://"
_TYPING_MISTAKES: Final = (
    (rf"^(?!{_SCHEME}.)", "is not a URL: write the URL alone, without quotes, a dash or a name before it"),
    (rf"[\s,;]{_SCHEME}", "has several URLs: give each its own line, or its own quotes in a list"),
    (r"\s", "has a blank: remove it, or write it as %20"),
    (r"[,;\"']$", "ends with a comma, a semicolon or a quote: write the URL alone"),
    (r"\$\{", "names a variable, which is not expanded here: write its value"),
    (r"[^!-~]", "has an invisible or non-ASCII character: copy it again as plain text, or percent-encode it"),
)


@dataclass(frozen=True, slots=True)
class Receiver:
    place: str
    url: str = field(repr=False)

    @property
    def id(self) -> str:
        """Stays the same if the URL moves to another line."""
        return hashlib.sha256(self.url.encode()).hexdigest()[:12]

    def url_for(self, balancer: str) -> str:
        return self.url.replace(BALANCER, quote(balancer, safe=""))


@dataclass(frozen=True, slots=True)
class Receivers:
    """The URLs that can be used, and a sentence about each other one."""

    of_messages: tuple[Receiver, ...] = ()
    of_heartbeat: Receiver | None = None
    mistakes: tuple[str, ...] = ()
    misread: tuple[str, ...] = ()
    """The mistakes that Apprise itself lets pass."""


def read_receivers(settings: NotifySettings) -> Receivers:
    """Read the URLs from the settings and their files, and check as much as needs no Apprise."""
    in_list = {f"notify.urls[{number}]": url for number, url in enumerate(settings.urls)}
    listed, mistakes = _read(in_list, "notify.urls_file", settings.urls_file)
    of_messages = tuple({each.url: each for each in listed}.values())
    if len(of_messages) > MAX_RECEIVERS:
        mistakes.append(f"{of_messages[MAX_RECEIVERS].place}: there are more than {MAX_RECEIVERS} URLs: remove some")
    of_heartbeat, heartbeat_mistakes = _read_heartbeat(settings)
    return Receivers(of_messages[:MAX_RECEIVERS], of_heartbeat, (*mistakes, *heartbeat_mistakes))


async def checked_by_apprise(read: Receivers) -> Receivers:
    """Return the receivers without those that Apprise cannot use. Nothing is sent."""
    if not read.of_messages:
        return read
    results = await sender.check([each.url for each in read.of_messages])
    usable = []
    mistakes = []
    misread = []
    for receiver, result in zip(read.of_messages, results, strict=True):
        if not result.error or result.is_cut_short:  # an overloaded machine must not lose its messages
            usable.append(receiver)
        if result.is_misread:
            misread.append(f"{receiver.place}: {result.error}")
        elif result.error:
            mistakes.append(f"{receiver.place}: {result.error}")
    return replace(read, of_messages=tuple(usable), mistakes=(*read.mistakes, *mistakes), misread=tuple(misread))


def _read_heartbeat(settings: NotifySettings) -> tuple[Receiver | None, list[str]]:
    inline = {} if settings.heartbeat_url is None else {"notify.heartbeat_url": settings.heartbeat_url}
    found, mistakes = _read(inline, "notify.heartbeat_url_file", settings.heartbeat_url_file)
    if not found:
        return None, mistakes
    if len(found) > 1:
        return None, [*mistakes, f"{found[1].place}: is a second URL: keep one"]
    if mistake := _heartbeat_mistake(found[0].url_for("name")):
        return None, [*mistakes, f"{found[0].place}: {mistake}"]
    return found[0], mistakes


def _heartbeat_mistake(url: str) -> str:
    if re.search(r"[{}]|(?i:%7Bbalancer%7D)", url):
        return f"has an unknown placeholder: write {BALANCER} for the balancer's name"
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    return "" if is_valid else "is not an HTTP URL: write https://HOST/PATH or https://HOST:PORT/PATH"


def _read(inline: dict[str, SecretStr], file_key: str, file: Path | None) -> tuple[list[Receiver], list[str]]:
    """Return the well-formed URLs of the file, or else those of the settings, and the mistakes."""
    if file is None:
        found = [Receiver(place, url.get_secret_value().strip()) for place, url in inline.items()]
    else:
        try:
            found = _lines_of(file)
        except OSError as error:
            return [], [f"{file_key} {file}: {unreadable(error)}"]
        except UnicodeDecodeError as error:
            return [], [f"{file_key} {file}: {not_utf8(error)}"]
        if not found:
            return [], [f"{file_key} {file}: has no URL: add one, or remove the key"]
    return _sort_out((each, _typing_mistake(each.url)) for each in found)


def _lines_of(file: Path) -> list[Receiver]:
    lines = (_COMMENT.sub("", line).strip() for line in read_text(file, MAX_FILE_BYTES).split("\n"))
    return [Receiver(f"{file}, line {number}", line) for number, line in enumerate(lines, 1) if line]


def _typing_mistake(url: str) -> str:
    return next((mistake for pattern, mistake in _TYPING_MISTAKES if re.search(pattern, url)), "")


def _sort_out(judged: Iterable[tuple[Receiver, str]]) -> tuple[list[Receiver], list[str]]:
    usable = []
    mistakes = []
    for receiver, mistake in judged:
        if mistake:
            mistakes.append(f"{receiver.place}: {mistake}")
        else:
            usable.append(receiver)
    return usable, mistakes
