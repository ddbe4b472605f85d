"""The part of a release that changes the host of data: a move, its dry run, or the way back from a failed one."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.commands.session import Session
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning import moves, roles
from rosterd_ctl.planning.failed_moves import FailedMove, failed_moves, history_before, hosts_before
from rosterd_ctl.planning.plan import Plan, Planner, Request
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.state.records import Records
from rosterd_ctl.transfer.data import check_copies, copy_data, differs, has_content


class Moving:
    """Prepares a plan for moves: `request`, `states` and `history` are what the planner has to see. Raises Refused."""

    def __init__(self, session: Session, request: Request, *, copies_data: bool, allows_new_data: bool) -> None:
        self._session = session
        self.request = request
        self.copies_data = copies_data
        self._given_up: list[FailedMove] = []
        self._findings: list[Finding] = []
        if copies_data:
            self._add_old_hosts()
        for move in self._failed_moves():
            if move.is_reversed:
                self._give_up(move)
            elif move.has_lost_copy and not allows_new_data:
                self._begin_again(move)
        self.history = history_before(self._given_up, session.seen.history)
        self.states = hosts_before(self._given_up, session.seen.states)
        if copies_data:
            self._plan_copies()

    def _note(self, fact: str) -> None:
        self._findings.append(Finding(Check.COPY_DATA, "", fact))

    # --- a move that has failed ------------------------------------------------------------------------------------

    def _add_old_hosts(self) -> None:
        """Reach the hosts of the last live release. After a failed move, the layout may no longer name them."""
        history = self._session.seen.history
        if history.releases and not history.releases[-1].is_live:
            self._session.found.add_recorded({host for name in history.services for host in history.hosts_of(name)})

    def _failed_moves(self) -> Iterator[FailedMove]:
        seen = self._session.seen
        project = self.request.project
        if self.request.is_rollback:
            project = roles.project_to_restore(project, seen.history)
        return failed_moves(project, self.request.urls, seen.states, seen.history, seen.ledger)

    def _give_up(self, move: FailedMove) -> None:
        """Return to the original. That is a question if the copy may have newer data."""
        way_back = f"{move.service} returns to its data on {move.old_host}, as it was before the failed move"
        sign = self._sign_of_writes(move)
        if sign and self.copies_data:  # the user asks for the newer data, so this is a move of its own
            self._note(f"without --copy-data, {way_back}")
            return
        self._given_up.append(move)
        if sign:
            fact = f"{way_back}. But {sign}, and any writes since then stay behind"
            remedy = f"To keep those, name {move.new_host} in its x-rosterd.hosts again, and finish the move"
            self._findings.append(Finding(Check.ABANDONED_COPY, "", fact, remedy))
        else:
            self._note(way_back)

    def _sign_of_writes(self, move: FailedMove) -> str:
        """Return why the new host may have writes that the original lacks; empty if it has none."""
        if move.copies is None:
            return f"{move.new_host} does not respond"
        if move.copies and any(container.is_running for container in move.containers):
            return f"it runs on {move.new_host}"
        for target, copy in move.copies.items():
            if differs(copy, move.originals.get(target), self._session.hosts):
                return f"{copy} differs from the original"
        return ""

    def _begin_again(self, move: FailedMove) -> None:
        """Copy the original once more, since the user has deleted the copy."""
        if self.copies_data:
            self._given_up.append(move)
        elif not self.request.named or move.service in self.request.named:
            raise Refused(
                f"{move.service}: the copy of its data is gone from {move.new_host}, but {move.old_host} has the "
                f"original: {rosterctl('deploy', '--copy-data')} copies it again, and the earlier Compose file "
                "returns to it"
            )

    # --- a new move ------------------------------------------------------------------------------------------------

    def _plan_copies(self) -> None:
        """Add the data to copy. There may be none, since a second run has to finish a failed one."""
        request = replace(self.request, project=moves.ignoring_local_content(self.request.project, self.history.layout))
        if self._session.options.is_dry_run and any(host.containers for host in self.states):
            emptied = moves.as_after_down(self.states, self.history)
            moved = (request.project.services[move.service] for move in self._moves_on(emptied, request))
            if any(map(request.project.data_of, moved)):
                self.states = emptied
                self._note(f"this is the plan for after {rosterctl('down', '--keep-names')}")
        if planned := self._moves_on(self.states, request):
            self.request = replace(request, moves=planned)
            self.states = moves.hosts_after(planned, self.states, request.project)

    def _moves_on(self, states: Sequence[HostState], request: Request) -> list[moves.Move]:
        return moves.plan_moves(Planner(request, states, self.history).definitions, states, self.history)

    # --- the steps of the release ----------------------------------------------------------------------------------

    def findings(self, plan: Plan) -> Iterator[Finding]:
        """Yield the questions and notes on moves."""
        yield from self._findings
        if not self.copies_data and not self.request.is_rollback:
            yield from self._emptied_volumes(plan)
        if self.copies_data and not self.request.moves and not plan.late_copies:
            fact = "--copy-data has nothing to copy, since no data changes its host, and it can fill no new mount"
            yield Finding(Check.COPY_DATA, "", fact)

    def _emptied_volumes(self, plan: Plan) -> Iterator[Finding]:
        hosts = self._session.hosts
        for service, copy in moves.read_only_copies(plan.definitions, plan.created, self.states, self.history):
            if not has_content(copy.destination, hosts) and has_content(copy.source, hosts):
                fact = f"leaves {copy.source.host}, and the files of {copy.source.name} are not copied"
                yield Finding(Check.ABANDONED_DATA, service, fact, f"{rosterctl('deploy', '--copy-data')} copies them")

    def obstacles(self, plan: Plan) -> Iterator[Finding]:
        """Yield all that a new host lacks, and in a dry run all that would stop the copy."""
        if self.request.is_rollback:
            return
        for service, path in moves.needed_paths(plan.definitions, plan.created, self.history, self.request.moves):
            if self._session.host_named(path.host).missing_among([path.name]):
                fact = f"{path.host} lacks {path.name}, and a read-only path is not copied"
                yield Finding(Check.MISSING_PATH, service, fact, "put it there first")
        if self._session.options.is_dry_run:
            for obstacle in check_copies(plan.result, moves.copies_of(self.request.moves), self._session.hosts):
                yield Finding(Check.BLOCKED_COPY, "", obstacle)

    def act(self, plan: Plan, records: Records) -> None:
        """Remove the containers of the moves that are given up, and copy the data of new ones. No data is deleted."""
        session = self._session
        for move in self._given_up:
            for container in move.containers:
                print_message(f"{move.service}: removing {container.name} on {move.new_host}; its volumes stay")
                session.host_named(move.new_host).remove(container.id)
        if self._given_up:
            session.found.read()  # or else an undo would miss those containers
        copy_data(plan.definitions.project, moves.copies_of(self.request.moves), session.hosts)
        records.ledger = moves.ledger_after(self.request.moves, records.ledger)
