"""Runs a step of the demo."""

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING, TypeAlias

from demo.disk import explained
from demo.local.cluster import ClusterError
from demo.traffic.haproxy_view import HAProxyUnreadableError
from demo.waiting import WaitedInVainError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from demo.tour.context import Context

Action: TypeAlias = "Callable[[Context], Awaitable[float]]"


class StepFailedError(Exception):
    """The check of a step has failed. The text has what it found."""


@dataclass(frozen=True, slots=True)
class Step:
    """One change of the cluster, with its check.

    The table and the report show `name`; `detail` describes the step, and `effect` what the seconds measure. The load
    continues for `settle_s` before the next step. More than `most_reloads` reloads of HAProxy are a problem: only
    a change that a running HAProxy cannot take needs one.
    """

    name: str
    detail: str
    effect: str
    action: Action
    settle_s: float
    most_reloads: int = 0


async def run_step(step: Step, context: Context) -> tuple[float | None, str]:
    """Run a step, and return the seconds until traffic followed, and the problem; empty if there was none."""
    try:
        seconds = await step.action(context)
    except (WaitedInVainError, StepFailedError, ClusterError, HAProxyUnreadableError) as problem:
        return None, str(problem)
    except OSError as error:
        return None, explained(error, context.site.template.parent) or str(error)
    await asyncio.sleep(step.settle_s)
    return seconds, ""
