"""Renders only what a change affects. The result is always exactly the template's output.

A separable template (`server_loops`) is rendered as a frame with a placeholder for the server lines of each service:

- The frame is rendered when the revision or its services change, or when a service gets its first server, loses its
  last one, or gets another check interval. The rendering process runs it only for the changed ones (`service_loops`).
- A line is rendered when its server changes, or the placeholder of its service.

Any other template is rendered whole for each change.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import compress, groupby
from operator import attrgetter, is_not, itemgetter

from rosterd.config.renderer import SERVERS_PER_SERVICE, Renders
from rosterd.config.revision import ConfigRevision
from rosterd.config.template_types import PLACEHOLDER, Loops, ServiceView, Variables
from rosterd.config.template_variables import SAMPLES, with_servers
from rosterd.model import Backend, Desired, Options, ParsedConfig, ServerKey, ServerText
from rosterd.model.layered import changed_keys, with_changes
from rosterd.model.server import Backups
from rosterd.proxy.config_text.lines import split_words
from rosterd.proxy.config_text.parser import is_backup, server_options
from rosterd.system.event_loop import in_thread

_PLACE = re.compile(rf"(?m)^server {PLACEHOLDER} (\S+) #(\w*)\n")
_STAND_IN = (replace(SAMPLES[0], name=PLACEHOLDER),)


class IncrementalRenderer:
    """Keeps the last rendered configuration."""

    def __init__(self, renderer: Renders) -> None:
        self._renderer = renderer
        self._inseparable: ConfigRevision | None = None
        self._last: _Rendered | None = None

    async def desired(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> Desired:
        if revision != self._inseparable:
            framed = await self._framed(revision, backends)
            self._last = framed and await self._with_lines(framed, backends)
            if self._last is not None:
                return self._last.desired
        desired = await self._renderer.desired(revision, backends)
        self._inseparable = revision
        return desired

    async def configuration(self, revision: ConfigRevision, variables: Variables) -> str:
        return await self._renderer.configuration(revision, variables)

    async def _framed(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> _Rendered | None:
        """Return the frame for these backends, with the old lines that fit into it; None if there is no frame."""
        last = self._last
        if last is not None and last.has_frame_for(revision, backends):
            return last
        work = SERVERS_PER_SERVICE * len(backends)
        variables = await in_thread(work, partial(revision.variables, map(_without_servers, backends)))
        nonempty = frozenset(each.service for each in backends if each.servers)
        found = await self._renderer.separated(revision, variables, Loops(nonempty))
        if found.obstacle:
            return None
        frame = await in_thread(work, partial(_Frame.of, revision, backends, variables, nonempty, found.frame))
        return None if frame is None else await in_thread(work, partial(_Rendered.carried_over, last, frame, backends))

    async def _with_lines(self, last: _Rendered, backends: tuple[Backend, ...]) -> _Rendered | None:
        """Render the lines of the servers that have changed; None if the template does not write one for each."""
        pairs = _changed_backends(last.backends, backends)
        work = sum(1 if old.servers else len(new.servers) for old, new in pairs)
        changes = await in_thread(work, lambda: [_Change.between(old, new) for old, new in pairs])
        wanted = [change.wanted for change in changes if change.wanted.servers]
        frame, number, lines = last.frame, sum(len(each.servers) for each in wanted), list[str]()
        if number:
            loops = Loops(frame.nonempty, await in_thread(number, partial(frame.views, wanted)))
            found = await self._renderer.separated(frame.revision, frame.variables, loops)
            lines = [f"{line}\n" for line in found.lines.split("\n")[:-1]]
            if found.obstacle or len(lines) != number:
                return None
        return await in_thread(number, partial(last.after, backends, changes, lines))


@dataclass(frozen=True, slots=True)
class _Place:
    """The placeholder of a service: the key that `server_loops` gave it, and the `default-server` options there."""

    key: str
    defaults: Options
    all_backups: bool


@dataclass(frozen=True, slots=True)
class _Frame:
    """A configuration without the members' server lines, and what it was rendered for."""

    revision: ConfigRevision
    variables: Variables
    """Without servers."""
    nonempty: frozenset[str]
    services: Mapping[str, ServiceView]
    """Without servers, and with the check intervals of the settings."""
    contents: ParsedConfig
    texts: tuple[str, ...]
    """The text before, between and after the `places`."""
    places: Mapping[str, _Place]

    @classmethod
    def of(
        cls,
        revision: ConfigRevision,
        backends: tuple[Backend, ...],
        variables: Variables,
        nonempty: frozenset[str],
        text: str,
    ) -> _Frame | None:
        """Return None unless each placeholder is a line in the section of its service."""
        stand_ins = (Backend(each.service, each.servers and _STAND_IN, each.check_interval_factor) for each in backends)
        whole = revision.desired(tuple(stand_ins), text)
        parts, contents = _PLACE.split(whole.text), whole.contents
        names, keys = parts[1::3], parts[2::3]
        if contents is None or whole.omitted or list(contents.options) != [(each, PLACEHOLDER) for each in names]:
            return None
        all_backups = (contents.proxies[name].all_backups for name in names)
        return cls(
            revision,
            variables,
            nonempty,
            services={each.name: each for each in revision.without_servers.services},
            contents=replace(contents, options={}, backups=_without_placeholders(contents.backups)),
            texts=tuple(parts[::3]),
            places=dict(zip(names, map(_Place, keys, contents.options.values(), all_backups), strict=True)),
        )

    def views(self, backends: Sequence[Backend]) -> tuple[ServiceView, ...]:
        """Return these services as the template sees them."""
        some = tuple(self.services[each.service] for each in backends)
        return with_servers(replace(self.variables, services=some), backends).services

    def backups_with(self, members: Iterable[ServerKey]) -> Mapping[str, Backups]:
        """Return the order of each service's backups, with these members' servers at its placeholder."""
        found = {}
        for service, keys in groupby(sorted(members), key=itemgetter(0)):
            static = self.contents.backups.get(service, Backups())
            found[service] = Backups(static.above, (*(name for _, name in keys), *static.rest))
        return with_changes(self.contents.backups, found)

    def writes_lines_like(self, other: _Frame, service: str) -> bool:
        place = self.places.get(service)
        return place is not None and bool(place.key) and place == other.places.get(service)


