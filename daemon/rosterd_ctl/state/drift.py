"""How the hosts differ from the last kept release, as after a `docker compose up` or a crash. Pure."""

from collections.abc import Collection, Iterator, Mapping, Sequence

from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import docker_on, rosterctl
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.removals import Removal
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.state.history import History
from rosterd_ctl.state.rivals import Rivals


def drift(hosts: Sequence[HostState], history: History, skipped: Collection[str] = ()) -> Iterator[str]:
    """Yield each difference, with its remedy. The services in `skipped` are left out."""
    if is_down(hosts, history):
        return
    rivals = {host.name: Rivals(host.name, host.containers, history) for host in hosts}
    for host in hosts:
        yield from _second_writers(host, history, rivals[host.name])
    yield from misplaced_data(hosts)
    differences = list(_differences(hosts, history, skipped, rivals))
    if differences and _was_taken_down(hosts, history):
        yield describe_partly_down()  # the remedy of each difference would start the project
    else:
        yield from differences


def is_down(hosts: Sequence[HostState], history: History) -> bool:
    """Return whether `down` has removed all containers from these hosts."""
    return _was_taken_down(hosts, history) and not any(host.containers for host in hosts)


def refuse_partly_down(hosts: Sequence[HostState], history: History) -> None:
    """Raise Refused after a `down`.

    A nightly restart or job must not bring back a part of what `down` was to remove.
    """
    if _was_taken_down(hosts, history):
        raise Refused(describe_partly_down())


def _was_taken_down(hosts: Sequence[HostState], history: History) -> bool:
    """Return whether a `down` has begun since the last release that runs, or that is unfinished."""
    last = max(
        (release.number for release in history.releases if release.is_live or release.outcome.is_open), default=0
    )
    return any(host.down_after is not None and host.down_after >= last for host in hosts)


def _differences(
    hosts: Sequence[HostState], history: History, skipped: Collection[str], rivals: Mapping[str, Rivals]
) -> Iterator[str]:
    if release := history.unfinished:
        remedy = f"if its run has died, run {rosterctl('deploy')}"
        yield f"release {release.number} by {release.person} is unfinished: {remedy}"
    elif history.current:
        for name, service in history.current.services.items():
            if service.kind is Kind.MIGRATION or name in skipped:
                continue
            if displaced := _describe_displaced(name, hosts, rivals):
                yield displaced
            else:
                yield from _missing_containers(name, hosts, history)
            yield from _running_problems(name, hosts, history)


def describe_partly_down() -> str:
    """Return the problem of a project whose `down` has not reached all hosts."""
    down = rosterctl("down")
    deploy = rosterctl("deploy")
    return f"the project is partly down: {down} removes the rest, and {deploy} then starts it again"


def describe_stopped(service: str) -> str:
    return f"{service} is not running: {rosterctl('restart', service)} starts it"


def describe_retired(container: Container, host: str) -> str:
    state = "still runs" if container.is_running else "is left of"
    return f"{container.name} on {host} {state} {container.origin}, and is retired: {rosterctl('deploy')} removes it"


def describe_restored(service: str, hosts: Sequence[HostState], history: History) -> str:
    """Return how to start a service that is stopped on another version's data; empty for any other service.

    A restart would migrate that data again.
    """
    for host in hosts:
        if service not in host.restored:
            continue
        release = host.restored[service]
        fitting = history.same_version(service, release) if release else []
        if fitting and fitting[-1] == history.live_releases[-1]:
            continue
        origin = f"release {release}" if release else "no known release"
        state = f"{service} is stopped on {host.name}, with the data of {origin}"
        if targets := [each.number for each in fitting if each.project and not each.is_restart]:
            return f"{state}: {rosterctl('rollback', str(targets[-1]))} starts that version"
        return f"{state}: check out a version that fits this data, and run {rosterctl('deploy')}"
    return ""


def misplaced_data(hosts: Sequence[HostState]) -> dict[str, list[Removal]]:
    """Return a difference for each container that uses other data than the ledger has, with what it advises."""
    differences = {}
    for host in hosts:
        for container in host.containers:
            for target, recorded in host.misplaced(container).items():
                removal = Removal(host, container)
                difference = (
                    f"{container.name} on {host.name} uses {container.mounts[target].source}, but its data is in "
                    f"{recorded}: run {removal.forced_command}, and then {rosterctl('deploy')}"
                )
                differences[difference] = [removal]
    return differences


def _second_writers(host: HostState, history: History, rivals: Rivals) -> Iterator[str]:
    """Yield each pair of rivals that something else has started. The advice keeps the one of the current release."""
    named = set()
    running = [container for container in host.containers if container.is_running]
    current = history.services
    for container in sorted(running, key=lambda container: container.service not in current):
        named.add(container.id)
        for rival in rivals.running_beside(container):
            if rival.container.id not in named:
                stop = docker_on(host.url, "stop", rival.container.name)
                # A Postgres that goes on running restarts from the other one's last checkpoint, and loses later rows.
                restart = docker_on(host.url, "restart", container.name)
                yield (
                    f"{container.name} and {rival.container.name} on {host.name} both write {rival.source}, "
                    f"which can destroy its data: stop one of them now, restart the other, and check the data. "
                    f"To keep {container.name}, run {stop} and then {restart}"
                )


def _describe_displaced(service: str, hosts: Sequence[HostState], rivals: Mapping[str, Rivals]) -> str:
    """Return how to start a stopped data service whose rival runs; empty for any other service."""
    for host in hosts:
        stopped = [] if host.running(service) else host.of(service)
        if others := [rival.container for each in stopped[:1] for rival in rivals[host.name].running_beside(each)]:
            stop = docker_on(host.url, "stop", *(other.name for other in others))
            return (
                f"{service} is not running, and {others[0].service} writes its data: deploy the file that has "
                f"{others[0].service}, or to return to {service}, run {stop} and then {rosterctl('restart', service)}"
            )
    return ""


def _missing_containers(service: str, hosts: Sequence[HostState], history: History) -> Iterator[str]:
    serving = {host.name for host in hosts if history.in_service(host, service)}
    expected = set(history.hosts_of(service))
    reached = {host.name for host in hosts}
    if unseen := sorted(expected - reached):
        yield f"{service} may not be running on {', '.join(unseen)}, which was not reached"
        if expected.isdisjoint(reached):
            return
    if advice := describe_restored(service, hosts, history):
        yield advice
    elif not serving and any(host.of(service) for host in hosts):
        yield describe_stopped(service)
    elif not serving:
        yield f"{service} is not running: {rosterctl('deploy')} starts it"
    elif lacking := sorted((expected & reached) - serving):
        yield f"{service} is not running on {', '.join(lacking)}: {rosterctl('deploy')} starts it"


def _running_problems(service: str, hosts: Sequence[HostState], history: History) -> Iterator[str]:
    """Yield the containers of a service that run, but are unwell or of another release."""
    last_start = None if history.services[service].kind is Kind.DATA else history.last_start_of(service)
    for host in hosts:
        for container in host.running(service):
            where = f"{container.name} on {host.name}"
            if container.status != "running":
                yield f"{where} is {container.status}: see {rosterctl('logs', service)}"
            elif container.health == "unhealthy":
                yield f"{where} is unhealthy: see {rosterctl('logs', service)}"
            if last_start and container.release != last_start.number:
                yield f"{where} is not of release {history.live_releases[-1].number}: {rosterctl('deploy')} replaces it"
