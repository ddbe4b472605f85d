"""The hosts of a project: connects to them, and reads what they have."""

import contextlib
import io
import json
import posixpath
import re
import tarfile
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field, replace
from http import HTTPStatus
from pathlib import Path
from typing import Final

from docker.errors import APIError
from docker.types import Mount

from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.hints import docker_on, rosterctl
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.project.model import Document
from rosterd_ctl.remote import storage
from rosterd_ctl.remote.container_files import read_status
from rosterd_ctl.remote.engine import Engine, connect_with, ignore_failure
from rosterd_ctl.remote.logins import Logins
from rosterd_ctl.remote.running import (
    ONE_OFF,
    PROJECT,
    ROOT,
    SERVICE,
    Container,
    parse_container,
    parse_neighbour,
)
from rosterd_node.agent_settings import keys_of
from rosterd_node.hosts import config
from rosterd_node.hosts.containers import USER_ID
from rosterd_node.lock import swap

AGENT: Final = "rosterd-agent"
BALANCER: Final = "rosterd-balancer"
OLDEST_PEER: Final = (0, 13, 0)
"""The last release. `setup` upgrades any other."""
_VERSION_LABEL: Final = "org.opencontainers.image.version"
_NO_NETWORK_LEFT: Final = ("non-overlapping IPv4 address pool", "address pools have been fully subnetted")
"""The words of older and of newer engines."""


@dataclass(frozen=True, slots=True, eq=False)
class Host:
    """A member of a cluster. `settings` is the folder of its balancer, and `image` the registrar's."""

    url: str
    engine: Engine
    name: str
    address: str
    settings: str
    image: str
    log_keepers: list[Callable[[str], None]] = field(default_factory=list)
    """There is one while this run has the project's lock here."""
    former_address: str = ""
    """The address that it has lost before it took this one."""
    version: str = ""
    """From the label of its image, where a user's own build may have any word."""

    def require_current(self) -> None:
        """Raise Refused if its rosterd is known to be older than the last release."""
        release = re.fullmatch(r"(\d+)\.(\d+)\.(\d+)", self.version)
        if release and tuple(map(int, release.groups())) < OLDEST_PEER:
            raise self.too_old()

    def too_old(self) -> Refused:
        oldest = ".".join(map(str, OLDEST_PEER))
        return Refused(
            f"rosterd on {self.name} is older than {oldest}: "
            f"run {rosterctl('setup')}, which upgrades the hosts that x-rosterd names"
        )

    def containers(self, project: str, service: str = "") -> list[Container]:
        labels = [f"{PROJECT}={project}", f"{ONE_OFF}=False"]
        if service:
            labels.append(f"{SERVICE}={service}")
        return self._labelled(labels)

    def listed_containers(self, project: str) -> list[Container]:
        """Like `containers`, in one call, and so with only what `parse_neighbour` knows of each."""
        labels = [f"{PROJECT}={project}", f"{ONE_OFF}=False"]
        return [parse_neighbour(listed) for listed in self.engine.api.containers(all=True, filters={"label": labels})]

    def all_containers(self, project: str) -> list[Container]:
        """Return the project's containers, with those of `run`.

        The project's label alone is no proof: an image that Compose has built has it too.
        """
        return self._labelled([f"{PROJECT}={project}", ONE_OFF])

    def _labelled(self, labels: list[str]) -> list[Container]:
        listed = self.engine.api.containers(all=True, filters={"label": labels})
        inspected = (self.engine.container(each["Id"]) for each in listed)
        return [parse_container(each) for each in inspected if each]

    def create(self, document: Document, service: str, count: int) -> list[Container]:
        """Create further containers of a service, without starting them."""
        before = {container.id for container in self.containers(document["name"], service)}
        try:
            self.engine.create(document, service, len(before) + count)
        except CtlError as error:
            raise CtlError(f"on {self.name}, {error}{self._remedy_for(str(error))}") from None
        new = [container for container in self.containers(document["name"], service) if container.id not in before]
        if len(new) != count:
            raise CtlError(f"Compose has created {len(new)} of {count} containers of {service} on {self.name}")
        storage.give_volumes(self.engine, self.image, document, new)
        return new

    def _remedy_for(self, error: str) -> str:
        """Return a further line for an error of Compose whose own words name no remedy."""
        if not any(words in error for words in _NO_NETWORK_LEFT):
            return ""
        # `docker network prune` would also take the networks of stopped containers, which then cannot start.
        return (
            f"\nDocker on {self.name} has no addresses left for a further network. Take down a project or a preview "
            f"that is no longer needed; {docker_on(self.url, 'network', 'ls')} lists their networks. "
            "Or set default-address-pools in /etc/docker/daemon.json there, and restart Docker"
        )

    def remove(self, container: str) -> None:
        """Stop and remove a container of the project. Its volumes stay, and under the lock the end of its log."""
        swap.remove(self.engine.api, container, self.keep_log)

    def keep_log(self, container: str) -> None:
        for keep in self.log_keepers:
            keep(container)

    def missing_among(self, paths: Collection[str]) -> set[str]:
        if not paths or self._has_all(paths):
            return set()
        return {path for path in paths if not self._has_all([path])}

    def _has_all(self, paths: Collection[str]) -> bool:
        """Return whether all these paths exist on the host.

        The engine refuses a mount of this form if its source is missing. With `binds`, it would create that.
        """
        api = self.engine.api
        mounts = [Mount(f"/probe/{number}", path, "bind", read_only=True) for number, path in enumerate(paths)]
        try:
            probe = api.create_container(self.image, host_config=api.create_host_config(mounts=mounts))
        except APIError as error:
            if error.status_code == HTTPStatus.BAD_REQUEST:
                return False
            raise
        with ignore_failure("the probe may have been pruned", APIError):
            api.remove_container(probe["Id"])
        return True

    def shipped(self, path: str) -> bytes | None:
        """Return the archive of files that have travelled here."""
        with self.engine.mounted(self.image, ROOT) as window:
            return self.engine.archive(window, path) if self._is_whole(window, path) else None

    def ship(self, path: str, archive: bytes) -> None:
        """Unpack an archive, unless that was done before: an app may have written to it since."""
        folder = posixpath.dirname(path)
        with self.engine.mounted(self.image, folder) as window:
            if self._is_whole(window, path):
                return
            marked = io.BytesIO(archive)
            with tarfile.open(fileobj=marked, mode="a") as tar:
                tar.addfile(tarfile.TarInfo(f"{posixpath.basename(path)}.whole"))
            self.engine.api.put_archive(window, folder, marked.getvalue())

    def give_folder(self, path: str, owner: tuple[int, int], mode: int) -> None:
        """Create a folder below ROOT, or hand over an empty one of root's. Any other stays as it is."""
        with self.engine.mounted(self.image, ROOT) as window:
            storage.give_unused(self.engine, window, ROOT, path, owner, mode)

    def last_lines(self, container: str, count: int) -> str:
        try:
            return str(self.engine.api.logs(container, tail=count).decode(errors="replace"))
        except APIError as error:  # not every log driver can be read, which must not hide why a release has failed
            return f"({error.explanation})"

    def _is_whole(self, window: str, path: str) -> bool:
        return self.engine.read(window, f"{path}.whole") is not None

    def changed_at(self, window: str, path: str) -> float | None:
        """Return a file's modification time, or None if it is missing."""
        status = read_status(self.engine, window, path)
        return status.changed_at if status else None


