"""Finds all hosts of a project from any one of them, since its Compose file may be gone."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from rosterd_ctl.console import print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.remote.balancer import serving
from rosterd_ctl.remote.hosts import Host, find_balancer
from rosterd_ctl.state.survey import Reach, former_host, survey


class ProjectHosts:
    """Raises Refused unless a host and a balancer respond."""

    def __init__(self, project: str, urls: Sequence[str], reach: Reach) -> None:
        self._project, self._reach = project, reach
        self.hosts: list[Host] = []
        self.unreached: dict[str, str] = {}
        """The cause, by URL."""
        self._connect(urls)
        self.seen = survey(self.hosts, project)
        while self._add({*self.seen.history.layout.urls, *(replica.host for replica in self.seen.ledger.replicas)}):
            pass  # a further host may have a newer history
        if not any(host.settings for host in self.hosts):
            self._add(self.seen.ledger.urls)
        find_balancer(self.hosts)
        self.served = serving(self.hosts, project)
        if self._add(self.served.alive_hosts):
            self.served = serving(self.hosts, project)
        if not self.served.balancers:
            raise Refused(f"no balancer responds ({min(self.served.silent.values())}): see {rosterctl('status')}")
        for name in self._untried():
            print_message(f"warning: {name} has left the project and does not respond: what it still has stays there")

    @property
    def names(self) -> set[str]:
        """Also of the hosts that do not respond."""
        return {*self.seen.ledger.urls, *(host.name for host in self.hosts)}

    def gaps(self) -> list[str]:
        """Return why the project cannot be seen whole."""
        gaps = list(self.unreached.values())
        gaps += (f"the balancer on {name} does not respond ({cause})" for name, cause in self.served.silent.items())
        strangers = {server.host for server in self.served.servers if not server.is_retired} - self.names
        gaps += (f"{self._project} runs on {name} too: name that host with --on" for name in sorted(strangers))
        return gaps

    def _connect(self, urls: Sequence[str]) -> None:
        for url in urls:
            try:
                (host,) = self._reach([url])
            except Refused as error:
                self.unreached[url] = str(error).partition("\n")[0]
            else:
                if all(host.name != known.name for known in self.hosts):
                    self.hosts.append(host)
        if not self.hosts:
            raise Refused(f"{self.unreached[urls[0]]}\nName a host of the project that responds, with --on")

    def _untried(self) -> dict[str, str]:
        reached = {host.name for host in self.hosts}
        recorded = self.seen.ledger.urls.items()
        return {name: url for name, url in recorded if name not in reached and url not in self.unreached}

    def _add(self, names: Collection[str]) -> bool:
        """Connect to those of these hosts that the project has used. Return whether any was added."""
        added = []
        for name, url in self._untried().items():
            if name not in names:
                continue
            if found := former_host(name, url, self._reach):
                added += found
            else:
                self.unreached[url] = f"{name} does not respond at {url or 'this machine'} (--on gives another URL)"
        if added:
            self.hosts += added
            self.seen = survey(self.hosts, self._project)
        return bool(added)
