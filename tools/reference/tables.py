"""Joins what the code has with the meanings that are written for it, into Markdown tables."""

import tomllib
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, Final

HERE: Final = Path(__file__).resolve().parent
TREE: Final = HERE.parents[1]


class StaleMeanings(Exception):
    """A file of meanings and the code do not have the same entries."""


def read_meanings(file: str) -> dict[str, Any]:
    return tomllib.loads((HERE / file).read_text(encoding="utf-8"))


def require_same(file: str, *, explained: Iterable[str], in_code: Iterable[str]) -> None:
    """Raises StaleMeanings."""
    written, wanted = set(explained), set(in_code)
    remedies = [f"add the meaning of {name}" for name in sorted(wanted - written)]
    remedies += [f"remove {name}, which the code does not have" for name in sorted(written - wanted)]
    if remedies:
        raise StaleMeanings(f"{HERE / file}: {'; '.join(remedies)}")


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    return _row(head) + "|---" * len(head) + "|\n" + "".join(map(_row, rows))


def _row(cells: Sequence[str]) -> str:
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |\n"


def as_code(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names) or "-"
