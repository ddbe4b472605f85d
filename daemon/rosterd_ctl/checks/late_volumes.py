"""Decides what becomes of the files that a new mount covers: a copy, a question or a refusal. Pure."""

import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from rosterd_ctl.checks.finding import Finding, first_of
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.checks.stored_files import (
    is_disposable,
    is_surely_disposable,
    is_within,
    new_storage,
    replaced_containers,
)
from rosterd_ctl.hints import docker_on, rosterctl
from rosterd_ctl.planning.late_copies import LateCopy
from rosterd_ctl.planning.moves import Place
from rosterd_ctl.project.model import Mount
from rosterd_ctl.remote.running import Container, HostState

_GUIDE: Final = "docs/guide/data.md#copy-by-hand"
_BY_HAND: Final = f"Copy the files by hand, as in {_GUIDE}"
_SQLITE_GUIDE: Final = "docs/guide/data.md#sqlite-with-a-wal"


@dataclass(frozen=True, slots=True)
class Covered:
    """The files of one container below a new mount, whose storage lies on `destination`."""

    host: HostState
    container: Container
    mount: Mount
    destination: HostState
    example: str
    """One of the files; empty if none is known so far."""
    has_content: bool = False
    """The storage has files already."""
    stays_missing: bool = False
    """The container is stopped, and has no such path."""
    remaps_owners: bool = False
    """The engine has `userns-remap`, so a copy would get the wrong owners."""
    journal: str = ""
    """The path of an open SQLite journal, if the mount is its database."""

    @property
    def is_cache(self) -> bool:
        """True if the mount is named as a cache or a log is. Then no deploy is refused for lack of `--copy-data`."""
        return is_disposable(self.mount.target)

    @property
    def place(self) -> Place:
        return Place(self.destination.name, self.mount.source)

    @property
    def is_file(self) -> bool:
        return self.example == self.mount.target

    @property
    def files(self) -> str:
        """The words for them in a finding."""
        stored = f"that {self.container.name} on {self.host.name} has stored there"
        return f"the file {stored}" if self.is_file else f"the files {stored}, such as {self.example}"


def new_mounts(proposal: Proposal) -> Iterator[tuple[HostState, Container, Mount, HostState]]:
    """Yield each replaced container with its host, a mount that may cover its files, and that mount's host."""
    for host, container in replaced_containers(proposal):
        service = proposal.project.services[container.service]
        placed = proposal.hosts_of(service)
        destination = next((other for other in placed if other.name == host.name), placed[0])
        for mount in new_storage(service, proposal.definitions.mounts(service, destination), container):
            yield host, container, mount, destination


def being_saved(found: Sequence[Covered]) -> dict[str, list[str]]:
    """Return the services whose files the user means to save, each with its covered targets.

    With `--copy-data`, a new mount that covers nothing counts too, since its target may be mistyped.
    """
    targets: dict[str, list[str]] = {}
    for covered in found:
        if covered.is_cache:
            continue
        own = targets.setdefault(covered.container.service, [])
        if covered.example:
            own.append(covered.mount.target)
    return targets


def decide(proposal: Proposal, found: Sequence[Covered], *, copies_data: bool) -> tuple[list[LateCopy], list[Finding]]:
    """Return the copies that the release has to make, and a finding for each other case."""
    copies = []
    findings = []
    for covered in _one_for_all_replicas([each for each in found if not each.stays_missing]):
        obstacle = next(_obstacles(proposal, covered, found), "")
        if copies_data and not obstacle and not covered.has_content:
            copies.append(_copy_of(proposal, covered))
        elif not covered.example or (covered.is_cache and not copies_data):
            findings.append(_warning(proposal, covered, obstacle))
        elif covered.has_content:
            findings.append(
                _choice_of_content(proposal, covered, found, copies_data=copies_data, can_copy=not obstacle)
            )
        else:
            findings.append(_refusal(proposal, covered, obstacle))
    copies.sort(key=lambda copy: copy.is_file)  # Ctrl-C in a large folder then leaves no outdated database
    return copies, findings


def _one_for_all_replicas(found: Sequence[Covered]) -> list[Covered]:
    """Return the gravest case of each service's mount: known files, and storage that is empty."""
    replicas: dict[tuple[str, str], list[Covered]] = {}
    for covered in found:
        replicas.setdefault((covered.container.service, covered.mount.target), []).append(covered)
    return [max(own, key=lambda each: (bool(each.example), not each.has_content)) for own in replicas.values()]


def _copy_of(proposal: Proposal, covered: Covered) -> LateCopy:
    container = covered.container
    target = covered.mount.target
    new_mounts = proposal.project.services[container.service].mounts
    others = {*container.mounts, *(mount.target for mount in new_mounts if mount.holds_data)} - {target}
    inner = tuple(sorted(other for other in others if is_within(other, target)))
    return LateCopy(container, target, covered.place, covered.example, inner, tuple(_image_folders(proposal, covered)))


def _image_folders(proposal: Proposal, covered: Covered) -> Iterator[tuple[str, str]]:
    """Yield the new images from which Docker would fill the storage, each with its folder."""
    if not covered.place.is_volume:
        return
    for service, host in proposal.creations():
        for mount in proposal.definitions.mounts(service, host):
            if Place(host.name, mount.source) == covered.place and not mount.options.get("nocopy"):
                yield service.image.release_tag(proposal.project.name), mount.target


def _copy_advice(proposal: Proposal) -> str:
    copy = rosterctl("deploy", "--copy-data", *proposal.request.named)
    return f"{copy} stops the app, makes a copy, and starts the new version"


