"""Finds the problems of Docker hosts, their containers, and other machines."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from rosterd.api.problems import kinds
from rosterd.api.problems.gossip_words import restore_gossip
from rosterd.api.problems.kinds import Problem
from rosterd_node.shared import advice

if TYPE_CHECKING:
    from rosterd.api import schema


def of_hosts(status: schema.Facts) -> Iterator[Problem]:
    for row in status["host_problems"]:
        if row["container"]:
            container = f"{row['container']}@{row['host']}"
            yield Problem(kinds.REFUSED, container, f"{container}: {row['reason']}")
        else:
            yield Problem(kinds.HOST, row["host"], f"{row['host']}: {row['reason']}")
    for crashing in status["crashing"]:
        name = crashing["container"]
        host = crashing["host"]
        yield Problem(kinds.CRASHING, f"{name}@{host}", f"{host}: {crashing['reason']}", detail=name)


def of_missing_nodes(status: schema.Facts) -> Iterator[Problem]:
    serving = {each.subject: each for each in of_serving_missing_nodes(status)}
    for row in status["missing_nodes"]:
        if row["node"] not in serving:
            yield _lost(row)
        elif not status["guard"]:  # else the guard's problem tells of it
            yield serving[row["node"]]


def of_serving_missing_nodes(status: schema.Facts) -> Iterator[Problem]:
    silent = status["silent_nodes"]
    for row in status["missing_nodes"]:
        if silent and row["serves"] and not row["refuses"]:
            text = f"gossip does not reach {row['node']} at {row['address']}, which still serves for now"
            kind = kinds.MISSING_BUT_SERVING if row["warning"] else kinds.LONG_MISSING
            yield Problem(kind, row["node"], f"{text}: {restore_gossip(silent)}")


def _lost(row: schema.MissingNode) -> Problem:
    if row["refuses"]:
        text = f"{row['address']} answers but does not join, so it may have another gossip key"
    else:
        text = f"{row['address']} failed at {row['since']} without leaving"
    forget = f"if it is gone for good, run `{advice.rosterd('forget', row['node'])}`"
    kind = kinds.MISSING if row["warning"] else kinds.LONG_MISSING
    return Problem(kind, row["node"], f"{row['node']} at {text}; {forget}")
