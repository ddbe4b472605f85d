"""What a plan asks or tells the user where the role of a service may be wrong. Pure."""

from collections.abc import Iterator, Sequence

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning import roles
from rosterd_ctl.project import guesses, units
from rosterd_ctl.project.kinds import has_route
from rosterd_ctl.project.model import Kind, Project, Service
from rosterd_ctl.state.history import History


def findings(proposal: Proposal) -> Iterator[Finding]:
    yield from _guessed_kinds(proposal)
    if proposal.request.is_rollback:
        yield from _kept_images(proposal)
        yield from map(_skipped_job, proposal.plan.skipped_jobs)
        for service in proposal.created:
            yield from _repeated_job(service, proposal.history)
            yield from _downgrade(proposal, service)
    else:
        yield from _data_left_behind(proposal)
        for service in proposal.created:
            yield from _app_on_each_host(proposal, service)
            yield from _possible_store(proposal, service)
            yield from _undeclared_job(proposal, service)
            yield from _unheld_requests(proposal, service)


# --- guesses -------------------------------------------------------------------------------------------------------


def _guessed_kinds(proposal: Proposal) -> Iterator[Finding]:
    project = proposal.project
    for name, guess, remedy in guesses.doubts(project):
        if proposal.is_changed(name):
            yield Finding(Check.GUESSED_KIND, name, guess, remedy)
    if any(service.kind is Kind.SITE for service in proposal.created):
        remedy = (
            "If it needs one, add a depends_on. "
            "If they have to wait for its end, give it `x-rosterd: {kind: migration}`"
        )
        for name in proposal.plan.init_jobs:
            yield Finding(Check.GUESSED_KIND, name, "may be an init job, and starts before the sites", remedy)
    if proposal.history.current is None and _in_doubt(project):
        remedy = f"To declare them, {_how_to_declare(project)}"
        yield Finding(Check.GUESSED_KIND, "", "the data services are a guess", remedy)


def _in_doubt(project: Project) -> list[Service]:
    """Return the services of which only the user knows whether they are data."""
    unlisted = [service for service in project.services.values() if not service.follows_list]
    return [*guesses.doubtful_data(project), *(service for service in unlisted if _may_be_downgraded(project, service))]


def _may_be_downgraded(project: Project, service: Service) -> bool:
    """Return whether a rollback would run a third party's older program on its own files, unasked."""
    if service.kind not in (Kind.SITE, Kind.WORKER) or service.declared_kind or service.image.is_built:
        return False
    return guesses.has_own_volume(project, service)


def _how_to_declare(project: Project) -> str:
    """Return the choices for `x-rosterd.data`. A finished list would be pasted unread, and end all warnings."""
    doubtful = _in_doubt(project)
    doubtful_names = {service.name for service in doubtful}
    sure = [service.name for service in project.services_of_kind(Kind.DATA) if service.name not in doubtful_names]
    choices = [f"{service.name} (now {service.kind})" for service in doubtful]
    with_sure = f", with `{', '.join(sure)}`" if sure else ""
    return (
        f"write a list `data` below `x-rosterd:`{with_sure}, and decide on {', '.join(choices)}.\n"
        "Listed, a service changes only when a deploy names it, and is never rolled back: right for a store.\n"
        "Left out, it changes with each deploy, and a rollback runs an older image on its files: right for your app"
    )


# --- a deploy ------------------------------------------------------------------------------------------------------


def _data_left_behind(proposal: Proposal) -> Iterator[Finding]:
    """Yield the services that count as data, although the file does not say that they are."""
    project = proposal.project
    expected = () if proposal.request.named else proposal.plan.outdated
    doubtful = [service for service in guesses.doubtful_data(project) if service.name in expected]
    apps = [service.name for service in doubtful if guesses.may_be_app(project, service)]
    if apps:
        yield _half_release(proposal, apps)
    if others := [service.name for service in doubtful if service.name not in apps]:
        fact = f"the changes to {', '.join(others)} are not applied, since what has a volume counts as data"
        remedy = (
            f"run {rosterctl('deploy', *others)}. "
            "To end the guess, list the real data services as `data` below `x-rosterd:`"
        )
        yield Finding(Check.GUESSED_DATA, "", fact, remedy)
    if unlisted := [service.name for service in project.services_of_kind(Kind.DATA) if roles.is_unlisted(service)]:
        check = Check.HALF_RELEASE if any(name in expected for name in unlisted) else Check.UNLISTED_DATA
        fact = (
            f"x-rosterd.data lacks {', '.join(unlisted)}. "
            "What was released as data stays data, and gets no change, until a deploy names it"
        )
        yield Finding(check, "", fact, f"run {rosterctl('deploy', *unlisted)} once, or add it to the list")


def _half_release(proposal: Proposal, apps: Sequence[str]) -> Finding:
    """Return the finding for apps that stay behind. The scripts of an older project know it by another id."""
    if roles.asks_if_behind(proposal.history):
        check = Check.HALF_RELEASE
    elif proposal.created:
        check = Check.UNRELEASED_APP
    else:
        check = Check.GUESSED_DATA
    fact = (
        f"half a release: the changes to {', '.join(apps)} are not applied. "
        "What has a volume counts as data, but this may be your app"
    )
    remedy = (
        f"To release it now, run {rosterctl('deploy', *apps)}.\nTo end the guess, {_how_to_declare(proposal.project)}"
    )
    return Finding(check, "", fact, remedy)