@dataclass(frozen=True, slots=True)
class _Rendered:
    """A frame with the lines and the options of the servers of `backends`."""

    frame: _Frame
    backends: tuple[Backend, ...]
    lines: Mapping[str, tuple[str, ...]]
    options: Mapping[ServerKey, Options]
    backups: frozenset[ServerKey]
    """The members' servers that are backups, in the services where their order matters."""

    @classmethod
    def carried_over(cls, last: _Rendered | None, frame: _Frame, backends: tuple[Backend, ...]) -> _Rendered:
        """Return a new frame with the lines that stay valid. The other services have no servers yet."""
        kept, lines = dict[str, Backend](), dict.fromkeys(frame.places, tuple[str, ...]())
        options: Mapping[ServerKey, Options] = {}
        if last is not None:
            kept = {each.service: each for each in last.backends if frame.writes_lines_like(last.frame, each.service)}
            lines.update((service, last.lines[service]) for service in kept)
            gone = [(each.service, name) for each in last.backends if each.service not in kept for name in each.by_name]
            options = with_changes(last.options, {}, gone)
        carried = tuple(kept.get(each.service) or _without_servers(each) for each in backends)
        backups = frozenset(key for key in last.backups if key in options) if last else frozenset()
        return cls(frame, carried, lines, options, backups)

    def has_frame_for(self, revision: ConfigRevision, backends: tuple[Backend, ...]) -> bool:
        return self.frame.revision.renders_like(revision) and all(
            _shape(old) == _shape(new) for old, new in _changed_backends(self.backends, backends)
        )

    def after(self, backends: tuple[Backend, ...], changes: Sequence[_Change], lines: Iterable[str]) -> _Rendered:
        """Return the state after these changes; `lines` are those of the wanted servers, in their order."""
        frame, following, options = self.frame, dict(self.lines), dict[ServerKey, Options]()
        rest = (line.replace(frame.revision.structure, frame.contents.structure) for line in lines)
        for change in changes:
            if (service := change.new.service) in following:
                fresh = {server.name: next(rest) for server in change.wanted.servers}
                following[service] = change.applied(following[service], fresh)
                for name, line in fresh.items():
                    options[service, name] = server_options(frame.places[service].defaults, split_words(line)[0])
        gone = [(change.new.service, name) for change in changes for name in change.gone]
        ordered = (key for key, each in options.items() if is_backup(each) and not frame.places[key[0]].all_backups)
        backups = self.backups.difference(gone, options).union(ordered)
        return _Rendered(frame, backends, following, with_changes(self.options, options, gone), backups)

    @property
    def desired(self) -> Desired:
        contents = replace(self.frame.contents, options=self.options, backups=self.frame.backups_with(self.backups))
        texts = self.frame.texts
        if nodes := self.frame.revision.node_comments(self.backends):
            texts = (*texts[:-1], texts[-1] + nodes)
        found = Desired(contents.structure, self.backends, ServerText(texts, self.lines), contents)
        vars(found)["omitted"] = ()  # each server has a line; finding that out would look at all of them
        return found


@dataclass(frozen=True, slots=True)
class _Change:
    """The servers of one service that are `gone`, and the service with only those that need a new line."""

    old: Backend
    new: Backend
    gone: Sequence[str]
    wanted: Backend

    @classmethod
    def between(cls, old: Backend, new: Backend) -> _Change:
        before, after = old.by_name, new.by_name
        names = sorted(name for name in changed_keys(before, after) if before.get(name) != after.get(name))
        servers = tuple(after[name] for name in names if name in after)
        wanted = Backend(new.service, servers, new.check_interval_factor)
        return cls(old, new, [name for name in names if name not in after], wanted)

    def applied(self, lines: Iterable[str], changed: Mapping[str, str]) -> tuple[str, ...]:
        """Return the service's lines, which are ordered by name like its servers."""
        found, name_of = list(lines), attrgetter("name")
        outdated = [name for name in (*self.gone, *changed) if name in self.old.by_name]
        for name in sorted(outdated, reverse=True):  # from the end, so that the other lines keep their old places
            del found[bisect_left(self.old.servers, name, key=name_of)]
        for name in sorted(changed):  # from the start, so that the lines before it have their new places
            found.insert(bisect_left(self.new.servers, name, key=name_of), changed[name])
        return tuple(found)


def _without_placeholders(backups: Mapping[str, Backups]) -> Mapping[str, Backups]:
    """Leave out the placeholders, which count as backups below `default-server backup`."""
    static = dict(backups)
    for service, (above, rest) in backups.items():
        if rest[:1] == (PLACEHOLDER,):
            static[service] = Backups(above, rest[1:])
    return {service: each for service, each in static.items() if any(each)}


def _changed_backends(old: Sequence[Backend], new: Sequence[Backend]) -> list[tuple[Backend, Backend]]:
    return list(compress(zip(old, new, strict=True), map(is_not, old, new)))


def _without_servers(backend: Backend) -> Backend:
    return Backend(backend.service, (), backend.check_interval_factor)


def _shape(backend: Backend) -> tuple[bool, int]:
    """Return what the frame depends on."""
    return bool(backend.servers), backend.check_interval_factor
