"""Remedies that depend on how a member got its tags: from a container's labels, or on its own machine. Pure."""

from __future__ import annotations

from rosterd.model import Member, Quarantined
from rosterd_node.tags import PORT_SOURCE, REGISTRAR, is_unhealthy

UNHEALTHY = "Docker calls its container unhealthy"
UNHEALTHY_REMEDY = "`docker inspect` has the output of its HEALTHCHECK; it returns once that passes"


def when_refused(member: Member | Quarantined | None, service: str, port: int) -> str:
    """Return the remedy for a server that accepts no connection at this port; empty if its tags are not known."""
    if not isinstance(member, Member):
        return ""
    is_plain = f"port.{service}" not in member.tags and member.port in {None, port}  # else it is another service's
    tag = "port" if is_plain else f"port.{service}"
    source = f"the label rosterd.{tag}" if REGISTRAR in member.tags else f"the tag {tag}"
    if member.tags_for(service).port != port:
        default = f" ({port} is the default, from services.port)"
    else:
        default = (
            f" ({port} is the default, which its image exposes)" if is_plain and PORT_SOURCE in member.tags else ""
        )
    return f"have the application listen on 0.0.0.0, not on 127.0.0.1, and set {source} to its port{default}"


def is_out_for_health(member: Member | Quarantined | None, service: str) -> bool:
    """Return whether a HEALTHCHECK alone has drained a member, so that `rosterd ready` would not help."""
    if not isinstance(member, Member) or not is_unhealthy(member.tags):
        return False
    return all(member.tags.get(tag, "ready").lower() == "ready" for tag in ("state", f"state.{service}"))
