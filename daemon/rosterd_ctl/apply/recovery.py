"""Ends the release of a run that has died."""

from __future__ import annotations

from dataclasses import replace

from rosterd_ctl.apply.context import ApplyContext
from rosterd_ctl.apply.converge import Convergence, Result
from rosterd_ctl.apply.proxies import proxies_following
from rosterd_ctl.apply.switch import SiteSwitch
from rosterd_ctl.console import print_message
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.project.model import Kind
from rosterd_ctl.state.history import Outcome
from rosterd_ctl.state.records import Records
from rosterd_ctl.transfer.artifacts import Artifacts


def recover(context: ApplyContext, records: Records, artifacts: Artifacts) -> Result:
    """A release that had passed is finished, and any other is undone.

    The exception is a rollback that has switched a site: undoing that would give visitors the bad version again.
    """
    with proxies_following(context, records.history, is_recovery=True):
        return _end_release(context, records, artifacts)


def _end_release(context: ApplyContext, records: Records, artifacts: Artifacts) -> Result:
    release = records.release
    print_message(f"clearing up release {release.number}, which {release.person} has left")
    is_rollback = release.rollback_to is not None
    sites = [name for name in release.replaced if release.services[name].kind is Kind.SITE]
    switches = [SiteSwitch(context, name) for name in sites]
    for switch in switches:
        if release.outcome is Outcome.FINISHING or is_rollback:
            switch.decide(is_approved=True)  # the balancers keep only a version that has the requests
        switch.start()
    for switch in switches:
        switch.join()
    if unended := [switch.name for switch in switches if switch.exit_code != 0]:
        return Result(
            release.outcome, problems=[f"the switch of {name} has not ended, as said above" for name in unended]
        )
    if is_rollback and any(_running_releases(context, name) == {release.number} for name in sites):
        records.amend(replace(release, outcome=Outcome.FINISHING))
    for name in sites:
        has_snapshot = release.services[name].takes_snapshot and not release.is_restart
        if has_snapshot and records.release.outcome is not Outcome.FINISHING:
            print_message(
                f"{name}: a recovery takes no data back: if the old version needs that, see {rosterctl('snapshots')}"
            )
    return Convergence(context, records, artifacts).converge()


def _running_releases(context: ApplyContext, service: str) -> set[int | None]:
    containers = (container for host in context.hosts for container in host.containers(context.project, service))
    return {container.release for container in containers if container.is_running}
