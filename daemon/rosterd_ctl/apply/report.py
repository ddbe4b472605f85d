"""The last lines of a release. One that was not kept ends with what runs now, why, and what to do.

    now:  web and worker run release 1
    why:  in release 2, worker has ended after its start
    next: correct the fault, and deploy again
    rosterctl: release 2 of shop is undone

Scripts may read the first words of the last line, so those never change. Only the verification says what runs.
"""

from collections.abc import Iterable, Iterator, Sequence

from rosterd_ctl.apply.desired import DesiredService, Version
from rosterd_ctl.apply.result import EarlierData, Result
from rosterd_ctl.apply.verify import Observation
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError
from rosterd_ctl.hints import rosterctl, rosterctl_on
from rosterd_ctl.planning.plan import Plan
from rosterd_ctl.project.model import Kind
from rosterd_ctl.state.history import Outcome, Release


def report_release(release: Release, plan: Plan, result: Result, duration_s: float) -> None:
    """Print how a deploy, a rollback or a restart has ended. Raises CtlError unless it was kept."""
    title = f"release {release.number} of {plan.result.name}"
    if release.is_restart:
        title += " (a restart)"
    if result.outcome is not Outcome.KEPT:
        _print_part("now", _present_state(result))
        _print_part("why", _causes(release, result))
        _print_part("next", _remedies(release, result))
        raise CtlError(_last_line(title, result))

    _print_warnings(result)
    for site in (*plan.result.services_of_kind(Kind.SITE), *plan.result.services_of_kind(Kind.DATA)):
        if result.observed and (urls := result.observed.serving.urls_of(site.name)):
            print_message(f"{site.name}: {' '.join(urls)}")
        if result.observed and (cause := result.observed.serving.closed_reason(site.name)):
            print_message(f"note: {site.name}: {cause}")
    without = f", without the changes to {', '.join(plan.behind)}" if plan.behind else ""
    print_message(f"done: {title}{without} in {duration_s:.0f} s")


def report_recovery(release: Release, result: Result) -> None:
    """Print how the release of a command that had died has ended. Raises CtlError if it is still unfinished."""
    last_line = _last_line(f"release {release.number}", result)
    if result.outcome in (Outcome.KEPT, Outcome.UNDONE):
        _print_warnings(result)
    else:
        _print_part("now", _present_state(result))
        _print_part("why", _causes(release, result))
    if result.outcome.is_open:  # otherwise the command goes on, and may be the remedy itself
        _print_part("next", _remedies(release, result))
        raise CtlError(last_line)
    print_message(last_line)


def _print_warnings(result: Result) -> None:
    for warning in result.observed.serving.ignored_labels if result.observed else ():
        print_message(f"warning: {warning}")
    for copy in _unused_copies(result):
        print_message(f"warning: {copy}")
    for fault in result.earlier_faults:
        print_message(f"warning: as before, {fault}")
    for migration in result.migrations:
        print_message(f"warning: the migration {migration.state}: to stop it, run {migration.command}")


def _print_part(label: str, statements: Iterable[str]) -> None:
    """Print each statement once, on a line of its own, and the label before the first."""
    prefix = f"{label}:"
    for statement in dict.fromkeys(statements):
        print_message(f"{prefix:<5} {' '.join(statement.split())}")
        prefix = ""


def _last_line(title: str, result: Result) -> str:
    if result.outcome.is_open:
        return f"{title} is unfinished"
    if result.outcome is not Outcome.PARTIAL:
        line = f"{title} is {result.outcome}"
        separator = ", but"
    elif result.has_passed:
        line = f"only a part of {title} runs"
        separator = ":"
    else:
        line = f"{title} has failed, and the version before is not back in full"
        separator = ":"
    names = [fault.service for fault in (*result.faults, *result.earlier_faults, *result.migrations)]
    names += result.setbacks.broken_sites
    if troubled := list(dict.fromkeys(names or _given_up(result))):
        line += f"{separator} {_subject(troubled, 'needs', 'need')} attention"
    elif result.outcome is Outcome.UNDONE and (replaced := _replaced_data(result)):
        line += f"{separator} {_subject(replaced, 'keeps', 'keep')} the new version"
    return line


