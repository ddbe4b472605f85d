"""Asks a HAProxy worker, and DNS, for the facts from which `config_text/carried_state` decides."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Container, Mapping
from functools import partial
from types import MappingProxyType
from typing import TypeAlias

from rosterd.model import RunningServer, ServerKey
from rosterd.proxy.config_text.carried_state import (
    AddressChange,
    Answer,
    CarriedState,
    OldProcess,
    address_changes,
    carried_state,
    names_to_resolve,
)
from rosterd.proxy.config_text.environment import SHOW_ENV, Environment, depends_on_environment, parse_environment
from rosterd.proxy.config_text.server_definitions import Configuration
from rosterd.proxy.name_lookups import NameLookups
from rosterd.proxy.runtime_api.servers_state import SHOW_SERVERS
from rosterd.system.event_loop import in_thread

Ask: TypeAlias = Callable[[str], Awaitable[str]]
"""Sends a command to the worker, and returns the response. Raises `ProxyError`."""

SHOW_BACKENDS = "show backend"
"""Unlike the servers' state, it names the backends without servers."""


async def read_environment(ask: Ask, *texts: str) -> Environment:
    """Return the worker's variables; none if these texts do not depend on any."""
    return parse_environment(await ask(SHOW_ENV)) if any(map(depends_on_environment, texts)) else {}


async def read_carried_state(  # noqa: PLR0913  the facts that neither process tells
    ask: Ask,
    old: Configuration,
    new: Configuration,
    members: Container[ServerKey],
    *,
    lookups: NameLookups,
    warm: Container[ServerKey] | None = None,
    polled: Mapping[str, Mapping[str, RunningServer]] = MappingProxyType({}),
) -> CarriedState:
    """Return what a process that starts from `new` gets from the worker, which runs `old`.

    Only a follow-up reload has `warm`, as in `carried_state`. It takes the answers to the last reload's lookups.
    """
    lines = new.text.count("\n")
    if warm is None:
        names = await in_thread(lines, partial(names_to_resolve, new))
        resolved = await lookups.resolve(names)  # first, so that the health is fresh
    else:
        resolved = lookups.take_answers()
    backend_names = (await ask(SHOW_BACKENDS)).splitlines()[1:]
    process = OldProcess(old, await ask(SHOW_SERVERS), backend_names, polled)
    work = max(lines, process.servers_state.count("\n"))
    return await in_thread(work, partial(carried_state, process, new, members, resolved, warm))


async def read_address_changes(
    ask: Ask, text: str, members: Container[ServerKey], resolved: Mapping[str, Answer]
) -> list[AddressChange]:
    """Return the servers of the worker, which runs `text`, to which a reload would give another address."""
    process = OldProcess(Configuration(text, await read_environment(ask, text)), await ask(SHOW_SERVERS))
    return await in_thread(process.servers_state.count("\n"), partial(address_changes, process, members, resolved))
