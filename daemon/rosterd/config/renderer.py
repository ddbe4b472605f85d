"""Renders a revision with its servers, in the rendering process. The result is always exactly the template's output.

There are two paths. Of a separable template (`server_loops`), the frame around the server lines is rendered when a
service gets its first server, loses its last one, or gets another check interval, and each line when its server
changes. Any other template is rendered whole for each change.

A process that dies during a request is replaced and the request repeated once, unless the template was the cause. A
cancelled request kills the process, because its late response would be taken for that of the next request.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import pickle
import re
import signal
import socket
from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from operator import attrgetter, is_
from typing import Any, Protocol

from rosterd.config import template_types
from rosterd.config.render_child import LENGTH, MISTAKE, TEXTS, RenderChild, max_cpu_s
from rosterd.config.revision import ConfigRevision, trial_of
from rosterd.config.rollout import Rollout
from rosterd.config.template import MAX_FRAME, MAX_TEXT, TEXT_PER_SERVICE, Template
from rosterd.config.template_types import (
    PLACEHOLDER,
    Loops,
    Separated,
    ServiceView,
    Variables,
    columns_of,
    with_columns,
)
from rosterd.config.template_variables import SAMPLES, finished, with_servers
from rosterd.errors import RenderFailed, TemplateError
from rosterd.model import Backend, Desired, Options, ParsedConfig, ServerText
from rosterd.model.layered import changed_keys, with_changes
from rosterd.proxy.config_text.lines import split_words
from rosterd.proxy.config_text.parser import server_options
from rosterd.services.servers import static_host
from rosterd.settings import Settings
from rosterd.system.event_loop import in_thread
from rosterd.system.resolver import followed_names

DEADLINE_S = 30.0
"""For a process that hangs. The limit of CPU time is far lower."""

MAX_BYTES_OF_CHARACTER = 4
MAX_ERROR = 64 * 1024
"""Maximum characters of an error: it may name a word of the template."""

_CHUNK = 256 * 1024
_INVALID_RESPONSE = "the process that renders has sent an invalid answer"


class Renders(Protocol):
    """A stateless renderer."""

    async def desired(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> Desired:
        """Return the desired state with these servers. Raises `TemplateError` if the template fails with them."""

    async def configuration(self, revision: ConfigRevision, variables: Variables) -> str:
        """Return the configuration that the revision's template makes of these variables."""

    async def separated(self, revision: ConfigRevision, variables: Variables, loops: Loops) -> Separated:
        """Return what `server_loops.separated` returns."""


class _Ended(Exception):
    """The process has died, or its response is invalid."""


async def _dns_servers(settings: Settings) -> tuple[str, ...]:
    """Return the static servers whose names HAProxy's resolvers can follow. Finding out may wait for DNS."""
    endpoints = (each for service in settings.services for each in service.static_servers)
    hosts = {each: host for each in endpoints if (host := static_host(each))}
    followed = await asyncio.to_thread(followed_names, hosts.values()) if hosts else ()
    return tuple(sorted(endpoint for endpoint, host in hosts.items() if host in followed))


