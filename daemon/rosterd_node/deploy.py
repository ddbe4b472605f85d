"""Takes a node out of the traffic and back. The balancers decide whether it is idle or back (verdicts.py).

A leave that fails ends as a drain, which `ready` ends. If it was killed, the next `ready` or `leave` completes that.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import math
import sys
import time
from functools import cache
from typing import TYPE_CHECKING

from rosterd_node import machine
from rosterd_node.console import POLL_S, NotDoneError, say
from rosterd_node.local_agent import AgentError
from rosterd_node.machine import read_own
from rosterd_node.membership import (
    LEAVING,
    File,
    leaving_tags,
)
from rosterd_node.tags import TagError
from rosterd_node.verdicts import OLDER, Verdict, has_no_service, not_back, not_idle

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

WAIT_S = 300.0


def drain(options: argparse.Namespace) -> None:
    """Stop new requests, and with --wait or --timeout wait until the node is idle."""
    if options.service and has_no_service(machine.local_agent().verdicts(options.service)):
        raise NotDoneError(f"no balancer has this node in a service {options.service}: see `rosterd-node status`")
    agent, key = machine.local_agent(), state_tag(options.service)
    _end_maintenance_of_leave()
    if agent.own().state(key) != "maint":  # which an operator has set, and `ready` must not end
        agent.change_tags({key: "drain"})
    if not (within_s := _wait_s(options, default=0.0)):
        say("draining: requests may still arrive or be in progress; `rosterd-node drain --wait` waits for them")
        return
    _wait_idle(options, options.service, within_s)
    say(f"idle: the {options.service or 'web'} server may be stopped")


def ready(options: argparse.Namespace) -> None:
    """Return to service once a new health check has passed, and wait until the node is back."""
    agent, began, key = machine.local_agent(), time.monotonic(), state_tag(options.service)
    _end_maintenance_of_leave()
    own, within_s = agent.own(), _wait_s(options, default=WAIT_S)
    if options.service and own.state("state") != "ready":
        raise NotDoneError("the whole node is out of the traffic: run `rosterd-node ready` first")
    if own.state(key) == "maint":
        raise NotDoneError(f"an operator has set {key}=maint: if that is over, run `rosterd-node tag --delete {key}`")
    if within_s and own.state(key) != "ready":
        problems = wait_back(options, options.service, within_s, began, drained=True)
        require_none(problems, "this node stays drained; `rosterd-node ready --wait 0` does not wait for checks")
    agent.change_tags({key: None})
    if within_s:
        require_none(wait_back(options, options.service, within_s, began), "this node is ready, but not back yet")
    say(f"{own.node} is {'back in service' if within_s else 'ready'}")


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
        agent.change_tags(changes)
        _wait_idle(options, None, options.timeout)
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


def state_tag(service: str | None) -> str:
    return f"state.{service}" if service else "state"


def _wait_s(options: argparse.Namespace, default: float) -> float:
    """Return the time of `--wait SECONDS`, or else of `--timeout`."""
    if options.wait not in (None, math.inf):
        return float(options.wait)
    if options.timeout is not None:
        return float(options.timeout)
    return default if options.wait is None else WAIT_S


@cache
def _warn_of_older(balancer: str) -> None:
    """Warn once for each balancer."""
    sys.stderr.write(f"warning: {balancer} {OLDER}\n")


def _wait_idle(options: argparse.Namespace, service: str | None, within_s: float) -> None:
    problems = _ask_until(lambda verdicts, _: not_idle(verdicts, options.skip_balancer), service, within_s)
    require_none(problems, "this node is drained, but not idle: keep the web server running")


def wait_back(
    options: argparse.Namespace, service: str | None, within_s: float, since: float, *, drained: bool = False
) -> list[str]:
    def judge(verdicts: Mapping[str, Verdict], asked_at: float) -> list[str]:
        return not_back(verdicts, options.skip_balancer, asked_at - since, drained=drained)

    return _ask_until(judge, service, within_s, adds_slow_start=not drained)


def _ask_until(
    judge: Callable[[Mapping[str, Verdict], float], list[str]],
    service: str | None,
    within_s: float,
    *,
    adds_slow_start: bool = False,
) -> list[str]:
    """Ask the balancers until `judge` finds no problem, and show each new one; return those left at the deadline."""
    agent, give_up_at, slow_start_s = machine.local_agent(), time.monotonic() + within_s, 0.0
    shown: list[str] = []
    while True:
        asked_at = time.monotonic()
        try:
            verdicts = agent.verdicts(service)
        except AgentError as error:  # it may be restarting
            verdicts, problems = {}, [str(error)]
        else:
            problems = judge(verdicts, asked_at)
        for name in (name for name, verdict in verdicts.items() if verdict.is_older):
            _warn_of_older(name)
        if adds_slow_start:
            slow_start_s = max([slow_start_s, *(one.slow_start_s for one in verdicts.values() if one.accepts)])
        if not problems or time.monotonic() >= give_up_at + slow_start_s:
            return problems
        sys.stderr.writelines(f"waiting: {line}\n" for line in problems if line not in shown)
        shown = problems
        time.sleep(POLL_S)


def require_none(problems: Sequence[str], consequence: str) -> None:
    if problems:
        raise NotDoneError("\n".join([*problems, consequence]))
