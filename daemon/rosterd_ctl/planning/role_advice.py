"""What a plan asks or tells the user where the role of a service may be wrong. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from rosterd_ctl.hints import rosterctl
from rosterd_ctl.planning import roles
from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.project import guesses, units
from rosterd_ctl.project.kinds import has_route
from rosterd_ctl.project.model import Kind, Project, Service
from rosterd_ctl.state.history import History


@dataclass(slots=True)
class Advice:
    """The fields are as in a `Plan`."""

    half_release: list[str] = field(default_factory=list)
    questions: list[str] = field(default_factory=list)
    doubts: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)

    @property
    def all_questions(self) -> list[str]:
        return [*self.half_release, *self.questions]


def for_deploy(
    definitions: Definitions, created: Sequence[Service], behind: Sequence[Service], history: History
) -> Advice:
    """Return the advice for a deploy. `behind` are the changed data services that the user may expect it to release."""
    project = definitions.project
    advice = _on_data_left_behind(project, behind, history, has_steps=bool(created))
    for service in created:
        hosts = definitions.placement.hosts[service.name]
        if len(hosts) > 1 and not service.hosts and guesses.may_inherit_app(project, service):
            if len(history.hosts_of(service.name)) > 1:  # an earlier release has put it there
                advice.warnings.append(_runs_on_each_host(service))
            else:
                advice.questions.append(_runs_on_each_host(service))
        advice.notes += _service_notes(definitions, service, history)
    advice.warnings += _store_warnings(project, created, history)

    if history.current is None:
        advice.notes += _first_plan_notes(project)
    return advice


def _on_data_left_behind(project: Project, behind: Sequence[Service], history: History, *, has_steps: bool) -> Advice:
    """Return the advice on the services that count as data, although the file does not say that they are."""
    advice = Advice()
    behind_names = {service.name for service in behind}
    doubtful = [service for service in guesses.doubtful_data(project) if service.name in behind_names]
    apps = [service.name for service in doubtful if guesses.may_be_app(project, service)]
    if apps and roles.asks_if_behind(history):
        advice.half_release.append(_half_release(project, apps))
    elif apps and has_steps:
        advice.doubts.append(_half_release(project, apps))
    elif apps:
        advice.warnings.append(_half_release(project, apps))
    if others := [service.name for service in doubtful if service.name not in apps]:
        advice.warnings.append(_behind_by_guess(others))

    unlisted = [service for service in project.services_of_kind(Kind.DATA) if roles.is_unlisted(service)]
    if any(service.name in behind_names for service in unlisted):
        advice.half_release.append(_still_data(unlisted))
    elif unlisted:
        advice.warnings.append(_still_data(unlisted))
    return advice


def for_rollback(target: Project, restored: Project, created: Sequence[Service], history: History) -> Advice:
    """Return the advice for a rollback. `restored` is what the target has become in the plan."""
    advice = Advice()
    doubtful = {service.name for service in guesses.doubtful_data(restored)}
    for name, earlier in target.services.items():
        service = restored.services[name]
        has_left_data = service.kind in (Kind.SITE, Kind.WORKER)
        may_be_app = name in doubtful and guesses.may_be_app(restored, service)
        if service.image.fingerprint != earlier.image.fingerprint and (has_left_data or may_be_app):
            advice.warnings.append(
                f"{name}: it keeps its image, since it has run as data, and an older image may not read its files. "
                f"To take it back too, check out the earlier source, and run {rosterctl('deploy', name)}"
            )
    if jobs := [service.name for service in created if _is_job(service, history)]:
        advice.warnings.append(
            f"this rollback runs the earlier version of these jobs again: {', '.join(jobs)}. "
            "A rollback never runs a service with `x-rosterd: {kind: migration}`"
        )
    advice.warnings += _downgrade_warnings(restored, created, history)
    return advice


def _half_release(project: Project, names: Sequence[str]) -> str:
    return (
        f"half a release: the changes to {', '.join(names)} are not applied. What has a volume counts as data, but "
        f"this may be your app. To release it now, run {rosterctl('deploy', *names)}. To end the guess, "
        f"{_how_to_declare(project)}"
    )


def _behind_by_guess(names: Sequence[str]) -> str:
    return (
        f"the changes to {', '.join(names)} are not applied, since what has a volume counts as data: "
        f"run {rosterctl('deploy', *names)}. To end the guess, list the real data services as `data` below `x-rosterd:`"
    )


def _first_plan_notes(project: Project) -> Iterator[str]:
    if _in_doubt(project):
        yield f"the data services are a guess. To declare them, {_how_to_declare(project)}"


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
        f"write a list `data` below `x-rosterd:`{with_sure}, and decide on {', '.join(choices)}. "
        "Listed, a service changes only when a deploy names it, and is never rolled back: right for a store. "
        "Left out, it changes with each deploy, and a rollback runs an older image on its files: right for your app"
    )


def _downgrade_warnings(project: Project, created: Sequence[Service], history: History) -> Iterator[str]:
    """Yield a warning for each service that a rollback gives an older pulled image on its own volume.

    All have one text, so that a plan prints one line.
    """
    for service in created:
        newest = history.project_with(service.name)
        if newest is None or not _may_be_downgraded(project, service):
            continue
        released = newest.services[service.name]
        if not released.declared_kind and _gets_older_image(service, history):
            yield (
                f"{service.name}: an older image may not read what the newer one has written to its volume. List a "
                "store as data. For any other service, this warning ends with the next release that states its kind, "
                "as in `x-rosterd: {kind: site}`"
            )


def _gets_older_image(service: Service, history: History) -> bool:
    """Return whether a service gets another image than its last one, and than that of its last deploy."""
    releases = [release for release in history.live_releases if service.name in release.services]
    deploys = [release for release in releases if release.rollback_to is None and not release.is_restart]
    newest = {release.services[service.name].image.fingerprint for release in (*releases[-1:], *deploys[-1:])}
    return service.image.fingerprint not in newest


def _store_warnings(project: Project, created: Sequence[Service], history: History) -> Iterator[str]:
    """Yield a warning for each site that may be a store, and that gets another image."""
    for service in created:
        released = history.services.get(service.name)
        if released is None or released.follows_list or released.image.fingerprint == service.image.fingerprint:
            continue
        if guesses.may_be_store(project, service):
            yield (
                f"{service.name}: it counts as a site, so an undo or a rollback gives it an older image on the same "
                "volume. If it is a store, such as MinIO, give it `x-rosterd: {kind: data}`"
            )


def _still_data(services: Sequence[Service]) -> str:
    names = [service.name for service in services]
    return (
        f"x-rosterd.data lacks {', '.join(names)}. What was released as data stays data, and gets no change, until a "
        f"deploy names it: run {rosterctl('deploy', *names)} once, or add it to the list"
    )


def _runs_on_each_host(service: Service) -> str:
    return (
        f"{service.name} has `kind: app`, perhaps from a YAML anchor, and so runs on each host of its site. "
        "If it must run once, give it `x-rosterd: {kind: worker}`. Otherwise add `hosts` to its x-rosterd"
    )


def _service_notes(definitions: Definitions, service: Service, history: History) -> Iterator[str]:
    """Yield the notes on a service that gets new containers."""
    project, name = definitions.project, service.name
    is_replaced = any(host.running(name) for host in definitions.placement.hosts[name])
    if service.kind is Kind.DATA and has_route(service.labels):
        if is_replaced:
            yield f"{name}: its requests fail while it is replaced, since it is data"
    elif _is_job(service, history):
        dependents = [user for user in project.services_named(project.users_of(service)) if name in user.needs]
        if any(user.kind is Kind.SITE or units.sites_of(project, user) for user in dependents):
            yield (
                f"{name}: it is a job that a site depends on, so it runs first. "
                "Give it `x-rosterd: {kind: migration}`, so that a rollback does not run it again"
            )
        elif not service.declared_kind:
            yield (
                f"{name}: it is a job, and no site waits for it. If it prepares the database, give it "
                "`x-rosterd: {kind: migration}`: it then ends before the sites start, and no rollback runs it"
            )
    elif service.kind is Kind.WORKER and (front := next(guesses.possible_fronts(project, service), "")):
        effect = "requests fail while it is replaced" if is_replaced else "its later releases will fail requests"
        remedy = "To have them held, give it `x-rosterd: {kind: app}`"
        yield f"{name}: if it is the app behind {front}, {effect}. {remedy}"


def _is_job(service: Service, history: History) -> bool:
    return service.kind is Kind.WORKER and history.is_job(service.name)
