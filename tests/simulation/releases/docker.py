"""One host's Docker, with those calls of the SDK's `APIClient` that a release makes. Its files lie below `root`."""

import contextlib
import hashlib
import io
import json
import math
import re
import shutil
import tarfile
from dataclasses import dataclass, field
from datetime import UTC, datetime
from enum import StrEnum
from itertools import count
from pathlib import Path

from docker.errors import APIError, NotFound
from requests import Response

from rosterd_ctl.errors import CtlError
from rosterd_ctl.remote.engine import files_in
from rosterd_ctl.remote.running import ONE_OFF, PROJECT, SERVICE
from tests.simulation.releases.container_files import archive_response, changes_response, status_response
from tests.simulation.releases.helpers import run_helper

LIFE_S = 2.0
"""How long a program runs that ends by itself, and how long Docker waits before it starts it again."""


class Behaviour(StrEnum):
    RUNS = "runs"
    COMPLETES = "completes"
    CRASHES = "crashes"
    FAILS_CHECKS = "fails its checks"
    FAILS_REQUESTS = "fails requests"
    BREAKS_SITES = "breaks the sites that reach it"
    CANNOT_START = "lacks its program"
    IGNORES_STOP = "ignores its stop signal"


@dataclass(eq=False)
class Container:
    """`mounts` has a volume or a path for each target, and whether it may be written.

    `networks` has its aliases on each network. `own_volumes` are the anonymous ones that were made for it.
    Only a helper of rosterd has an `entrypoint`, and prints `output`.
    """

    id: str
    name: str
    image: dict
    labels: dict = field(default_factory=dict)
    mounts: dict = field(default_factory=dict)
    environment: dict = field(default_factory=dict)
    policy: str = "no"
    command: str = ""
    behaviour: Behaviour = Behaviour.RUNS
    status: str = "created"
    exit_code: int = 0
    restarts: int = 0
    started_at: float = 0.0
    first_started_at: float = 0.0
    changes_at: float = math.inf
    is_stopped_by_hand: bool = False
    networks: dict = field(default_factory=dict)
    own_volumes: tuple = ()
    removes_itself: bool = False
    entrypoint: tuple = ()
    binds: tuple = ()
    output: str = ""
    files: dict = field(default_factory=dict)
    """When it has written each file outside its mounts."""

    @property
    def project(self):
        return self.labels.get(PROJECT, "")

    @property
    def is_one_off(self):
        return self.labels.get(ONE_OFF) == "True"

    @property
    def service(self):
        return self.labels.get(SERVICE, "")

    @property
    def version(self):
        return self.image["Version"]

    @property
    def is_running(self):
        return self.status in ("running", "restarting")

    def run(self, now):
        ends = self.behaviour in (Behaviour.COMPLETES, Behaviour.CRASHES)
        self.status, self.exit_code, self.started_at = "running", 0, now
        self.first_started_at = self.first_started_at or now
        self.changes_at = now + LIFE_S if ends else math.inf

    def end(self, exit_code):
        self.status, self.exit_code, self.changes_at = "exited", exit_code, math.inf

    def catch_up(self, now):
        while (moment := self.changes_at) <= now:
            if self.status == "restarting":
                self.run(moment)
                continue
            self.end(int(self.behaviour is Behaviour.CRASHES))
            if self.policy != "no":
                self.status, self.changes_at = "restarting", moment + LIFE_S
                self.restarts += 1

    def described_mounts(self):
        described = []
        for target, (source, is_writable) in self.mounts.items():
            kind = "bind" if source.startswith("/") else "volume"
            described.append({"Type": kind, "Name": source, "Source": source, "Destination": target, "RW": is_writable})
        return described


