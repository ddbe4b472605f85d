"""The result of `rosterd drain`, `maint` and `ready`: as JSON, and as error lines for nodes without the state."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

from rosterd.api.wording import canary_of
from rosterd.model import AdminState, ServerKey, member_of, members_of
from rosterd.serf.node_names import Node, Weight
from rosterd.serf.state_change import NodeResult, NotShown, Shown

if TYPE_CHECKING:  # the command line shows the result, and loads little
    from rosterd.api import schema


def states_answer(outcomes: Iterable[NodeResult], state: AdminState) -> schema.States:
    return {"state": state.value, "nodes": [_node(outcome) for outcome in outcomes]}


def _node(outcome: NodeResult) -> schema.NodeState:
    return {
        "node": outcome.node.node,
        "name": outcome.node.name,
        "services": list(outcome.node.services),
        "done": not isinstance(outcome, NotShown),
        "after_s": round(outcome.after_s, 3) if isinstance(outcome, Shown) else None,
        "problem": outcome.why if isinstance(outcome, NotShown) else "",
    }


def refusals(outcomes: Iterable[NodeResult], state: AdminState) -> list[str]:
    """Return a line for each node that does not have the state: the reason, and the command to run on the node."""
    return [
        outcome.why
        if outcome.node.host_agent or outcome.is_of_entry
        else f"{outcome.why}; on the node itself: {command_on_node(state, outcome.node.tags)}"
        for outcome in outcomes
        if isinstance(outcome, NotShown)
    ]


def last_servers(
    status: schema.Status,
    members: schema.Members,
    names: Collection[str],
    *,
    is_drain: bool = False,
    is_local: bool = False,
) -> list[str]:
    """Return a line for each service that has no other good server than those of the nodes with these names.

    `status` and `members` are the daemon's answers; a node has two names, its Serf name and its tag `node`. A name with
    services, as in `web1/shop`, concerns these alone. Static servers count only for a drain.
    """
    then = "" if is_local else ". After a drain, it then serves until another one answers"
    return [
        f"{service['name']}: no server would be left but {', '.join(sorted(members_of(taken)))}, "
        f"so nothing was changed: start another one, or repeat the command with --force{then}"
        for service, taken, left, beside in _without(status, _chosen(status, members, names))
        if not left + beside and not (is_drain and _has_static_successor(service, taken))
    ]


def _has_static_successor(service: schema.Service, taken: Collection[str]) -> bool:
    """Return whether a static server at another endpoint takes the requests of these servers."""
    endpoints = {(row["address"], row["port"]) for row in service["servers"] if row["name"] in taken}
    static = (row for row in service["template_servers"] if row["takes_over"])
    return any((row["address"], row["port"]) not in endpoints for row in static)


def too_few_left(
    status: schema.Status, members: schema.Members, names: Collection[str], rolled: Collection[str] = ()
) -> list[str]:
    """Return a line for each service that would have fewer good servers than its `min_servers`, or none.

    The nodes in `rolled` will have been restarted and be back by then, whatever their health is now.
    """
    chosen = _chosen(status, members, names)
    restored = _chosen(status, members, rolled)
    return [
        f"{service['name']}: {left} servers that answer would be left, and it needs {service['min_servers']}"
        for service, _, left, beside in _without(status, chosen, restored)
        if left < service["min_servers"] or not left + beside
    ]


def _chosen(status: schema.Status, members: schema.Members, names: Collection[str]) -> Collection[ServerKey]:
    """Return each service and member that these names mean: NODE in all services, or NODE/SERVICE."""
    everywhere = [each["name"] for each in status["services"]]
    asked: dict[str, set[str]] = {}
    for path in names:
        name, *services = path.split("/")
        asked.setdefault(name, set()).update(services or everywhere)
    return {
        (service, row["name"])
        for row in members["members"]
        for name in (row["name"], row["node"])
        for service in asked.get(name, ())
    }


def _without(
    status: schema.Status, chosen: Collection[ServerKey], restored: Collection[ServerKey] = ()
) -> Iterator[tuple[schema.Service, set[str], int, int]]:
    """Yield each service in which `chosen` servers get requests, these servers, and two numbers of good ones left.

    The first includes those of its canary. The second is, for a canary, that of its main service.
    """
    taken = dict[str, set[str]]()
    left = dict[str, int]()
    for service in status["services"]:
        name = service["name"]
        ejected = {row["server"] for row in service["ejected"]}
        wanted = [row for row in service["servers"] if row["state"] == "ready" and row["weight"] > 0]
        serving = {row["name"] for row in wanted if row["up"] and not row["out_by_agent"]}
        good = (serving - ejected) | {row["name"] for row in wanted if (name, member_of(row["name"])) in restored}
        taken[name] = {server for server in serving if (name, member_of(server)) in chosen}
        left[name] = len(good - taken[name])
    for service in (each for each in status["services"] if taken[each["name"]]):
        name = service["name"]
        canary = service["canary"]
        of_canary = left.get(canary["name"], 0) if canary else 0
        yield service, taken[name], left[name] + of_canary, left.get(canary_of(service), 0)


def command_on_node(state: AdminState, tags: Iterable[str]) -> str:
    """Return the command that sets these tags to the state when it is run on the node itself."""
    changes = (f"-delete {tag}" if state is AdminState.READY else f"-set {tag}={state.value}" for tag in tags)
    return f"serf tags {' '.join(changes)}"


def command_for_weight(outcome: NotShown, weight: Weight) -> str:
    """Return why a node does not have a weight, with the command to run on the node."""
    if outcome.node.host_agent or outcome.is_of_entry:
        return outcome.why
    changes = (f"-set {tag}={weight.text}" if weight.text else f"-delete {tag}" for tag in outcome.node.weight_tags)
    return f"{outcome.why}; on the node itself: serf tags {' '.join(changes)}"


def has_weight(members: Mapping[str, Any], node: Node, weight: Weight) -> bool:
    """Return whether the daemon's members have the tags that a node has once it has got this weight."""
    found = (row["tags"] for row in members["members"] if row["name"] == node.name)
    expected = {tag: {weight.text} if weight.text else {"", node.weights.get(tag)} for tag in node.weight_tags}
    return all(tags.get(tag, "") in values for tags in found for tag, values in expected.items())


def shares_of(status: schema.Status, node: Node, weight: Weight) -> list[str]:
    """Return a line for each service of the node, with its part of the weights of the servers that get requests."""
    lines = []
    for service in (each for each in status["services"] if not node.services or each["name"] in node.services):
        own = [row for row in service["servers"] if member_of(row["name"]) == node.name]
        if not own:
            continue
        part = _serving_weight(own)
        total = _serving_weight(service["servers"])
        line = f"{service['name']}: {100 * part / (total or 1):.3g} % (weight {part} of {total})"
        if not part and weight.number != 0:
            line += ", since it gets no requests now"
        elif weight.number is not None and not node.services and f"weight.{service['name']}" in node.weights:
            line += f", since its tag weight.{service['name']} takes precedence"
        lines.append(line)
    return lines


def _serving_weight(rows: Iterable[schema.Server]) -> int:
    return sum(row["weight"] for row in rows if row["state"] == "ready" and row["up"])
