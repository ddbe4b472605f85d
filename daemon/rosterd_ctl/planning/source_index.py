"""Finds who has mounted a volume or a path, without a search through all services. Pure."""

from collections import defaultdict
from collections.abc import Iterable
from itertools import accumulate


class SourceIndex:
    """The services of one host, by the sources of their mounts."""

    def __init__(self) -> None:
        self._at: dict[str, set[str]] = defaultdict(set)
        self._below: dict[str, set[str]] = defaultdict(set)

    def add(self, service: str, source: str) -> None:
        *parents, own = _folders(source)
        self._at[own].add(service)
        for parent in parents:
            self._below[parent].add(service)

    def overlapping(self, sources: Iterable[str]) -> set[str]:
        """Return the services that have one of these sources, a part of it, or a folder that contains it."""
        services = set()
        for folders in map(_folders, sources):
            services |= self._below[folders[-1]]
            for folder in folders:
                services |= self._at[folder]
        return services


def _folders(source: str) -> list[str]:
    """Return `/`, `/srv/` and `/srv/shop/` for `/srv/shop`. A volume is a folder without parents."""
    return list(accumulate(f"{part}/" for part in source.rstrip("/").split("/")))
