"""Walks of the links between services. None follows each path, since there are exponentially many. Pure."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from graphlib import CycleError, TopologicalSorter

Graph = Mapping[str, Iterable[str]]
"""The names to which each name leads. One that is no key leads nowhere."""


def inverted(graph: Graph) -> dict[str, list[str]]:
    """Return the names that lead to each name, in the order of the graph's keys."""
    sources = defaultdict(list)
    for name, targets in graph.items():
        for target in targets:
            sources[target].append(name)
    return dict(sources)


def reachable(graph: Graph, starts: Iterable[str]) -> set[str]:
    """Return these names, and all to which they lead, also by way of others."""
    reached = set(starts)
    pending = list(reached)
    while pending:
        for name in graph.get(pending.pop(), ()):
            if name not in reached:
                reached.add(name)
                pending.append(name)
    return reached


def dependencies_first(graph: Graph) -> list[str]:
    """Return the graph's keys, each after those to which it leads. One link of each cycle is ignored.

    Compose refuses a file with a cycle. But a release that leaves a service as it was mixes the links of two files.
    """
    links = {name: [target for target in targets if target in graph] for name, targets in graph.items()}
    while True:
        try:
            return list(TopologicalSorter(links).static_order())
        except CycleError as error:
            needed, dependent, *_ = error.args[1]
            links[dependent].remove(needed)
