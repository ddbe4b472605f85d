"""Reads what the hosts have of a project."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from docker.errors import APIError

from rosterd_ctl import log
from rosterd_ctl.jobs import in_background, in_parallel
from rosterd_ctl.project.model import Storage
from rosterd_ctl.project.sources import SEEDED_AT
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.images import date_of, fingerprint_of
from rosterd_ctl.remote.running import (
    PROJECT,
    ROOT,
    Container,
    HostState,
    parse_environment,
    parse_neighbour,
    project_folder,
)
from rosterd_ctl.state.history import History, newest
from rosterd_ctl.state.history_format import parse_history
from rosterd_ctl.state.ledger import Ledger, merged, parse_ledger
from rosterd_node.lock.protocol import HISTORY, LEDGER


@dataclass(frozen=True, slots=True)
class Survey:
    """The state of each host, and the newest copies of the project's records."""

    states: list[HostState]
    history: History
    ledger: Ledger

    @property
    def containers(self) -> list[Container]:
        return [container for state in self.states for container in state.containers]

    @property
    def container_ids(self) -> set[str]:
        return {container.id for container in self.containers}


@dataclass(frozen=True, slots=True)
class _Reading:
    """What one host has, with its own copies of the records."""

    host: Host
    state: HostState
    history: History
    ledger: Ledger


def survey(hosts: Sequence[Host], project: str) -> Survey:
    """Read the project on all these hosts at once."""
    readings = in_parallel(lambda host: _read(host, project), hosts)
    history = newest(reading.history for reading in readings)
    ledger = merged([reading.ledger for reading in readings], history)
    ledger = ledger.with_external_in(*(reading.history for reading in readings))  # also the outdated copies
    states = in_parallel(lambda reading: _with_ledger(reading.host, reading.state, ledger), readings)
    return Survey(states, history, ledger)


def read_host_state(host: Host, project: str, ledger: Ledger) -> HostState:
    """Read a host again, while this run has the lock and with it the newest ledger."""
    return _with_ledger(host, _read(host, project).state, ledger)


def refreshed(state: HostState, host: Host, project: str, ledger: Ledger) -> HostState:
    """Return a host's state with only its containers and its clock read again."""
    return replace(state, containers=_unretired(host.containers(project), ledger), now=host.engine.now())


def _unretired(containers: Sequence[Container], ledger: Ledger) -> tuple[Container, ...]:
    retired = {replica.id for replica in ledger.retired}
    return tuple(container for container in containers if container.short_id not in retired)


def _read(host: Host, project: str) -> _Reading:
    try:
        return _read_once(host, project)
    except APIError as error:
        log.ignored_error("a prune takes the container through which the files are read", error)
    return _read_once(host, project)


def _read_once(host: Host, project: str) -> _Reading:
    """Read the records and the engine's lists side by side, since each takes several round trips."""
    seeded_folder = f"{project_folder(project)}/{Storage.SEEDED}/"
    with in_background(lambda: _read_engine(host, project)) as reading, host.engine.mounted(host.image, ROOT) as window:
        history, ledger = read_records(host, window, project)
        state = reading.result()
        paths = {mount.source for container in state.containers for mount in container.mounts.values()}
        paths.update(history.layout.paths.get(host.name, {}).values())
        seeded = [path for path in paths if path.startswith(seeded_folder)]
        untouched = frozenset(path for path in seeded if host.changed_at(window, path) in (SEEDED_AT, None))
    state = replace(state, untouched=untouched, image_dates=_image_dates(host, project, history, state.image_dates))
    return _Reading(host, state, history, ledger)


def _read_engine(host: Host, project: str) -> HostState:
    """Return the part of a host's state that needs no records."""
    engine = host.engine
    containers = host.containers(project)
    image_ids = {container.image_id for container in containers}
    images = {image_id: image for image_id in image_ids if (image := engine.image(image_id))}
    everything = map(parse_neighbour, engine.api.containers(all=True))
    return HostState(
        name=host.name,
        url=host.url,
        address=host.address,
        has_balancer=bool(host.settings),
        containers=tuple(containers),
        neighbours=tuple(container for container in everything if container.labels.get(PROJECT) != project),
        fingerprints={image_id: fingerprint_of(image) for image_id, image in images.items()},
        image_environments={image_id: parse_environment(image) for image_id, image in images.items()},
        image_dates={fingerprint_of(image): date_of(image) for image in images.values()},
        volumes={volume["Name"]: volume for volume in engine.api.volumes()["Volumes"] or ()},
        networks={network["Name"]: network for network in engine.api.networks()},
        now=engine.now(),
    )


def read_records(host: Host, window: str, project: str) -> tuple[History, Ledger]:
    folder = project_folder(project)
    history = History()
    ledger = Ledger()
    if (content := host.engine.read(window, f"{folder}/{HISTORY}")) is not None:
        history = parse_history(content, f"{folder}/{HISTORY} on {host.name}")
    if (content := host.engine.read(window, f"{folder}/{LEDGER}")) is not None:
        ledger = parse_ledger(content, f"{folder}/{LEDGER} on {host.name}")
    return history, ledger


def _image_dates(host: Host, project: str, history: History, in_use: Mapping[str, str]) -> dict[str, str]:
    """Return the dates of the images in use and of the released ones, by their fingerprints.

    A released image may have lost its containers, and a host of 0.5.0 has no ledger that knows its date.
    """
    dates = dict(in_use)
    for name, service in history.services.items():
        is_unused = host.name in history.hosts_of(name) and service.image.fingerprint not in dates
        if is_unused and (image := host.engine.image(service.image.release_tag(project))):
            dates[service.image.fingerprint] = date_of(image)
    return dates


def _with_ledger(host: Host, state: HostState, ledger: Ledger) -> HostState:
    """Leave out the retired containers, and add where the data should be."""
    recorded = ledger.data.get(host.name, {})
    sources = {source for data in recorded.values() for source in data.sources.values()}
    paths = {source for source in sources if source.startswith("/")}
    restored: dict[str, int | None] = {}
    for restore in ledger.untouched_restores(host.name, state.containers):
        restored |= dict.fromkeys(restore.writers, restore.release)
    return replace(
        state,
        containers=_unretired(state.containers, ledger),
        restored=restored,
        data={service: data.sources for service, data in recorded.items()},
        tried_volumes=ledger.tried_volumes.get(host.name, {}),
        data_images={service: data.image for service, data in recorded.items() if data.image},
        image_dates={data.image: data.image_date for data in recorded.values()} | dict(state.image_dates),
        missing=frozenset((sources - paths - state.volumes.keys()) | host.missing_among(paths)),
        down_after=ledger.down_after,
    )


def retired_on(hosts: Sequence[Host], project: str, ledger: Ledger) -> Iterator[tuple[Host, Container]]:
    for host in hosts:
        if retired := {replica.id for replica in ledger.retired if replica.host == host.name}:
            yield from ((host, container) for container in host.containers(project) if container.short_id in retired)
