"""`rosterctl maint --service` and `ready --service`, which also take a site's name in the Compose file.

The balancer's own names come first, since that is what --service has always meant.
"""

import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import click

from rosterd_ctl.commands.passthrough import calls
from rosterd_ctl.commands.session import Session
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.project.kinds import has_route
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.balancer import read_view
from rosterd_ctl.remote.balancer_views import View
from rosterd_node.hosts.listing import COMPOSE
from rosterd_node.registrar.labels import PREFIX

COMMANDS: Final = ("maint", "ready")
_NODE_ERROR: Final = 10
"""An exit code of `rosterd`. One of its causes is that no balancer has the service."""


@dataclass(frozen=True, slots=True)
class Call:
    """A command line with --service, and its other arguments."""

    command: str
    service: str
    others: Sequence[str]

    def arguments_for(self, site: str) -> list[str]:
        return [self.command, f"--service={site}", *self.others]


def parse_call(command: str, arguments: Sequence[str]) -> Call | None:
    """Return the call, or None unless it is about a whole service."""
    if command not in COMMANDS:
        return None
    service = None
    others = []
    words = list(arguments)
    while words:
        word = words.pop(0)
        if word == "--service" and words:
            service = words.pop(0)
        elif word.startswith("--service="):
            service = word.partition("=")[2]
        elif word == "--reason" and words:  # its text may look like an option
            others += [word, words.pop(0)]
        else:
            others.append(word)
    return None if service is None else Call(command, service, others)


def switch(session: Session, call: Call) -> int:
    """Begin or end a site's maintenance, and return the exit code."""
    balancer = session.balancer
    chosen = session.chosen
    done = calls.captured(balancer, call.arguments_for(call.service))
    may_be_compose_name = done.returncode == _NODE_ERROR and chosen.targets.name
    sites = _sites_meant(session, call) if may_be_compose_name else []
    if sites:
        print_message(f"note: the balancers know {call.service} of {session.project} as {', '.join(sites)}")
        return max(_print(calls.captured(balancer, call.arguments_for(site))) for site in sites)
    name = chosen.selection.name
    if name and done.returncode == 0 and not call.service.startswith(f"{name}-"):
        print_message(f"note: -p does not limit {call.command} here. It acts on the balancers' own {call.service}")
    return _print(done)


def _print(done: subprocess.CompletedProcess[str]) -> int:
    """Print a command's output, and return its exit code."""
    click.echo(done.stdout, nl=False)
    sys.stderr.write(done.stderr)
    return done.returncode


def _sites_meant(session: Session, call: Call) -> list[str]:
    """Return the balancer's names for a service of the project; none if the call's name is no such service."""
    view = read_view(session.balancer)
    if any(site["name"] == call.service for site in view.status["services"]):
        return []  # the command has failed for another reason
    sites = _sites_served_by(view, f"{session.project}/{call.service}") or _released_site(session, call.service)
    for site in sites:
        if _has_foreign_server(view, site, session.project):
            raise Refused(
                f"{call.service} of {session.project} serves {site}, together with servers that are not that "
                f"project's: to act on them all, run {rosterctl(call.command, '--service', site)}"
            )
    return sites


def _sites_served_by(view: View, compose_name: str) -> list[str]:
    sites = set[str]()
    for member in view.members:
        if member["tags"].get(COMPOSE) == compose_name:
            sites.update(site["name"] for site, _ in view.rows_of(member))
    return sorted(sites)


def _released_site(session: Session, name: str) -> list[str]:
    """Return the name that the registrar gives a site's containers. It is for a site that has none just now."""
    service = session.survey().history.services.get(name)
    if service is None or service.kind is Kind.MIGRATION or not has_route(service.labels):
        return []
    return [service.labels.get(f"{PREFIX}role", f"{session.project}-{name}")]


def _has_foreign_server(view: View, site: str, project: str) -> bool:
    """Return whether a site is shared, as with a preview that has production's `rosterd.role`."""
    for member in view.members:
        is_foreign = not member["tags"].get(COMPOSE, "").startswith(f"{project}/")
        if is_foreign and any(served["name"] == site for served, _ in view.rows_of(member)):
            return True
    return False
