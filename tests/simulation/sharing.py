"""The expected distribution of requests between zones, independent of the daemon's code.

As documented, a balancer sends all requests to its own zone. If less than `spill_below` of the zone's weight serves,
each server there keeps the requests that it has at that point, and the other zones get the rest by their weights.
"""

from collections.abc import Mapping

from tests.simulation.world import Node

MAX_WEIGHT = 256

ROUNDING = 1.5
"""The maximum difference between a weight and its share, because weights are whole numbers above 0."""


def shares(
    own_zone: str, spill_below: float, nodes: Mapping[str, Node], weights: Mapping[str, int]
) -> Mapping[str, float]:
    """Return the expected relative weight of each server for a balancer in this zone.

    `nodes` are all members, and `weights` the weights requested by those that take requests.
    """
    zones = {name: dict(node.tags).get("zone", "") for name, node in nodes.items()}
    here = {name: weight for name, weight in weights.items() if zones[name] == own_zone}
    elsewhere = sum(weights.values()) - sum(here.values())
    if not (sum(here.values()) and elsewhere):
        return weights
    whole = sum(weight_of(node) for name, node in nodes.items() if zones[name] == own_zone)
    lacking = max(0.0, whole * spill_below - sum(here.values()))
    part = min(1.0, lacking / elsewhere)
    return {name: weight * (1.0 if name in here else part) for name, weight in weights.items()}


def parses(node: Node) -> bool:
    """Return True if the tags of a member are valid. Otherwise, the member keeps its last valid state for a time."""
    return dict(node.tags).get("weight") != "many"


def weight_of(node: Node) -> int:
    """Return the weight that a member requests."""
    return int(dict(node.tags).get("weight", "100"))


def differing(found: Mapping[str, int], wanted: Mapping[str, float]) -> Mapping[str, tuple[int | None, float]]:
    """Return the servers whose weight differs from their share, with the actual and the expected weight."""
    largest = max(wanted, key=lambda name: wanted[name], default="")
    if not largest or not wanted[largest]:
        return {name: (found.get(name), 0.0) for name in wanted if found.get(name) != 0}
    factor = found.get(largest, 0) / wanted[largest]
    if found.get(largest, 0) <= MAX_WEIGHT / 2:
        return {largest: (found.get(largest), MAX_WEIGHT)}
    expected = {name: factor * weight for name, weight in wanted.items()}
    return {
        name: (found.get(name), weight)
        for name, weight in expected.items()
        if abs(found.get(name, -MAX_WEIGHT) - weight) > ROUNDING
    }
