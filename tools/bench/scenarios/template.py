"""template: the template is edited nine times under 1,500 requests a second, and each edit needs a reload.

There is an edit every 0.8 s. `edit_p50_s` is the time from the edit until a new worker serves.
"""

import time
from contextlib import suppress
from typing import TYPE_CHECKING

from tools.bench.children import Traffic, wait_for_answers
from tools.bench.figures import Figures, of_requests, send_lag, spread
from tools.bench.scenarios.scenario import Bench, Results, Scenario, cluster_of, for_each, log_failures, placed
from tools.bench.waiting import until, wait_until

if TYPE_CHECKING:
    from tools.bench.contenders.contender import Contender

RATE = 1_500.0
_EVERY_S = 0.8
_SERVERS = 4
_WITHIN_S = 30.0
_AFTER_S = 1.0


def _pid(contender: Contender) -> int:
    """Return the pid of the current worker, or 0 if the proxy does not answer because of its reload."""
    with suppress(OSError):
        return contender.proxy_pid()
    return 0


def _edit(contender: Contender, number: int) -> float:
    """Edit the template, and return the time until the new worker serves."""
    before = contender.proxy_pid()
    begin = time.monotonic()
    contender.edit(number)
    until(lambda: _pid(contender) not in {0, before}, f"a new worker after edit {number}", _WITHIN_S)
    return time.monotonic() - begin


def run(bench: Bench, contender_type: type[Contender]) -> Results:
    """Edit the template repeatedly."""
    edits = bench.of(9, 3)
    took: list[float] = []
    with cluster_of(bench, _SERVERS) as (cluster, nodes), placed(bench, contender_type, cluster, nodes) as contender:
        reloads = contender.reloads()
        with Traffic(contender.target, RATE) as traffic:
            wait_for_answers(traffic, _WITHIN_S)
            begin = time.monotonic()
            for number in range(edits):
                wait_until(begin + number * _EVERY_S)
                if not contender.never_changes:
                    took.append(_edit(contender, number))
            time.sleep(_AFTER_S)
        reloads = contender.reloads() - reloads
    log_failures(bench, traffic.samples)
    figures: Figures = {
        **of_requests(traffic.samples),
        "reloads": reloads,
        **spread(took, 0.5, 0.95, prefix="edit_"),
        **send_lag(traffic.samples),
    }
    return {"template": figures}


SCENARIO = Scenario(
    words=("template",),
    results=("template",),
    runs=for_each(run),
    without={
        "rosterd_reload": "an edit of the template is a reload for rosterd in any case",
        "envoy": "it never reloads: its listeners and routes come over the wire as its servers do",
    },
)
