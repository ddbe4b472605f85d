"""Ends the release of a command that has died."""

from dataclasses import replace

from rosterd_ctl.apply.context import ApplyContext
from rosterd_ctl.apply.converge import Convergence
from rosterd_ctl.apply.proxies import proxies_following
from rosterd_ctl.apply.result import Result
from rosterd_ctl.apply.switch import Decision, SiteSwitch
from rosterd_ctl.console import print_message
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning.unasked_snapshots import may_take_snapshot
from rosterd_ctl.state.history import History, Outcome, Release
from rosterd_ctl.state.records import Records
from rosterd_ctl.transfer.artifacts import Artifacts


def recover(context: ApplyContext, records: Records, artifacts: Artifacts) -> Result:
    """Finish the unfinished release if it had passed, and otherwise undo it.

    A rollback that has switched a site is finished too: undoing that would give clients the bad version again.
    """
    release = records.release
    with proxies_following(context, records.history, is_recovery=True):
        print_message(f"clearing up release {release.number}, which {release.person} has left")
        if unended := _end_switches(context, release):
            problems = [f"the switch of {name} has not ended, as said above" for name in unended]
            return Result(release.outcome, problems=problems)
        if release.rollback_to is not None and _has_switched_a_site(context, release):
            records.amend(replace(release, outcome=Outcome.FINISHING))
        if records.release.outcome is not Outcome.FINISHING:
            _mention_snapshots(release, records.history)
        return Convergence(context, records, artifacts).converge()


def _end_switches(context: ApplyContext, release: Release) -> list[str]:
    """Have the balancers end the switch of each site, and return the sites for which that has failed."""
    is_approved = release.outcome is Outcome.FINISHING or release.rollback_to is not None
    switches = [SiteSwitch(context, name) for name in release.replaced_sites]
    for switch in switches:
        if is_approved:
            switch.decide(Decision.APPROVED)  # the balancers keep only a version that has the requests
        switch.start()
    for switch in switches:
        switch.join()
    return [switch.name for switch in switches if switch.exit_code != 0]


def _has_switched_a_site(context: ApplyContext, release: Release) -> bool:
    """Return whether a site runs in this release's version, and in no other."""
    for site in release.replaced_sites:
        running = set()
        for host in context.hosts:
            containers = host.containers(context.project, site)
            running |= {container.release for container in containers if container.is_running}
        if running == {release.number}:
            return True
    return False


def _mention_snapshots(release: Release, history: History) -> None:
    for site in release.replaced_sites:
        if may_take_snapshot(release, site, history):
            print_message(
                f"{site}: a recovery takes no data back: if the old version needs that, see {rosterctl('snapshots')}"
            )