class Docker:
    """`broken` has the commands that crash in every version. `on_start` is called with each container that starts."""

    base_url, api_version = "http+docker://localhost", "1.41"

    def __init__(self, name, root, scheduler):
        self.name, self.root, self._scheduler = name, root, scheduler
        self.broken, self.on_start = set(), lambda _container: None
        self._containers, self._images, self._tags, self._volumes, self._numbers = {}, {}, {}, {}, count()
        self._volume_details, self._networks = {}, {}

    # --- what a test does and sees ---------------------------------------------------------------------------------

    def all(self):
        for container in list(self._containers.values()):
            container.catch_up(self._scheduler.now)
            if container.removes_itself and container.status == "exited":
                self._delete(container, with_volumes=True)
        return list(self._containers.values())

    def running(self, service):
        return [container for container in self.all() if container.service == service and container.is_running]

    def path_of(self, source):
        """Return where a volume or a path of this host really lies."""
        return self.root / source.lstrip("/") if source.startswith("/") else self._volumes[source]

    def has(self, source):
        return self.path_of(source).exists() if source.startswith("/") else source in self._volumes

    def path_in(self, container, path):
        """Return where a path of a container really lies: in a mount, or in a folder that ends with the container."""
        for target in sorted(container.mounts, key=len, reverse=True):
            if Path(path).is_relative_to(target):
                return self.path_of(container.mounts[target][0]) / Path(path).relative_to(target)
        return self.root / "layers" / container.id / path.lstrip("/")

    def append(self, container, path, text):
        """Write to a file, as the container's program does."""
        file = self.path_in(container, path)
        file.parent.mkdir(parents=True, exist_ok=True)
        with file.open("a") as opened:
            opened.write(text)
        if not any(map(Path(path).is_relative_to, container.mounts)):
            container.files[path] = self._scheduler.now

    def pack(self, reference, path):
        """Return what `docker cp` gives for a path that `append` has written; empty if it is missing."""
        source, archive = self.path_in(self._find(reference), path), io.BytesIO()
        if source.exists():
            with tarfile.open(fileobj=archive, mode="w") as tar:
                tar.add(source, Path(path).name)
        return archive.getvalue()

    def resolve(self, asking, name):
        """Return the containers to which Docker's DNS leads a name."""
        found = []
        for container in self.all():
            shared = container.networks.keys() & asking.networks.keys()
            if container.status == "running" and any(name in container.networks[network] for network in shared):
                found.append(container)
        return found

    def build(self, name, version, behaviours=()):
        """`behaviours` are by the first word of a command. Return the image as it is inspected."""
        digest = f"sha256:{hashlib.sha256(version.encode()).hexdigest()}"
        image = {"Id": digest, "Config": {}, "RootFS": {"Layers": [digest]}, "Architecture": "amd64"}
        self._images[digest] = image | {"Version": version, "Behaviours": dict(behaviours)}
        self._tags[name] = digest
        return self._images[digest]

    def add(self, name, image, **fields):
        if any(container.name == name for container in self.all()):
            raise _error(409, f"the name {name} is in use")
        container = Container(self._new_id(), name, self.inspect_image(image), **fields)
        self._containers[container.id] = container
        return container

    def power_off(self):
        for container in self.all():
            if container.is_running:
                container.end(255)

    def boot(self):
        for container in self.all():
            is_wanted = container.policy == "unless-stopped" and not container.is_stopped_by_hand
            if container.status == "exited" and (is_wanted or container.policy == "always"):
                self.start(container.id)

    # --- the command `docker` --------------------------------------------------------------------------------------

    def compose_create(self, document, service, total):
        project = document["name"]
        self._require_parts(document, service)
        labels = {PROJECT: project, SERVICE: service, ONE_OFF: "False"}
        present = [container for container in self.all() if labels.items() <= container.labels.items()]
        last = max((int(container.labels[_NUMBER]) for container in present), default=0)
        for number in range(last + 1, last + 1 + total - len(present)):
            self._add_defined(document, service, f"{project}-{service}-{number}", labels | {_NUMBER: str(number)})

    def compose_run(self, document, service, name, command=()):
        """Create the container of `compose run --rm`, and return it."""
        self._require_parts(document, service)
        labels = {PROJECT: document["name"], SERVICE: service, ONE_OFF: "True"}
        container = self._add_defined(document, service, name, labels)
        container.removes_itself = True
        container.networks = {network: [name] for network in container.networks}
        if command:
            container.command = command[0]
        return container

    def _require_parts(self, document, service):
        for kind, present in (("volume", self._volumes), ("network", self._networks)):
            for part in document.get(f"{kind}s", {}).values():
                if part.get("external") and part["name"] not in present:
                    raise CtlError(f"Compose cannot create {service}: external {kind} {part['name']} not found")
        if document["services"][service]["image"] not in self._tags:
            raise CtlError(f"Compose cannot create {service}: no such image")

    def _add_defined(self, document, service, name, labels):
        definition, networks = document["services"][service], {}
        for key, endpoint in definition.get("networks", {}).items():
            network = document["networks"][key]["name"]
            if network not in self._networks:
                self.create_network(network, labels={PROJECT: document["name"]})
            networks[network] = [name, service, *(endpoint or {}).get("aliases", ())]
        mounts, own_volumes = {}, []
        for mount in definition.get("volumes", ()):
            mounts[mount["target"]] = self._mount(document, mount)
            if not mount.get("source"):
                own_volumes.append(mounts[mount["target"]][0])
        return self.add(
            name,
            definition["image"],
            labels=definition.get("labels", {}) | labels,
            mounts=mounts,
            own_volumes=tuple(own_volumes),
            environment=definition.get("environment", {}),
            policy=definition.get("restart", "no"),
            command=definition.get("command", [service])[0],
            networks=networks,
        )

    def _mount(self, document, mount):
        source = mount.get("source")
        if mount["type"] == "volume":
            labels = {PROJECT: document["name"]} if source else None
            source = document["volumes"][source]["name"] if source else self._new_id()
            self.create_volume(source, labels=labels)
        return source, not mount.get("read_only")

    def save(self, name):
        manifest = [{"Config": "image.json", "RepoTags": [name], "Layers": []}]
        files = {"manifest.json": manifest, "image.json": self.inspect_image(name), "index.json": {}}
        return archive_of({path: json.dumps(content).encode() for path, content in files.items()})

    # --- containers ------------------------------------------------------------------------------------------------

    def containers(self, *, all, filters=None):  # noqa: A002  the SDK's name
        return [
            {
                "Id": container.id,
                "Names": [f"/{container.name}"],
                "Labels": container.labels,
                "State": container.status,
                "Ports": [],
                "NetworkSettings": {"Networks": {network: {"Aliases": None} for network in container.networks}},
                "Mounts": container.described_mounts(),
            }
            for container in reversed(self._matching(filters))
            if all or container.is_running
        ]

    def inspect_container(self, reference):
        container = self._find(reference)
        environment = [f"{name}={value}" for name, value in container.environment.items()]
        return {
            "Id": container.id,
            "Name": f"/{container.name}",
            "Image": container.image["Id"],
            "Created": _stamp(container.first_started_at),
            "RestartCount": container.restarts,
            "Config": {"Labels": container.labels, "Env": environment},
            "HostConfig": {"RestartPolicy": {"Name": container.policy, "MaximumRetryCount": 0}},
            "Mounts": container.described_mounts(),
            "NetworkSettings": {"Networks": {name: {"Aliases": own} for name, own in container.networks.items()}},
            "State": {
                "Status": container.status,
                "Running": container.is_running,
                "ExitCode": container.exit_code,
                "StartedAt": _stamp(container.started_at),
                "FinishedAt": _stamp(self._scheduler.now),
            },
        }

    def create_host_config(self, **options):
        return options

    def create_container(self, image, host_config=None, entrypoint=(), name="", **_options):
        host_config = host_config or {}
        for mount in host_config.get("mounts", ()):
            if not self.path_of(mount["Source"]).exists():
                raise _error(400, "bind source path does not exist")
        binds = tuple(host_config.get("binds", ()))
        return {"Id": self.add(name or self._new_id(), image, entrypoint=tuple(entrypoint), binds=binds).id}

    def start(self, reference):
        container = self._find(reference)
        if container.is_running:
            return
        if missing := container.networks.keys() - self._networks.keys():
            raise _error(404, f"network {min(missing)} not found")
        for source, _ in container.mounts.values():
            with contextlib.suppress(FileExistsError):
                self.path_of(source).mkdir(parents=True)
        container.behaviour = Behaviour(container.image["Behaviours"].get(container.command, Behaviour.RUNS))
        if container.behaviour is Behaviour.CANNOT_START:
            raise _error(400, "executable file not found")
        if container.command in self.broken:
            container.behaviour = Behaviour.CRASHES
        container.restarts, container.is_stopped_by_hand = 0, False
        container.run(self._scheduler.now)
        self.on_start(container)
        if container.entrypoint:
            exit_code, container.output = run_helper(self, container)
            container.end(exit_code)

    def wait(self, reference, **_options):
        container = self._find(reference)
        assert not container.is_running, "only a helper is waited for, and that ends within its start"
        return {"StatusCode": container.exit_code}

    def stop(self, reference, **_options):
        container = self._find(reference)
        if container.is_running:
            container.is_stopped_by_hand = True
            container.end(137 if container.behaviour is Behaviour.IGNORES_STOP else container.exit_code)

    def update_container(self, reference, restart_policy):
        self._find(reference).policy = restart_policy["Name"]

    def rename(self, reference, name):
        self._find(reference).name = name

    def remove_container(self, reference, *, force=False, v=False):
        container = self._find(reference)
        if container.is_running and not force:
            raise _error(409, "it is running")
        self._delete(container, with_volumes=v)

    def _delete(self, container, *, with_volumes):
        del self._containers[container.id]
        for name in container.own_volumes if with_volumes else ():
            with contextlib.suppress(APIError):
                self.remove_volume(name)

    def logs(self, reference, *, timestamps=False, **_options):
        container = self._find(reference)
        if container.entrypoint:
            return container.output.encode()
        stamp = f"{datetime.fromtimestamp(container.started_at, UTC):%Y-%m-%dT%H:%M:%S.%f}000Z " if timestamps else ""
        return f"{stamp}this is {container.version}\n".encode()

    def get(self, url, params=None, **_options):
        """Only for a container's changes, its files, and its log."""
        container = self._find(url.split("/")[-2])
        if url.endswith("/changes"):
            return changes_response(container.files, container.image.get("Files", ()))
        if url.endswith("/archive"):
            return archive_response(self.pack(container.id, params["path"]))
        return self.get_log(url)

    def get_log(self, url):
        """It comes in frames."""
        line, response = self.logs(url.split("/")[-2], timestamps=True), Response()
        response.status_code, response.raw = 200, io.BytesIO(b"\1\0\0\0" + len(line).to_bytes(4) + line)
        return response

    def head(self, url, params, **_options):
        """Only for a file of a container's own."""
        container = self._containers.get(url.split("/")[-2])
        return status_response(container.files if container else {}, params["path"])

    def read(self, window, path):
        file = self.path_of(path)
        exists = window in self._containers or any(container.name == window for container in self.all())
        return file.read_bytes() if exists and file.is_file() else None

    def get_archive(self, window, path):
        if (content := self.read(window, path)) is None:
            raise _error(404, f"no such file: {path}")
        return [archive_of({self.path_of(path).name: content})], {}

    def image_files(self, window, folder):
        """Return the archive of a folder of a container's image, which has only the `Files` that a test gives it."""
        files = self._find(window).image.get("Files", {})
        parent = f"{Path(folder).parent}/".replace("//", "/")
        inside = {}
        for path, text in files.items():
            if path.startswith(f"{folder}/"):
                inside[path.removeprefix(parent)] = text.encode()
        return archive_of(inside) if inside else b""

    def put_archive(self, window, folder, archive):
        self._find(window)
        self.path_of(folder).mkdir(parents=True, exist_ok=True)
        for name, content in files_in(archive).items():
            self.path_of(f"{folder}/{name}").write_bytes(content)

    def prune_containers(self, filters=None):
        for container in self._matching(filters):
            if not container.is_running:
                del self._containers[container.id]

    def _matching(self, filters):
        filters, found = filters or {}, self.all()
        for key, has_value, value in (label.partition("=") for label in filters.get("label", ())):
            found = [each for each in found if key in each.labels and (not has_value or each.labels[key] == value)]
        if "name" in filters:
            found = [each for each in found if re.search(filters["name"], each.name)]
        return found

    def _find(self, reference):
        for container in self.all():
            if container.name == reference or container.id.startswith(reference):
                return container
        raise _error(404, f"No such container: {reference}")

    # --- images ----------------------------------------------------------------------------------------------------

    def images(self, name=""):
        listed = [{"Id": image, "RepoTags": self._names_of(image)} for image in self._images]
        return [image for image in listed if not name or any(tag.startswith(f"{name}:") for tag in image["RepoTags"])]

    def inspect_image(self, reference):
        if image := self._images.get(self._tags.get(reference, reference)):
            return image
        raise _error(404, f"No such image: {reference}")

    def tag(self, reference, repository, tag, **_options):
        self._tags[f"{repository}:{tag or 'latest'}"] = self.inspect_image(reference)["Id"]

    def remove_image(self, name):
        image = self.inspect_image(name)["Id"]
        if self._names_of(image) == [name]:
            if self._is_used(image):
                raise _error(409, "a container uses it")
            del self._images[image]
        del self._tags[name]

    def load_image(self, chunks, **_options):
        files = files_in(b"".join(chunks))
        image, (manifest,) = json.loads(files["image.json"]), json.loads(files["manifest.json"])
        self._images[image["Id"]] = image
        self._tags[manifest["RepoTags"][0]] = image["Id"]
        return []

    def prune_images(self, _filters=None):
        """As `docker image prune --all`, which leaves an image that is in use only its last name."""
        for name in sorted(self._tags):
            with contextlib.suppress(APIError):
                self.remove_image(name)

    def _names_of(self, image):
        return [name for name, tagged in self._tags.items() if tagged == image]

    def _is_used(self, image):
        return any(container.image["Id"] == image for container in self.all())

    # --- the rest --------------------------------------------------------------------------------------------------

    def create_volume(self, name, labels=None):
        """A volume that exists stays as it is, with its labels."""
        folder = self.root / "volumes" / self._new_id()
        if name not in self._volumes:
            self._volumes[name] = folder
            self._volume_details[name] = {"Labels": labels, "CreatedAt": _stamp(self._scheduler.now)}

    def volumes(self):
        described = []
        for name in self._volumes:
            usual = {"Name": name, "Driver": "local", "Options": None, "Mountpoint": f"/var/lib/docker/volumes/{name}"}
            described.append(usual | self._volume_details[name])
        return {"Volumes": described}

    def remove_volume(self, name):
        if name not in self._volumes:
            raise _error(404, f"no such volume: {name}")
        if any(source == name for each in self._containers.values() for source, _ in each.mounts.values()):
            raise _error(409, "volume is in use")
        shutil.rmtree(self._volumes.pop(name), ignore_errors=True)

    def prune_volumes(self, _filters=None):
        used = {source for container in self.all() for source, _ in container.mounts.values()}
        self._volumes = {name: folder for name, folder in self._volumes.items() if name in used}

    def create_network(self, name, labels=None):
        usual = {"Driver": "bridge", "Options": {}, "Internal": False, "EnableIPv6": False, "IPAM": {"Config": []}}
        self._networks[name] = usual | {"Name": name, "Labels": labels or {}}

    def networks(self):
        return list(self._networks.values())

    def remove_network(self, name):
        if name not in self._networks:
            raise _error(404, f"network {name} not found")
        if any(container.is_running and name in container.networks for container in self.all()):
            raise _error(403, f"network {name} has active endpoints")
        del self._networks[name]

    def info(self):
        return {"SystemTime": _stamp(self._scheduler.now)}

    def _new_id(self):
        return hashlib.sha256(f"{self.name} {next(self._numbers)}".encode()).hexdigest()


_NUMBER = "com.docker.compose.container-number"


def archive_of(files):
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return archive.getvalue()


def _stamp(moment):
    return datetime.fromtimestamp(moment, UTC).isoformat()


def _error(status, explanation):
    response = Response()
    response.status_code = status
    return (NotFound if status == 404 else APIError)(explanation, response, explanation)
