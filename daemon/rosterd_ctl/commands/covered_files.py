"""Refuses a deploy that mounts new storage over files which an app has stored in its container."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from requests import HTTPError

from rosterd_ctl.commands.lost_files import replaced_containers
from rosterd_ctl.commands.session import Session
from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import Hint, docker_on, rosterctl
from rosterd_ctl.planning import stored_files
from rosterd_ctl.planning.plan import Plan, Request
from rosterd_ctl.project.model import Mount, Project, Storage
from rosterd_ctl.remote.container_files import read_changes, read_status
from rosterd_ctl.remote.engine import ignore_failure
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import PROJECT, Container, HostState
from rosterd_ctl.remote.storage import read_source

_AS_ROOT: Final = ("--user=0", "--userns=host", "--network=none", "--security-opt=label=disable")
_STORE: Final = "/store"


@dataclass(frozen=True, slots=True)
class _Covered:
    """The files of one container below a new mount. That lies on `destination`, and `example` is one of the files."""

    host: Host
    container: Container
    example: str
    mount: Mount
    destination: HostState

    def __str__(self) -> str:
        return (
            f"{self.container.service}: the new mount at {self.mount.target} would lack the files that "
            f"{self.container.name} on {self.host.name} has stored there, such as {self.example}"
        )

    @property
    def is_single_file(self) -> bool:
        return self.example == self.mount.target

    @property
    def archive(self) -> str:
        """A word for the shell. The file lies outside the checkout, where the next build would take it in."""
        name = f"{self.container.service}-{self.container.short_id}{self.mount.target.replace('/', '-')}.tar"
        return f"~/{shlex.quote(name)}"


def refuse_covered_files(session: Session, plan: Plan, request: Request) -> None:
    """Raise Refused if a deploy would lose such files, with the commands that keep them."""
    found: list[_Covered] = []
    for host, container in replaced_containers(session, plan):
        found += _covered_in(plan, host, container)
    if not found:
        return
    lines = [str(covered) for covered in found]
    if all(covered.mount.source for covered in found):
        deploy = rosterctl("deploy", *_options_of(session, request), *request.named)
        commands = [*_carrying_commands(session, plan.definitions.project, found), _line(deploy)]
        lines.append("These commands stop the app, carry the files over, and leave a copy in your home folder:")
        lines.append("  " + " \\\n  && ".join(commands))
        lines.append("If the copy fails, the stopped containers keep their files: paste the same commands again.")
    else:
        lines.append("Give each new volume a name, and deploy again for the commands that carry the files over.")
    lines.append(f"To delete the files instead, run {rosterctl('down', '--keep-names')}, and deploy again")
    raise Refused("\n".join(lines))


def _options_of(session: Session, request: Request) -> Iterator[str]:
    """Yield the options of the refused deploy. Its repetition has no old container to go back to."""
    judging = session.options.judging
    flags = {
        "--yes": session.options.yes,
        "--skip-init": not request.runs_migrations,
        "--no-fallback": judging.no_fallback,
    }
    yield from filter(flags.get, flags)
    for option, seconds in ("--wait", judging.given_wait_s), ("--watch", judging.watch_s):
        if seconds is not None:
            yield f"{option}={seconds}"
    for option, values in ("--try", judging.paths), ("--closes", judging.closed), ("--skip-balancer", judging.skipped):
        yield from (f"{option}={value}" for value in values)


def _covered_in(plan: Plan, host: Host, container: Container) -> Iterator[_Covered]:
    """Yield each new mount that covers files of a container. Unlike a warning, this takes the time that it needs."""
    service = plan.definitions.project.services[container.service]
    targets = {mount.target for mount in stored_files.new_storage(service, container)}
    if not targets:
        return
    paths = stored_files.possible_data(read_changes(host.engine, container.id).leaves, container)
    placed = plan.definitions.placement.hosts[service.name]
    destination = next((state for state in placed if state.name == host.name), placed[0])
    for mount in plan.definitions.mounts(service, destination):
        if mount.target in targets:
            below = (path for path in paths if stored_files.is_within(path, mount.target))
            if example := next((path for path in below if _may_be_file(host, container, path)), ""):
                yield _Covered(host, container, example, mount, destination)


def _may_be_file(host: Host, container: Container, path: str) -> bool:
    with ignore_failure("some engines read no file of a container that has their socket", HTTPError):
        status = read_status(host.engine, container.id, path)
        return status is not None and status.is_regular
    return True


def _carrying_commands(session: Session, project: Project, found: Sequence[_Covered]) -> Iterator[str]:
    """Yield the lines for a shell. They name containers by id, so that a second run cannot touch their successors.

    The archive is a file, since a pipe would hide a failure of its sender.
    """
    urls = {covered.container.short_id: covered.host.url for covered in found}
    for container, url in urls.items():
        yield _line(docker_on(url, "stop", container))
    for covered in found:
        content = covered.mount.target if covered.is_single_file else f"{covered.mount.target}/."
        pack = docker_on(covered.host.url, "cp", f"{covered.container.short_id}:{content}", "-")
        yield f"(umask 077 && {_line(pack)} >{covered.archive})"
        yield from _unpacking_commands(session.host_named(covered.destination.name), project, covered)
    for container, url in urls.items():
        yield _line(docker_on(url, "rm", container))


def _unpacking_commands(host: Host, project: Project, covered: _Covered) -> Iterator[str]:
    """Yield the lines that unpack an archive into its storage, with GNU tar of rosterd's own image."""
    mount = covered.mount
    device = project.device_of(mount)
    source = device or mount.source
    if mount.storage is Storage.VOLUME and not device:
        exists = source in covered.destination.volumes
        if not exists:
            yield _line(docker_on(host.url, "volume", "create", *_volume_options(project, source), source))
    else:
        exists = not host.missing_among([source])

    present = read_source(host.engine, host.image, source) if exists else None
    if present and not present.is_empty_folder:  # another service may be using these files
        options = ["--skip-old-files", "--warning=existing-file"]
    else:  # replicas may have different files of one name
        options = ["--backup=numbered"]
    if covered.is_single_file:
        source, name = posixpath.split(source)
        replacement = re.sub(r"[\\&]", r"\\\g<0>", name)
        options.append(f"--transform=s/.*/{replacement}/")
    folder = posixpath.join(_STORE, mount.options.get("subpath", ""))
    image = host.image.removeprefix("sha256:")[:12]
    run = ["run", "--rm", "-i", *_AS_ROOT, f"--volume={source}:{_STORE}", "--entrypoint=tar", image]
    yield f"{_line(docker_on(host.url, *run, '-xC', folder, '--numeric-owner', *options))} <{covered.archive}"


def _volume_options(project: Project, name: str) -> list[str]:
    """Return the options that create a volume as Compose would, so that `down --volumes` knows it."""
    volume = project.volumes.get(name, {})
    labels = volume.get("labels", {}) | {PROJECT: project.name, "com.docker.compose.volume": volume.get("x-key", name)}
    options = [f"--driver={volume['driver']}"] if "driver" in volume else []
    options += [f"--opt={key}={value}" for key, value in volume.get("driver_opts", {}).items()]
    return options + [f"--label={key}={value}" for key, value in labels.items()]


def _line(hint: Hint) -> str:
    return str(hint).strip("`")
