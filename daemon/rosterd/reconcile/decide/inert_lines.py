"""Finds the away lines that are inert: only those can stay in the file without harm.

A further loop would write a second line for an absent machine, in another backend or in an allow list, and no
maintenance reaches that line. `option persist` sends clients to a server in maintenance.

Other servers' options may depend on an away line, except `backup`. With `cookie s{{ loop.index }}`, that very line
lets the other machines keep their clients.
"""

from collections.abc import Awaitable, Callable, Container, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from rosterd.errors import TemplateError
from rosterd.model import Backend, Desired, Server, ServerKey
from rosterd.model.backend_facts import BackendFacts
from rosterd.model.layered import changed_keys
from rosterd.policy.away import with_away
from rosterd_node.shared.server_keywords import is_on

Render = Callable[[tuple[Backend, ...]], Awaitable[Desired]]

MAX_TRIED_SINGLY: Final = 10
"""Halving down to single services would double the renders of a file in which no away line is inert."""


async def inert_lines(
    away: Mapping[ServerKey, Server], backends: tuple[Backend, ...], facts: Mapping[str, BackendFacts], render: Render
) -> Mapping[ServerKey, Server]:
    """Return the away lines of the services that honour maintenance, and whose lines are inert.

    Raises `TemplateError` if the template fails without any of them.
    """
    services = sorted({service for service, _ in away if not facts[service].ignores_down})
    if not services:
        return {}
    without = await render(backends)

    async def inert_among(names: Sequence[str]) -> list[str]:
        lines = _of_services(away, names)
        with suppress(TemplateError):
            if _differs_only_in(lines, without, await render(with_away(backends, lines))):
                return list(names)
        return [name for part in _parts_of(names) for name in await inert_among(part)]

    return _of_services(away, await inert_among(services))


def _of_services(away: Mapping[ServerKey, Server], services: Iterable[str]) -> Mapping[ServerKey, Server]:
    wanted = frozenset(services)
    return {key: line for key, line in away.items() if key[0] in wanted}


def _parts_of(services: Sequence[str]) -> Sequence[Sequence[str]]:
    """Return what to try after these services have failed together."""
    if len(services) > MAX_TRIED_SINGLY:
        half = len(services) // 2
        return services[:half], services[half:]
    return [(each,) for each in services] if len(services) > 1 else ()


def _differs_only_in(lines: Container[ServerKey], without: Desired, beside: Desired) -> bool:
    if (beside.structure, beside.omitted) != (without.structure, without.omitted):
        return False
    if without.contents is None or beside.contents is None:
        return True
    # With `backup` on each line but the first, an away line in the first place would make all others backups.
    before = without.contents.options
    after = beside.contents.options
    others = (key for key in changed_keys(before, after) if key not in lines)
    return all(is_on("backup", before.get(key, ())) == is_on("backup", after.get(key, ())) for key in others)
