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
    project, advice = definitions.project, Advice()

    guessed = guesses.guessed_data(project)
    if apps := [service.name for service in behind if service in guessed and guesses.may_be_app(project, service)]:
        if roles.asks_if_behind(history):
            advice.half_release.append(_behind_by_guess(project, apps))
        elif created:
            advice.doubts.append(_behind_by_guess(project, apps))
        else:
            advice.warnings.append(_behind_by_guess(project, apps))

    if unlisted := [service for service in project.services_of_kind(Kind.DATA) if roles.is_unlisted(service)]:
        has_changed = any(service in behind for service in unlisted)
        (advice.half_release if has_changed else advice.warnings).append(_still_data(unlisted))

    for service in created:
        hosts = definitions.placement.hosts[service.name]
        if len(hosts) > 1 and not service.hosts and guesses.may_inherit_app(project, service):
            is_agreed = sum(bool(host.running(service.name)) for host in hosts) > 1
            is_agreed = is_agreed or len(history.hosts_of(service.name)) > 1
            (advice.warnings if is_agreed else advice.questions).append(_runs_on_each_host(service))
        advice.notes += _service_notes(definitions, service, history)

    if history.current is None and any(guesses.data_doubts(project)):
        advice.notes.append(f"the data services are a guess. To declare them, {_line_to_paste(project)}")
    return advice


def for_rollback(target: Project, restored: Project, created: Sequence[Service], history: History) -> Advice:
    """Return the advice for a rollback. `restored` is what the target has become in the plan."""
    advice = Advice()
    for name, earlier in target.services.items():
        service = restored.services[name]
        has_left_data = service.kind in (Kind.SITE, Kind.WORKER)
        may_be_app = service in guesses.guessed_data(restored) and guesses.may_be_app(restored, service)
        if service.image.fingerprint != earlier.image.fingerprint and (has_left_data or may_be_app):
            advice.warnings.append(
                f"{name} keeps its image, since it has run as data, and an older image may not read its files. "
                f"To take it back too, check out the earlier source, and run {rosterctl('deploy', name)}"
            )
    if jobs := [service.name for service in created if _is_job(service, history)]:
        advice.warnings.append(
            f"this rollback runs the earlier version of these jobs again: {', '.join(jobs)}. "
            "A rollback never runs a service with x-rosterd.kind: migration"
        )
    return advice


def _behind_by_guess(project: Project, names: Sequence[str]) -> str:
    return (
        f"half a release: the changes to {', '.join(names)} are not applied. What has a volume counts as data, but "
        f"this may be your app. To release it now, run {rosterctl('deploy', *names)}. To end the guess, "
        f"{_line_to_paste(project)}"
    )


def _line_to_paste(project: Project) -> str:
    data = guesses.likely_data(project)
    line = f"add `data: [{', '.join(data)}]` to x-rosterd"
    if left_out := [service.name for service in guesses.guessed_data(project) if service.name not in data]:
        line += f". Also list any of {', '.join(left_out)} that must never get an older image"
    return line


def _still_data(services: Sequence[Service]) -> str:
    names = [service.name for service in services]
    return (
        f"x-rosterd.data lacks {', '.join(names)}. What was released as data stays data, and gets no change, until a "
        f"deploy names it: run {rosterctl('deploy', *names)} once, or add it to the list"
    )


def _runs_on_each_host(service: Service) -> str:
    return (
        f"{service.name} has x-rosterd.kind: app, perhaps from a YAML anchor, and so runs on each host of its site. "
        "If it must run once, give it `x-rosterd: {kind: worker}`. Otherwise name its own x-rosterd.hosts"
    )


def _service_notes(definitions: Definitions, service: Service, history: History) -> Iterator[str]:
    """Yield the notes on a service that gets new containers."""
    project, name = definitions.project, service.name
    if service.kind is Kind.DATA and has_route(service.labels):
        if any(host.running(name) for host in definitions.placement.hosts[name]):
            yield f"{name}: its requests fail while it is replaced, since it is data"
    elif _is_job(service, history):
        sites = project.services_of_kind(Kind.SITE)
        if any(name in part.needs for site in sites for part in (site, *units.apps_of(project, site))):
            yield (
                f"{name}: it is a job that a site depends on, so it runs first. Set its x-rosterd.kind: migration, "
                "so that a rollback does not run it again"
            )
    elif service.kind is Kind.WORKER and (fronts := guesses.possible_fronts(project, service)):
        yield (
            f"{name}: if it is the app behind {fronts[0]}, requests fail while it is replaced. "
            "To have them held, set its x-rosterd.kind: app"
        )


def _is_job(service: Service, history: History) -> bool:
    return service.kind is Kind.WORKER and history.is_job(service.name)
