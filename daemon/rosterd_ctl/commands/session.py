"""The one way of every command: find the project and its hosts, recover, ask, lock, act and verify.

A command declares its `Needs`, and gets a session. To read, it calls `survey`. To change the project, it hands a
`Change` to `carry_out`, which alone gives out the locks.
"""

import contextlib
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Final

import click

from rosterd_ctl.apply.context import ApplyContext
from rosterd_ctl.apply.converge import POLL_S
from rosterd_ctl.apply.desired import assumed_attempt
from rosterd_ctl.apply.recovery import recover
from rosterd_ctl.apply.report import report_recovery
from rosterd_ctl.apply.result import Result
from rosterd_ctl.apply.verify import Fault, Observation
from rosterd_ctl.checks.consent import Consent
from rosterd_ctl.checks.diffs import Diffs
from rosterd_ctl.checks.kinds import Check, Command
from rosterd_ctl.commands.change import Change, Question
from rosterd_ctl.commands.hosts import Connections, ProjectHosts
from rosterd_ctl.commands.needs import Connects, Needs, Option, Recovery, Search
from rosterd_ctl.commands.project import ChosenProject
from rosterd_ctl.console import asking, confirm, has_terminal, print_message
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.jobs import in_background, in_parallel
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.engine import FAILURES, Engine, connect_local
from rosterd_ctl.remote.hosts import Host, find_balancer, host_named, members
from rosterd_ctl.remote.lock import Lock, locked
from rosterd_ctl.remote.logins import Logins
from rosterd_ctl.remote.running import Container
from rosterd_ctl.state.history import Release
from rosterd_ctl.state.ledger import Ledger
from rosterd_ctl.state.records import Records
from rosterd_ctl.state.survey import Survey, retired_on
from rosterd_ctl.transfer.artifacts import Artifacts
from rosterd_ctl.waiting import wait_until
from rosterd_node.shared.deploy_protocol import Judging

FRESH_S: Final = 10.0
"""After a longer build the hosts are read again, since a colleague may have released meanwhile."""


@dataclass(frozen=True, slots=True)
class Options:
    """The options that concern the session's own steps."""

    yes: bool = False
    is_dry_run: bool = False
    confirmed_name: str | None = None
    judging: Judging = field(default_factory=Judging)
    accepted: Collection[Check] = ()


@contextlib.contextmanager
def open_session(needs: Needs, chosen: ChosenProject, options: Options, logins: Logins) -> Iterator[Session]:
    """Yield a session with real hosts, and close its connections at the end."""
    with contextlib.ExitStack() as stack:
        connections = Connections(
            to_hosts=lambda urls: members(urls, stack, logins),
            to_local_engine=lambda: connect_local(stack, logins),
            log_in=logins.open,
        )
        yield Session(needs, chosen, options, connections)


