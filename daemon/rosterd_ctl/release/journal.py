"""Owns the history while the project is locked, and clears away what a release leaves behind."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from rosterd_ctl.console import say
from rosterd_ctl.errors import CtlError
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.project.model import RELEASE_IMAGES, Kind, Service
from rosterd_ctl.release.history import History, Layout, Outcome, Release
from rosterd_ctl.release.leftovers import leftovers, outcome_of
from rosterd_ctl.release.stored import text_of
from rosterd_ctl.remote.engine import FAILURES, cause_of
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.lock import Lock
from rosterd_ctl.remote.running import Container
from rosterd_node.registrar.swap import remove


class Journal:
    def __init__(self, project: str, history: History, locks: Sequence[Lock]) -> None:
        self._project, self.history, self.locks = project, history, locks

    @property
    def release(self) -> Release:
        return self.history.releases[-1]

    @property
    def services(self) -> Mapping[str, Service]:
        return self.release.project.services if self.release.project else {}

    def require_locks(self) -> None:
        in_parallel(Lock.tell, self.locks)

    def begin(self, release: Release, layout: Layout) -> None:
        self.history = self.history.begun(release, layout)
        in_parallel(lambda lock: lock.tell(history=text_of(self.history)), self.locks)

    def note(self, outcome: Outcome, completed: tuple[str, ...] = ()) -> None:
        """One host that has it is enough, since the newest copy counts."""

        def write(lock: Lock) -> bool:
            try:
                lock.tell(history=text_of(self.history))
            except CtlError as error:
                say(f"warning: {error}")
                return False
            return True

        self.history = self.history.with_outcome(outcome, completed)
        if not any(in_parallel(write, self.locks)):
            raise CtlError("no host has recorded the outcome: the next deploy finishes or undoes this release")

    def conclude(self) -> Outcome:
        """Remove the version that has lost. The release stays unfinished while a host is out of reach."""
        hosts = [lock.host for lock in self.locks]
        try:
            self.require_locks()
            found = dict(zip(hosts, in_parallel(lambda host: host.containers(self._project), hosts), strict=True))
            containers = [each for own in found.values() for each in own]
            needless = leftovers(self.release, containers)
            outcome = outcome_of(self.release, [each for each in containers if each not in needless])
            in_parallel(lambda host: self._tidy(host, found[host], needless), hosts)
            if outcome is Outcome.KEPT:
                in_parallel(self._name_images, hosts)
            completed = {
                each.service for each in containers if each.has_completed and each.release == self.release.number
            }
            self.note(outcome, tuple(sorted(completed)))
            in_parallel(self._prune, self.locks)
        except FAILURES as error:
            say(f"warning: {cause_of(error)}")
        return self.release.outcome

    def _tidy(self, host: Host, containers: Sequence[Container], needless: Sequence[Container]) -> None:
        for container in (each for each in containers if each in needless):
            remove(host.engine.api, container.id)
        for container in containers:
            if container in needless or container.release != self.release.number:
                continue
            name = self.services[container.service].definition.get("container_name")
            if name and not host.engine.container(name):
                host.engine.api.rename(container.id, name)

    def _name_images(self, host: Host) -> None:
        """Let a plain `docker compose up` on the host find the released images, and not those of long ago."""
        for service in self.services.values():
            tag, name = service.image.tag_in(self._project), service.image.name
            if service.kind is not Kind.DATA and service.image.is_built and host.engine.image(tag):
                host.engine.tag(tag, name)

    def _prune(self, lock: Lock) -> None:
        projects = [each.project for each in self.history.releases if each.project]
        services = [service for each in projects for service in each.services.values()]
        needed = {each.image.tag_in(self._project) for each in services}
        engine = lock.host.engine
        for image in engine.api.images(RELEASE_IMAGES):
            for tag in image["RepoTags"] or ():
                if tag.startswith(f"{RELEASE_IMAGES}:{self._project}.") and tag not in needed:
                    engine.untag(tag)
        lock.tell(shipped=sorted({mount.digest for each in services for mount in each.mounts}))