def _app_on_each_host(proposal: Proposal, service: Service) -> Iterator[Finding]:
    if len(proposal.hosts_of(service)) > 1 and not service.hosts and guesses.may_inherit_app(proposal.project, service):
        is_there_already = len(proposal.history.hosts_of(service.name)) > 1
        fact = "has `kind: app`, perhaps from a YAML anchor, and so runs on each host of its site"
        remedy = "If it must run once, give it `x-rosterd: {kind: worker}`. Otherwise add `hosts` to its x-rosterd"
        yield Finding(Check.APP_ON_EACH_HOST if is_there_already else Check.INHERITED_KIND, service.name, fact, remedy)


def _possible_store(proposal: Proposal, service: Service) -> Iterator[Finding]:
    """Yield a site that may be a store, if it gets another image."""
    released = proposal.released(service)
    if released is None or released.follows_list or released.image.fingerprint == service.image.fingerprint:
        return
    if guesses.may_be_store(proposal.project, service):
        fact = "it counts as a site, so an undo or a rollback gives it an older image on the same volume"
        remedy = "If it is a store, such as MinIO, give it `x-rosterd: {kind: data}`"
        yield Finding(Check.POSSIBLE_STORE, service.name, fact, remedy)


def _undeclared_job(proposal: Proposal, service: Service) -> Iterator[Finding]:
    if not _is_job(service, proposal.history):
        return
    project = proposal.project
    name = service.name
    dependents = [user for user in project.services_named(project.users_of(service)) if name in user.needs]
    if any(user.kind is Kind.SITE or units.sites_of(project, user) for user in dependents):
        remedy = "If it prepares the database, give it `x-rosterd: {kind: migration}`, so that no rollback runs it"
        yield Finding(Check.UNDECLARED_JOB, name, "it is a job that a site depends on, so it runs first", remedy)
    elif not service.declared_kind:
        remedy = (
            "If it prepares the database, give it `x-rosterd: {kind: migration}`: "
            "it then ends before the sites start, and no rollback runs it"
        )
        yield Finding(Check.UNDECLARED_JOB, name, "it is a job, and no site waits for it", remedy)


def _unheld_requests(proposal: Proposal, service: Service) -> Iterator[Finding]:
    """Yield a service whose requests fail while it is replaced."""
    name = service.name
    is_replaced = any(host.running(name) for host in proposal.hosts_of(service))
    if service.kind is Kind.DATA and has_route(service.labels) and is_replaced:
        yield Finding(Check.UNHELD_REQUESTS, name, "its requests fail while it is replaced, since it is data")
    is_lasting_worker = service.kind is Kind.WORKER and not _is_job(service, proposal.history)
    if is_lasting_worker and (front := next(guesses.possible_fronts(proposal.project, service), "")):
        effect = "requests fail while it is replaced" if is_replaced else "its later releases will fail requests"
        remedy = "To have them held, give it `x-rosterd: {kind: app}`"
        yield Finding(Check.UNHELD_REQUESTS, name, f"if it is the app behind {front}, {effect}", remedy)


# --- a rollback ----------------------------------------------------------------------------------------------------


def _kept_images(proposal: Proposal) -> Iterator[Finding]:
    """Yield the services that the user may expect to go back, and that have run as data."""
    restored = proposal.project
    doubtful = {service.name for service in guesses.doubtful_data(restored)}
    for name, earlier in proposal.request.project.services.items():
        service = restored.services.get(name)
        if service is None:  # it is left out
            continue
        has_left_data = service.kind in (Kind.SITE, Kind.WORKER)
        may_be_app = name in doubtful and guesses.may_be_app(restored, service)
        if service.image.fingerprint != earlier.image.fingerprint and (has_left_data or may_be_app):
            fact = "it keeps its image, since it has run as data, and an older image may not read its files"
            remedy = f"To take it back too, check out the earlier source, and run {rosterctl('deploy', name)}"
            yield Finding(Check.KEPT_IMAGE, name, fact, remedy)


def _skipped_job(name: str) -> Finding:
    fact = "it is a job that may be a migration, so this rollback does not run its earlier version"
    remedy = f"If that version is safe on today's data, run {rosterctl('run', name)} afterwards"
    return Finding(Check.SKIPPED_MIGRATION, name, fact, remedy)


def _repeated_job(service: Service, history: History) -> Iterator[Finding]:
    if _is_job(service, history):
        fact = "it is a job, and this rollback runs its earlier version again"
        remedy = "A rollback never runs a service with `x-rosterd: {kind: migration}`"
        yield Finding(Check.REPEATED_JOB, service.name, fact, remedy)


def _downgrade(proposal: Proposal, service: Service) -> Iterator[Finding]:
    """Yield a service that gets an older pulled image on its own volume."""
    newest = proposal.history.project_with(service.name)
    if newest is None or not _may_be_downgraded(proposal.project, service):
        return
    released = newest.services[service.name]
    if released.declared_kind or not _gets_older_image(service, proposal.history):
        return
    fact = "an older image may not read what the newer one has written to its volume"
    if released.follows_list or proposal.request.listed_data:
        yield Finding(Check.NEWER_FILES, service.name, fact)
    else:
        remedy = "List the stores as `data` below `x-rosterd:`, so that no rollback gives them an older image"
        yield Finding(Check.POSSIBLE_STORE, service.name, fact, remedy)


def _gets_older_image(service: Service, history: History) -> bool:
    """Return whether a service gets another image than its last one, and than that of its last deploy."""
    releases = [release for release in history.live_releases if service.name in release.services]
    deploys = [release for release in releases if release.rollback_to is None and not release.is_restart]
    newest = {release.services[service.name].image.fingerprint for release in (*releases[-1:], *deploys[-1:])}
    return service.image.fingerprint not in newest


def _is_job(service: Service, history: History) -> bool:
    return service.kind is Kind.WORKER and history.is_job(service.name)
