"""Gives a host the images and files of a release, from this machine or from another host, and prunes old ones."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Final

from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.definitions import Definitions
from rosterd_ctl.planning.placement import shipped_path
from rosterd_ctl.project.model import RELEASE_IMAGES, Image, Mount, Service
from rosterd_ctl.remote import images
from rosterd_ctl.remote.engine import Engine, ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.lock import Lock
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.state.history import History
from rosterd_ctl.transfer.files import ship
from rosterd_ctl.transfer.folders import prepare_folders
from rosterd_ctl.transfer.host_paths import create_paths

SENT_IMAGES: Final = "rosterd.invalid/sent"
"""Their names on this machine. Without one, the next build would drop an image that a pruned host may need again."""

_REMEDY: Final = "check out that release's commit, and deploy it"


class Artifacts:
    """The images and files of one project.

    `local` returns this machine's engine. `built` has its images by fingerprint, and `archives` files by digest.
    """

    def __init__(self, project: str, hosts: Sequence[Host], local: Callable[[], Engine]) -> None:
        self._project = project
        self.hosts = hosts
        self.local = local
        self.built: Mapping[str, str] = {}
        self.archives: dict[str, bytes] = {}
        self._users: dict[tuple[str, str], tuple[int, int]] = {}

    def require(self, definitions: Definitions, services: Sequence[Service]) -> None:
        """Raise Refused if an image or a file that these services need is lost."""
        for service in services:
            self.find_image(service.image)
            for _, mount in self._files_of(definitions, service):
                self._find_files(mount)

    def user_of(self, service: Service) -> tuple[int, int]:
        """Return the uid and gid with which a service runs."""
        user = service.definition.get("user", "")
        key = (service.image.fingerprint, user)
        if key not in self._users:
            self._users[key] = images.ids_of_user(*self.find_image(service.image), user)
        return self._users[key]

    def send(self, definitions: Definitions, services: Sequence[Service]) -> None:
        """Give the hosts all that new containers of these services need."""
        self.send_images(definitions, services)
        self.send_files(definitions, services)

    def send_images(self, definitions: Definitions, services: Sequence[Service]) -> None:
        hosts = {host.name: host for host in self.hosts}
        for fingerprint, image in {service.image.fingerprint: service.image for service in services}.items():
            users = [service.name for service in services if service.image.fingerprint == fingerprint]
            engines = {
                host.name: hosts[host.name].engine for name in users for host in definitions.placement.hosts[name]
            }
            source, reference = self.find_image(image)
            is_host = any(source is host.engine for host in self.hosts)
            source.tag(reference, f"{RELEASE_IMAGES if is_host else SENT_IMAGES}:{self._project}.{fingerprint}")
            images.send(
                source, reference, engines, image.release_tag(self._project), f"the image of {', '.join(users)}"
            )

    def send_files(self, definitions: Definitions, services: Sequence[Service]) -> None:
        hosts = {host.name: host for host in self.hosts}
        for service in services:
            for state, mount in self._files_of(definitions, service):
                ship(hosts[state.name], self._project, service, mount, self._find_files(mount))
        prepare_folders(definitions, services, self.hosts)
        create_paths(definitions, services, self.hosts, self.user_of)

    def prune(self, history: History, locks: Sequence[Lock]) -> None:
        """Remove the images and files to which no rollback can return."""
        services = [service for release in history.releases for service in release.services.values()]
        fingerprints = {service.image.fingerprint for service in services}
        for lock in locks:
            # Someone may have built on this host. That name goes first, so that an image in use keeps the release's.
            self._untag_others(lock.host.engine, SENT_IMAGES, fingerprints)
            self._untag_others(lock.host.engine, RELEASE_IMAGES, fingerprints)
            lock.prune_shipped({mount.digest for service in services for mount in service.mounts})
        if self.built:
            self._untag_others(self.local(), SENT_IMAGES, fingerprints)

    def _untag_others(self, engine: Engine, repository: str, needed: Collection[str]) -> None:
        for fingerprint in tagged_on(engine, self._project, repository).difference(needed):
            engine.untag(f"{repository}:{self._project}.{fingerprint}")

    def _files_of(self, definitions: Definitions, service: Service) -> Iterator[tuple[HostState, Mount]]:
        """Yield each source that travels, with its host."""
        for host in definitions.placement.hosts[service.name]:
            for mount, placed in zip(service.mounts, definitions.mounts(service, host), strict=True):
                if placed.source == shipped_path(self._project, mount):
                    yield host, mount

    def find_image(self, image: Image) -> tuple[Engine, str]:
        """Return an engine that has an image, and its name there. Raises Refused."""
        if image.fingerprint in self.built:
            return self.local(), self.built[image.fingerprint]
        tag = image.release_tag(self._project)
        for host in self.hosts:
            with ignore_failure("another host may have the image"):
                if reference := images.find(host.engine, image.fingerprint, tag):
                    return host.engine, reference
        with ignore_failure("a rollback needs no engine on this machine"):
            sent = f"{SENT_IMAGES}:{self._project}.{image.fingerprint}"
            if reference := images.find(self.local(), image.fingerprint, sent):
                return self.local(), reference
        raise Refused(f"neither a host nor this machine has the image {image} any more: {_REMEDY}")

    def _find_files(self, mount: Mount) -> bytes:
        """Return the archive of a mount, from the checkout or from a host. Raises Refused."""
        digest = mount.digest
        path = shipped_path(self._project, mount)
        if digest in self.archives:
            return self.archives[digest]
        for host in self.hosts:
            with ignore_failure("another host may have the files"):
                if archive := host.shipped(path):
                    return self.archives.setdefault(digest, archive)
        raise Refused(f"no host has {path} any more: {_REMEDY}")


def tagged_on(engine: Engine, project: str, repository: str = RELEASE_IMAGES) -> set[str]:
    """Return the fingerprints of the images that an engine keeps for a project."""
    prefix = f"{repository}:{project}."
    tags = (tag for image in engine.api.images(repository) for tag in image["RepoTags"] or ())
    return {tag.removeprefix(prefix) for tag in tags if tag.startswith(prefix)}
