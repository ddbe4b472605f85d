"""Renders HAProxy's configuration from a revision and its servers. The template itself runs in `render_process`.

A process that dies during a request is replaced and the request repeated once, unless the template was the cause. A
cancelled request kills the process, because its late response would be taken for that of the next request.
"""

import asyncio
import contextlib
import signal
import socket
from collections.abc import Iterable
from functools import partial
from typing import NamedTuple, Protocol

from rosterd.config.rendering.render_child import (
    COMPILE,
    ERROR,
    LENGTH,
    TEXTS,
    RenderChild,
    RenderFork,
    max_cpu_s,
    with_length,
)
from rosterd.config.revision import ConfigRevision, trial_of
from rosterd.config.rollout import EditRollout
from rosterd.config.route_check import check_routes
from rosterd.config.templates.template import MAX_FRAME, MAX_TEXT, TEXT_PER_SERVICE, Template
from rosterd.config.templates.template_types import Loops, Separated, Variables, pickled
from rosterd.config.templates.template_variables import finished
from rosterd.config.without_lua import fitted_to_haproxy
from rosterd.errors import RenderFailed, TemplateError
from rosterd.model import Backend, Desired
from rosterd.proxy.process import root_may_give_files_away
from rosterd.services.servers import static_host
from rosterd.settings import Settings
from rosterd.system.event_loop import in_thread
from rosterd.system.resolver import followed_names

DEADLINE_S = 30.0
"""For a process that hangs. The limit of CPU time is far lower."""

MAX_BYTES_PER_CHARACTER = 4
MAX_ERROR = 64 * 1024
"""Maximum characters of an error: it may name a word of the template."""

SERVERS_PER_SERVICE = 10
"""The text of a service is as much work as that of this many servers. `in_thread` counts work in servers."""

_TEXTS_OF_ERROR = 2
"""Its own, and that for the log."""

_MAX_READ_BYTES = 256 * 1024
_INVALID_RESPONSE = "the process that renders has sent an invalid answer"


