"""Copies volumes, data folders and files from one host to another, through this machine.

GNU tar of rosterd's own image does the work, so the service's image needs no program. The receiving container unpacks
into a hidden folder, and moves the data into place only if it has the original's digest. So a cut copy is never used,
whatever becomes of this process.
"""

import contextlib
import posixpath
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import IO, Any, cast

from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.hints import docker_on
from rosterd_ctl.jobs import open_process, run
from rosterd_ctl.planning.moves import Copy, Place
from rosterd_ctl.project.model import Project
from rosterd_ctl.remote.hosts import Host, host_named
from rosterd_ctl.remote.running import PROJECT, ROOT
from rosterd_ctl.transfer import copy_scripts as scripts


@dataclass(frozen=True, slots=True)
class _Content:
    is_folder: bool
    digest: str
    """Of all names, owners, modes, links and bytes."""
    is_empty: bool
    """It has only folders, or is a seeded file that no app has written."""
    size_kb: int


def copy_data(project: Project, copies: Sequence[Copy], hosts: Sequence[Host]) -> None:
    """Give each destination the data of its source. Nothing is overwritten, and no source changes.

    Raises Refused if a destination has other data, and CtlError if a copy fails.
    """
    copiers = [_Copier(project, copy, hosts) for copy in copies]
    copiers = [copier for copier in copiers if not copier.keeps_destination()]
    originals = [copier.check() for copier in copiers]
    for copier, original in zip(copiers, originals, strict=True):
        copier.copy(original)


def check_copies(project: Project, copies: Sequence[Copy], hosts: Sequence[Host]) -> Iterator[str]:
    """Yield all that `copy_data` would refuse. It changes nothing, and the sources may be in use."""
    for copy in copies:
        try:
            _Copier(project, copy, hosts).check_destination()
        except Refused as error:
            yield str(error)


def differs(copy: Place, original: Place | None, hosts: Sequence[Host]) -> bool:
    """Return whether a copy exists, and has other data than its original."""
    print_message(f"reading {copy}")
    copied = _read(host_named(hosts, copy.host), copy)
    if copied is None:
        return False
    content = _read(host_named(hosts, original.host), original) if original else None
    return content.digest != copied.digest if content else not copied.is_empty


def has_content(place: Place, hosts: Sequence[Host]) -> bool:
    """Return whether a volume or a path has any data, other than of a copy that was cut."""
    host = host_named(hosts, place.host)
    return _exists(host, place) and bool(_output_of(scripts.FIRST_FILE, host, place).strip())


