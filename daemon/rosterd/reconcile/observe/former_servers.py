"""Remembers where servers with a large `rise` have served, so that one which returns there starts as down.

A backup may have become the writer meanwhile, and the large `rise` is what keeps the former one out. A `server` line
that had stayed would need those checks too. A place is known by address and port, since an agent may return under
another name.
"""

from collections.abc import Iterator, Mapping
from functools import lru_cache
from itertools import chain
from pathlib import Path
from typing import Any, Final, NamedTuple

import structlog

from rosterd.model import Desired, Options, Running, RunningServer, Server, ServerKey
from rosterd.model.backend_facts import DEFAULT_INTERVAL_S
from rosterd.model.layered import changed_keys
from rosterd.model.server import ParsedConfig
from rosterd.proxy.config_text.durations import seconds_of
from rosterd.proxy.config_text.parser import is_backup
from rosterd.system.state_writer import StateWriters
from rosterd.system.stored_json import StoredJson
from rosterd_node.shared.server_keywords import is_on, value_of

log = structlog.get_logger(__name__)

FILE: Final = "former-servers.json"

LONG_RISE_S: Final = 60.0
MAX_PLACES: Final = 10_000
"""The oldest are forgotten."""


class _Place(NamedTuple):
    service: str
    address: str
    port: int


class FormerServers:
    def __init__(self, state_dir: Path, writers: StateWriters) -> None:
        self.starting_down = frozenset[ServerKey]()
        """The desired servers that HAProxy lacks, and that have to start as down."""
        self._file = StoredJson(state_dir / FILE, _places_in)
        self._writer = writers.add(self._file.path, self._write, self._log_file_error)
        self._places: dict[_Place, None] | None = None
        self._options: Mapping[ServerKey, Options] = {}
        self.slow = frozenset[ServerKey]()
        """The desired servers whose `rise` takes long."""

    def update_from(self, desired: Desired, running: Running) -> None:
        config = desired.contents
        if config is None:
            return
        if changed := changed_keys(self._options, config.options):
            self.slow = (self.slow - changed) | {key for key in changed if _rises_slowly(config.options.get(key, ()))}
        self._options = config.options
        places = self._with_serving(running) if self.slow else {}
        absent = (key for key in self.slow if key[1] not in running.backends.get(key[0], ()))
        lines = ((key, desired.lines.get(key[0], {}).get(key[1])) for key in absent)
        returning = {key: line for key, line in lines if line and _place_of(key[0], line) in places}
        self.starting_down = frozenset(
            key for key, line in returning.items() if _is_replaced(key[0], line, config, running)
        )

    def _with_serving(self, running: Running) -> Mapping[_Place, None]:
        """Note the places of the slow servers that serve, and return all known ones."""
        if self._places is None:  # not before the first pass: an earlier daemon may write until then
            self._places = dict.fromkeys(self._writer.load(self._file.read, ()))
        seen = ((service, running.backends.get(service, {}).get(name)) for service, name in self.slow)
        places = (_place_of(service, each) for service, each in seen if each and each.serves)
        if new := [each for each in places if each not in self._places]:
            self._places = dict.fromkeys([*self._places, *new][-MAX_PLACES:])
            self._writer.save_soon(tuple(self._places))
        return self._places

    def _write(self, places: tuple[_Place, ...]) -> None:
        self._file.write({"places": [each._asdict() for each in places]})

    def _log_file_error(self, error: Exception) -> None:
        effect = "after a restart of rosterd, a former primary may return after one check"
        log.warning("former_servers.backup_failed", error=f"{self._file.path}: {error}", effect=effect)


def _place_of(service: str, server: Server | RunningServer) -> _Place:
    return _Place(service, str(server.address), server.port)


@lru_cache(maxsize=256)
def _rises_slowly(options: Options) -> bool:
    rise = value_of("rise", options)
    interval_s = seconds_of(value_of("fastinter", options) or value_of("inter", options)) or DEFAULT_INTERVAL_S
    says_how_it_starts = is_on("agent-check", options) or is_on("init-state", options)
    has_plain_check = is_on("check", options) and not says_how_it_starts
    return has_plain_check and rise.isdecimal() and int(rise) * interval_s > LONG_RISE_S


def _is_replaced(service: str, line: Server, config: ParsedConfig, running: Running) -> bool:
    """Return whether a backup is up, and the place no longer serves under the former name of its agent."""
    serving = {name: each for name, each in running.backends.get(service, {}).items() if each.serves}
    has_never_left = any((each.address, each.port) == line.endpoint for each in serving.values())
    return not has_never_left and any(name in serving for name in _backups_of(service, config))


def _backups_of(service: str, config: ParsedConfig) -> Iterator[str]:
    if not config.proxies[service].all_backups:
        yield from chain(*config.backups.get(service, ()))
        return
    yield from (key[1] for key, options in config.options.items() if key[0] == service and is_backup(options))
    yield from (key[1] for key in config.template_servers if key[0] == service and key not in config.checked_static)


def _places_in(stored: Any) -> tuple[_Place, ...]:  # noqa: ANN401  any JSON value
    return tuple(_Place(str(row["service"]), str(row["address"]), int(row["port"])) for row in stored["places"])
