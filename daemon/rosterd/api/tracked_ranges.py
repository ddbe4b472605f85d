"""What to say if a server cannot `track` its machine in another service, because of a range of ports. Pure."""

from dataclasses import replace

from rosterd.api.server_names import joint_name
from rosterd.model import member_of
from rosterd.policy import Decision
from rosterd.policy.exclusions import TRACKS_ABSENT, Exclusion
from rosterd.report import Report


def with_range_as_cause(report: Report, decision: Decision, exclusion: Exclusion) -> Exclusion:
    """Return the exclusion, in other words if the machine does serve in the tracked service, under other names."""
    if exclusion.kind is not TRACKS_ABSENT or report.view is None:
        return exclusion
    tracked = report.view.tracked_services.get(exclusion.service)
    machine = member_of(exclusion.name)
    names = [name for each in decision.backends if each.service == tracked for name in each.names_of(machine)]
    if not names:
        return exclusion
    reason = f"a range of ports changes the name that it tracks: in {tracked}, this machine is {joint_name(names)}"
    remedy = f"replace `track` with `check` in the loop of {exclusion.service}, or give both services the same range"
    return replace(exclusion, reason=reason, kind=replace(exclusion.kind, remedy=remedy))
