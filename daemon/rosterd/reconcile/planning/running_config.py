"""What is known of the text that HAProxy runs.

Pure. HAProxy shows a digest of its text, and of its servers neither options nor order. What it was made from is known
from what was done to it, and after a restart of the daemon from the texts on disk. Rules:

- A text counts only while its digest is the one that HAProxy shows.
- A server whose options are not known has those of the others, where all of a service have the same.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable, Mapping
from dataclasses import dataclass, field, replace

from rosterd.config.revision import ConfigRevision, template_servers_in
from rosterd.model import (
    Action,
    AddBackend,
    AddServer,
    Desired,
    HostChange,
    Options,
    ParsedConfig,
    RemoveBackend,
    RemoveServer,
    Running,
    ServerKey,
)
from rosterd.model.layered import with_changes
from rosterd.policy import TemplateServers
from rosterd.proxy.config_text.parser import read_contents, section_names


@dataclass(frozen=True, slots=True)
class RunningConfig:
    """The text that the worker `pid` was made from, as far as it is known.

    `contents` is None while it is not. `options` are those that each server was made with, by the text or by a command.
    """

    pid: int = 0
    contents: ParsedConfig | None = None
    text: str = ""
    options: Mapping[ServerKey, Options] = field(default_factory=dict)

    def after(self, actions: Collection[Action], desired: Desired) -> RunningConfig:
        """The same after these actions, by which servers came as the desired text has them."""
        wanted = desired.contents.options if desired.contents else {}
        options: dict[ServerKey, Options | None] = {}
        hosts = dict(self.contents.hosts) if self.contents else {}
        for action in actions:
            if isinstance(action, HostChange):
                hosts.pop(action.name, None)
                hosts |= {} if action.command == "del" else {action.name: action.service}
            elif isinstance(action, AddServer | RemoveServer):
                key = action.service, action.name
                options[key] = wanted.get(key) if isinstance(action, AddServer) else None
        known = {key: value for key, value in options.items() if value is not None}
        contents = self.contents and replace(self.contents, hosts=hosts)
        if contents and any(isinstance(action, AddBackend | RemoveBackend) for action in actions):
            contents = _with_backends(contents, actions, desired)
        return replace(
            self,
            contents=contents,
            options=with_changes(self.options, known, options.keys() - known.keys()),
        )

    def as_in(self, desired: Desired) -> RunningConfig:
        """The same; with the very options of the desired text where they are equal, so that these are compared fast."""
        if desired.contents is None or self.options is desired.contents.options:
            return self
        return replace(self, options=desired.contents.options) if self.options == desired.contents.options else self


def _with_backends(contents: ParsedConfig, actions: Iterable[Action], desired: Desired) -> ParsedConfig:
    """Return the contents after backends came and went; the worker keeps the `defaults` sections that it has."""
    names = dict(contents.backends.names)
    for action in actions:
        if isinstance(action, AddBackend):
            names[action.service] = action.base
        elif isinstance(action, RemoveBackend):
            names.pop(action.service, None)
    found = replace(contents, backends=replace(contents.backends, names=names))
    if desired.contents and desired.contents.backends.names == names:
        return replace(found, frame=desired.contents.frame)  # so that later differences are only those to come
    return found


def text_of(desired: Desired, pid: int) -> RunningConfig:
    """What a worker runs that was made from the desired text."""
    return RunningConfig(pid, desired.contents, desired.text, desired.contents.options if desired.contents else {})


@dataclass(frozen=True, slots=True)
class _AllBut:
    """Every name but these."""

    names: Container[str]

    def __contains__(self, name: object) -> bool:
        return name not in self.names


def text_on_disk(texts: Iterable[str | None], running: Running, template_servers: TemplateServers) -> RunningConfig:
    """What HAProxy runs by the first of these texts that carries the digest which HAProxy shows.

    Each server of a service is a member's, unless it is one of the template's own. Texts with other services may have
    the same digest: one with the services that HAProxy shows comes first.
    """
    members = {service: _AllBut(names) for service, names in template_servers.items()}
    found: list[RunningConfig] = []
    for text in texts:
        if text is None or not running.structure:
            continue
        contents = read_contents(text, members)
        if contents.structure == running.structure:
            found.append(RunningConfig(running.pid, contents, text, contents.options))
            if _has_services_of(running, contents):
                return found[-1]
    return found[0] if found else RunningConfig(running.pid)


def _has_services_of(running: Running, contents: ParsedConfig) -> bool:
    """True if the text has a section for each backend that HAProxy shows, and HAProxy shows each that has servers."""
    with_servers = {service for service, _ in contents.options}
    return with_servers <= running.backends.keys() <= section_names(contents)


def template_servers_of(desired: Desired, running: Running, *blueprints: ConfigRevision) -> TemplateServers:
    """All servers that are the template's own, by these blueprints or in the desired text.

    HAProxy may still run a service that no blueprint has any more. A section that the desired text has beside its
    services is none: all lines of it are the template's.
    """
    sections = section_names(desired.contents) if desired.contents else frozenset[str]()
    services = running.backends.keys() - (sections - {backend.service for backend in desired.backends})
    nothing: dict[str, dict[str, int | None]] = {service: {} for service in services}
    found = nothing | template_servers_in(*blueprints)
    for (service, name), number in (desired.contents.template_servers if desired.contents else {}).items():
        found.setdefault(service, {})[name] = number
    return found
