"""Makes the two tables of labels in `docs/reference/labels.md`."""

from collections.abc import Collection
from typing import Final

from rosterd_node.registrar.findings import KNOWN
from rosterd_node.registrar.labels import PREFIX
from rosterd_node.shared import declaration
from tools.reference.tables import read_meanings, require_same, table

MEANINGS: Final = "labels.toml"


def of_site() -> str:
    return _table("site", declaration.TAGS)


def of_container() -> str:
    return _table("container", set(KNOWN) - set(declaration.TAGS))


def _table(section: str, keys: Collection[str]) -> str:
    meanings = read_meanings(MEANINGS)[section]
    require_same(MEANINGS, explained=meanings, in_code=keys)
    rows = ((f"`{PREFIX}{key}`", meaning) for key, meaning in meanings.items())
    return "\n" + table(("label", "meaning"), rows) + "\n"
