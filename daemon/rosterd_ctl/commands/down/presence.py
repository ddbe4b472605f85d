"""What a balancer has of a project. Pure."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rosterd_ctl.project.model import Document
from rosterd_ctl.remote.balancer_views import View
from rosterd_node.hosts.listing import COMPOSE, HOST

if TYPE_CHECKING:
    from rosterd.api import schema


@dataclass(frozen=True, slots=True)
class Presence:
    """A project of the same name on other `hosts` has its own history, and is left alone."""

    project: str
    hosts: Collection[str]

    def sites_in(self, claims: Document) -> Iterator[str]:
        """Yield the sites that nothing else declares. Only the stored claims know whose a site without members was."""
        for section in ("services", "protected_services", "parts"):
            for name, claim in claims.get(section, {}).items():
                if claim.get("places") and all(map(self._has_place, claim["places"])):
                    yield name

    def configured_sites_in(self, view: View) -> Iterator[str]:
        """Yield the services of the settings that only this project serves."""
        own = {member["name"] for member in view.members if self._has_member(member)}
        for service in view.status["services"]:
            servers = {server["name"] for server in service["servers"]}
            if service["source"] == "settings" and servers and servers <= own:
                yield service["name"]

    def nodes_in(self, view: View) -> list[str]:
        """Return the containers that can be drained."""
        alive = (member for member in view.members if member["status"] == "alive" and self._has_member(member))
        return [member["node"] for member in alive if any(view.rows_of(member))]

    def is_busy_in(self, view: View) -> bool:
        """Return whether a container has a request, or can still get one."""
        own = list(filter(self._has_member, view.members))
        rows = (row for member in own for _, row in view.rows_of(member))
        if any(row["sessions"] or (row["up"] and row["state"] != "maint") for row in rows):
            return True
        names = {member["name"] for member in own}
        for worker in view.status["haproxy"]["old_workers"] or ():
            listed = [session["server"] for session in worker["oldest_sessions"]]
            if names.intersection(listed) or (worker["sessions"] or 0) > len(listed):
                return True
        return False

    def remains_in(self, view: View, sites: Collection[str]) -> Iterator[str]:
        for service in view.status["services"]:
            if service["name"] in sites:
                yield f"the site {service['name']}"
        for member in filter(self._has_member, view.members):
            if any(view.rows_of(member)):
                yield f"the server {member['node']}"

    def _has_member(self, member: schema.Member) -> bool:
        return self._has_place(f"{member['tags'].get(HOST)}/{member['tags'].get(COMPOSE)}")

    def _has_place(self, place: str) -> bool:
        return any(place.startswith(f"{host}/{self.project}/") for host in self.hosts)