class Renders(Protocol):
    """A stateless renderer."""

    async def desired(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> Desired:
        """Return the desired state with these servers. Raises `TemplateError` if the template fails with them."""

    async def configuration(self, revision: ConfigRevision, variables: Variables) -> str:
        """Return the configuration that the revision's template makes of these variables."""

    async def separated(self, revision: ConfigRevision, variables: Variables, loops: Loops) -> Separated:
        """Return the frame of the configuration, or the server lines that `loops` asks for; see `server_loops`."""


class _ProcessLost(Exception):
    """The process has died, or its response is invalid."""


class _FrameInput(NamedTuple):
    """What the requests for a frame and for its lines have in common."""

    template: Template
    variables: Variables
    nonempty: frozenset[str]

    def is_identical(self, other: _FrameInput | None) -> bool:
        """Compare by identity: an equality would visit every service."""
        return other is not None and all(ours is theirs for ours, theirs in zip(self, other, strict=True))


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
        self._frame_in_process: _FrameInput | None = None
        """What the process still has of the last request, if that was for a frame or its lines."""

    async def revision(self, settings: Settings, template: Template) -> ConfigRevision:
        """Try a template with the settings and sample servers, and return the two as a revision.

        Raises:
            TemplateError: the template cannot be rendered with the settings.
            SettingsError: a service lacks the route or the address that this template needs.
        """
        check_routes(template, settings)
        settings = await fitted_to_haproxy(settings, template)
        dns_servers = await _dns_servers(settings)
        work = SERVERS_PER_SERVICE * len(settings.services)
        trial = await in_thread(work, partial(trial_of, settings, dns_servers))
        texts = await self.texts(template, trial, MAX_FRAME)
        return await in_thread(work, partial(ConfigRevision.of, settings, template, texts, dns_servers))

    async def desired(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> Desired:
        work = sum(SERVERS_PER_SERVICE + len(backend.servers) for backend in backends)
        variables = await in_thread(work, partial(revision.variables, backends))
        (text,) = await self.texts(revision.template, [variables])
        return await in_thread(work, partial(revision.desired, backends, text))

    async def configuration(self, revision: ConfigRevision, variables: Variables) -> str:
        (text,) = await self.texts(revision.template, [variables])
        return finished(text, variables.proxy, variables.structure, may_chown=root_may_give_files_away())

    async def separated(self, revision: ConfigRevision, variables: Variables, loops: Loops) -> Separated:
        texts = await self.texts(revision.template, [variables], loops=loops)
        return Separated(*texts)

    async def texts(
        self,
        template: Template,
        variables: Iterable[Variables],
        max_text: int = MAX_TEXT,
        loops: Loops | None = None,
    ) -> tuple[str, ...]:
        """Render once for each of `variables`; with `loops`, return the fields of `Separated` instead.

        Raises:
            TemplateError: with the file and the line of a mistake.
        """
        variables = tuple(variables)
        max_text += template.size + TEXT_PER_SERVICE * max(len(each.services) for each in variables)
        count = len(variables) if loops is None else len(Separated._fields)
        async with self._one_at_a_time:
            for is_last_attempt in False, True:
                request = await self._pickled_request(template, variables, max_text, loops)
                try:
                    return await self._call(template, request, count, max_text)
                except _ProcessLost as error:
                    exit_code = self.close()
                    if exit_code == -signal.SIGPROF:
                        took = f"rendering takes more than {max_cpu_s(template, variables):.2g} s of processor time"
                        raise TemplateError(f"{template.label}: {took}: is there a loop without end?") from None
                    if is_last_attempt:
                        raise RenderFailed(
                            f"{template.label}: cannot be rendered: {error}{_exit_text(exit_code)}"
                        ) from error
        raise AssertionError("the second attempt returns or raises")

    async def compile(self, template: Template) -> None:
        """Have the process compile a template, which its copies then have too. Errors are left to the rendering."""
        async with self._one_at_a_time:
            try:
                await self._call(template, pickled((COMPILE, template)), count=0, max_text=0)
            except _ProcessLost, RenderFailed:
                self.close()

    async def fork(self) -> Renderer:
        """Return a renderer with a copy of the process; with a new process if there is none to copy."""
        async with self._one_at_a_time:
            if (connection := self._child.socket) is None:
                return Renderer()
            with contextlib.suppress(OSError, _ProcessLost), contextlib.ExitStack() as on_error:
                copy = RenderFork(connection)
                on_error.callback(copy.close)
                on_error.callback(self.close)  # a late response would be taken for that of the next request
                async with asyncio.timeout(DEADLINE_S):
                    await _read_response(connection, count=0, max_text=0)
                on_error.pop_all()
                return Renderer(copy)
        return Renderer()

    def close(self) -> int | None:
        """End the process, and return its exit code, negative for a signal; None if there is no code."""
        self._frame_in_process = None
        return self._child.close()

    async def _pickled_request(
        self, template: Template, variables: tuple[Variables, ...], max_text: int, loops: Loops | None
    ) -> bytes:
        """Return a request. Where the process has the frame's input, a thousand services are not sent again."""
        frame = None if loops is None else _FrameInput(template, variables[0], loops.nonempty)
        is_repetition = frame is not None and frame.is_identical(self._frame_in_process)
        self._frame_in_process = None  # in case pickling is cancelled
        changed = None if loops is None else loops.changed
        sent_services = list(changed or ())
        request: tuple[object, ...]
        if is_repetition:
            request = (changed,)
        else:
            request = (template, variables, max_text, loops)
            sent_services += (service for each in variables for service in each.services)
        work = sum(1 + len(service.servers) for service in sent_services)
        pickled_request = await in_thread(work, partial(pickled, request))
        self._frame_in_process = frame
        return pickled_request

    async def _call(self, template: Template, request: bytes, count: int, max_text: int) -> tuple[str, ...]:
        """Make one attempt at a request, and return its `count` texts. Start a process first if there is none."""
        if self._child.socket is None:
            self._child.start()
        if self._child.socket is None:
            raise _ProcessLost(f"the process that renders cannot be started: {self._child.start_error}")
        try:
            async with asyncio.timeout(DEADLINE_S):
                return await _exchange(self._child.socket, request, count, max_text)
        except TimeoutError:
            self.close()
            raise RenderFailed(f"{template.label}: was not rendered within {DEADLINE_S:g} s") from None
        except (OSError, UnicodeDecodeError) as error:
            raise _ProcessLost(f"the process that renders is lost: {error}") from error
        except asyncio.CancelledError:
            self.close()
            raise


async def combine_edit(
    renderer: Renderer, rollout: EditRollout, settings: Settings, template: Template
) -> ConfigRevision:
    """Combine the settings and the template of an edit.

    An untried template runs in a temporary process, so that it cannot disturb the one that serves. It is compiled
    once for both.
    """
    if template == rollout.last_good_or_candidate.template:
        return await renderer.revision(settings, template)
    await renderer.compile(template)
    with contextlib.closing(await renderer.fork()) as temporary:
        return await temporary.revision(settings, template)


def _exit_text(exit_code: int | None) -> str:
    """Describe an exit code, for an error message."""
    if exit_code is None or exit_code == 0:
        return ""
    if exit_code == -signal.SIGKILL:
        return " (killed: does the machine, or the service's limit, have memory left?)"
    return f" (by signal {-exit_code})" if exit_code < 0 else f" (exit code {exit_code})"


async def _exchange(connection: socket.socket, request: bytes, count: int, max_text: int) -> tuple[str, ...]:
    """Send a request and return the response. Raises `TemplateError` if that is an error."""
    loop = asyncio.get_running_loop()
    await loop.sock_sendall(connection, with_length(request))
    return await _read_response(connection, count, max_text)


async def _read_response(connection: socket.socket, count: int, max_text: int) -> tuple[str, ...]:
    """Return the `count` texts of a response. Each length is bounded first, since the process runs templates."""
    status = await _read_exactly(connection, len(TEXTS))
    expected_count = count if status == TEXTS else _TEXTS_OF_ERROR
    if await _read_length(connection, maximum=expected_count) != expected_count:
        raise _ProcessLost(_INVALID_RESPONSE)
    max_bytes = MAX_BYTES_PER_CHARACTER * max(max_text, MAX_ERROR)
    texts = [await _read_text(connection, max_bytes) for _ in range(expected_count)]
    if status == ERROR:
        raise TemplateError(texts[0]).logged_as(texts[1])
    return tuple(texts)


async def _read_text(connection: socket.socket, max_bytes: int) -> str:
    length = await _read_length(connection, maximum=max_bytes)
    data = await _read_exactly(connection, length)
    return data.decode("utf-8", "surrogateescape")


async def _read_length(connection: socket.socket, maximum: int) -> int:
    (length,) = LENGTH.unpack(await _read_exactly(connection, LENGTH.size))
    if length > maximum:
        raise _ProcessLost(_INVALID_RESPONSE)
    return int(length)


async def _read_exactly(connection: socket.socket, length: int) -> bytes:
    loop = asyncio.get_running_loop()
    data = bytearray()
    while len(data) < length:
        chunk = await loop.sock_recv(connection, min(length - len(data), _MAX_READ_BYTES))
        if not chunk:
            raise _ProcessLost("the process that renders has ended")
        data += chunk
    return bytes(data)
