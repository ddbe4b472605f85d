"""Remedies that depend on how a member got its tags: from a container's labels, or on its own machine. Pure."""

from rosterd.members.hosts import REMOVED, WHY_RETIRED
from rosterd.members.table import Table
from rosterd.model import Entry, Member, Quarantined, Status
from rosterd.model.member import MissingNode
from rosterd_node.hosts.listing import COMPOSE, HOST, PORTS, RETIRED, TARGET
from rosterd_node.shared import advice
from rosterd_node.shared.setups import Setup, in_use
from rosterd_node.shared.tags import PORT_SOURCE, REGISTRAR, is_unhealthy

UNHEALTHY = "Docker calls its container unhealthy"
UNHEALTHY_REMEDY = f"`{advice.HEALTH_LOG}` should show why its HEALTHCHECK fails; it returns once that passes"

REFUSED_IN_RANGE = "have a process listen on 0.0.0.0 at each port of its range, or correct the tags port and port_count"

_START_AGENT = "start its Serf agent and join it to the cluster"
_CHECK_AGENT = "see that its machine and its Serf agent run, and that its gossip port is reachable by TCP and UDP"


def when_unknown(table: Table) -> str:
    """Return the remedy for a name that no member has."""
    if in_use() is Setup.ROSTERCTL or any(HOST in each.tags for each in table.members()):
        return (
            f"`{advice.MEMBERS}` has the names; if a container is missing there, "
            f"its host's registrar says why in `{advice.REGISTRAR_LOG}`"
        )
    return (
        "check the name; on the node, `rosterd-node status` or `serf members` shows whether its agent runs and whom it "
        "sees; for a labelled container, `docker compose logs registrar` says why it has none"
    )


def when_missing(node: MissingNode) -> str:
    """Return the remedy for a machine that failed, and that Serf has forgotten."""
    forget = f"if it is gone for good, run `{advice.rosterd('forget', node.node)}`"
    if node.refuses:
        return f"its agent may have another gossip key: join it again; {forget}"
    return f"{_CHECK_AGENT}; {forget}"


def when_gone(entry: Entry) -> str:
    """Return the remedy for a member that is not alive."""
    member = entry.subject
    if not isinstance(member, Member) or REGISTRAR not in member.tags:
        return _START_AGENT if entry.status in (Status.LEAVING, Status.LEFT) else _CHECK_AGENT
    container, _, host = member.node.partition("@")
    if not member.is_listed:
        return f"see `docker ps --all` and `docker logs {container}`; if it runs, `docker compose logs registrar`"
    if RETIRED in member.tags:
        return WHY_RETIRED
    if entry.status is not Status.LEFT:
        return f"its host {host} does not respond: check the machine, its network, and its `{advice.AGENT_LOG}`"
    if REMOVED in member.tags:
        return f"its container on {host} was stopped or removed: start it again if you need it"
    log = advice.application_log(container, member.tags.get(COMPOSE, "").partition("/")[2])
    return (
        f"its container has ended on {host}: see `{advice.CONTAINERS}` and `{log}`; "
        f"if it runs, `{advice.REGISTRAR_LOG}`"
    )


def when_quarantined(entry: Entry) -> str:
    if entry.record is not None and REGISTRAR.encode() in entry.record.tags:
        return f"correct its label, and run `{advice.START_PROJECT}`"
    return "correct it on the node with `serf tags -set`"


def when_timed_out(member: Member | Quarantined | None) -> str:
    """Return the remedy for a server to which no connection is made in time."""
    if isinstance(member, Member) and member.is_listed:
        ports = f"the TCP ports {PORTS[0]} to {PORTS[-1]}"
        return f"see that its host {member.tags[HOST]} is up, and that no firewall keeps this balancer from {ports}"
    return "see that its machine is up, and that no firewall keeps this balancer from that port"


def check_source(member: Member | Quarantined | None) -> str:
    """Return where the health check of a declared service is set."""
    is_container = isinstance(member, Member) and REGISTRAR in member.tags
    return f"{'the label rosterd.check' if is_container else 'the tag check'}, or its [[declared]] block"


def when_refused(member: Member | Quarantined | None, service: str, port: int) -> str:
    """Return the remedy for a server that accepts no connection at this port; empty if its tags are not known."""
    if not isinstance(member, Member):
        return ""
    if member.is_listed:
        return (
            f"its host forwards to {member.tags.get(TARGET, 'the container')}: have the application listen on 0.0.0.0, "
            "not on 127.0.0.1, and set the label rosterd.port to its port; if it does, see that host's "
            f"`{advice.AGENT_LOG}`"
        )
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