class _Copier:
    def __init__(self, project: Project, copy: Copy, hosts: Sequence[Host]) -> None:
        self._project = project
        self._is_read_only = copy.is_read_only
        self._source = copy.source
        self._destination = copy.destination
        self._old = host_named(hosts, copy.source.host)
        self._new = host_named(hosts, copy.destination.host)

    def keeps_destination(self) -> bool:
        """Return whether a service that only reads gets what the new host has, and say so."""
        if not self._is_read_only or not has_content(self._destination, [self._new]):
            return False
        print_message(f"{self._destination} has content, and stays as it is")
        return True

    def check_destination(self) -> None:
        """Raise Refused unless the destination can take the data. The source is read only if that is in doubt."""
        if self.keeps_destination():
            return
        present = _read(self._new, self._destination)
        if present and not present.is_empty and self._is_original(present, self._read_source()):
            print_message(f"{self._destination} equals the original already")

    def check(self) -> _Content:
        """Return what the source has. Raises Refused unless the destination can take it."""
        scripts.remove_receiver(self._new, self._project.name)
        original = self._read_source()
        self._is_original(_read(self._new, self._destination), original)
        return original

    def copy(self, original: _Content) -> None:
        self._create_volume()
        if not self._is_original(_read(self._new, self._destination), original):
            print_message(f"copying {self._source} to {self._new.name}: {original.size_kb:,} kB")
            self._transfer(original)
        print_message(f"{self._destination} equals the original, which stays on {self._old.name}")

    def _read_source(self) -> _Content:
        print_message(f"reading {self._source}")
        original = _read(self._old, self._source)
        if original is None:
            raise Refused(f"{self._source} is gone: restore it, or omit --copy-data")
        return original

    def _is_original(self, present: _Content | None, original: _Content) -> bool:
        """Return whether the destination has the data already, as in a second run. Raises Refused if it has other."""
        if present is not None and present.digest == original.digest:
            return True
        if present is None or present.is_empty:
            return False
        name = self._destination.name
        if self._destination.is_volume:
            remedy = f"if it is an old copy, delete it with {docker_on(self._new.url, 'volume', 'rm', name)}"
        elif name.startswith(f"{ROOT}/"):
            remedy = "if it is an old copy, move it away there"
        else:
            remedy = "if the service only reads it, add :ro to its mount. If it is an old copy, move it away there"
        raise Refused(
            f"{self._destination} has other data than {self._source}, and is not overwritten: "
            f"{remedy}, and run this again"
        )

    def _create_volume(self) -> None:
        """Create a missing volume as Compose would, so that `down --volumes` knows it as the project's."""
        name = self._destination.name
        if not self._destination.is_volume or _exists(self._new, self._destination):
            return
        definition = self._project.volumes.get(name, {})
        labels = dict(definition.get("labels", {}))
        if definition:
            labels |= {PROJECT: self._project.name, "com.docker.compose.volume": definition.get("x-key", name)}
        driver = {key: definition[key] for key in ("driver", "driver_opts") if key in definition}
        self._new.engine.api.create_volume(name, labels=labels, **driver)

    def _transfer(self, original: _Content) -> None:
        """Pipe the archive from host to host. Only the receiver's own word counts, since a stream may end early."""
        send = scripts.command(self._old, [f"--volume={self._source.name}:{scripts.DATA}:ro"], scripts.SEND)
        receive = self._receive_command(original)
        with (
            tempfile.TemporaryFile() as errors,
            _running(send, self._old, subprocess.DEVNULL, errors) as archive,
            _running(receive, self._new, archive, errors) as answer,
        ):
            archive.close()  # so that the sender ends with the receiver
            if answer.read().strip() == scripts.WHOLE.encode():
                return
            errors.seek(0)
            lines = errors.read().decode(errors="replace").strip().splitlines()
        cause = "; ".join(filter(None, lines[:4])) or "the connection was cut"
        raise CtlError(
            f"the copy of {self._source} to {self._new.name} has failed: {cause}\n"
            "Nothing was started, and the original is unchanged. To go on, run this again"
        )

    def _receive_command(self, original: _Content) -> list[str]:
        options = ["--interactive", f"--name={scripts.receiver_of(self._project.name)}"]
        path = self._destination.name
        if original.is_folder:
            return scripts.command(
                self._new, [*options, f"--volume={path}:{scripts.DATA}"], scripts.RECEIVE_FOLDER, original.digest
            )
        folder, name = posixpath.split(path)
        options.append(f"--volume={folder}:{scripts.PARENT}")
        return scripts.command(self._new, options, scripts.RECEIVE_FILE, original.digest, f"./{name}")


def _exists(host: Host, place: Place) -> bool:
    if not place.is_volume:
        return not host.missing_among([place.name])
    return any(volume["Name"] == place.name for volume in host.engine.api.volumes()["Volumes"] or ())


def _read(host: Host, place: Place) -> _Content | None:
    """Return what a volume or a path has, or None if it is missing. Raises CtlError."""
    if not _exists(host, place):
        return None
    kind, digest, content_length, size_kb = _output_of(scripts.DESCRIBE, host, place).split()
    return _Content(kind == "folder", digest, content_length == "0", int(size_kb))


def _output_of(script: str, host: Host, place: Place) -> str:
    """Run a script that reads a place. Raises CtlError."""
    done = run(scripts.command(host, [f"--volume={place.name}:{scripts.DATA}:ro"], script), host.engine.environ)
    if done.returncode or not done.stdout.endswith("\n"):
        raise CtlError(f"cannot read {place}: {done.stderr.strip() or 'the connection was cut'}")
    return done.stdout


@contextlib.contextmanager
def _running(command: Sequence[str], host: Host, source: IO[Any] | int, errors: IO[bytes]) -> Iterator[IO[bytes]]:
    """Yield the output of a command of Docker, and end the command with the block."""
    with open_process(command, host.engine.environ, stdin=source, stdout=subprocess.PIPE, stderr=errors) as process:
        try:
            yield cast("IO[bytes]", process.stdout)
        finally:
            process.kill()
