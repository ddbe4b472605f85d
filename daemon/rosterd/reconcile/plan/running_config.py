"""What is known of the configuration that a worker runs. Pure.

HAProxy shows only a hash of its configuration, and not the options of its servers. The rest is known
from what the daemon has deployed, or after a restart from the files on disk, if one of them has that hash. A server
whose options are unknown is assumed to have those of its service, if all others agree.
"""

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
from rosterd.proxy.config_text.lines import without_sections
from rosterd.proxy.config_text.parser import read_contents, section_names


@dataclass(frozen=True, slots=True)
class RunningConfig:
    """The configuration of worker `pid`; `contents` is None while it is unknown.

    `options` are those that each server was created with, by the file or by a command.
    """

    pid: int = 0
    contents: ParsedConfig | None = None
    text: str = ""
    options: Mapping[ServerKey, Options] = field(default_factory=dict)
    added_backends: frozenset[str] = frozenset()
    """Those that were added at run time, and thus have no rule of their own."""

    def after(self, actions: Collection[Action], desired: Desired) -> RunningConfig:
        """Return the configuration after these actions; added servers have the desired options."""
        wanted = desired.contents.options if desired.contents else {}
        options: dict[ServerKey, Options | None] = {}
        for action in actions:
            if isinstance(action, AddServer | RemoveServer):
                key = action.service, action.name
                options[key] = wanted.get(key) if isinstance(action, AddServer) else None
        known = {key: value for key, value in options.items() if value is not None}
        contents = self.contents and _with_hosts(self.contents, actions)
        if contents and any(isinstance(action, AddBackend | RemoveBackend) for action in actions):
            contents = _with_backends(contents, actions, desired)
        return replace(
            self,
            contents=contents,
            added_backends=self.added_backends.union(each.service for each in actions if isinstance(each, AddBackend)),
            options=with_changes(self.options, known, options.keys() - known.keys()),
        )

    def with_map(self, entries: Mapping[str, str] | None) -> RunningConfig:
        """Return the configuration with the entries that the worker shows, if it does.

        No file has them if an earlier daemon was killed between a command and the write, or has left a command out.
        """
        if entries is None or self.contents is None:
            return self
        return replace(self, contents=replace(self.contents, hosts=entries))

    def sharing_options_of(self, desired: Desired) -> RunningConfig:
        """Share the desired options and routes if they are equal, so that later diffs compare by identity."""
        found = self
        wanted = desired.contents
        known = self.contents
        if wanted and self.options is not wanted.options and self.options == wanted.options:
            found = replace(found, options=wanted.options)
        if wanted and known and known.hosts is not wanted.hosts and known.hosts == wanted.hosts:
            found = replace(found, contents=replace(known, hosts=wanted.hosts))
        return found


def _with_hosts(contents: ParsedConfig, actions: Iterable[Action]) -> ParsedConfig:
    if not (changes := [each for each in actions if isinstance(each, HostChange)]):
        return contents
    hosts = dict(contents.hosts)
    for change in changes:
        hosts.pop(change.name, None)
        if change.command != "del":
            hosts[change.name] = change.service
    return replace(contents, hosts=hosts)


def _with_backends(contents: ParsedConfig, actions: Iterable[Action], desired: Desired) -> ParsedConfig:
    """Return the contents after backends came and went; the worker keeps the `defaults` sections that it has."""
    names = dict(contents.backends.names)
    wait_servers = dict(contents.backends.wait_servers)
    for action in actions:
        if isinstance(action, AddBackend):
            names[action.service] = action.base
            if action.wait_server:
                wait_servers[action.service] = action.wait_server
        elif isinstance(action, RemoveBackend):
            names.pop(action.service, None)
            wait_servers.pop(action.service, None)
    found = replace(contents, backends=replace(contents.backends, names=names, wait_servers=wait_servers))
    if desired.contents and desired.contents.backends.names == names:
        return replace(found, frame=desired.contents.frame)  # so that later differences are only those to come
    return found


def config_of(desired: Desired, pid: int) -> RunningConfig:
    """Return the configuration of a worker that has just loaded the desired one."""
    options = desired.contents.options if desired.contents else {}
    return RunningConfig(pid, desired.contents, desired.text, options)


@dataclass(frozen=True, slots=True)
class _AllBut:
    """Contains every name except these: in a file on disk, each server that is not static is a member's."""

    names: Container[str]

    def __contains__(self, name: object) -> bool:
        return name not in self.names


def find_config(texts: Iterable[str | None], running: Running, template_servers: TemplateServers) -> RunningConfig:
    """Return the first of these configurations that has the worker's config hash.

    Configurations with other services may share a hash, so one with the worker's services is preferred.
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
    return with_servers <= running.backends.keys() and not without_sections(running.backends, section_names(contents))


def template_servers_of(desired: Desired, running: Running, *revisions: ConfigRevision) -> TemplateServers:
    """Return the static servers by these revisions or in the desired configuration.

    HAProxy may still run a service that no revision has. A section that is not a service is left out: all of its lines
    belong to the template.
    """
    sections = section_names(desired.contents) if desired.contents else frozenset[str]()
    services = without_sections(running.backends, sections) | (running.backends.keys() & desired.lines.keys())
    empty: dict[str, dict[str, int | None]] = {service: {} for service in services}
    found = empty | template_servers_in(*revisions)
    rendered = desired.contents.template_servers if desired.contents else {}
    for (service, name), server_id in rendered.items():
        found.setdefault(service, {})[name] = server_id
    return found
