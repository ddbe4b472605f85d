"""`rosterd-node drain` and `ready`, and the drain of `leave`: the sequence of node_update.py, for this node.

A leave that fails ends as a drain, which `ready` ends. If it was killed, the next `ready` or `leave` completes that.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import math
import sys
import time
from functools import partial
from typing import TYPE_CHECKING

from rosterd_node.member import machine
from rosterd_node.member.console import NotDoneError, say
from rosterd_node.member.local_agent import AgentError
from rosterd_node.member.machine import read_own
from rosterd_node.member.membership import (
    LEAVING,
    File,
    Member,
    leaving_tags,
)
from rosterd_node.shared.node_update import NodeUpdate
from rosterd_node.shared.tags import TagError
from rosterd_node.shared.verdicts import Verdict, Waiter, WaitError, has_no_service
from rosterd_node.state_handler import MARK

if TYPE_CHECKING:
    from collections.abc import Coroutine, Mapping, Sequence

WAIT_S = 300.0

WAITING = "waiting"
"""Stands for this node's name, with which each line of progress begins."""
NOT_IDLE = "this node is drained, but not idle: keep the web server running"


def drain(options: argparse.Namespace) -> None:
    """Stop new requests, and with --wait or --timeout wait until the node is idle."""
    agent = machine.local_agent()
    key = state_tag(options.service)
    is_unconfirmed = False
    if options.service:
        verdicts = agent.verdicts(options.service)
        if has_no_service(verdicts):
            raise _not_in_service(options.service)
        is_unconfirmed = not any(verdict.services for verdict in verdicts.values())
    _end_maintenance_of_leave()
    own = agent.own()
    # An operator has set `maint`, and `ready` must not end it.
    mark = {MARK: options.by} if options.by else {}
    changes = {} if own.state(key) == "maint" else {key: "drain", **mark}
    if not (within_s := _wait_s(options, default=0.0)):
        agent.change_tags(changes)
        say("draining: requests may still arrive or be in progress; `rosterd-node drain --wait` waits for them")
        return
    update = _node_update(options, options.service, within_s, changes)
    require_none(_problems(update.take_out([WAITING])), NOT_IDLE)
    # A balancer that was silent at first has responded by now.
    if is_unconfirmed and has_no_service(update.waiter.last[WAITING]):
        agent.change_tags({key: own.tags.get(key)})
        raise _not_in_service(options.service)
    say(f"idle: the {options.service or 'web'} server may be stopped")


def _not_in_service(service: str) -> NotDoneError:
    return NotDoneError(f"no balancer has this node in a service {service}: see `rosterd-node status`")


def ready(options: argparse.Namespace) -> None:
    """Return to service once a new health check has passed, and wait until the node is back."""
    agent = machine.local_agent()
    began = time.monotonic()
    key = state_tag(options.service)
    _end_maintenance_of_leave()
    own = agent.own()
    within_s = _wait_s(options, default=WAIT_S)
    if options.service and own.state("state") != "ready":
        raise NotDoneError("the whole node is out of the traffic: run `rosterd-node ready` first")
    if own.state(key) == "maint":
        raise NotDoneError(f"an operator has set {key}=maint: if that is over, run `rosterd-node tag --delete {key}`")
    if not within_s:
        agent.change_tags({key: None})
        say(f"{own.node} is ready")
        return
    update = _node_update(options, options.service, within_s, {key: "drain"})
    if own.state(key) != "ready":
        problems = _problems(update.check([WAITING], began))
        require_none(problems, "this node stays drained; `rosterd-node ready --wait 0` does not wait for checks")
    require_none(_problems(update.put_in([WAITING], began)), "this node is ready, but not back yet")
    say(f"{own.node} is back in service")


def take_out(options: argparse.Namespace) -> None:
    """Set the tags of a leaving node, and wait until it is idle."""
    _end_maintenance_of_leave()
    agent = machine.local_agent()
    members = agent.members()
    own = agent.own(members)
    changes = leaving_tags(members, own)
    ours = (key for key, state in changes.items() if state == "maint" != own.state(key))
    way_back = {key: "drain" if key == "state" else own.tags.get(key) for key in ours}
    try:
        if way_back:
            machine.write([File(LEAVING, json.dumps(way_back))])
        require_none(_problems(_node_update(options, None, options.timeout, changes).take_out([WAITING])), NOT_IDLE)
    except BaseException:
        with contextlib.suppress(AgentError, TagError):  # the file stays for the next command
            _end_maintenance_of_leave()
        raise


def _end_maintenance_of_leave() -> None:
    """Take back the `maint` of a leave that has not ended. An operator's `maint` stays."""
    try:
        way_back = dict(json.loads(read_own(LEAVING)))
    except (FileNotFoundError, ValueError, TypeError):
        return
    agent = machine.local_agent()
    own = agent.own()
    agent.change_tags({key: state for key, state in way_back.items() if own.state(key) == "maint"})
    LEAVING.unlink()


def why_taken_out(own: Member, verdicts: Mapping[str, Verdict]) -> str:
    """Return how someone has taken the node out of the traffic, by its tags or on a balancer; empty if nobody has."""
    if own.state("state") != "ready":
        return f"it has the tag state={own.state('state')}"
    for name, verdict in verdicts.items():
        if verdict.has_manual_state:
            return f"it has a manual state on {name} ({verdict.not_back})"
    of_services = [f"{key}={own.state(key)}" for key in own.tags if key.startswith("state.")]
    if verdicts and of_services and has_no_service(verdicts):
        return f"it has the tags {', '.join(of_services)}"
    return ""


def state_tag(service: str | None) -> str:
    return f"state.{service}" if service else "state"


def _wait_s(options: argparse.Namespace, default: float) -> float:
    """Return the time of `--wait SECONDS`, or else of `--timeout`."""
    if options.wait not in (None, math.inf):
        return float(options.wait)
    if options.timeout is not None:
        return float(options.timeout)
    return default if options.wait is None else WAIT_S


def _waiter(options: argparse.Namespace, service: str | None) -> Waiter:
    async def ask(_: str, names: Sequence[str]) -> Mapping[str, Mapping[str, Verdict]]:
        return dict.fromkeys(names, machine.local_agent().verdicts(service))

    def show(line: str) -> None:
        sys.stderr.write(f"{line}\n")

    return Waiter(ask, show, options.skip_balancer, (AgentError,))


def _node_update(
    options: argparse.Namespace, service: str | None, within_s: float, out: Mapping[str, str | None]
) -> NodeUpdate:
    """Return the sequence for this node; `out` are the tags that take it out of the traffic."""

    async def change_tags(changes: Mapping[str, str | None], _: Sequence[str]) -> None:
        try:
            machine.local_agent().change_tags(changes)
        except AgentError as error:  # unlike that of a wait, it leaves the state unknown
            raise NotDoneError(str(error)) from None

    back = {state_tag(service): None}
    return NodeUpdate(_waiter(options, service), partial(change_tags, out), partial(change_tags, back), within_s)


def _problems(step: Coroutine[object, object, None]) -> list[str]:
    """Run a step, and return what is missing at its deadline."""
    try:
        asyncio.run(step)
    except WaitError as error:
        return list(error.problems[WAITING])
    except AgentError as error:
        return [str(error)]
    return []


def wait_back(
    options: argparse.Namespace, service: str | None, within_s: float, since: float, *, drained: bool = False
) -> list[str]:
    return _problems(_waiter(options, service).back([WAITING], since, within_s, drained=drained))


def require_none(problems: Sequence[str], consequence: str) -> None:
    if problems:
        raise NotDoneError("\n".join([*problems, consequence]))
