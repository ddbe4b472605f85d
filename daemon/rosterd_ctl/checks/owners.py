"""Finds the files in a service's storage that its user cannot write. Empty storage is given to that user."""

from collections.abc import Iterator

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.checks.stored_files import mount_around
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.project.model import Kind, Mount, Service, Storage
from rosterd_ctl.remote import images
from rosterd_ctl.remote.container_files import find_file
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.hosts import host_named
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.remote.storage import Entry, read_entry, read_source
from rosterd_ctl.transfer.artifacts import Artifacts


def findings(proposal: Proposal, artifacts: Artifacts) -> Iterator[Finding]:
    for service, state in proposal.creations():
        if service.kind is not Kind.MIGRATION and any(mount.holds_data for mount in service.mounts):
            with ignore_failure("a release does not depend on this warning"):
                yield from _Writer(proposal, artifacts, service, state).findings()


class _Writer:
    """The new version of one service on one host."""

    def __init__(self, proposal: Proposal, artifacts: Artifacts, service: Service, state: HostState) -> None:
        self._artifacts = artifacts
        self._service = service
        self._state = state
        self._host = host_named(artifacts.hosts, state.name)
        self._placed = proposal.definitions.mounts(service, state)
        self._copies = {copy.target: copy for copy in proposal.plan.late_copies if copy.service == service.name}
        self._is_moved = any(move.service == service.name for move in proposal.request.moves)
        self._old = next(iter(state.present(service.name)), None)
        self._image_engine, self._image = artifacts.find_image(service.image)
        self._user = images.user_name(self._image_engine, self._image, service.definition.get("user", ""))

    def findings(self) -> Iterator[Finding]:
        """Yield a warning for each mount that it cannot write, if that mount or its user is new."""
        if not self._user:
            return
        for written, mount in zip(self._service.mounts, self._placed, strict=True):
            if not mount.holds_data:
                continue
            for path, entry in self._content(mount, written.storage):
                if entry and self._cannot_write(entry):
                    yield self._describe(mount, path, entry)
                    break

    def _cannot_write(self, entry: Entry) -> bool:
        if entry.is_empty_folder:
            return False
        uid, _ = self._artifacts.user_of(self._service)
        return entry.is_closed_to(uid)

    def _content(self, mount: Mount, storage: Storage) -> Iterator[tuple[str, Entry | None]]:
        """Yield what a new container will find at a mount, by path."""
        engine = self._host.engine
        target = mount.target
        if copy := self._copies.get(target):
            for path in filter(None, (target, copy.example)):
                yield path, read_entry(engine, copy.container.id, path)
            if copy.example:
                return
        if storage is Storage.PATH:  # it may be the host's own, such as /var/log, which must get no `chown -R`
            return
        if self._old and target in self._old.mounts:
            yield from self._content_of_other_user(self._old, self._old.mounts[target])
        elif storage is Storage.VOLUME and not mount.options.get("subpath") and not self._is_moved:
            yield target, self._new_volume(mount)

    def _content_of_other_user(self, old: Container, mount: Mount) -> Iterator[tuple[str, Entry | None]]:
        """Yield a present mount and one of its files, if the old container runs as another user."""
        engine = self._host.engine
        is_sent_anew = mount.source in self._state.untouched
        if is_sent_anew or engine.api.inspect_container(old.id)["Config"].get("User") == self._user:
            return
        yield mount.target, read_entry(engine, old.id, mount.target)
        if file := find_file(engine, old.id, mount.target, lambda path: mount_around(path, old) is mount):
            yield file, read_entry(engine, old.id, file)

    def _new_volume(self, mount: Mount) -> Entry | None:
        """Return what a volume has, or else the folder of the image from which Docker fills it."""
        if mount.source in self._state.volumes:
            found = read_source(self._host.engine, self._host.image, mount.source)
            if found and not found.is_empty_folder:
                return found
        if mount.options.get("nocopy"):
            return None
        with images.opened(self._image_engine, self._image) as window:
            return read_entry(self._image_engine, window, mount.target)

    def _describe(self, mount: Mount, path: str, entry: Entry) -> Finding:
        name = self._service.name
        (uid, gid) = self._artifacts.user_of(self._service)
        chown = rosterctl("exec", "--user", "0", name, "chown", "-R", f"{uid}:{gid}", mount.target)
        fact = f"its user {uid} cannot write {path} on {self._state.name}, which belongs to user {entry.owner[0]}"
        copy = self._copies.get(mount.target)
        if (copy and copy.example) or (self._old and mount.target in self._old.mounts):
            remedy = f"run {chown} just before this release, and again after it"
        else:
            remedy = f"run {chown} after this release. For an empty volume, a `chown` in the Dockerfile does the same"
        return Finding(Check.UNWRITABLE_PATH, name, fact, remedy)
