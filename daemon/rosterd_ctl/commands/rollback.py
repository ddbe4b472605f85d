"""`rosterctl rollback`: releases an earlier version again, from the history."""

from rosterd_ctl.commands.releaser import release_version
from rosterd_ctl.commands.session import Session
from rosterd_ctl.console import has_terminal, print_message
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning.plan import Request
from rosterd_ctl.planning.rollback import PREVIOUS, Case, is_done_by_recovery, require_running_deploy, rollback_target


def roll_back(session: Session, requested: int | None, *, allows_new_data: bool, insists: bool = False) -> None:
    """Return to the requested release, or else take one step back. With `insists`, also past a good release."""
    seen = session.survey()
    if is_done_by_recovery(requested, session.recovered):
        print_message(
            f"done: the unfinished release is undone. To go further back, run {rosterctl('rollback', PREVIOUS)}"
        )
        return
    target = rollback_target(seen.history, requested, recovered=session.recovered, hosts=seen.states)
    if target.case is Case.PREVIOUS_VERSION and not insists:
        require_running_deploy(seen.history, _commit_of_script(session))
    release = target.release
    print_message(f"returning to release {release.number}, of {release.time} by {release.person}")
    if target.case is Case.PREVIOUS_VERSION and release not in seen.history.live_releases[-2:]:
        print_message("note: the releases since have the same sites and workers as the one that runs")
    targets = session.chosen.targets
    request = Request(target.project, targets.hosts, is_rollback=True, runs_migrations=False, listed_data=targets.data)
    release_version(session, request, release.commit, allows_new_data=allows_new_data, rollback_to=release.number)


def _commit_of_script(session: Session) -> str:
    """A person may roll a colleague's release back from any checkout."""
    checkout = session.chosen.checkout
    return checkout.commit() if checkout.has_project and not has_terminal() else ""
