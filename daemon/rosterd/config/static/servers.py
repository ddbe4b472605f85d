"""Gives fixed server lines the states and the shares that the servers have under the daemon."""

from collections.abc import Container, Iterator, Mapping
from dataclasses import replace

from rosterd.config.static import Edited
from rosterd.model import AdminState, Backend, RunningServer, ServerKey
from rosterd.proxy.config_text.lines import ConfigLine, server_names
from rosterd.proxy.config_text.proxies import Proxy, proxies_in
from rosterd.settings import ServiceSettings
from rosterd.weights.effective import full_weight
from rosterd_node.shared.server_keywords import is_disabled

_WORK_OF_DAEMON = ("prefer", "slow_start_s", "error_limit", "panic_ratio")
_OPTION_FOR = {AdminState.READY: "enabled", AdminState.DRAIN: "weight 0", AdminState.MAINT: "disabled"}


def with_full_weights(backend: Backend, service: ServiceSettings) -> Backend:
    """Scale the members' weights as the daemon does at run time, since the template's own lines are matched to that."""
    largest = max((server.weight for server in backend.servers), default=0)
    if not largest:
        return backend
    factor = full_weight(service.model_copy(update={"weight": largest})) // largest
    return replace(backend, servers=tuple(server.with_weight(server.weight * factor) for server in backend.servers))


def service_warnings(backend: Backend, service: ServiceSettings) -> Iterator[str]:
    """Yield a warning if a service has no member, and for its keys that only the daemon puts into effect."""
    if service.match and not backend.servers:
        yield f"the service {service.name} has no member now, so its loop has written no line: add those that it needs"
    if keys := [key for key in _WORK_OF_DAEMON if getattr(service, key)]:
        yield f"{service.name} loses {', '.join(keys)}: without the daemon, each healthy server gets its full share"


def with_manual_states(
    text: str, running: Mapping[str, Mapping[str, RunningServer]], members: Container[ServerKey]
) -> Edited:
    """Write the states that were set on HAProxy's socket into the servers' lines."""
    lines = text.split("\n")
    warnings = []
    for proxy, line, name in _servers_in(text):
        seen = running.get(proxy.name, {}).get(name)
        written = _state_of(proxy, line)
        if seen is None or seen.unresolved or seen.state is written:
            continue
        options = _OPTION_FOR[seen.state]
        if written is AdminState.MAINT:
            if (proxy.name, name) in members:  # its tag takes precedence
                continue
            options = "enabled weight 0" if seen.state is AdminState.DRAIN else "enabled"
        elif seen.state is AdminState.READY:  # HAProxy shows weight 0 as ready
            continue
        if line.words[0] == "server-template":
            warnings.append(f"{proxy.name}/{name} loses its manual state {seen.state.value}: set it again")
        else:
            lines[line.number - 1] = _with_options(line, options)
    return Edited("\n".join(lines), warnings)


def servers_without_traffic(text: str) -> Iterator[str]:
    """Yield a warning for each server whose line keeps it out."""
    for proxy, line, name in _servers_in(text):
        remedies = []
        if is_disabled(proxy.options_of(line)):
            remedies.append("remove `disabled`")
        if proxy.value_of(line, "weight") == "0":
            remedies.append("replace `weight 0`")
        if remedies and line.words[0] == "server":
            # A drain with sticky cookies also writes `disabled`, so that word does not mean maintenance.
            state = "disabled" if _state_of(proxy, line) is AdminState.MAINT else "drained"
            yield f"{proxy.name}/{name} is {state}, and stays so: to use it, {' and '.join(remedies)}"


def _servers_in(text: str) -> Iterator[tuple[Proxy, ConfigLine, str]]:
    """Yield each server with its line, and with a section that has only the lines which give it options."""
    for proxy in proxies_in(text):
        # `options_of` reads the whole section, which may have thousands of servers.
        defaults = replace(proxy, lines=tuple(proxy.all("default-server")))
        for line in proxy.lines:
            for name in server_names(line.words):
                yield defaults, line, name


def _state_of(proxy: Proxy, line: ConfigLine) -> AdminState:
    if is_disabled(proxy.options_of(line)):
        return AdminState.MAINT
    return AdminState.DRAIN if proxy.value_of(line, "weight") == "0" else AdminState.READY


def _with_options(line: ConfigLine, options: str) -> str:
    """Add options behind the last word of a line, and before its comment."""
    end = 0
    for word in line.written:
        end = line.text.index(word, end) + len(word)
    return f"{line.text[:end]} {options}{line.text[end:]}"
