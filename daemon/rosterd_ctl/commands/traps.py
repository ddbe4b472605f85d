"""Checks a plan for the traps of Docker in which a release would pass, and still do harm."""

from __future__ import annotations

from rosterd_ctl.commands.covered_files import refuse_covered_files
from rosterd_ctl.commands.hidden_files import hidden_file_warnings
from rosterd_ctl.commands.lost_files import lost_file_warnings
from rosterd_ctl.commands.session import Session
from rosterd_ctl.planning.open_ports import open_port_warnings
from rosterd_ctl.planning.plan import Plan, Request
from rosterd_ctl.transfer.host_paths import closed_path_warnings


def check_traps(session: Session, request: Request, plan: Plan) -> list[str]:
    """Return the warnings about ports and storage. Raises Refused, but not for a rollback or a restart."""
    if not request.is_rollback and not request.is_restart:
        refuse_covered_files(session, plan, request)
    return [
        *open_port_warnings(plan.definitions.project, plan.result),
        *lost_file_warnings(session, plan),
        *hidden_file_warnings(session, plan),
        *closed_path_warnings(plan.definitions, plan.created, session.hosts, session.artifacts.user_of),
    ]
