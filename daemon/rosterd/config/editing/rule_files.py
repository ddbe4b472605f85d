"""Reads the files that the rules of services name: password files and maintenance pages."""

import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from typing import Final, cast

from rosterd.errors import SettingsError
from rosterd.model.watched_file import WatchedFile
from rosterd.services.htpasswd import users_in
from rosterd.services.rule_sets import RuleSet
from rosterd.settings import ServiceSettings, Settings
from rosterd.system.file_reader import FilesHang, read_within
from rosterd.system.files import not_utf8, read_text

MAX_PASSWORD_BYTES: Final = 100_000
"""About a thousand users. HAProxy searches them one by one."""

MAX_PAGE_BYTES: Final = 14_000
"""The response has to fit into one buffer of HAProxy."""

_HTTP_HEAD: Final = re.compile(r"\s*HTTP/[0-9.]+ [0-9]{3}\b.*\n?(?:[\w-]+:.*\n?)*\n?")
"""A status line and headers, as in an error file of HAProxy."""


def _passwords(path: Path) -> WatchedFile:
    return WatchedFile(str(path), users=users_in(read_text(path, MAX_PASSWORD_BYTES), str(path)))


def _page(path: Path) -> WatchedFile:
    text = read_text(path, MAX_PAGE_BYTES).replace("\r", "")
    head = _HTTP_HEAD.match(text)
    if head:
        text = text[head.end() :]
    if not text.strip() or "\0" in text or len(text.encode()) > MAX_PAGE_BYTES:
        raise ValueError(f"{path}: is empty or no text: put a page of HTML there, in UTF-8")
    return WatchedFile(str(path), text=text, had_http_head=bool(head))


_READERS: Final[dict[str, Callable[[Path], WatchedFile]]] = {"basic_auth_file": _passwords, "maintenance_file": _page}


def rule_files(settings: Settings) -> tuple[Path, ...]:
    """Return the files to watch, whether or not they exist."""
    return tuple(dict.fromkeys(path for table in _tables(settings) for _, path in _files_of(table)))


def ignored_heads(settings: Settings) -> list[str]:
    """Return a warning for each maintenance page, of settings with their files, that begins with an HTTP head."""
    pages = (table.maintenance_file for table in _tables(settings))
    paths = dict.fromkeys(page.path for page in pages if page and page.had_http_head)
    return [
        f"services.maintenance_file: {path} begins with an HTTP status line and headers, which are not sent: "
        "keep only the HTML, and set headers with response_headers"
        for path in paths
    ]


def with_rule_files_or_error(settings: Settings) -> Settings | SettingsError:
    """Return the settings with the content of the files, or an error with each file that cannot be used."""
    filled, problems = _filled(settings)
    return SettingsError(tuple(problems)) if problems else filled


def with_rule_files(settings: Settings) -> Settings:
    """Return the same for a command, with a deadline. Raises `SettingsError`."""
    try:
        found = read_within(partial(with_rule_files_or_error, settings)) if rule_files(settings) else settings
    except FilesHang as error:
        raise SettingsError((f"{', '.join(map(str, rule_files(settings)))}: {error}",)) from error
    if isinstance(found, SettingsError):
        raise found
    return found


def with_usable_rule_files(settings: Settings) -> Settings:
    """Return the settings for a start, which one bad file must not prevent. Its service then has no users."""
    with suppress(FilesHang):
        return read_within(partial(_filled, settings))[0] if rule_files(settings) else settings
    return settings


def _tables(settings: Settings) -> tuple[ServiceSettings | RuleSet, ...]:
    return (*settings.services, *settings.declared, *settings.rules.values())


def _files_of(service: ServiceSettings | RuleSet) -> Iterator[tuple[str, Path]]:
    return ((key, Path(file.path)) for key in _READERS if (file := getattr(service, key)))


def _filled[Service: ServiceSettings | RuleSet](settings: Settings) -> tuple[Settings, list[str]]:
    problems: list[str] = []

    @cache
    def read(key: str, path: Path) -> WatchedFile:
        try:
            return _READERS[key](path)
        except OSError as error:
            problems.append(f"services.{key}: {path} cannot be read: {error.strerror}")
        except UnicodeDecodeError as error:
            problems.append(f"services.{key}: {path}: {not_utf8(error)}")
        except ValueError as error:
            problems.append(f"services.{key}: {error}")
        if key == "basic_auth_file":
            problems[-1] += " (unless rosterd has read a valid file since its start, nobody gets in)"
        return WatchedFile(str(path))

    def filled(service: Service) -> Service:
        contents = {key: read(key, path) for key, path in _files_of(service)}
        return cast("Service", service.with_keys(contents)) if contents else service

    if not rule_files(settings):
        return settings, problems
    services = tuple(map(filled, settings.services))
    blocks = tuple(map(filled, settings.declared))
    sets = {name: filled(each) for name, each in settings.rules.items()}
    return settings.model_copy(update={"services": services, "declared": blocks, "rules": sets}), problems
