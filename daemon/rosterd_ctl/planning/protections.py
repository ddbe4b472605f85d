"""Compares whom the labels of two versions of a site let in. Pure."""

from collections.abc import Iterator, Mapping

from rosterd_node.registrar.labels import PREFIX
from rosterd_node.shared.tag_names import ALLOW, RULES


def lost_protections(before: Mapping[str, str], after: Mapping[str, str]) -> Iterator[str]:
    """Yield each change of labels that may open a site to more clients.

    A rollback or an old checkout brings back the labels from before a site was closed.
    """
    for label, value in sorted(before.items()):
        if not label.startswith(PREFIX):
            continue
        had = _items(value)
        has = _items(after.get(label, ""))
        if label.endswith(f".{RULES}") and had - has:
            yield f"{label} no longer has {', '.join(sorted(had - has))}, which may open the site"
        if label.endswith(f".{ALLOW}") and (label not in after or has - had):
            yield f"{label} may admit further clients"


def _items(value: str) -> set[str]:
    return set(value.replace(",", " ").split())