def connect_all(urls: Sequence[str], stack: contextlib.ExitStack, logins: Logins | None = None) -> dict[str, Engine]:
    """Connect to the engine at each URL, until `stack` is closed. Raises Refused."""
    logins = logins or Logins(stack)
    logins.open(urls, needs_all=True)
    environs = {url: logins.take(url) for url in dict.fromkeys(urls)}
    engines = in_parallel(lambda url: stack.enter_context(connect_with(url, environs[url])), environs)
    return dict(zip(environs, engines, strict=True))


def member_at(url: str, engine: Engine) -> Host | None:
    """Return the host behind an engine, or None if it is in no cluster."""
    agent = engine.container(AGENT)
    stored = agent and _read_agent_file(engine, config.CONFIG)
    if not agent or not stored:
        return None
    fields = json.loads(stored)
    host = Host(url, engine, fields["name"], fields["address"], fields["settings"], agent["Image"])
    labels = agent["Config"]["Labels"] or {}
    return replace(host, former_address=fields.get("former_address", ""), version=labels.get(_VERSION_LABEL, ""))


def _read_agent_file(engine: Engine, path: Path) -> bytes | None:
    """Return a file of the host's agent. On a full disk the engine cannot copy a file, but it can run a command."""
    try:
        return engine.read(AGENT, str(path))
    except APIError:
        agent = engine.container(AGENT)
        if agent and agent["State"]["Running"]:
            as_owner = ["setpriv", f"--reuid={USER_ID}"]  # root has no capability there to read another user's file
            exit_code, output, _ = engine.execute(AGENT, [*as_owner, "cat", str(path)])
            if exit_code == 0:
                return output.encode()
        raise


def are_in_one_cluster(one: Host, other: Host) -> bool:
    """Return whether two hosts share a gossip key. During a rotation, they may use different ones of their keys."""
    if _read_agent_file(one.engine, config.KEY) == _read_agent_file(other.engine, config.KEY):
        return True
    return not _gossip_keys(one).isdisjoint(_gossip_keys(other))


def _gossip_keys(host: Host) -> set[str]:
    keyring = _read_agent_file(host.engine, config.KEYRING) or b""
    try:
        return set(keys_of(keyring.decode()))
    except ValueError:
        return set()


def members(urls: Sequence[str], stack: contextlib.ExitStack, logins: Logins) -> list[Host]:
    """Connect to hosts that have to be in the cluster. Raises Refused."""
    hosts: dict[str, Host] = {}
    engines = connect_all(urls, stack, logins)
    for url, host in zip(urls, in_parallel(lambda url: member_at(url, engines[url]), urls), strict=True):
        if host is None:
            raise Refused(f"{url or 'this machine'} is in no cluster: run {rosterctl('setup')}")
        if host.name in hosts:
            raise Refused(f"{hosts[host.name].url} and {url} are both the host {host.name}: write it in one way")
        hosts[host.name] = host
    return list(hosts.values())


def host_named(hosts: Sequence[Host], name: str) -> Host:
    return next(host for host in hosts if host.name == name)


def find_balancer(hosts: Sequence[Host]) -> Host:
    """Return the first of these hosts whose balancer runs. Raises Refused."""
    for host in hosts:
        container = host.engine.container(BALANCER) if host.settings else None
        if container and container["State"]["Running"]:
            return host
    if stopped := [host.name for host in hosts if host.settings]:
        raise Refused(f"the balancer on {stopped[0]} does not run: {rosterctl('setup')} starts it")
    names = ", ".join(host.name for host in hosts)
    raise Refused(
        f"no balancer runs on {names}. If its host is lost, leave that host out of x-rosterd, and run "
        f"{rosterctl('setup')}, which offers a new balancer. Otherwise name its host in x-rosterd.balancers"
    )


def platform_of(engines: Sequence[Engine]) -> str:
    platforms = {each.platform for each in engines}
    if len(platforms) > 1:
        raise Refused(f"all hosts run one image, but they have {' and '.join(sorted(platforms))}: use one kind")
    return platforms.pop()
