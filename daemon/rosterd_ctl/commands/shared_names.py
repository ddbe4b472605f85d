"""The warning of the commands without a plan, for a name that leads to two projects."""

from rosterd_ctl.checks.shared_names import present_warnings
from rosterd_ctl.commands.session import Session
from rosterd_ctl.project.model import Project
from rosterd_ctl.state.neighbours import read_neighbours


def shared_name_warnings(session: Session) -> list[str]:
    """Return the used names that the project's containers share with another project, as of the last survey."""
    seen = session.seen
    neighbours = read_neighbours(session.hosts, seen, Project(session.project, {}))
    return present_warnings(seen.states, seen.history, neighbours)