class Renderer:
    """Renders templates. It handles one request at a time; a second request waits."""

    def __init__(self, child: RenderChild | None = None) -> None:
        """Use a process that was started earlier, or start one."""
        self._one_at_a_time = asyncio.Lock()
        self._child = child or RenderChild()
        self._repeatable: tuple[object, ...] = ()
        """What the process has of the last request, if that was for changed lines."""

    async def revision(self, settings: Settings, template: Template) -> ConfigRevision:
        """Combine settings and template. Raises `TemplateError` if the template cannot be rendered with them."""
        dns_servers = await _dns_servers(settings)
        texts = await self.texts(template, trial_of(settings, dns_servers), MAX_FRAME)
        return ConfigRevision.of(settings, template, texts, dns_servers)

    async def desired(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> Desired:
        number = sum(len(each.servers) for each in backends)
        variables = await in_thread(number, partial(revision.variables, backends))
        (text,) = await self.texts(revision.template, [variables])
        return await in_thread(number, partial(revision.desired, backends, text))

    async def configuration(self, revision: ConfigRevision, variables: Variables) -> str:
        (text,) = await self.texts(revision.template, [variables])
        return finished(text, revision.without_servers.proxy)

    async def separated(self, revision: ConfigRevision, variables: Variables, loops: Loops) -> Separated:
        return Separated(*await self.texts(revision.template, [variables], loops=loops))

    async def texts(
        self,
        template: Template,
        variables: Iterable[Variables],
        max_text: int = MAX_TEXT,
        loops: Loops | None = None,
    ) -> tuple[str, ...]:
        """Render once for each of `variables`. Raises `TemplateError` with the file and the line of a mistake."""
        variables = tuple(variables)
        max_text += TEXT_PER_SERVICE * max(len(each.services) for each in variables)
        count = len(variables) if loops is None else len(Separated._fields)
        async with self._one_at_a_time:
            for is_last in False, True:
                request = await self._request(template, variables, max_text, loops)
                try:
                    return await self._texts(template, request, count, max_text)
                except _Ended as error:
                    code = self.close()
                    if code == -signal.SIGPROF:
                        took = f"rendering takes more than {max_cpu_s(variables):.2g} s of processor time"
                        raise TemplateError(f"{template.label}: {took}: is there a loop without end?") from None
                    if is_last:
                        raise RenderFailed(f"{template.label}: cannot be rendered: {error}{_end(code)}") from error
        raise AssertionError("the second attempt returns or raises")

    def close(self) -> int | None:
        """End the process, and return its exit code, negative for a signal; None if there is no code."""
        self._repeatable = ()
        return self._child.close()

    async def _request(
        self, template: Template, variables: tuple[Variables, ...], max_text: int, loops: Loops | None
    ) -> bytes:
        request: tuple[object, ...] = template, variables, max_text, loops
        known, self._repeatable = self._repeatable, ()
        if loops is None or loops.changed is None:
            number = sum(len(service.servers) for each in variables for service in each.services)
            return await in_thread(number, partial(_pickled, request))
        repeatable = template, variables[0], loops.nonempty
        if known and all(map(is_, known, repeatable)):  # a thousand services are not sent with each change
            request = (loops.changed,)
        pickled = await in_thread(sum(len(each.servers) for each in loops.changed), partial(_pickled, request))
        self._repeatable = repeatable
        return pickled

    async def _texts(self, template: Template, request: bytes, count: int, max_text: int) -> tuple[str, ...]:
        if self._child.socket is None:
            self._child.start()
        if self._child.socket is None:
            raise _Ended(f"the process that renders cannot be started: {self._child.start_error}")
        try:
            async with asyncio.timeout(DEADLINE_S):
                return await _exchange(self._child.socket, request, count, max_text)
        except TimeoutError:
            self.close()
            raise RenderFailed(f"{template.label}: was not rendered within {DEADLINE_S:g} s") from None
        except (OSError, UnicodeDecodeError) as error:
            raise _Ended(f"the process that renders is lost: {error}") from error
        except asyncio.CancelledError:
            self.close()
            raise


async def combine_edit(renderer: Renderer, rollout: Rollout, settings: Settings, template: Template) -> ConfigRevision:
    """Combine the settings and the template of an edit.

    Starting a process takes most of the time of an edit, and the applied template needs none.
    """
    if template == rollout.last_good_or_candidate.template:
        return await renderer.revision(settings, template)
    return await combine_apart(settings, template)


async def combine_apart(settings: Settings, template: Template) -> ConfigRevision:
    """Combine in a temporary process, so that an untried template cannot disturb the one that serves."""
    with contextlib.closing(Renderer()) as renderer:
        return await renderer.revision(settings, template)


def _end(code: int | None) -> str:
    """Describe an exit code, for an error message."""
    if code is None or code == 0:
        return ""
    if code == -signal.SIGKILL:
        return " (killed: does the machine, or the service's limit, have memory left?)"
    return f" (by signal {-code})" if code < 0 else f" (exit code {code})"


async def _exchange(connection: socket.socket, request: bytes, count: int, max_text: int) -> tuple[str, ...]:
    """Send a request and return the response. Raises `TemplateError` if that is an error."""
    loop = asyncio.get_running_loop()
    await loop.sock_sendall(connection, LENGTH.pack(len(request)) + request)
    kind, max_bytes = await _read(connection, len(TEXTS)), MAX_BYTES_OF_CHARACTER * max(max_text, MAX_ERROR)
    expected = count if kind == TEXTS else 1
    if await _read_length(connection, count) != expected:
        raise _Ended(_INVALID_RESPONSE)
    texts = [
        (await _read(connection, await _read_length(connection, max_bytes))).decode("utf-8", "surrogateescape")
        for _ in range(expected)
    ]
    if kind == MISTAKE:
        raise TemplateError(texts[0])
    return tuple(texts)


async def _read_length(connection: socket.socket, most: int) -> int:
    (length,) = LENGTH.unpack(await _read(connection, LENGTH.size))
    if length > most:
        raise _Ended(_INVALID_RESPONSE)
    return int(length)


async def _read(connection: socket.socket, length: int) -> bytes:
    loop = asyncio.get_running_loop()
    data = bytearray()
    while len(data) < length:
        chunk = await loop.sock_recv(connection, min(length - len(data), _CHUNK))
        if not chunk:
            raise _Ended("the process that renders has ended")
        data += chunk
    return bytes(data)


class _Pickler(pickle.Pickler):
    """Pickles servers, of which there are many, by columns: in a tenth of the usual time."""

    def reducer_override(self, value: object) -> Any:  # noqa: ANN401  Python's signature
        if type(value) is ServiceView and value.servers:
            return with_columns, (template_types.changed(value, servers=()), *columns_of(value.servers))
        return NotImplemented


def _pickled(request: object) -> bytes:
    buffer = io.BytesIO()
    _Pickler(buffer, pickle.HIGHEST_PROTOCOL).dump(request)
    return buffer.getvalue()


_PLACE = re.compile(rf"(?m)^server {PLACEHOLDER} (\S+)\n")


class IncrementalRenderer:
    """Keeps the last rendered configuration of one revision."""

    def __init__(self, renderer: Renders) -> None:
        self._renderer = renderer
        self._inseparable: ConfigRevision | None = None
        self._last: tuple[_Frame, Desired] | None = None

    async def desired(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> Desired:
        if revision != self._inseparable:
            self._last = await self._by_lines(revision, backends)
            if self._last is not None:
                return self._last[1]
        desired = await self._renderer.desired(revision, backends)
        self._inseparable = revision
        return desired

    async def configuration(self, revision: ConfigRevision, variables: Variables) -> str:
        return await self._renderer.configuration(revision, variables)

    async def _by_lines(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> tuple[_Frame, Desired] | None:
        frame, last = self._last if self._last and self._last[0].is_of(revision) else (None, None)
        pairs = [each for each in zip(last.backends, backends, strict=True) if each[0] is not each[1]] if last else []
        if last is None or any(_shape(old) != _shape(new) for old, new in pairs):
            frame, last, pairs = None, None, [(Backend(each.service, ()), each) for each in backends]
        changes = [_Change.between(old, new) for old, new in pairs]
        wanted = [change.wanted for change in changes if change.wanted.servers]
        number, lines = sum(len(each.servers) for each in wanted), list[str]()
        if number or frame is None:
            if frame is None:
                variables, loops = (
                    await in_thread(number, partial(revision.variables, backends)),
                    Loops(_nonempty(backends)),
                )
            else:
                variables, loops = (
                    frame.variables,
                    Loops(frame.nonempty, await in_thread(number, partial(frame.views, wanted))),
                )
            found = await self._renderer.separated(revision, variables, loops)
            lines = [f"{line}\n" for line in found.lines.split("\n")[:-1]]
            if found.obstacle or len(lines) != number:
                return None
            frame = frame or _Frame.of(revision, backends, found.frame)
        if frame is None:
            return None
        return frame, await in_thread(number, partial(frame.desired, last, backends, changes, lines))


@dataclass(frozen=True, slots=True)
class _Change:
    """The servers of one service that are `gone`, and the service with only those that need a new line."""

    old: Backend
    new: Backend
    gone: Sequence[str]
    wanted: Backend

    @classmethod
    def between(cls, old: Backend, new: Backend) -> _Change:
        names = sorted(changed_keys(old.by_name, new.by_name))
        servers = tuple(new.by_name[name] for name in names if name in new.by_name)
        return cls(old, new, [name for name in names if name not in new.by_name], replace(new, servers=servers))

    def applied(self, lines: Iterable[str], changed: Mapping[str, str]) -> tuple[str, ...]:
        """Return the service's lines, which are ordered by name like its servers."""
        found, name_of = list(lines), attrgetter("name")
        outdated = [name for name in (*self.gone, *changed) if name in self.old.by_name]
        for name in sorted(outdated, reverse=True):  # from the end, so that the other lines keep their old places
            del found[bisect_left(self.old.servers, name, key=name_of)]
        for name in sorted(changed):  # from the start, so that the lines before it have their new places
            found.insert(bisect_left(self.new.servers, name, key=name_of), changed[name])
        return tuple(found)


@dataclass(frozen=True, slots=True)
class _Frame:
    """A configuration with a placeholder for the lines of each nonempty service, and what it was rendered for."""

    revision: ConfigRevision
    contents: ParsedConfig
    without_lines: ServerText
    variables: Variables
    """Without servers."""
    services: Mapping[str, ServiceView]
    """Without servers, and with the check intervals of the settings."""
    nonempty: frozenset[str]
    server_defaults: Mapping[str, Options]
    """The `default-server` options at each placeholder."""

    @classmethod
    def of(cls, revision: ConfigRevision, backends: tuple[Backend, ...], text: str) -> _Frame | None:
        """Return None unless each placeholder is a line in the section of its service."""
        stand_in = (replace(SAMPLES[0], name=PLACEHOLDER),)
        whole = revision.desired(tuple(replace(each, servers=each.servers and stand_in) for each in backends), text)
        parts = _PLACE.split(whole.text)
        if (
            whole.contents is None
            or whole.omitted
            or list(whole.contents.options) != [(each, PLACEHOLDER) for each in parts[1::2]]
        ):
            return None
        without_lines = ServerText(tuple(parts[::2]), dict.fromkeys(parts[1::2], ()))
        variables = revision.variables(replace(each, servers=()) for each in backends)
        contents = replace(whole.contents, options={})
        defaults = {service: options for (service, _), options in whole.contents.options.items()}
        services = {each.name: each for each in revision.without_servers.services}
        return cls(revision, contents, without_lines, variables, services, _nonempty(backends), defaults)

    def views(self, backends: Sequence[Backend]) -> tuple[ServiceView, ...]:
        """Return these services as the template sees them."""
        some = tuple(self.services[each.service] for each in backends)
        return with_servers(replace(self.variables, services=some), backends).services

    def is_of(self, revision: ConfigRevision) -> bool:
        is_same = self.revision is revision or self.revision == revision
        return is_same and self.revision.has_surroundings_of(revision)

    def desired(
        self, last: Desired | None, backends: tuple[Backend, ...], changes: Sequence[_Change], lines: Iterable[str]
    ) -> Desired:
        """Return the state after these changes; `lines` are those of the wanted servers, in their order."""
        text = last.written if last and isinstance(last.written, ServerText) else self.without_lines
        structure, following, fresh = self.contents.structure, dict(text.lines), dict[str, dict[str, str]]()
        rest = (line.replace(self.revision.structure, structure) for line in lines)
        for change in changes:
            if (service := change.new.service) in following:
                fresh[service] = {server.name: next(rest) for server in change.wanted.servers}
                following[service] = change.applied(following[service], fresh[service])
        options = {
            (service, name): server_options(self.server_defaults[service], split_words(line)[0])
            for service, by_name in fresh.items()
            for name, line in by_name.items()
        }
        gone = [(change.new.service, name) for change in changes for name in change.gone]
        known = last.contents.options if last and last.contents else {}
        contents = replace(self.contents, options=with_changes(known, options, gone))
        found = Desired(structure, backends, replace(text, lines=following), contents)
        vars(found)["omitted"] = ()  # each server has a line; finding that out would look at all of them
        return found


def _shape(backend: Backend) -> tuple[bool, int]:
    """Return what the frame depends on."""
    return bool(backend.servers), backend.check_interval_factor


def _nonempty(backends: Iterable[Backend]) -> frozenset[str]:
    return frozenset(each.service for each in backends if each.servers)
