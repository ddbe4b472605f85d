"""Plans of rosterctl together with the findings of the pure checks."""

from rosterd_ctl.checks.consent import Consent
from rosterd_ctl.checks.kinds import NOTES, Level
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.checks.report import Report
from rosterd_ctl.checks.review import review
from rosterd_ctl.planning.plan import Planner
from rosterd_ctl.planning.restart import RestartPlanner


class CheckedPlan:
    """It has the attributes of its `Plan`, and the ids of the findings by their level. Raises Refused."""

    def __init__(self, request, hosts, history):
        self._plan = (RestartPlanner if request.is_restart else Planner)(request, hosts, history).plan()
        proposal = self.proposal = Proposal(request, self._plan, hosts, history)
        self.report = Report(Consent(proposal.command), has_steps=not self._plan.is_empty)
        self.report.add(review(proposal))
        self.questions = self._ids(Level.ASK)
        self.warnings, self.notes, self.repeated_notes = self._ids(Level.WARN), self._ids(*NOTES), self._ids(Level.NOTE)

    def __getattr__(self, name):
        return getattr(self._plan, name)

    def _ids(self, *levels):
        return [finding.check.id for finding in self.report.at(*levels)]

    def found(self, check):
        return [finding for finding in self.report.at(*Level) if finding.check.id == check]

    def services_with(self, check):
        return [finding.service for finding in self.found(check)]

    def text_of(self, check):
        return "\n".join(finding.sentence for finding in self.found(check))
