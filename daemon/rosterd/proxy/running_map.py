"""Reads the map of routes from HAProxy's worker, whose entries may differ from those of the file."""

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from rosterd.errors import ProxyError
from rosterd.proxy.config_text.host_map import entries_shown, map_of
from rosterd.proxy.runtime_api.actions import is_word
from rosterd.proxy.socket import HAProxySocket


async def read_routes(socket: HAProxySocket, path: Path, config: str) -> Mapping[str, str] | None:
    """Return the entries of the map at `path`; None if `config` uses none, or if the worker does not tell."""
    if map_of(config) is not None and is_word(str(path)):
        with suppress(ProxyError):
            return entries_shown(await socket.ask(f"show map {path}"))
    return None
