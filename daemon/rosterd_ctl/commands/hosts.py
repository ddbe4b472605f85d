"""The second step of a session: connects to the named hosts, and finds the project's other hosts from their records."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass

from rosterd_ctl import log
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.jobs import in_background, in_parallel
from rosterd_ctl.project.checkout import Targets
from rosterd_ctl.remote.balancer import serving
from rosterd_ctl.remote.engine import Engine
from rosterd_ctl.remote.hosts import Host, are_in_one_cluster, find_balancer
from rosterd_ctl.remote.serving import Serving
from rosterd_ctl.state.survey import Survey, survey


@dataclass(frozen=True, slots=True)
class Connections:
    """How a session reaches the hosts, and the engine of this machine."""

    to_hosts: Callable[[Sequence[str]], list[Host]]
    """Connects to the members at these URLs. Raises Refused."""
    to_local_engine: Callable[[], Engine]
    log_in: Callable[[Sequence[str]], None] = lambda _urls: None
    """Does the part of `to_hosts` that may prompt the user. After it, several threads may call that at once."""


class ProjectHosts:
    """The hosts that one run has found, and what it has last seen on them. `skipped` are balancers not to ask."""

    seen: Survey

    def __init__(self, targets: Targets, connections: Connections, skipped: Collection[str] = ()) -> None:
        self._targets = targets
        self._connections = connections
        self._skipped = skipped
        self._served: Serving | None = None
        self.reached: list[Host] = []
        """Hosts that are found later are added to this very list."""
        self.unreached: dict[str, str] = {}
        """The cause, by URL."""
        self.with_only_retired: list[Host] = []
        """Hosts that have returned, and take no part since all their containers are retired."""

    @property
    def names(self) -> set[str]:
        """The names of all hosts that the project has used, also of those that do not respond."""
        return {*self.seen.ledger.urls, *self._reached_names}

    @property
    def _reached_names(self) -> set[str]:
        return {host.name for host in self.reached}

    # --- the named hosts -------------------------------------------------------------------------------------------

    def connect_all(self, urls: Sequence[str]) -> None:
        """Connect to each of these hosts. Raises Refused."""
        self.reached += self._connections.to_hosts(urls)

    def connect_any(self, urls: Sequence[str]) -> None:
        """Connect to those of these hosts that respond, and note why the others do not."""
        for url, result in self._try_each(urls).items():
            if isinstance(result, Refused):
                self.unreached[url] = str(result)
            elif result.name not in self._reached_names:
                self.reached.append(result)

    def _try_each(self, urls: Sequence[str]) -> dict[str, Host | Refused]:
        """Connect to all these hosts at once, and return each one or its refusal, by URL."""

        def attempt(url: str) -> Host | Refused:
            try:
                (host,) = self._connections.to_hosts([url])
            except Refused as error:
                log.ignored_error("the command may do without this host", error)
                return error
            return host

        urls = list(dict.fromkeys(urls))
        self._connections.log_in(urls)
        return dict(zip(urls, in_parallel(attempt, urls), strict=True))

    # --- what they have --------------------------------------------------------------------------------------------

    def read(self) -> None:
        """Survey the hosts again. What the balancers have said before no longer counts."""
        self.seen = survey(self.reached, self._targets.project)
        self._served = None

    def read_with_balancers(self) -> None:
        """Survey the hosts, and ask the balancers at the same time."""
        with in_background(self._ask_balancers) as asking:
            self.read()
        self._served = asking.result()

    def served(self) -> Serving:
        """Return what the balancers serve of the project. They are asked once after each survey."""
        if self._served is None:
            self._served = self._ask_balancers()
        return self._served

    def _ask_balancers(self) -> Serving:
        return serving(self.reached, self._targets.project, self._skipped)

    # --- further hosts ---------------------------------------------------------------------------------------------

    def add_placed(self) -> dict[str, str]:
        """Add the hosts of the last release. Return the URLs of those that do not respond, by their names."""
        untried = self._untried(self.seen.history.layout.urls)
        self._add(self._reach(untried))
        return self._not_reached(untried)

    def add_returned(self) -> None:
        """Add the hosts that were lost and are back, unless all that they have is retired."""
        returned = self.find_returned()
        in_service = {replica.host for replica in self.seen.ledger.replicas}
        self.with_only_retired = [host for host in returned if host.name not in in_service]
        self._add([host for host in returned if host.name in in_service])

    def find_returned(self) -> list[Host]:
        """Connect to the further hosts that had containers. Only live ones are tried, since a dead one takes long."""
        ledger = self.seen.ledger
        names = {replica.host for replica in (*ledger.replicas, *ledger.retired)} - self._reached_names
        if names:
            names &= serving(self.reached, self._targets.project).alive_hosts
        return self._reach({name: ledger.urls[name] for name in sorted(names)})

    def add_balancer(self) -> None:
        """If no host so far has a balancer, add all that the project has used."""
        if not any(host.settings for host in self.reached):
            self.add_recorded(self.seen.ledger.urls)

    def add_every_trace(self) -> None:
        """Add every host that may have anything of the project. Raises Refused unless a balancer responds."""
        while self.add_recorded(self._names_in_use()):
            pass  # a further host may have a newer history
        self.add_balancer()
        find_balancer(self.reached)
        self.add_recorded(self.served().alive_hosts)
        if not self.served().balancers:
            raise Refused(f"no balancer responds ({min(self.served().silent.values())}): see {rosterctl('status')}")
        for name in self._untried(self.seen.ledger.urls):
            print_message(f"warning: {name} has left the project and does not respond: what it still has stays there")

    def _names_in_use(self) -> set[str]:
        return {*self.seen.history.layout.urls, *(replica.host for replica in self.seen.ledger.replicas)}

    def add_recorded(self, names: Collection[str]) -> bool:
        """Add those of these hosts that the project has used. Return whether any was added."""
        urls = {name: url for name, url in self.seen.ledger.urls.items() if name in names}
        found = self._reach(self._untried(urls))
        self._add(found)
        return bool(found)

    def _add(self, hosts: Sequence[Host]) -> None:
        if hosts:
            self.reached += hosts
            self.read()

    def _not_reached(self, urls: Mapping[str, str]) -> dict[str, str]:
        return {name: url for name, url in urls.items() if name not in self._reached_names}

    def _untried(self, urls: Mapping[str, str]) -> dict[str, str]:
        return {name: url for name, url in self._not_reached(urls).items() if url not in self.unreached}

    def _reach(self, urls: Mapping[str, str]) -> list[Host]:
        """Connect to hosts by their recorded names and URLs, and note those that are not to be had.

        The records on a copy of a disk lead to the original's cluster, which a command for the copy must not touch.
        """
        found = []
        results = self._try_each(list(urls.values()))
        for name, url in urls.items():
            host = results[url]
            where = url or "this machine"
            if isinstance(host, Refused) or host.name != name:  # the URL may have passed to another host
                self.unreached[url] = f"{name} does not respond at {where} (--on gives another URL)"
            elif not are_in_one_cluster(host, self.reached[0]):
                self.unreached[url] = f"{name} at {where} is in another cluster than {self.reached[0].name}"
                print_message(f"warning: {self.unreached[url]}, so it is left alone, and counts as not responding")
            else:
                found.append(host)
        return found
