"""One run of `rosterctl down`: survey, ask, lock, record, drain, remove, look, delete.

Each step follows from what the hosts have, and the records go last. So a second run finishes an interrupted one.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace
from http import HTTPStatus

import click
from docker.errors import APIError, NotFound

from rosterd_ctl.apply.context import ApplyContext
from rosterd_ctl.apply.desired import assumed_attempt
from rosterd_ctl.apply.migration import RunningMigration
from rosterd_ctl.apply.recovery import recover
from rosterd_ctl.commands.down import plan, storage
from rosterd_ctl.commands.down.hosts import ProjectHosts
from rosterd_ctl.commands.down.presence import Presence
from rosterd_ctl.commands.down.resources import Inventory, Resource, ResourceType, data_of, networks_of
from rosterd_ctl.commands.down.sites import Sites
from rosterd_ctl.console import confirm, print_message, print_table
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.project.checkout import OWN_ENGINE, Checkout
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.balancer import retire
from rosterd_ctl.remote.engine import FAILURES, connect, describe_error
from rosterd_ctl.remote.hosts import members
from rosterd_ctl.remote.lock import Lock, locked
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.state.ledger import Replica
from rosterd_ctl.state.records import Records
from rosterd_ctl.state.survey import Survey, survey
from rosterd_ctl.transfer.artifacts import Artifacts
from rosterd_node.deploy_protocol import Judging
from rosterd_node.lock.swap import remove


@dataclass(frozen=True, slots=True)
class Options:
    yes: bool
    is_dry_run: bool
    deletes_data: bool
    confirmed_name: str | None


def take_down(checkout: Checkout, options: Options) -> None:
    targets = checkout.kept_targets()
    if options.confirmed_name is not None:
        _require_name(targets.project, options.confirmed_name)
    with contextlib.ExitStack() as stack:
        found = ProjectHosts(targets.project, targets.urls, lambda urls: members(urls, stack))
        if options.deletes_data and found.gaps():
            raise Refused(
                f"--volumes needs every host, but {'; '.join(found.gaps())}\n"
                f"If a host is lost for good, take it out of x-rosterd, and run {rosterctl('deploy')} first"
            )
        _Removal(targets.project, checkout.person(), found, options, stack).run()


def _require_name(project: str, given: str) -> None:
    if given != project:
        raise Refused(f"nothing was changed, since this project is {project}, and not {given!r}: -p chooses another")


class _Removal:
    def __init__(
        self, project: str, person: str, found: ProjectHosts, options: Options, stack: contextlib.ExitStack
    ) -> None:
        self._project, self._person, self._found, self._options, self._stack = project, person, found, options, stack
        self._hosts = {host.name: host for host in found.hosts}
        self._balancers = [host for host in found.hosts if host.name in found.served.balancers]
        self._sites = Sites(Presence(project, found.names), self._balancers)
        self._read(found.seen)

    def run(self) -> None:
        if not self._has_anything():
            print_message(f"nothing to do: there is no project {self._project} on {', '.join(self._hosts)}")
            return
        print_table([("HOST", "KIND", "NAME", "PLAN"), *self._rows()])
        for gap in self._found.gaps():
            print_message(f"warning: {gap}")
        if self._options.is_dry_run:
            return
        self._ask()
        self._await_migrations()
        records = self._lock()
        try:
            self._carry_out(records)
        except (KeyboardInterrupt, *FAILURES) as error:
            raise CtlError(
                f"{self._project} is only partly down: {describe_error(error)}\nTo finish, run this again"
            ) from None
        self._report()

    # --- before the first change -----------------------------------------------------------------------------------

    def _read(self, seen: Survey) -> None:
        def read_inventory(state: HostState) -> Inventory:
            return storage.read_inventory(self._hosts[state.name], self._project, state, seen.history)

        self._seen, self._inventories = seen, in_parallel(read_inventory, seen.states)
        self._waves = plan.waves(self._inventories, seen.history)
        self._site_names = self._sites.names()
        self._belongings: list[Resource] = []
        for inventory in self._inventories:
            self._belongings += networks_of(self._project, inventory, seen.history)
            if self._options.deletes_data:
                self._belongings += data_of(self._project, inventory, seen.history, seen.ledger)

    @property
    def _to_delete(self) -> list[Resource]:
        return [belonging for belonging in self._belongings if not belonging.keep_reason]

    def _has_anything(self) -> bool:
        """Raises Refused if the hosts cannot tell, or if no later deploy could find the project's data."""
        if self._seen.history.releases:
            return True
        if self._waves:
            raise Refused(
                f"rosterctl has never released {self._project}, and does not know its data: "
                f"stop it in the way that it was started, or run {rosterctl('deploy')} first"
            )
        if gaps := self._found.gaps():
            raise Refused("; ".join(gaps))
        return bool(self._to_delete)

    def _rows(self) -> Iterator[tuple[str, ...]]:
        for wave in self._waves:
            yield from ((host, "container", container.name, "remove") for host, container in wave)
        for name in self._site_names:
            yield "-", "site", name, "free its names"
        for belonging in self._belongings:
            fate = f"keep, since {belonging.keep_reason}" if belonging.keep_reason else "delete"
            yield belonging.host, belonging.sort, belonging.name, fate

    def _ask(self) -> None:
        project, options = self._project, self._options
        if not options.deletes_data:
            confirm([f"this stops {project}, and takes its sites offline; its data stays"], yes=options.yes)
            return
        warning = f"this stops {project}, and deletes its data and its history for good"
        if options.confirmed_name is not None:
            confirm([warning], yes=options.yes)
        elif sys.stdin.isatty():
            print_message(f"attention: {warning}")
            _require_name(project, click.prompt("To go on, type the project's name", err=True).strip())
        else:
            raise Refused(f"nothing was changed: to delete this data for good, give --yes --confirm {project}")

    def _await_migrations(self) -> None:
        for state in self._seen.states:
            for container in state.containers:
                if container.is_running and plan.kind_of(container, self._seen.history) is Kind.MIGRATION:
                    RunningMigration(self._hosts[state.name], container).await_end()

    def _lock(self) -> Records:
        """It begins with the same host as a release, so that one of the two gets every lock."""

        def lock(name: str) -> Lock:
            return self._stack.enter_context(locked(self._hosts[name], self._project, self._person))

        first, *others = sorted(self._hosts)
        locks = [lock(first), *in_parallel(lock, others)]
        if old := [lock.host.name for lock in locks if not lock.keeps_ledger]:
            raise Refused(f"rosterd on {old[0]} is too old to remember where the data is: run {rosterctl('setup')}")
        history, agreed = self._seen.history, set(self._to_delete)
        self._read(survey(self._found.hosts, self._project))
        if self._seen.history != history or not agreed.issuperset(self._to_delete):
            raise Refused("the project has changed on the hosts since the plan was made: run this again")
        return Records(history, self._seen.ledger, locks)

    # --- under the lock --------------------------------------------------------------------------------------------

    def _carry_out(self, records: Records) -> None:
        if records.history.unfinished:
            self._end_release(records)
        records.ledger = plan.ledger_after_down(records.ledger, self._inventories, records.history)
        records.save()
        self._sites.drain()
        self._retire_unreached(records)
        for wave in self._waves:
            records.require_locks()
            in_parallel(lambda placed: self._remove(*placed), wave)
        self._require_no_container()
        emptied = [replace(state, containers=()) for state in self._seen.states]
        records.ledger = records.ledger.with_hosts(emptied).without_retired_on(self._hosts)
        records.save()
        problems = [*self._found.gaps(), *self._sites.forget(self._site_names)]
        records.require_locks()
        in_parallel(self._delete_on, self._hosts)
        if problems:
            raise CtlError("; ".join(problems))
        if self._options.deletes_data:
            storage.untag_local_images(self._project)
            for host in reversed(self._found.hosts):  # the one that the user has named leads to the others
                storage.delete_records(host, self._project)

    def _end_release(self, records: Records) -> None:
        """Otherwise the next deploy would start the old version, in order to undo this release."""
        hosts = self._found.hosts
        if records.ledger.attempt.release != records.release.number:
            records.ledger = replace(records.ledger, attempt=assumed_attempt(records.history, self._seen.states))
        run = ApplyContext(self._project, self._person, hosts, self._balancers[0], Judging())
        artifacts = Artifacts(self._project, hosts, lambda: self._stack.enter_context(connect(OWN_ENGINE)))
        result = recover(run, records, artifacts)
        if result.outcome.is_open:
            raise CtlError(f"release {records.release.number} is unfinished: {'; '.join(result.problems)}")
        kept = [belonging for belonging in self._belongings if belonging.keep_reason]
        agreed = self._to_delete
        self._read(survey(hosts, self._project))
        # An undone release no longer says which volumes are external. But it has left its logs.
        self._belongings = [
            *kept,
            *agreed,
            *(belonging for belonging in self._to_delete if belonging.sort is ResourceType.PATH),
        ]

    def _retire_unreached(self, records: Records) -> None:
        """A host that returns must not put the sites online again."""
        unreached = self._found.names - self._hosts.keys()
        servers = [server for server in self._found.served.servers if server.host in unreached]
        if servers:
            replicas = (Replica(server.id, server.host, server.service) for server in servers)
            records.ledger = records.ledger.with_retired(replicas)
            records.save()
            retire(self._balancers[0], [server.id for server in servers])

    def _remove(self, host: str, container: Container) -> None:
        print_message(f"{container.service}: removing {container.name} on {host}")
        api = self._hosts[host].engine.api
        try:
            if self._options.deletes_data:
                remove(api, container.id)  # without keeping its log
            else:
                self._hosts[host].remove(container.id)
        except APIError as error:
            if error.status_code != HTTPStatus.CONFLICT:
                raise
            with contextlib.suppress(NotFound):  # that of a `run` removes itself
                api.wait(container.id, timeout=api.timeout, condition="removed")

    def _require_no_container(self) -> None:
        for host in self._found.hosts:
            if left := host.all_containers(self._project):
                raise CtlError(f"{host.name} still has {left[0].name}")

    def _delete_on(self, host: str) -> None:
        storage.delete(self._hosts[host], [belonging for belonging in self._to_delete if belonging.host == host])

    def _report(self) -> None:
        if not self._options.deletes_data:
            print_message(
                f"done: {self._project} is down; its data and history stay, and {rosterctl('deploy')} starts it again"
            )
        elif kept := sorted({belonging.name for belonging in self._belongings if belonging.keep_reason}):
            print_message(f"done: {self._project} is deleted, except for {', '.join(kept)}")
        else:
            print_message(f"done: {self._project} is deleted")