def _replaced_data(result: Result) -> list[str]:
    return [
        each.name for each in result.desired if each.kind is Kind.DATA and each.version is Version.NEW and each.before
    ]


# --- now -----------------------------------------------------------------------------------------------------------


def _present_state(result: Result) -> Iterator[str]:
    """Yield what is wrong with each service, and then which version the others of the release run."""
    if result.observed is None:
        yield f"either version may be running: {rosterctl('ps')} shows which"
        return
    for fault in result.faults:
        yield fault.state
    for fault in result.earlier_faults:
        yield f"as before, {fault.state}"
    for name in _failed_data(result):
        yield f"{name} keeps its new container, since a data service is never taken back"
    yield from _versions(result, result.observed)
    for desired in result.desired:
        if desired.displaced_by:
            yield f"{desired.name} stays stopped, since {desired.displaced_by} has started on its data"
    yield from _unused_copies(result)
    for migration in result.migrations:
        yield f"the migration {migration.state}"
    has_migrated = any(desired.kind is Kind.MIGRATION and desired.version is Version.NEW for desired in result.desired)
    if has_migrated and not result.has_passed:
        yield "what a migration has changed stays"


def _unused_copies(result: Result) -> Iterator[str]:
    """Yield the late volumes of the services that are back in their old containers."""
    for desired in result.desired:
        if desired.version is Version.OLD and (places := result.late_copies.get(desired.name)):
            yield f"the copy of {desired.name}'s files stays in {_join(places)}, with any writes of the new version"


def _versions(result: Result, observed: Observation) -> Iterator[str]:
    """Yield the version of each service that the release was to change. One with a fault is never said to run."""
    faulty = {fault.service for fault in (*result.faults, *result.earlier_faults)}
    by_version: dict[str, list[str]] = {}
    never_started = []
    has_changed_any = False
    for desired in result.desired:
        if desired.kind is Kind.MIGRATION or desired.version in (Version.ANY, Version.NONE):
            continue
        has_changed_any = True
        if desired.name in faulty:
            continue
        version = " and ".join(sorted({container.origin for _, container in observed.running(desired)}))
        if not version:
            if desired.version is Version.OLD and not desired.before:
                never_started.append(desired.name)
        elif special := _special_version(desired, version, result):
            yield special
        else:
            by_version.setdefault(version, []).append(desired.name)

    for version, names in by_version.items():
        yield f"{_subject(names, 'runs', 'run')} {version}"
    if never_started:
        yield f"{_subject(never_started, 'is', 'are')} not running, as before"
    if not has_changed_any:
        yield "no site, worker or data service was replaced"


def _special_version(desired: DesiredService, version: str, result: Result) -> str:
    """Return the line for a service whose version needs an explanation; empty for any other."""
    name = desired.name
    is_new = desired.version is Version.NEW
    if name in result.setbacks.broken_sites and is_new:
        return f"{name} runs {version}, which has failed: there is no way back"
    if name in result.setbacks.broken_sites:
        return f"{name} is back on {version}, but does not serve as it did"
    if desired.is_given_up:
        return f"{name} has not got this release, and runs {version}"
    if is_new and not result.has_passed:
        return f"{name} runs {version}, since a data service is never taken back"
    return ""


# --- why -----------------------------------------------------------------------------------------------------------


def _causes(release: Release, result: Result) -> list[str]:
    setbacks = result.setbacks
    causes = []
    if setbacks.is_interrupted:
        causes.append("the command was interrupted")
    elif setbacks.cause:
        causes.append(f"{_occasion(release, result)}, {setbacks.cause}")
    else:
        causes += result.failures
    for name, error in setbacks.given_up.items():
        causes.append(f"{name} was left out: {_occasion(release, result)}, {error}")
    for name, failure in setbacks.broken_sites.items():
        causes.append(f"the old version of {name} no longer serves: {failure}")
    for name, error in result.errors.items():
        causes.append(f"{name} could not be put right: {error}")
    causes += [problem for problem in result.problems if problem != setbacks.cause]
    if causes:
        return causes
    if given_up := _given_up(result):
        return [f"the release had passed, but {_subject(given_up, 'was', 'were')} then taken back"]
    if result.has_passed:
        return ["the release had passed, but its final verification has found that fault"]
    return ["its command had died before the verdict"]


