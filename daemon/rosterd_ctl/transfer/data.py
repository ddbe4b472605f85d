"""Copies volumes, data folders and files from one host to another, through this machine.

GNU tar of rosterd's own image does the work, so the service's image needs no program. The receiving container unpacks
into a hidden folder, and moves the data into place only if it has the original's digest. So a cut copy is never used,
whatever becomes of this process.
"""

from __future__ import annotations

import contextlib
import posixpath
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import IO, Any, Final, cast

from docker.errors import NotFound

from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.hints import docker_on
from rosterd_ctl.jobs import open_process, run
from rosterd_ctl.planning.moves import Copy, Place
from rosterd_ctl.project.model import Project
from rosterd_ctl.project.sources import SEEDED_AT
from rosterd_ctl.remote.engine import WITHOUT_PROXY, ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import PROJECT, ROOT

_DATA: Final = "/store/data"
_PARENT: Final = "/parent"
_WHOLE: Final = "whole"

_FUNCTIONS: Final = r"""
set -euo pipefail
stage=.rosterctl-copy
archive() { tar --numeric-owner --warning=no-file-ignored --warning=no-timestamp --exclude="data/$stage" "$@"; }
exactly() { archive --format=posix --acls --xattrs --xattrs-include='user.*' --preserve-permissions "$@"; }
digest() { archive --format=gnu --sort=name --mtime=@0 -C "$1" -c data | sha256sum | cut -d' ' -f1; }
unpack() {
  trap 'rm -rf "$stage"' EXIT
  mkdir -m 700 "$stage"
  exactly -C "$stage" -xz
  found=$(digest "$stage")
  [ "$found" = "$1" ] || { echo 'the copy differs from the original' >&2; exit 1; }
  sync -f .
}
"""
_DESCRIBE: Final = rf"""
if [ -d {_DATA} ]; then
  kind=folder content=$(find {_DATA} -path "{_DATA}/$stage" -prune -o ! -type d -print -quit)
else
  kind=file content=$(stat -c %Y {_DATA} | sed '/^{SEEDED_AT}$/d')
fi
found=$(digest /store) || [ $? = 1 ]  # tar's code for a file that has changed meanwhile, as in a dry run
echo "$kind $found ${{#content}} $(du -sk {_DATA} | cut -f1)"
"""
_FIRST_FILE: Final = f'[ -d "{_DATA}/$stage" ] || find {_DATA} ! -type d -print -quit; echo'
_SEND: Final = "exactly --sparse -C /store -c data | gzip -1"
_RECEIVE_FOLDER: Final = rf"""
cd {_DATA}
rm -rf "$stage"
find . -mindepth 1 -type d -empty -delete
unpack "$1"
exactly --no-recursion -C "$stage" -cf /tmp/folder.tar data
find "$stage/data" -mindepth 1 -maxdepth 1 -exec mv -t . {{}} +
rm -r "$stage"
exactly -C /store -xf /tmp/folder.tar
sync -f .
echo {_WHOLE}
"""
_RECEIVE_FILE: Final = rf"""
cd {_PARENT}
rm -rf "$stage"
unpack "$1"
mv -T "$stage/data" "./$2"
sync -f .
echo {_WHOLE}
"""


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
    copied = _read(_host_of(copy, hosts), copy)
    if copied is None:
        return False
    content = _read(_host_of(original, hosts), original) if original else None
    return content.digest != copied.digest if content else not copied.is_empty


def has_content(place: Place, hosts: Sequence[Host]) -> bool:
    """Return whether a volume or a folder has any file, other than of a copy that was cut."""
    host = _host_of(place, hosts)
    return _exists(host, place) and bool(_output_of(_FIRST_FILE, host, place).strip())


def _host_of(place: Place, hosts: Sequence[Host]) -> Host:
    return next(host for host in hosts if host.name == place.host)


class _Copier:
    def __init__(self, project: Project, copy: Copy, hosts: Sequence[Host]) -> None:
        self._project, self._is_read_only = project, copy.is_read_only
        self._source, self._destination = copy.source, copy.destination
        self._old, self._new = _host_of(copy.source, hosts), _host_of(copy.destination, hosts)
        self._receiver = f"rosterd-copy-{project.name}"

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
        with ignore_failure("only a run that has lost its connection leaves one", NotFound):
            self._new.engine.api.remove_container(self._receiver, force=True)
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
        send = _command(self._old, [f"--volume={self._source.name}:{_DATA}:ro"], _SEND)
        receive = self._receive_command(original)
        with (
            tempfile.TemporaryFile() as errors,
            _running(send, self._old, subprocess.DEVNULL, errors) as archive,
            _running(receive, self._new, archive, errors) as answer,
        ):
            archive.close()  # so that the sender ends with the receiver
            if answer.read().strip() == _WHOLE.encode():
                return
            errors.seek(0)
            lines = errors.read().decode(errors="replace").strip().splitlines()
        cause = "; ".join(filter(None, lines[:4])) or "the connection was cut"
        raise CtlError(
            f"the copy of {self._source} to {self._new.name} has failed: {cause}\n"
            "Nothing was started, and the original is unchanged. To go on, run this again"
        )

    def _receive_command(self, original: _Content) -> list[str]:
        options, path = ["--interactive", f"--name={self._receiver}"], self._destination.name
        if original.is_folder:
            return _command(self._new, [*options, f"--volume={path}:{_DATA}"], _RECEIVE_FOLDER, original.digest)
        folder, name = posixpath.split(path)
        return _command(self._new, [*options, f"--volume={folder}:{_PARENT}"], _RECEIVE_FILE, original.digest, name)


def _exists(host: Host, place: Place) -> bool:
    if not place.is_volume:
        return not host.missing_among([place.name])
    return any(volume["Name"] == place.name for volume in host.engine.api.volumes()["Volumes"] or ())


def _read(host: Host, place: Place) -> _Content | None:
    """Return what a volume or a path has, or None if it is missing. Raises CtlError."""
    if not _exists(host, place):
        return None
    kind, digest, content_length, size_kb = _output_of(_DESCRIBE, host, place).split()
    return _Content(kind == "folder", digest, content_length == "0", int(size_kb))


def _output_of(script: str, host: Host, place: Place) -> str:
    """Run a script that reads a place. Raises CtlError."""
    done = run(_command(host, [f"--volume={place.name}:{_DATA}:ro"], script), host.engine.environ)
    if done.returncode or not done.stdout.endswith("\n"):
        raise CtlError(f"cannot read {place}: {done.stderr.strip() or 'the connection was cut'}")
    return done.stdout


def _command(host: Host, options: Sequence[str], script: str, *arguments: str) -> list[str]:
    """Return the command that runs a script as root. It has no log, which would get a further copy of the data."""
    isolation = ["--network=none", "--user=0", "--userns=host", "--security-opt=label=disable", *WITHOUT_PROXY]
    docker = ["docker", "run", "--rm", "--log-driver=none", "--no-healthcheck", "--sig-proxy=false", *isolation]
    return [*docker, *options, "--entrypoint=bash", host.image, "-c", _FUNCTIONS + script, "copy", *arguments]


@contextlib.contextmanager
def _running(command: Sequence[str], host: Host, source: IO[Any] | int, errors: IO[bytes]) -> Iterator[IO[bytes]]:
    """Yield the output of a command of Docker, and end the command with the block."""
    with open_process(command, host.engine.environ, stdin=source, stdout=subprocess.PIPE, stderr=errors) as process:
        try:
            yield cast("IO[bytes]", process.stdout)
        finally:
            process.kill()
