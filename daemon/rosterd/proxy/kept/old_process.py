"""Asks a HAProxy worker, and DNS, for the facts from which `server_rows` decides."""

from collections.abc import Awaitable, Callable, Container, Mapping
from functools import partial
from types import MappingProxyType
from typing import TypeAlias

from rosterd.model import RunningServer, ServerKey
from rosterd.proxy.config_text.environment import SHOW_ENV, Environment, depends_on_environment, parse_environment
from rosterd.proxy.config_text.server_definitions import Configuration
from rosterd.proxy.kept.name_lookups import NameLookups
from rosterd.proxy.kept.server_rows import (
    AddressChange,
    Answer,
    OldProcess,
    address_changes,
    names_to_resolve,
)
from rosterd.proxy.runtime_api.servers_state import SHOW_SERVERS
from rosterd.system.event_loop import in_thread

Ask: TypeAlias = Callable[[str], Awaitable[str]]
"""Sends a command to the worker, and returns the response. Raises `ProxyError`."""

SHOW_BACKENDS = "show backend"
"""Unlike the servers' state, it names the backends without servers."""


async def read_environment(ask: Ask, *texts: str) -> Environment:
    """Return the worker's variables; none if these texts do not depend on any."""
    return parse_environment(await ask(SHOW_ENV)) if any(map(depends_on_environment, texts)) else {}


async def resolve_names(
    new: Configuration, lookups: NameLookups, *, is_follow_up: bool = False
) -> Mapping[str, Answer]:
    """Return the addresses of the names in `new`. A follow-up reload takes the answers to the last reload's lookups."""
    if is_follow_up:
        return lookups.take_answers()
    return await lookups.resolve(await in_thread(new.text.count("\n"), partial(names_to_resolve, new)))


async def read_old_process(
    ask: Ask, config: Configuration, polled: Mapping[str, Mapping[str, RunningServer]] = MappingProxyType({})
) -> OldProcess:
    """Return the state of the worker, which runs `config`. Call this after `resolve_names`, so that it is fresh."""
    backend_names = (await ask(SHOW_BACKENDS)).splitlines()[1:]
    return OldProcess(config, await ask(SHOW_SERVERS), backend_names, polled)


async def read_address_changes(
    ask: Ask, text: str, members: Container[ServerKey], resolved: Mapping[str, Answer]
) -> list[AddressChange]:
    """Return the servers of the worker, which runs `text`, to which a reload would give another address."""
    process = OldProcess(Configuration(text, await read_environment(ask, text)), await ask(SHOW_SERVERS))
    return await in_thread(process.servers_state.count("\n"), partial(address_changes, process, members, resolved))
