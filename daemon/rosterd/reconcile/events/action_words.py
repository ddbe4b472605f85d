"""What an action on HAProxy does to a server, in a few words: the log has them before the commands themselves."""

from __future__ import annotations

from rosterd.model import (
    Action,
    AddBackend,
    AddServer,
    AdminState,
    CutSessions,
    EnableAgent,
    EnableChecks,
    HostChange,
    IgnoreChecks,
    RemoveBackend,
    RemoveServer,
    SetEndpoint,
    SetState,
    SetWeight,
)
from rosterd.model.plan import CHECK_HOST


def in_words(action: Action) -> str:
    """Return the server and what becomes of it, such as `nodes/web-1 weight 100`."""
    if isinstance(action, HostChange) and action.name.endswith(CHECK_HOST):
        host = "the default host" if action.command == "del" else f"host {action.service}"
        return f"health checks of {action.name.removesuffix(CHECK_HOST)} use {host}"
    if isinstance(action, HostChange):
        return f"host {action.host} {'removed' if action.command == 'del' else f'leads to {action.service}'}"
    if isinstance(action, AddBackend | RemoveBackend):
        return f"service {action.service} {'added' if isinstance(action, AddBackend) else 'removed'}"
    return f"{action.service}/{action.name} {_effect(action)}"


def _effect(action: Action) -> str:
    match action:
        case AddServer():
            effect = f"added at {action.server.address} port {action.server.port}"
        case RemoveServer():
            effect = "removed"
        case SetWeight():
            effect = f"weight {action.weight}"
        case SetEndpoint():
            effect = f"moved to {action.address} port {action.port}"
        case SetState():
            effect = "back in service" if action.state is AdminState.READY else f"in {action.state.value}"
        case CutSessions():
            effect = f"{action.sessions} sessions cut"
        case EnableChecks() | IgnoreChecks():
            effect = "checked" if isinstance(action, EnableChecks) else "serves whatever its check says"
        case _:
            effect = "agent check on" if isinstance(action, EnableAgent) else "agent check off"
    return effect
