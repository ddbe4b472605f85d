"""Finds the away lines that are inert: only those can stay in the file without harm.

A further loop would write a second line for an absent machine, in another backend or in an allow list, and no
maintenance reaches that line. `option persist` sends clients to a server in maintenance.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Container, Mapping

from rosterd.errors import TemplateError
from rosterd.model import Backend, Desired, Server, ServerKey
from rosterd.model.backend_facts import BackendFacts
from rosterd.model.layered import changed_keys
from rosterd.policy.away import with_away

Render = Callable[[tuple[Backend, ...]], Awaitable[Desired]]


async def inert_lines(
    away: Mapping[ServerKey, Server], backends: tuple[Backend, ...], facts: Mapping[str, BackendFacts], render: Render
) -> Mapping[ServerKey, Server]:
    """Return the away lines of the services that honour maintenance, and whose lines change no other line.

    Raises `TemplateError` if the template fails without any of them.
    """
    services = sorted({service for service, _ in away if not facts[service].ignores_down})
    if not services:
        return {}
    without = await render(backends)
    inert: dict[ServerKey, Server] = {}
    for service in services:
        lines = {key: line for key, line in away.items() if key[0] == service}
        try:
            beside = await render(with_away(backends, lines))
        except TemplateError:
            continue
        if _differs_only_in(lines, without, beside):
            inert |= lines
    return {key: line for key, line in away.items() if key in inert}


def _differs_only_in(lines: Container[ServerKey], without: Desired, beside: Desired) -> bool:
    if (beside.structure, beside.omitted) != (without.structure, without.omitted):
        return False
    if without.contents is None or beside.contents is None:
        return True
    # With `backup` on each line but the first, an away line in the first place would make all others backups.
    before = without.contents.options
    after = beside.contents.options
    return all(key in lines or before.get(key) == after.get(key) for key in changed_keys(before, after))
