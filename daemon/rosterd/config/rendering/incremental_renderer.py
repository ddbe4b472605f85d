"""Renders only what a change affects. The result is always exactly the template's output.

A separable template (`server_loops`) is rendered as a frame with a placeholder for the server lines of each service:

- The frame is rendered when the revision or its services change, or when a service gets its first server, loses its
  last one, or gets another check interval. The rendering process runs it only for the changed ones (`service_loops`).
- A line is rendered when its server changes, or the placeholder of its service.

Any other template is rendered whole for each change.
"""

import re
from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import compress
from operator import attrgetter, is_not

from rosterd.config.rendering.renderer import SERVERS_PER_SERVICE, Renders
from rosterd.config.revision import ConfigRevision
from rosterd.config.templates.template_types import PLACEHOLDER, Loops, ServiceView, Variables
from rosterd.config.templates.template_variables import SAMPLES, with_servers
from rosterd.model import Backend, Desired, Options, ParsedConfig, ServerKey, ServerText
from rosterd.model.layered import changed_keys, with_changes
from rosterd.model.server import Backups
from rosterd.proxy.config_text.lines import split_words
from rosterd.proxy.config_text.parser import is_backup, server_options
from rosterd.system.event_loop import in_thread

_PLACEHOLDER_LINE = re.compile(rf"(?m)^server {PLACEHOLDER} (?P<service>\S+) #(?P<key>\w*)\n")
_PLACEHOLDER_SERVERS = (replace(SAMPLES[0], name=PLACEHOLDER),)


