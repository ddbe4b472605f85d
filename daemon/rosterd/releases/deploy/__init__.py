"""The state machine of a site's deploy: `advance` makes one decision from what the engines and balancers report. Pure.

    LOCK -> START -> [TRY_OLD -> PAUSE ->] AWAIT -> TRY -> ARM -> [WARM ->] SWITCH -> WATCH -> [PASSED ->] RETIRE -> END
                                  any failure up to here -> UNDO -> DROP -> [RESUME -> RETRY_OLD ->] END

A site that awaits approval stays at PASSED until its whole project has passed. If a site may run only once, the
balancers hold its requests from PAUSE on, and RESUME awaits the old version's return. That version is rehearsed
before its stop, as the measure for the new one, and for itself on the data that the new one leaves. Before the
pause, the writes that are running get the site's grace period to end.

A deploy in place judges a site whose workers are replaced. It takes the steps of a site that is stopped first, with
the same rehearsal and verdict, but holds no request. Its commands START and RESTORE are about those workers.

If LOCK finds a deploy whose client has died, it enters that one at WATCH or UNDO, and begins its own after END.

The state is a value that the client keeps, so the process that calls `advance` may die at any time. Each step is
level-triggered: it tells the balancers the whole `Switch` again, and waits for what they report.

Only RETIRE and DROP remove running containers, and only after every balancer has reported that others serve.

`state` has the values, and `transitions` the table of steps. The steps are in `preparing`, `trial`, `undoing`,
`in_place` and `ending`, which share `health`, `paths`, `limits` and `phrases`.
"""

from rosterd.releases.deploy.paths import paths_to_try
from rosterd.releases.deploy.state import (
    DONE,
    FAILED,
    LOOK,
    REFUSED,
    Decision,
    Deploy,
    DeployStep,
    Ending,
    Facts,
    Options,
    Summary,
    Terms,
    begin,
)
from rosterd.releases.deploy.transitions import advance

__all__ = [
    "DONE",
    "FAILED",
    "LOOK",
    "REFUSED",
    "Decision",
    "Deploy",
    "DeployStep",
    "Ending",
    "Facts",
    "Options",
    "Summary",
    "Terms",
    "advance",
    "begin",
    "paths_to_try",
]
