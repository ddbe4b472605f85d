"""A decision with its inputs and its rendered configuration, reused until one of the inputs changes. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass, field, fields, replace
from operator import attrgetter

from rosterd.config.revision import ConfigRevision
from rosterd.config.templates.template_types import ProxyView, Variables
from rosterd.members.table import Table
from rosterd.model import Desired, Server, ServerKey, Status
from rosterd.model.layered import changed_keys
from rosterd.policy import Decision, PolicyInput, ServersByBackend, decide
from rosterd.policy.incremental import Past, decide_changes

_other_inputs = attrgetter(
    *(each.name for each in fields(PolicyInput) if each.compare and each.name not in {"served", "answering"})
)
"""Returns the policy input without the served lines and the check results."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """A decision, what it was made from (`table`, `revision` and `view`), and the desired state that follows."""

    table: Table
    revision: ConfigRevision
    view: PolicyInput
    decision: Decision
    desired: Desired
    away: Mapping[ServerKey, Server] = field(default_factory=dict)
    """The away servers: the lines that `desired` has besides those of the decision."""

    @property
    def text(self) -> str:
        return self.desired.text

    def with_desired(self, desired: Desired) -> Outcome:
        return self if desired is self.desired else replace(self, desired=desired)

    def may_serve_queue(self, key: ServerKey) -> bool:
        """Return whether a removed server's backend can have a queue, and its address still leads to its machine."""
        service, name = key
        facts = self.revision.facts.get(service)
        if facts is None or not facts.maxconn or not self.revision.settings.policy.stable_addresses:
            return False
        if facts.is_read_by_rule:  # that rule would go on sending new requests to the queue
            return False
        entry = self.table.entry_of(name)
        if entry is None or entry.subject is None or entry.status not in (Status.LEAVING, Status.LEFT):
            return False
        return entry.subject.address not in self.table.alive_at

    def temporary_variables(self) -> Variables:
        """Return the variables of a temporary configuration, which has the runtime socket at another path.

        Reloading to it and back makes HAProxy recreate a socket whose file was deleted.
        """
        usual = self.revision.variables(self.desired.backends)
        path = self.revision.settings.proxy.runtime_socket
        other_path = path.with_name(f"{path.name}.aside")
        proxy = ProxyView(**{**vars(usual.proxy), "runtime_socket": other_path})
        return replace(usual, structure=self.desired.structure, proxy=proxy)

    def decision_after(self, table: Table, revision: ConfigRevision, view: PolicyInput, now: float) -> Decision | None:
        """Decide incrementally; None if a full decision is needed."""
        limits = revision.settings.policy
        if limits != self.revision.settings.policy:
            return None
        past = Past(self.table, self.view, self.decision, self.revision.ports)
        return decide_changes(past, table, revision.ports, view, limits, now)

    def is_up_to_date(self, table: Table, revision: ConfigRevision, view: PolicyInput, now: float) -> bool:
        """Return whether a new decision from these values would be the same."""
        review_at = self.decision.review_at
        if review_at is not None and review_at <= now:
            return False
        if not self._is_unaffected_by(view.served) and view.served != self.view.served:  # the first costs less
            return False
        if not self.revision.renders_like(revision) or not self._has_same_relevant_checks(view):
            return False
        return (self.table, _other_inputs(self.view)) == (table, _other_inputs(view))

    def _has_same_relevant_checks(self, view: PolicyInput) -> bool:
        """True if no health-check result that can affect the decision has changed."""
        decision = self.decision
        if view.damped_until or decision.last_resort_holds or decision.guard:
            return (view.answering, view.down_since) == (self.view.answering, self.view.down_since)
        changed = changed_keys(self.view.answering, view.answering) if decision.held or decision.left_out else ()
        if decision.left_out:
            changed = changed_keys(self.view.down_since, view.down_since).union(changed)
        return not any(
            name in decision.holds.get(service, ()) or service in decision.left_out for service, name in changed
        )

    def _is_unaffected_by(self, served: ServersByBackend) -> bool:
        """Return whether the decision stays the same with these server lines.

        It does when they are its own result, unless servers of absent members are kept: these count for more among the
        fewer servers that are left.
        """
        return not self.decision.held and not self.decision.guard and served == self.decision.lines


@dataclass(frozen=True, slots=True)
class Goal:
    """What a pass works toward: `outcome`, by the applied revision.

    While that is an edit on trial, `fallback` is the outcome by the last good revision, unless its template fails with
    these members.
    """

    outcome: Outcome
    is_on_trial: bool = False
    fallback: Outcome | None = None

    @property
    def proven(self) -> Outcome | None:
        """The outcome that no rejection can undo."""
        return self.fallback if self.is_on_trial else self.outcome


def next_decision(
    table: Table, revision: ConfigRevision, view: PolicyInput, now: float, last: Outcome | None
) -> tuple[Decision, Desired | None]:
    """Return the decision, and the last desired state if that still fits; otherwise it has to be rendered."""
    following = last.decision_after(table, revision, view, now) if last is not None else None
    decision = following or decide(table, revision.table.services, view, revision.settings.policy, now)
    if last is None or not last.revision.renders_like(revision) or last.decision.backends != decision.backends:
        return decision, None
    return decision, last.desired
