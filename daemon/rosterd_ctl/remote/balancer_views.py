"""From the balancers' status and members to what they serve of a project. Pure."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from rosterd_ctl.hints import rosterctl
from rosterd_ctl.remote.balancer_advice import with_user_options
from rosterd_ctl.remote.serving import Server, Serving, Stranger
from rosterd_node.hosts.listing import COMPOSE, HOST, LIST_PORT, RETIRED
from rosterd_node.shared.setting_tags import SETTING_TAGS
from rosterd_node.shared.sites import declares, split_tag
from rosterd_node.shared.tags import BALANCER, CONTAINER, is_unhealthy

if TYPE_CHECKING:
    from rosterd.api import schema

PASSED_CHECKS: Final = ("L4OK", "L6OK", "L7OK", "PROCOK")


@dataclass(frozen=True, slots=True)
class View:
    """What `rosterd status` and `rosterd members` print on one balancer."""

    status: schema.Status
    members: Sequence[schema.Member]

    @property
    def alive_hosts(self) -> set[str]:
        alive = (member["tags"] for member in self.members if member["status"] == "alive")
        return {tags[HOST] for tags in alive if HOST in tags and LIST_PORT in tags}

    @property
    def failed_balancers(self) -> set[str]:
        """The names of their hosts. After a reboot, the earlier run is a failed member beside the new one."""
        balancers = [member for member in self.members if member["role"] == BALANCER]
        failed = {member["node"] for member in balancers if member["status"] == "failed"}
        return failed - {member["node"] for member in balancers if member["status"] == "alive"}

    def rows_of(self, member: schema.Member) -> Iterator[tuple[schema.Service, schema.Server]]:
        """Yield each service in which a member has a server, with that server."""
        for service in self.status["services"]:
            for row in service["servers"]:
                if row["name"] == member["name"]:
                    yield service, row


def parse_serving(
    views: Mapping[str, View], silent: Mapping[str, str], project: str, skipped: Collection[str]
) -> Serving:
    """`views` and `silent` are by the name of the balancer's host. `skipped` may also have Serf names."""
    left_out = set(skipped)
    for view in views.values():
        balancers = (member for member in view.members if member["role"] == BALANCER)
        left_out.update(member["node"] for member in balancers if member["name"] in skipped)

    answering = frozenset(views.keys() - left_out)
    servers: dict[str, Server] = {}
    alive_hosts: set[str] = set()
    ignored_labels: set[str] = set()
    for balancer in sorted(answering):
        view = views[balancer]
        alive_hosts |= view.alive_hosts
        for member in _containers(view, project):
            server = _server(balancer, view, member)
            servers[server.id] = _united(servers.get(server.id, server), server)
            ignored_labels.update(_ignored_labels(balancer, view, member))
    reasons = {balancer: silent[balancer] for balancer in sorted(silent.keys() - left_out)}
    strangers = tuple(stranger for balancer in sorted(answering) for stranger in _strangers(views[balancer], project))
    ignored = tuple(sorted(ignored_labels))
    return Serving(tuple(servers.values()), answering, reasons, frozenset(alive_hosts), ignored, strangers)


def hold_problem(views: Mapping[str, View], deploy: str) -> str:
    """Return why a request may have reached the new version of a deploy; empty if none has."""
    for name, view in views.items():
        if {row.get("unvisited") for row in view.status["deploys"] if row["name"] == deploy} != {True}:
            return f"the balancer on {name} may have sent it requests"
        for member in view.members:
            if member["role"] == BALANCER and member["status"] != "left" and member["node"] not in views:
                return f"the balancer on {member['node']} cannot be asked: name its host in x-rosterd.balancers"
    return ""


def _containers(view: View, project: str) -> list[schema.Member]:
    """Return one member for each container, although each of its runs is a member."""
    alive_hosts = view.alive_hosts
    found: dict[str, schema.Member] = {}
    for member in view.members:
        tags = member["tags"]
        if not tags.get(COMPOSE, "").startswith(f"{project}/") or not {CONTAINER, HOST} <= tags.keys():
            continue
        if member["status"] != "left":
            found[tags[CONTAINER]] = member
        elif RETIRED in tags or tags[HOST] not in alive_hosts:  # a shutdown stops containers, and the boot starts them
            found.setdefault(tags[CONTAINER], member)
    return list(found.values())


def _strangers(view: View, project: str) -> Iterator[Stranger]:
    for member in view.members:
        tags = member["tags"]
        owner = tags.get(COMPOSE, "").partition("/")[0]
        if owner not in ("", project) and member["status"] != "left" and RETIRED not in tags:
            yield Stranger(owner, tags.get(HOST, ""), {**tags, "role": member["role"] or ""})