class IncrementalRenderer:
    """Keeps the last rendered configuration, and renders only the parts that differ from it."""

    def __init__(self, renderer: Renders) -> None:
        self._renderer = renderer
        self._inseparable: ConfigRevision | None = None
        """The last revision that had to be rendered whole. Separating it is not tried again with each change."""
        self._last: _Rendered | None = None

    async def desired(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> Desired:
        if revision != self._inseparable:
            framed = await self._with_frame(revision, backends)
            self._last = None if framed is None else await self._with_lines(framed, backends)
            if self._last is not None:
                return self._last.desired
        desired = await self._renderer.desired(revision, backends)
        self._inseparable = revision
        return desired

    async def configuration(self, revision: ConfigRevision, variables: Variables) -> str:
        return await self._renderer.configuration(revision, variables)

    async def _with_frame(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> _Rendered | None:
        """Return the frame for these backends, with the old lines that fit into it; None if there is no frame."""
        last = self._last
        if last is not None and last.has_frame_for(revision, backends):
            return last
        work = SERVERS_PER_SERVICE * len(backends)
        variables = await in_thread(work, partial(revision.variables, map(_without_servers, backends)))
        nonempty = frozenset(each.service for each in backends if each.servers)
        output = await self._renderer.separated(revision, variables, Loops(nonempty))
        if output.obstacle:
            return None
        frame = await in_thread(work, partial(_Frame.of, revision, backends, variables, nonempty, output.frame))
        if frame is None:
            return None
        return await in_thread(work, partial(_Rendered.carried_over, last, frame, backends))

    async def _with_lines(self, last: _Rendered, backends: tuple[Backend, ...]) -> _Rendered | None:
        """Render the lines of the servers that have changed; None if the template does not write one for each."""
        pairs = _changed_backends(last.backends, backends)
        # Comparing with an earlier state visits only what has changed. Without one, each server is new.
        work = sum(1 if old.servers else len(new.servers) for old, new in pairs)
        changes = await in_thread(work, lambda: [_Change.between(old, new) for old, new in pairs])
        lines = await self._lines(last.frame, [change.to_render for change in changes if change.to_render.servers])
        if lines is None:
            return None
        return await in_thread(len(lines), partial(last.after, backends, changes, lines))

    async def _lines(self, frame: _Frame, backends: Sequence[Backend]) -> list[str] | None:
        """Return a line for each server of these backends, in their order; None if the template writes others."""
        server_count = sum(len(backend.servers) for backend in backends)
        if not server_count:
            return []
        services = await in_thread(server_count, partial(frame.views, backends))
        output = await self._renderer.separated(frame.revision, frame.variables, Loops(frame.nonempty, services))
        lines = [f"{line}\n" for line in output.lines.split("\n")[:-1]]
        if output.obstacle or len(lines) != server_count:
            return None
        return lines


@dataclass(frozen=True, slots=True)
class _Placeholder:
    """The line in the frame that stands for the servers of one service."""

    key: str
    """Stays the same while the template writes the same line for the same server; empty if that is not known."""
    defaults: Options
    """The `default-server` options that apply there."""
    all_backups: bool
    """The backend has `option allbackups`, so the order of its backup servers does not matter."""


@dataclass(frozen=True, slots=True)
class _Frame:
    """A configuration without the members' server lines, and what it was rendered for."""

    revision: ConfigRevision
    variables: Variables
    """Without servers."""
    nonempty: frozenset[str]
    """The services that have servers."""
    services: Mapping[str, ServiceView]
    """Without servers, and with the check intervals of the settings."""
    contents: ParsedConfig
    texts: tuple[str, ...]
    """The text before, between and after the `placeholders`."""
    placeholders: Mapping[str, _Placeholder]
    """By service, in the order of the text."""

    @classmethod
    def of(
        cls,
        revision: ConfigRevision,
        backends: tuple[Backend, ...],
        variables: Variables,
        nonempty: frozenset[str],
        text: str,
    ) -> _Frame | None:
        """Parse a rendered frame. Return None unless each placeholder is a line in the section of its service."""
        # A placeholder is a valid `server` line, so the frame is parsed like a whole configuration.
        whole = revision.desired(tuple(map(_with_placeholder, backends)), text)
        contents = whole.contents
        if contents is None or whole.omitted:
            return None
        parts = _PLACEHOLDER_LINE.split(whole.text)  # text, service, key, text, service, key, ..., text
        texts = parts[0::3]
        services = parts[1::3]
        keys = parts[2::3]
        if list(contents.options) != [(service, PLACEHOLDER) for service in services]:
            return None
        placeholders = {
            service: _Placeholder(key, contents.options[service, PLACEHOLDER], contents.proxies[service].all_backups)
            for service, key in zip(services, keys, strict=True)
        }
        return cls(
            revision,
            variables,
            nonempty,
            services={each.name: each for each in revision.without_servers.services},
            contents=replace(contents, options={}, backups=_without_placeholders(contents.backups)),
            texts=tuple(texts),
            placeholders=placeholders,
        )

    def views(self, backends: Sequence[Backend]) -> tuple[ServiceView, ...]:
        """Return these services as the template sees them."""
        services = tuple(self.services[backend.service] for backend in backends)
        variables = replace(self.variables, services=services)
        return with_servers(variables, backends).services

    def backups_with(self, members: Iterable[ServerKey]) -> Mapping[str, Backups]:
        """Return the order of each service's backups, with these members' servers at its placeholder."""
        names_by_service: dict[str, list[str]] = {}
        for service, name in sorted(members):
            names_by_service.setdefault(service, []).append(name)
        changed = {}
        for service, names in names_by_service.items():
            static = self.contents.backups.get(service, Backups())
            changed[service] = Backups(above=static.above, rest=(*names, *static.rest))
        return with_changes(self.contents.backups, changed)

    def writes_lines_like(self, other: _Frame, service: str) -> bool:
        """Return whether the service's lines that were rendered for the other frame are valid in this one."""
        placeholder = self.placeholders.get(service)
        return placeholder is not None and bool(placeholder.key) and placeholder == other.placeholders.get(service)


@dataclass(frozen=True, slots=True)
class _Rendered:
    """A frame with the lines and the options of the servers of `backends`."""

    frame: _Frame
    backends: tuple[Backend, ...]
    lines: Mapping[str, tuple[str, ...]]
    """For each service with a placeholder, the lines of its servers, ordered by name."""
    options: Mapping[ServerKey, Options]
    backups: frozenset[ServerKey]
    """The members' servers that are backups, in the services where their order matters."""

    @classmethod
    def carried_over(cls, last: _Rendered | None, frame: _Frame, backends: tuple[Backend, ...]) -> _Rendered:
        """Return a new frame with the lines that stay valid. The other services have no servers yet."""
        lines: dict[str, tuple[str, ...]] = dict.fromkeys(frame.placeholders, ())
        if last is None:
            return cls(frame, tuple(map(_without_servers, backends)), lines, options={}, backups=frozenset())
        kept = {each.service: each for each in last.backends if frame.writes_lines_like(last.frame, each.service)}
        lines.update((service, last.lines[service]) for service in kept)
        dropped = [(each.service, name) for each in last.backends if each.service not in kept for name in each.by_name]
        options = with_changes(last.options, {}, dropped)
        backups = frozenset(key for key in last.backups if key in options)
        carried = tuple(kept.get(each.service) or _without_servers(each) for each in backends)
        return cls(frame, carried, lines, options, backups)

    def has_frame_for(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> bool:
        if not self.frame.revision.renders_like(revision):
            return False
        return all(_frame_key(old) == _frame_key(new) for old, new in _changed_backends(self.backends, backends))

    def after(self, backends: tuple[Backend, ...], changes: Sequence[_Change], new_lines: Iterable[str]) -> _Rendered:
        """Return the state after these changes; `new_lines` are those of `_Change.to_render`, in their order."""
        frame = self.frame
        # As in `ConfigRevision.desired`, the revision's digest in the output is replaced by the complete structure.
        remaining = (line.replace(frame.revision.structure, frame.contents.structure) for line in new_lines)
        lines = dict(self.lines)
        new_options: dict[ServerKey, Options] = {}
        new_backups: list[ServerKey] = []
        for change in changes:
            service = change.new.service
            if service not in lines:
                continue
            placeholder = frame.placeholders[service]
            lines_by_name = {server.name: next(remaining) for server in change.to_render.servers}
            lines[service] = change.applied(lines[service], lines_by_name)
            for name, line in lines_by_name.items():
                words = split_words(line)[0]
                options = server_options(placeholder.defaults, words)
                new_options[service, name] = options
                if is_backup(options) and not placeholder.all_backups:
                    new_backups.append((service, name))
        gone = [(change.new.service, name) for change in changes for name in change.gone]
        backups = self.backups.difference(gone, new_options).union(new_backups)
        return _Rendered(frame, backends, lines, with_changes(self.options, new_options, gone), backups)

    @property
    def desired(self) -> Desired:
        contents = replace(self.frame.contents, options=self.options, backups=self.frame.backups_with(self.backups))
        texts = self.frame.texts
        if last_lines := self.frame.revision.node_comments(self.backends):
            texts = (*texts[:-1], texts[-1] + last_lines)
        desired = Desired(contents.structure, self.backends, ServerText(texts, self.lines), contents)
        # Fill the cached property, which would otherwise visit all servers to find that each has a line.
        vars(desired)["omitted"] = ()
        return desired


@dataclass(frozen=True, slots=True)
class _Change:
    """How the servers of one service differ between two states."""

    old: Backend
    new: Backend
    gone: Sequence[str]
    to_render: Backend
    """The service with only the servers that are new or have changed."""

    @classmethod
    def between(cls, old: Backend, new: Backend) -> _Change:
        before = old.by_name
        after = new.by_name
        differing = sorted(name for name in changed_keys(before, after) if before.get(name) != after.get(name))
        gone = [name for name in differing if name not in after]
        servers = tuple(after[name] for name in differing if name in after)
        return cls(old, new, gone, to_render=Backend(new.service, servers, new.check_interval_factor))

    def applied(self, old_lines: Iterable[str], new_lines: Mapping[str, str]) -> tuple[str, ...]:
        """Return the service's lines after the change; `new_lines` are by the server's name.

        Lines are ordered by name like the servers, so a binary search among the servers finds a line's index.
        """
        lines = list(old_lines)
        name_of = attrgetter("name")
        outdated = [name for name in (*self.gone, *new_lines) if name in self.old.by_name]
        for name in sorted(outdated, reverse=True):  # from the end, so that the other lines keep their old indexes
            del lines[bisect_left(self.old.servers, name, key=name_of)]
        for name in sorted(new_lines):  # from the start, so that the lines before it have their new indexes
            lines.insert(bisect_left(self.new.servers, name, key=name_of), new_lines[name])
        return tuple(lines)


def _without_placeholders(backups: Mapping[str, Backups]) -> Mapping[str, Backups]:
    """Leave out the placeholders, which count as backups below `default-server backup`."""
    static = dict(backups)
    for service, (above, rest) in backups.items():
        if rest[:1] == (PLACEHOLDER,):
            static[service] = Backups(above, rest[1:])
    return {service: each for service, each in static.items() if each.above or each.rest}


def _changed_backends(old: Sequence[Backend], new: Sequence[Backend]) -> list[tuple[Backend, Backend]]:
    """Return the pairs that are not the same object.

    This runs over a thousand services with each change, so it leaves the loop to `map` and `compress`, which are in C.
    """
    is_changed = map(is_not, old, new)
    return list(compress(zip(old, new, strict=True), is_changed))


def _with_placeholder(backend: Backend) -> Backend:
    servers = _PLACEHOLDER_SERVERS if backend.servers else ()
    return Backend(backend.service, servers, backend.check_interval_factor)


def _without_servers(backend: Backend) -> Backend:
    return Backend(backend.service, (), backend.check_interval_factor)


def _frame_key(backend: Backend) -> tuple[bool, int]:
    """Return all that the frame depends on of a backend."""
    return bool(backend.servers), backend.check_interval_factor
