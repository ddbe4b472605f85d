"""Takes a project's sites off the balancers. A command on one balancer reaches all of them, through the cluster."""

import json
from collections.abc import Collection, Sequence
from typing import Final

from rosterd_ctl.commands.down.presence import Presence
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.remote.balancer import read_view
from rosterd_ctl.remote.hosts import BALANCER, Host
from rosterd_ctl.waiting import wait_until

CLAIMS: Final = "/var/lib/rosterd/declared-services.json"
DRAIN_S: Final = 60
GONE_WITHIN_S: Final = 45.0
POLL_S: Final = 1.0


class Sites:
    """`balancers` are the hosts whose balancer responds; there is at least one."""

    def __init__(self, presence: Presence, balancers: Sequence[Host]) -> None:
        self._presence = presence
        self._balancers = balancers

    def names(self) -> list[str]:
        names: set[str] = set()
        for host in self._balancers:
            if claims := host.engine.read(BALANCER, CLAIMS):
                names.update(self._presence.sites_in(json.loads(claims)))
            elif any(site["source"] == "declared" for site in read_view(host).status["services"]):
                raise Refused(f"the balancer on {host.name} lacks {CLAIMS}: check its disk, and unset proxy.state_dir")
        return sorted(names)

    def in_maintenance(self) -> set[str]:
        """Return the names of all sites that show the maintenance page."""
        return {site["name"] for site in read_view(self._balancers[0]).status["services"] if site["maintenance"]}

    def drain(self) -> None:
        """End the sites' traffic. It uses `maint`, since `drain` leaves the last servers of a site in the traffic."""
        views = in_parallel(read_view, self._balancers)
        for name in sorted(views[0].failed_balancers):
            print_message(f"warning: the balancer on {name} is down, and may keep the sites' names for a day")
        for name in self._presence.configured_sites_in(views[0]):
            print_message(f"note: {name} stays without servers, until you remove it from [[services]] in the settings")
        if nodes := sorted({node for view in views for node in self._presence.nodes_in(view)}):
            print_message(f"draining {', '.join(nodes)}, for up to {DRAIN_S} s")
            if error := self._execute("maint", "--force", *nodes):
                print_message(f"warning: {error}")
            self._await_idle()

    def _await_idle(self) -> None:
        """Wait for the requests in progress. One that never ends must not keep a project up."""

        def is_idle() -> bool:
            return not any(map(self._presence.is_busy_in, in_parallel(read_view, self._balancers)))

        if not wait_until(is_idle, limit_s=DRAIN_S, poll_s=POLL_S):
            print_message("warning: going on, although requests may still be in progress")

    def forget(self, names: Collection[str]) -> list[str]:
        """Have the balancers forget these sites, and return what they still have in the end.

        Each balancer may learn late that the containers are gone.
        """
        remains: list[str] = []
        errors: dict[str, str] = {}

        def try_to_forget() -> bool:
            nonlocal remains
            remains, vacant = self._read_remains(names)
            if not remains:
                return True
            for name in sorted(vacant.intersection(names)):
                if errors.get(name) != "":  # the status lags behind a success
                    errors[name] = self._execute("forget", name)
            return False

        wait_until(try_to_forget, limit_s=GONE_WITHIN_S, poll_s=POLL_S)
        return [*remains, *(f"{rosterctl('forget', name)} says: {text}" for name, text in errors.items() if text)]

    def _read_remains(self, names: Collection[str]) -> tuple[list[str], set[str]]:
        """Return what the balancers still have of the project, and all sites without containers."""
        remains = list[str]()
        vacant = set[str]()
        for host, view in zip(self._balancers, in_parallel(read_view, self._balancers), strict=True):
            remains += (f"{host.name} still has {thing}" for thing in self._presence.remains_in(view, names))
            vacant.update(site["name"] for site in view.status["services"] if site["forgotten_in_s"] is not None)
        return remains, vacant

    def _execute(self, command: str, *arguments: str) -> str:
        """Run a command of rosterd on a balancer. Return its output if it has failed, and otherwise nothing."""
        words = ["rosterd", command, "--reason=rosterctl down", *arguments]
        exit_code, output, errors = self._balancers[0].engine.execute(BALANCER, words)
        if exit_code == 0:
            return ""
        return errors.strip() or output.strip() or f"exit code {exit_code}"
