"""Renders only the lines of the servers that have changed. The result is exactly the template's text.

There are two paths. Of a separable template (`server_loops`), the frame around the server lines is rendered when a
service gets its first server, loses its last one, or gets another check interval, and each line when its server
changes. Any other template is rendered whole for each change.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from operator import attrgetter

from rosterd.config.blueprint import Blueprint
from rosterd.config.renderer import Renders
from rosterd.config.template_types import PLACEHOLDER, Loops, ServiceView, Variables
from rosterd.config.template_variables import SAMPLES, with_servers
from rosterd.model import Backend, Contents, Desired, ServerText
from rosterd.model.layered import changed_keys, with_changes
from rosterd.proxy.config_text.config_lines import sections_for
from rosterd.proxy.config_text.contents import read_contents
from rosterd.system.apart import apart

MAX_SECTIONS = 100
"""Services whose sections are remembered: finding them among a thousand takes longer than a change."""

_PLACE = re.compile(rf"(?m)^server {PLACEHOLDER} (\S+)\n")


class IncrementalRenderer:
    """Keeps the last text of one blueprint."""

    def __init__(self, renderer: Renders) -> None:
        self._renderer = renderer
        self._inseparable: Blueprint | None = None
        self._last: tuple[_Frame, Desired] | None = None

    async def desired(self, blueprint: Blueprint, backends: tuple[Backend, ...]) -> Desired:
        """Return the desired state with these servers. Raises `TemplateError` if the template fails with them."""
        if blueprint != self._inseparable:
            self._last = await self._by_lines(blueprint, backends)
            if self._last is not None:
                return self._last[1]
        desired = await self._renderer.desired(blueprint, backends)
        self._inseparable = blueprint
        return desired

    async def configuration(self, blueprint: Blueprint, variables: Variables) -> str:
        """Return the configuration that the blueprint's template makes of these variables."""
        return await self._renderer.configuration(blueprint, variables)

    async def _by_lines(self, blueprint: Blueprint, backends: tuple[Backend, ...]) -> tuple[_Frame, Desired] | None:
        frame, last = self._last if self._last and self._last[0].fits(blueprint, backends) else (None, None)
        before = last.backends if last else tuple(Backend(each.service, ()) for each in backends)
        changes = [_Change.between(old, new) for old, new in zip(before, backends, strict=True) if old is not new]
        wanted = [change.wanted for change in changes if change.wanted.servers]
        number, lines = sum(len(each.servers) for each in wanted), list[str]()
        if number or frame is None:
            if frame is None:
                variables, loops = (
                    await apart(number, partial(blueprint.variables, backends)),
                    Loops(_nonempty(backends)),
                )
            else:
                variables, loops = (
                    frame.variables,
                    Loops(frame.nonempty, await apart(number, partial(frame.views, wanted))),
                )
            found = await self._renderer.separated(blueprint, variables, loops)
            lines = [f"{line}\n" for line in found.lines.split("\n")[:-1]]
            if found.obstacle or len(lines) != number:
                return None
            frame = frame or _Frame.of(blueprint, backends, found.frame)
        if frame is None:
            return None
        return frame, await apart(number, partial(frame.desired, last, backends, changes, lines))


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
        servers, found = list(self.old.servers), list(lines)
        for name in (*self.gone, *changed):
            place = bisect_left(servers, name, key=attrgetter("name"))
            is_there = place < len(servers) and servers[place].name == name
            servers[place : place + is_there] = [self.new.by_name[name]] if name in changed else []
            found[place : place + is_there] = [changed[name]] if name in changed else []
        return tuple(found)


@dataclass(frozen=True, slots=True)
class _Frame:
    """A text with a placeholder for the lines of each service that has servers, and what it was rendered for."""

    blueprint: Blueprint
    shape: Sequence[tuple[bool, int]]
    text: str
    contents: Contents
    without_lines: ServerText
    variables: Variables
    """Without servers."""
    nonempty: frozenset[str]
    _sections: dict[str, str] = field(default_factory=dict)

    @classmethod
    def of(cls, blueprint: Blueprint, backends: tuple[Backend, ...], text: str) -> _Frame | None:
        """Return None unless each placeholder is a line in the section of its service."""
        stand_in = (replace(SAMPLES[0], name=PLACEHOLDER),)
        whole = blueprint.desired(tuple(replace(each, servers=each.servers and stand_in) for each in backends), text)
        parts = _PLACE.split(whole.text)
        if (
            whole.contents is None
            or whole.omitted
            or list(whole.contents.options) != [(each, PLACEHOLDER) for each in parts[1::2]]
        ):
            return None
        without_lines = ServerText(tuple(parts[::2]), dict.fromkeys(parts[1::2], ()))
        variables = blueprint.variables(replace(each, servers=()) for each in backends)
        contents = replace(whole.contents, options={})
        return cls(blueprint, _shape(backends), whole.text, contents, without_lines, variables, _nonempty(backends))

    def views(self, backends: Sequence[Backend]) -> tuple[ServiceView, ...]:
        """Return these services as the template sees them."""
        without, names = self.blueprint.without_servers, {each.service for each in backends}
        some = tuple(each for each in without.services if each.name in names)
        return with_servers(replace(without, services=some), backends).services

    def _sections_for(self, services: Collection[str]) -> str:
        if len(services) != 1:
            return sections_for(self.text, services)
        (service,) = services
        if service not in self._sections:
            if len(self._sections) >= MAX_SECTIONS:
                self._sections.clear()
            self._sections[service] = sections_for(self.text, services)
        return self._sections[service]

    def fits(self, blueprint: Blueprint, backends: Iterable[Backend]) -> bool:
        is_same = self.blueprint is blueprint or self.blueprint == blueprint
        return is_same and self.blueprint.balancers == blueprint.balancers and self.shape == _shape(backends)

    def desired(
        self, last: Desired | None, backends: tuple[Backend, ...], changes: Sequence[_Change], lines: Iterable[str]
    ) -> Desired:
        """Return the state after these changes; `lines` are those of the wanted servers, in their order."""
        text = last.written if last and isinstance(last.written, ServerText) else self.without_lines
        structure, following, fresh = self.contents.structure, dict(text.lines), dict[str, dict[str, str]]()
        rest = (line.replace(self.blueprint.structure, structure) for line in lines)
        for change in changes:
            if (service := change.new.service) in following:
                fresh[service] = {server.name: next(rest) for server in change.wanted.servers}
                following[service] = change.applied(following[service], fresh[service])
        sections = self._sections_for(fresh) if any(fresh.values()) else ""
        excerpt = _PLACE.sub(lambda place: "".join(fresh.get(place[1], {}).values()), sections)
        gone = [(change.new.service, name) for change in changes for name in change.gone]
        known = last.contents.options if last and last.contents else {}
        contents = replace(self.contents, options=with_changes(known, read_contents(excerpt, fresh).options, gone))
        found = Desired(structure, backends, replace(text, lines=following), contents, excerpt if last else "")
        vars(found)["omitted"] = ()  # each server has a line; finding that out would look at all of them
        return found


def _shape(backends: Iterable[Backend]) -> list[tuple[bool, int]]:
    return [(bool(each.servers), each.check_interval_factor) for each in backends]


def _nonempty(backends: Iterable[Backend]) -> frozenset[str]:
    return frozenset(each.service for each in backends if each.servers)