def _warning(proposal: Proposal, covered: Covered, obstacle: str) -> Finding:
    """Return the finding for a mount that gets no copy, and that covers nothing which is sure to be data."""
    files = covered.files if covered.example else "any files that the old version has written there"
    fact = f"the new mount at {covered.mount.target} will lack {files}"
    if covered.has_content:
        obstacle = f"--copy-data overwrites nothing, and {covered.place} has content"
    remedy = obstacle or _copy_advice(proposal)
    if covered.example and not is_surely_disposable(covered.mount.target):
        return Finding(Check.LOST_FILES, covered.container.service, fact, remedy, [covered.mount.target])
    return Finding(Check.UNFILLED_MOUNT, covered.container.service, fact, remedy)


def _refusal(proposal: Proposal, covered: Covered, obstacle: str) -> Finding:
    remedies = [obstacle or _copy_advice(proposal)]
    if covered.is_file and covered.mount.is_named_as_configuration:
        remedies.append("If the mount is only configuration, add :ro to it")
    down = rosterctl("down", "--keep-names")
    if covered.is_cache:
        remedies.append("To go on without a copy, add that mount in a deploy without --copy-data")
    else:
        remedies.append(f"To go on without a copy, run {down} first, which deletes all files outside the volumes")
    fact = f"the new mount at {covered.mount.target} would lack {covered.files}"
    return Finding(Check.COVERED_FILES, covered.container.service, fact, "\n".join(remedies))


def _choice_of_content(
    proposal: Proposal, covered: Covered, found: Sequence[Covered], *, copies_data: bool, can_copy: bool
) -> Finding:
    """Return the finding for storage that has files too. After a failed attempt, either side may have later writes."""
    place = covered.place
    service = covered.container.service
    named = proposal.request.named
    if place.is_volume:
        removal = docker_on(covered.destination.url, "volume", "rm", place.name)
        clear = f"save what you need of it, and delete it with {removal}"
    else:
        move = shlex.join(["sudo", "mv", "-T", "--backup=numbered", place.name, f"{place.name}.old"])
        clear = f"run `{move}` on {place.host}"
    copy_again = (
        f"If it is an earlier copy, and you want the container's files, {clear}. "
        f"Then run {rosterctl('deploy', '--copy-data', *named)}"
    )
    keep_files = copy_again if can_copy else f"What you have not copied there is lost: see {_GUIDE}"
    if not copies_data:
        fact = f"at {covered.mount.target} it gets what {place} has already, in place of {covered.files}"
        return Finding(Check.REPLACED_FILES, service, fact, keep_files)
    keep_storage = rosterctl("deploy", "--accept", Check.REPLACED_FILES.id, *named)
    fact = f"{covered.mount.target} is not copied, since {place} has content, which is never overwritten"
    if any(other.example and not other.has_content for other in found):  # that deploy would be refused
        way = f"copy the other new mounts by hand, as in {_GUIDE}"
    else:
        way = f"run {keep_storage}"
    remedy = f"{keep_files}\nTo go on with that content, and lose the container's files there, {way}"
    return Finding(Check.BLOCKED_COPY, service, fact, remedy)


def _obstacles(proposal: Proposal, covered: Covered, found: Sequence[Covered]) -> Iterator[str]:
    """Yield why `--copy-data` cannot fill a mount, with the remedy."""
    service = proposal.project.services[covered.container.service]
    if covered.journal:
        yield f"The database has writes in {covered.journal}: give both a folder of their own, as in {_SQLITE_GUIDE}"
    if not covered.mount.source:
        yield "Give the new volume a name, so that --copy-data can fill it"
    if covered.is_file and covered.place.is_volume:
        yield "A volume cannot take the place of a file: mount a path, or a volume at a folder"

    # A replica without such files may store one until it stops.
    sources = [container for host in proposal.hosts for container in host.present(service.name)]
    rivals = [other for other in found if other.place == covered.place and other is not covered]
    sources += [rival.container for rival in rivals if rival.example]
    if len(sources) > 1:
        names = first_of(sorted({container.name for container in sources}), 3)
        yield f"--copy-data copies from one place, but there are several, in {names}. {_BY_HAND}"
    if [host.name for host in proposal.hosts_of(service)] != [covered.host.name]:
        yield f"--copy-data fills storage on the container's host: keep {service.name} on {covered.host.name} for now"
    if covered.mount.options.get("subpath"):
        yield f"--copy-data fills no `subpath`. {_BY_HAND}"
    if covered.remaps_owners:
        yield f"--copy-data cannot be used, since Docker on {covered.host.name} remaps the owners of files. {_BY_HAND}"
    for name in _earlier_writers(proposal, covered):
        yield (
            f"--copy-data needs empty storage, but {name} could write it before the copy: "
            f"give the mount only to {service.name} in this deploy, and to the others in the next"
        )


def _earlier_writers(proposal: Proposal, covered: Covered) -> Iterator[str]:
    """Yield the containers that write the storage now, and the services that would start on it before the copy."""

    def writes(mounts: Iterable[Mount]) -> bool:
        return any(mount.holds_data and is_within(mount.source, covered.mount.source) for mount in mounts)

    host = covered.destination
    for container in (*host.containers, *host.neighbours):
        if container.is_running and writes(container.mounts.values()):
            yield container.name
    for step in proposal.plan.steps:
        if any(part.service.name == covered.container.service for part in step.parts):
            return
        for part in step.parts:
            if host.name in part.replicas and writes(proposal.definitions.mounts(part.service, host)):
                yield part.service.name