def _ignored_labels(balancer: str, view: View, member: schema.Member) -> Iterator[str]:
    service = member["tags"][COMPOSE].partition("/")[2]
    for unused in view.status.get("unused_tags", ()):
        is_known = split_tag(unused["tag"])[1] in SETTING_TAGS
        if is_known and member["name"] in unused["members"] and declares(member["tags"]):
            yield (
                f"{service}: the balancer on {balancer} ignores the label rosterd.{unused['tag']}: "
                f"if it is older than rosterctl, run {rosterctl('setup')}"
            )


def _server(balancer: str, view: View, member: schema.Member) -> Server:
    tags = member["tags"]
    rows = list(view.rows_of(member))
    state_tags = ["state", f"state.{member['role']}", *(f"state.{service['name']}" for service, _ in rows)]
    has_state = any(tags.get(tag, "ready") != "ready" for tag in state_tags)
    is_drained = (has_state and member["status"] != "left") or any(row["manual_state"] for _, row in rows)
    problem = with_user_options(next(_problems(view.status, member, rows), ""))
    is_barred = any(barred["server"] == member["name"] for barred in view.status["barred"])
    is_ignored = member["status"] == "alive" and not rows and not is_barred
    return Server(
        id=tags[CONTAINER],
        host=tags[HOST],
        service=tags[COMPOSE].partition("/")[2],
        served_by=frozenset() if problem else frozenset({balancer}),
        ignored_by=frozenset({balancer}) if is_ignored else frozenset(),
        is_closed=is_drained or any(service["maintenance"] for service, _ in rows),
        is_drained=is_drained,
        problem=problem,
        is_retired=RETIRED in tags,
        urls=tuple(url for service, _ in rows if service["routing"] for url in service["routing"].get("urls", ())),
    )


def _problems(
    status: schema.Status, member: schema.Member, rows: Sequence[tuple[schema.Service, schema.Server]]
) -> Iterator[str]:
    """Yield why a container is not served in all of its sites, the cause before its effects."""
    name = member["name"]
    tags = member["tags"]
    if RETIRED in tags:
        yield "it is retired, since it was replaced, undone or taken down"
    if not rows and member["status"] != "alive":
        yield f"its host {tags[HOST]} does not respond"
    is_routed_by_settings = {service["source"] for service, _ in rows} == {"settings"}
    if not is_routed_by_settings:
        served = {service["name"] for service, _ in rows}  # a site may lose some names, and serve the others
        errors = (error for error in status["declaration_errors"] if error["service"] not in served)
        yield from (error["reason"] for error in errors if name in error["members"])
    yield from (barred["reason"] for barred in status["barred"] if barred["server"] == name)
    if not rows:
        yield f"no service has it as a server: see {rosterctl('explain', member['node'])}"
    for service, row in rows:
        yield from _problems_in(service, row, tags)


def _problems_in(service: schema.Service, row: schema.Server, tags: Mapping[str, str]) -> Iterator[str]:
    """A weight of 0 is no problem in itself: the settings may keep a healthy server on standby."""
    if service["maintenance"]:
        yield f"{service['name']} is in maintenance"
    if service["missing_auth_server"]:
        yield f"{service['name']} is closed, since its auth server {service['missing_auth_server']} is missing"
    state = row["out_by_agent"] or row["out_by_tracked"] or row["state"]
    if state != "ready":
        yield "Docker calls it unhealthy" if is_unhealthy(tags) else f"its state in {service['name']} is {state}"
    if row["weight_reason"] == "deploy":
        yield "a deploy gives the requests to the other version"
    if not row["up"]:
        yield row["down_reason"] or "it has not passed a health check yet"
    if service["checks_ignored"] and (row["check"] or "").removeprefix("* ") not in PASSED_CHECKS:
        yield f"it fails its health check, which {service['name']} ignores in panic mode"
    if row["weight_reason"] == "ejected":
        yield "it is ejected for its errors"


def _united(first: Server, second: Server) -> Server:
    return replace(
        first,
        served_by=first.served_by | second.served_by,
        ignored_by=first.ignored_by | second.ignored_by,
        is_closed=first.is_closed or second.is_closed,
        is_drained=first.is_drained or second.is_drained,
        problem=first.problem or second.problem,
        is_retired=first.is_retired or second.is_retired,
        urls=first.urls or second.urls,
    )