class Session:
    """One run of one command. It connects to the hosts when they are first needed."""

    def __init__(self, needs: Needs, chosen: ChosenProject, options: Options, connections: Connections) -> None:
        self._needs = needs
        self.chosen = chosen
        self.options = options
        self._connections = connections
        self._read_ahead_at: float | None = None
        self.diffs = Diffs()
        self.began_at = time.monotonic()
        self.recovered: Release | None = None
        """The unfinished release that this session has ended."""
        if options.confirmed_name is not None:
            self._require_name(options.confirmed_name)

    # --- the project and its hosts ---------------------------------------------------------------------------------

    @property
    def project(self) -> str:
        """The project's name. Raises Refused if neither a Compose file nor -p gives one."""
        return self.chosen.targets.project

    @cached_property
    def person(self) -> str:
        return self.chosen.checkout.person()

    @property
    def named_urls(self) -> Sequence[str]:
        return self.chosen.named_urls(self._needs)

    @cached_property
    def found(self) -> ProjectHosts:
        """The named hosts, and after `survey` the further ones. Raises Refused if too few respond."""
        found = ProjectHosts(self.chosen.targets, self._connections, self.options.judging.skipped)
        if self._needs.connects is Connects.ALL:
            found.connect_all(self.named_urls)
            return found
        found.connect_any(self.named_urls)
        causes = list(found.unreached.values())
        leads_to_all_hosts = self._needs.search is Search.EVERY_TRACE
        if not found.reached and leads_to_all_hosts:
            raise Refused(f"{causes[0].splitlines()[0]}\nName a host of the project that responds, with --on")
        if not found.reached:
            raise Refused(causes[0])
        if not leads_to_all_hosts:  # otherwise they are part of the plan
            for cause in causes:
                print_message(f"warning: {cause}")
        return found

    @property
    def hosts(self) -> list[Host]:
        return self.found.reached

    def host_named(self, name: str) -> Host:
        return host_named(self.hosts, name)

    @cached_property
    def balancer(self) -> Host:
        """The first host whose balancer runs. Raises Refused."""
        if self._needs.search is Search.EVERY_TRACE:  # this goes on beside a balancer that runs and does not respond
            responding = [host for host in self.hosts if host.name in self.found.served().balancers]
            return find_balancer(responding or self.hosts)
        return find_balancer(self.hosts)

    @cached_property
    def local_engine(self) -> Engine:
        return self._connections.to_local_engine()

    @cached_property
    def artifacts(self) -> Artifacts:
        return Artifacts(self.project, self.hosts, lambda: self.local_engine)

    @cached_property
    def context(self) -> ApplyContext:
        return ApplyContext(self.project, self.person, self.hosts, self.balancer, self.options.judging)

    # --- what the hosts have ---------------------------------------------------------------------------------------

    @contextlib.contextmanager
    def reading_ahead(self, built: Collection[str] = ()) -> Iterator[None]:
        """Read the hosts beside a slow step, such as a build. If that fails, `survey` tries again.

        The `built` services will probably be replaced, so the search for their stored files begins too.
        """

        def read() -> None:
            self.found.read_with_balancers()
            self._read_ahead_at = time.monotonic()
            self._begin_diffs(built)

        _ = self.context  # a missing host or balancer is reported before the slow step
        with in_background(read):
            yield

    def _begin_diffs(self, services: Collection[str]) -> None:
        """Begin with the running sites and workers. A needless diff would hold up later calls for its container."""
        for name, service in self.seen.history.services.items():
            if name in services and service.kind in (Kind.SITE, Kind.WORKER):
                for state in self.seen.states:
                    for container in state.running(name):
                        self.diffs.begin(self.host_named(state.name), container)

    def survey(self) -> Survey:
        """Read the project on its hosts, find its further hosts, and recover if the command's plan needs that."""
        if self._needs.recovery is not Recovery.BEFORE_PLAN:
            self.found.read()
            self._add_further_hosts()
            return self.seen
        self._find_balancer_if_unnamed()
        _ = self.context  # without a balancer, no release can end or begin
        if self._read_ahead_at is None or time.monotonic() > self._read_ahead_at + FRESH_S:
            self.found.read_with_balancers()
        self._add_further_hosts()
        if self.seen.history.unfinished and not self.options.is_dry_run:
            self._recover_before_plan()
        return self.seen

    def _find_balancer_if_unnamed(self) -> None:
        """If --on only leads the command to the project, any of its hosts will do: the records name the balancer."""
        leads_to_project = self.chosen.selection.hosts and Option.ON not in self._needs.follows
        if leads_to_project and not any(host.settings for host in self.hosts):
            self.found.read()
            self.found.add_balancer()

    def warn_if_unknown(self) -> None:
        """Print a warning if -p names a project of which the last survey has found nothing, as after a typing error."""
        if self.chosen.selection.name and not self.seen.history.releases and not self.seen.containers:
            hosts = ", ".join(host.name for host in self.hosts)
            print_message(f"warning: there is no project {self.project} on {hosts}")

    @property
    def seen(self) -> Survey:
        """The result of the last survey."""
        return self.found.seen

    def observe(self) -> Observation:
        """Return the last survey, together with what the balancers serve."""
        return Observation(self.seen.states, self.found.served())

    def lasting_faults(
        self, faults_in: Callable[[Observation], list[Fault]], patience_s: Callable[[Fault], float]
    ) -> list[Fault]:
        """Observe the project, from the last survey on, until each fault has passed or has had its time."""
        began_at = time.monotonic()
        is_first = True
        faults = list[Fault]()

        def is_settled() -> bool:
            nonlocal is_first, faults
            if not is_first:
                self.found.read_with_balancers()
            is_first = False
            faults = faults_in(self.observe())
            return all(time.monotonic() >= began_at + patience_s(fault) for fault in faults)

        wait_until(is_settled, limit_s=None, poll_s=POLL_S)
        return faults

    def _add_further_hosts(self) -> None:
        match self._needs.search:
            case Search.BALANCER:
                self.found.add_balancer()
            case Search.PLACED:
                for name, url in self.found.add_placed().items():
                    print_message(f"warning: {self.project} also runs on {name}, which does not respond at {url}")
            case Search.PLACED_AND_RETURNED:
                self.found.add_placed()  # the plan asks about a host that does not respond
                self.found.add_returned()
            case Search.EVERY_TRACE:
                self.found.add_every_trace()

    def retired_containers(self) -> Iterator[tuple[Host, Container]]:
        return retired_on([*self.hosts, *self.found.with_only_retired], self.project, self.seen.ledger)

    def remove_retired(self) -> Ledger:
        """Remove the retired containers, and return the ledger without them.

        This needs no lock, since no release returns to a retired container.
        """
        for host, container in self.retired_containers():
            print_message(f"{container.service}: removing the retired {container.name} on {host.name}")
            host.remove(container.id)
        return self.seen.ledger.without_retired_on([host.name for host in (*self.hosts, *self.found.with_only_retired)])

    # --- a change --------------------------------------------------------------------------------------------------

    def consent(self, command: Command) -> Consent:
        """Return what the options and the Compose file have agreed to for a release."""
        in_file = self.chosen.targets.accepted
        return Consent(command, self.options.yes, self.options.accepted, in_file, has_terminal=has_terminal())

    def carry_out(self, change: Change) -> None:
        """Ask, lock, check that the plan still holds, act and verify. Raises CtlError."""
        self._require_current_hosts()
        self._ask(change.question())
        if self.options.is_dry_run:
            return
        for migration in change.running_migrations():
            migration.await_end()  # without the lock, which a rollback may need meanwhile
        with self._prepared_and_locked(change) as locks, change.acting():
            records = Records(self.seen.history, self.seen.ledger, locks)
            if records.history.unfinished and self._needs.recovery is Recovery.AFTER_AGREEMENT:
                self._recover_after_agreement(records)
            change.act(records)
        change.verify()

    def _require_current_hosts(self) -> None:
        for host in self.hosts:
            host.require_current()

    def _ask(self, question: Question) -> None:
        """Return if the user agrees. Raises Refused."""
        options = self.options
        lacks_name = question.needs_project_name and options.confirmed_name is None
        if question.report and not options.is_dry_run:
            question.report.ask()
        elif options.is_dry_run or not lacks_name:
            confirm(question.changes, yes=options.yes or options.is_dry_run)
        elif has_terminal():
            with asking([f"attention: {change}" for change in question.changes]):
                self._require_name(click.prompt("To go on, type the project's name", err=True).strip())
        else:
            raise Refused(f"nothing was changed: to delete this data for good, give --yes --confirm {self.project}")

    def _require_name(self, given: str) -> None:
        if given != self.project:
            raise Refused(
                f"nothing was changed, since this project is {self.project}, and not {given!r}: -p chooses another"
            )

    @contextlib.contextmanager
    def _prepared_and_locked(self, change: Change) -> Iterator[list[Lock]]:
        """Take the locks while the change prepares itself, which saves a deploy their time."""

        def lock() -> list[Lock]:
            locks = held.enter_context(self._locked())
            planned_for = self.seen
            self.found.read()
            if self.seen.history != planned_for.history or not change.is_still_valid(planned_for, locks):
                raise Refused("the project has changed on the hosts since the plan was made: run this again")
            return locks

        with contextlib.ExitStack() as prepared, contextlib.ExitStack() as held:
            with in_background(lock) as locking:
                try:
                    change.prepare(prepared)
                except FAILURES:
                    locking.result()  # a refusal is the likely cause
                    raise
            yield locking.result()

    @contextlib.contextmanager
    def _locked(self) -> Iterator[list[Lock]]:
        """Hold the project's lock on each host. All runs begin with the same host, so one of two gets every lock."""

        def lock(host: Host) -> Lock:
            return stack.enter_context(locked(host, self.project, self.person))

        with contextlib.ExitStack() as stack:
            first, *others = sorted(self.hosts, key=lambda host: host.name)
            yield [lock(first), *in_parallel(lock, others)]

    # --- an unfinished release -------------------------------------------------------------------------------------

    def _recover_before_plan(self) -> None:
        self._require_current_hosts()
        with self._locked() as locks:
            self.found.read()
            if self.seen.history.unfinished is None:  # its run was alive, and has just ended
                return
            records = Records(self.seen.history, self.remove_retired(), locks)
            result = self._recover(records)
            report_recovery(records.release, result)
            self.found.read()

    def _recover_after_agreement(self, records: Records) -> None:
        result = self._recover(records)
        if result.outcome.is_open:
            raise CtlError(f"release {records.release.number} is unfinished: {'; '.join(result.problems)}")
        self.found.read()

    def _recover(self, records: Records) -> Result:
        if records.ledger.attempt.release != records.release.number:
            records.ledger = replace(records.ledger, attempt=assumed_attempt(records.history, self.seen.states))
        result = recover(self.context, records, self.artifacts)
        self.recovered = records.release
        return result
