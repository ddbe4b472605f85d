"""Makes the table of what `rosterd check` finds, in `docs/reference/findings.md`."""

from typing import Final

from rosterd.config.review.kinds import Kind
from tools.reference.tables import read_meanings, require_same, table

MEANINGS: Final = "findings.toml"


def section() -> str:
    meanings = read_meanings(MEANINGS)
    require_same(MEANINGS, explained=meanings, in_code=(kind.id for kind in Kind))
    rows = [(_link(kind), kind.level.value, meanings[kind.id]) for kind in Kind]
    return "\n" + table(("id", "level", "cause"), rows) + "\n"


def _link(kind: Kind) -> str:
    return f"[`{kind.id}`]({kind.page})" if kind.page else f"`{kind.id}`"
