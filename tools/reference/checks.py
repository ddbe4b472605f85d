"""Makes the table of a plan's checks in `docs/reference/checks.md`."""

from typing import Final

from rosterd_ctl.checks.kinds import Check, Command, Level
from tools.reference.tables import read_meanings, require_same, table

MEANINGS: Final = "checks.toml"


def section() -> str:
    meanings = read_meanings(MEANINGS)
    require_same(MEANINGS, explained=meanings, in_code=(check.id for check in Check))
    rows = [(_link(check), _effect(check), meanings[check.id]) for check in sorted(Check, key=_rank)]
    return "\n" + table(("id", "effect", "cause"), rows) + "\n"


def _rank(check: Check) -> int:
    return min(list(Level).index(level) for level in check.levels.values() if level)


def _link(check: Check) -> str:
    return f"[`{check.id}`]({check.page})" if check.page else f"`{check.id}`"


def _effect(check: Check) -> str:
    """Return a check's levels, each with its commands unless it has all."""
    effects = []
    for level in Level:
        commands = [command for command in Command if check.levels[command] is level]
        if len(commands) == len(Command):
            return level.value
        if commands:
            effects.append(f"{level.value} ({', '.join(commands)})")
    return "; ".join(effects)