def _occasion(release: Release, result: Result) -> str:
    """Return when a cause was seen, so that nobody takes it for the present state."""
    if result.failures:
        return f"at the first start of release {release.number}"
    if release.is_restart:
        return "in the restart"
    if release.rollback_to:
        return f"in the rollback to release {release.rollback_to}"
    return f"in release {release.number}"


# --- next ----------------------------------------------------------------------------------------------------------


def _remedies(release: Release, result: Result) -> Iterator[str]:
    if result.outcome.is_open:
        yield f"mend that, and run {rosterctl('deploy')} or {rosterctl('rollback')}: each ends this release first"
        return
    for fault in (*result.faults, *result.earlier_faults):
        if fault.service not in result.errors:
            yield f"run {fault.command}"
    for name in _given_up(result):
        if name in result.setbacks.given_up or not result.failures:  # otherwise it has just stayed with its site
            yield f"run {rosterctl('logs', name)}"
    for migration in result.migrations:
        yield f"let the migration end, or stop it with {migration.command}"
    if result.setbacks.earlier_data and not result.has_passed:
        yield from _way_back_with_data(release, result.setbacks.earlier_data)
    yield _next_release(release, result)
    if any(_unused_copies(result)):
        yield "that deploy lets you choose between the copy and the old container's files"
    if result.moving:
        yield _way_out_of_move(result)


def _way_out_of_move(result: Result) -> str:
    """Return how to give up a failed move. The containers of a release that has passed have to go first."""
    down = f"run {rosterctl('down', '--keep-names')}, " if result.has_passed else ""
    return (
        f"to give up the move of {_join(result.moving)} instead, {down}restore the old Compose file, "
        f"and run {rosterctl('deploy')}, as in docs/guide/data.md"
    )


def _way_back_with_data(release: Release, snapshots: Sequence[EarlierData]) -> Iterator[str]:
    """Yield the commands with which a failed rollback gets the data that its target has left."""
    target = release.rollback_to
    restores = []
    for data in snapshots:
        where = f" on {data.url}" if data.url else ""
        yield f"snapshot {data.snapshot}{where} has the data of {data.site} as release {target} has left it"
        restores.append(str(rosterctl_on(data.url, "restore-snapshot", str(data.snapshot), "--no-start")))
    yield (
        "if a later release has migrated that data, and you can do without all writes since, "
        f"run {_join(restores)}, and then {rosterctl('rollback', str(target))}"
    )


def _next_release(release: Release, result: Result) -> str:
    """Return the advice for the next release. Data that has changed may rule out the usual one."""
    broken_sites = list(result.setbacks.broken_sites)
    if failed_data := _failed_data(result):
        return (
            f"correct the fault, and run {rosterctl('deploy', *failed_data)}. "
            "An earlier image may no longer read the data, so return to one only with a backup"
        )
    if result.failures:
        return "deploy a fix: a rollback would meet the same data"
    if broken_sites:
        return f"deploy a fix, or restore the data of {_join(broken_sites)}"
    return _next_attempt(release, result)


def _next_attempt(release: Release, result: Result) -> str:
    if result.setbacks.is_interrupted:
        return "to try again, repeat the command"
    if release.rollback_to and not result.has_passed:
        return f"deploy a fix, or roll back to another release that {rosterctl('history')} lists"
    return f"correct the fault, and {_verb(release)} again"


def _verb(release: Release) -> str:
    if release.is_restart:
        return "restart"
    return "roll back" if release.rollback_to else "deploy"


def _failed_data(result: Result) -> list[str]:
    """Return the data services that keep their new containers in spite of a fault."""
    faulty = {fault.service for fault in result.faults}
    new = (desired for desired in result.desired if desired.kind is Kind.DATA and desired.version is Version.NEW)
    return [desired.name for desired in new if desired.name in faulty and not result.has_passed]


def _given_up(result: Result) -> list[str]:
    return [desired.name for desired in result.desired if desired.is_given_up]


def _subject(names: Sequence[str], singular: str, plural: str) -> str:
    """Return names with their verb, such as "web and worker run"."""
    return f"{_join(names)} {singular if len(names) == 1 else plural}"


def _join(names: Sequence[str]) -> str:
    *others, last = names
    return f"{', '.join(others)} and {last}" if others else last
