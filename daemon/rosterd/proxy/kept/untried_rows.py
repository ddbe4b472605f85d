"""The rows of the server state file by which new servers wait for their first check. Pure.

A server that a reload adds or moves starts in the state `stopping`, so that it gets requests only after a check has
passed, like one that is added at run time. Conditions:

- Most of the servers that take the service's requests now must keep doing so. If the reload replaces them, or takes
  them out by `weight 0` or `disabled`, the new ones have to serve at once.
- Or no server takes them now, so that no request is lost to the check. But a new service may take over the routes of
  another: its requests must be able to wait, and servers that it takes over keep serving.
  The servers of witnesses, whose health rules only read, always wait: there, "up" would be a vote.
- The configuration has `max-spread-checks`. Without it, HAProxy may wait a whole interval before the first check.
- The server has a health check and a literal address. Its line does not say how it starts (`disabled`, `init-state`,
  `agent-check`, `track`), nor `fall 1`, with which it would need `rise` checks.
"""

from collections.abc import Iterator, Mapping

from rosterd.model import Address, RunningServer
from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.config_text.environment import expanded
from rosterd.proxy.config_text.health_rules import witness_backends
from rosterd.proxy.config_text.lines import lines_with
from rosterd.proxy.config_text.server_definitions import Configuration, ServerDefinition, common_definition
from rosterd.proxy.config_text.state_rows import OpState, StateRow

_SPREAD = "max-spread-checks"


def untried_rows(backends: Mapping[str, Mapping[str, RunningServer]], new: Configuration) -> Iterator[StateRow]:
    """Yield the rows for the servers that `new` has and `backends`, which run now, do not have.

    `backends` includes those without servers.
    """
    if not any(line.words[0] == _SPREAD for line in lines_with(new.text, _SPREAD)):
        return
    in_use = {(each.address, each.port) for servers in backends.values() for each in servers.values() if each.serves}
    witnesses = {expanded(name, new.environment) for name in witness_backends(new.text)}
    for backend, wanted in _checked_servers(new).items():
        running = backends.get(backend, {})
        rows = list(_new_rows(backend, running, wanted))
        if not rows:
            continue
        if any(server.serves for server in running.values()):
            can_wait = _most_stay(running, wanted)
        elif backend in witnesses:
            can_wait = True
        elif any(_location(server) in in_use for server in wanted.values()):
            can_wait = False
        else:
            can_wait = backend in backends or (backend, WAIT_SERVER) in new.servers
        if can_wait:
            yield from rows


def _checked_servers(config: Configuration) -> Mapping[str, Mapping[str, ServerDefinition]]:
    found: dict[str, dict[str, ServerDefinition]] = {}
    for (backend, name), definitions in config.servers.items():
        server = common_definition(definitions)
        if server and (server.options.check or server.options.agent_check):
            found.setdefault(backend, {})[name] = server
    return found


def _new_rows(
    backend: str, running: Mapping[str, RunningServer], wanted: Mapping[str, ServerDefinition]
) -> Iterator[StateRow]:
    for name, server in wanted.items():
        is_new = name not in running or _moves(running[name], server)
        if is_new and can_be_untried(server) and (location := _location(server)):
            yield StateRow(backend, name, location[1], OpState.STOPPING)


def can_be_untried(server: ServerDefinition) -> bool:
    """Return whether the state `stopping` keeps this server out until one check has passed, and no longer."""
    options = server.options
    says_how_it_starts = options.agent_check or options.init_state or options.disabled or options.track
    return not (says_how_it_starts or options.fall == "1" or server.has_variable_endpoint)


def _most_stay(running: Mapping[str, RunningServer], wanted: Mapping[str, ServerDefinition]) -> bool:
    serving = [server for server in running.values() if server.serves]
    staying = [server for server in serving if _keeps_serving(server, wanted.get(server.name))]
    return len(staying) * 2 > len(serving)


def _keeps_serving(server: RunningServer, wanted: ServerDefinition | None) -> bool:
    if wanted is None or wanted.options.disabled or wanted.options.weight == "0":
        return False
    return not _moves(server, wanted)


def _moves(running: RunningServer, wanted: ServerDefinition) -> bool:
    return _location(wanted) not in (None, (running.address, running.port))


def _location(server: ServerDefinition) -> tuple[Address, int] | None:
    """Return address and port; None if the line lacks one of them."""
    endpoint = server.endpoint
    if endpoint is None or endpoint.address is None or not endpoint.port:
        return None
    return endpoint.address, endpoint.port
