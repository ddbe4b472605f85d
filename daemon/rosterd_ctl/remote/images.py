"""Builds each image once, and sends a host only the layers that it lacks."""

from __future__ import annotations

import contextlib
import hashlib
import json
import posixpath
import re
import secrets
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import takewhile
from pathlib import Path
from typing import IO, Final

from docker.errors import APIError

from rosterd_ctl.console import say
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.project import compose
from rosterd_ctl.project.model import Document, Image
from rosterd_ctl.project.upstreams import upstreams_in
from rosterd_ctl.remote.engine import Engine, files_in
from rosterd_ctl.remote.image_archive import write_without_layers
from rosterd_node.registrar.containers import exposed_ports

BUILDS: Final = "rosterd.invalid/build"
"""A build does not take the name that plain Compose would run, since it may yet be dropped."""
IN_TRANSIT: Final = "rosterd.invalid/transit"
"""The name until a load is verified. An image that lacks a layer looks whole to the containerd store."""

PROGRESS_S: Final = 2.0
CHUNK: Final = 256 * 1024
_BEHAVIOUR: Final = ("User", "Env", "Entrypoint", "Cmd", "WorkingDir", "ExposedPorts", "Volumes", "StopSignal")


def fingerprint_of(inspected: Document) -> str:
    """Engines give one image different ids, and print its empty fields differently."""
    config = inspected["Config"] or {}
    behaviour = {key: config[key] for key in _BEHAVIOUR if config.get(key)}
    check = [(config.get("Healthcheck") or {}).get(key) for key in ("Test", "Interval", "Timeout", "Retries")]
    parts = (_layers_of(inspected), behaviour, check, _labels_of(inspected))
    return hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest()[:16]


def _layers_of(inspected: Document) -> list[str]:
    return inspected["RootFS"].get("Layers") or []


def _labels_of(inspected: Document) -> dict[str, str]:
    labels = (inspected["Config"] or {}).get("Labels") or {}
    return {key: value for key, value in labels.items() if not key.startswith("com.docker.compose.")}


def is_for(inspected: Document, platform: str) -> bool:
    return bool(inspected["Architecture"] == platform.removeprefix("linux/").partition("/")[0])


def find(engine: Engine, fingerprint: str, likely_name: str) -> str | None:
    """Return a reference to an image, also if it has lost its name."""
    if engine.image(likely_name):
        return likely_name
    for listed in engine.api.images():
        is_unverified = any(name.startswith(IN_TRANSIT) for name in listed["RepoTags"] or ())
        if not is_unverified and (image := engine.image(listed["Id"])) and fingerprint_of(image) == fingerprint:
            return str(image["Id"])
    return None


@contextlib.contextmanager
def _opened(engine: Engine, image: str) -> Iterator[str]:
    """Yield a container that never runs, through which the files of an image are read."""
    container = engine.api.create_container(image, entrypoint=["true"], network_disabled=True)["Id"]
    try:
        yield container
    finally:
        engine.api.remove_container(container, v=True, force=True)


def ids_of_user(engine: Engine, image: str, user: str) -> tuple[int, int]:
    """Return the uid and gid with which an image runs. `user` is that of the Compose file, if it has one."""
    user = user or (engine.inspect_image(image)["Config"] or {}).get("User", "")
    if not user:
        return 0, 0
    with _opened(engine, image) as container:
        passwd, group = (engine.read(container, path) or b"" for path in ("/etc/passwd", "/etc/group"))
    return ids_in(user, passwd.decode(errors="replace"), group.decode(errors="replace"))


def ids_in(user: str, passwd: str, groups: str) -> tuple[int, int]:
    """Resolve `USER[:GROUP]` as Docker does. An unknown name counts as root, and Docker reports it at the start."""
    uid, _, gid = user.partition(":")
    for name, number, own_group in re.findall(r"(?m)^([^:\n]*):[^:\n]*:(\d+):(\d+)", passwd):
        if uid in (name, number):
            uid, gid = number, gid or own_group
            break
    gid = dict(re.findall(r"(?m)^([^:\n]*):[^:\n]*:(\d+)", groups)).get(gid, gid)
    return int(uid) if uid.isdecimal() else 0, int(gid) if gid.isdecimal() else 0


# --- on this machine ---------------------------------------------------------------------------------------------


def prepare(local: Engine, config: Document, platform: str) -> tuple[dict[str, Image], dict[str, str]]:
    """Build or pull the images. Return that of each service, and the local id for each fingerprint."""
    services = config["services"]
    names = {name: service.get("image", f"{config['name']}-{name}") for name, service in services.items()}
    references = _obtain(local, config, names, platform)
    inspected = {name: local.inspect_image(reference) for name, reference in references.items()}
    built = {names[name] for name, service in services.items() if "build" in service}
    images = {}
    for service, name in names.items():
        image = _image(name, inspected[name], is_built=name in built)
        images[service] = replace(image, upstreams=_upstreams(local, inspected[name], services[service]))
    return images, {fingerprint_of(image): image["Id"] for image in inspected.values()}


def _obtain(local: Engine, config: Document, names: Mapping[str, str], platform: str) -> dict[str, str]:
    """Return a reference for each name of an image. Equal builds are made once."""
    project, services = config["name"], config["services"]
    builders: dict[str, Document] = {}
    references: dict[str, str] = {}
    for name in sorted(services, key=lambda name: "build" not in services[name]):
        service = services[name]
        if names[name] in references:
            continue
        wanted = service.get("platform", platform)
        build = service.get("build") or _fetch(local, service, wanted)
        if build is None:
            references[names[name]] = names[name]
            continue
        build = {key: value for key, value in build.items() if key not in ("tags", "platforms")}
        builder = {"build": build, "platform": wanted}
        first = next((other for other, known in builders.items() if builder.items() <= known.items()), name)
        references[names[name]] = f"{BUILDS}:{project}.{first}"
        builders[first] = builder | {"image": references[names[name]]}
    if builders:
        compose.build({"name": project, "services": builders, "secrets": config.get("secrets", {})})
    return references


def _upstreams(local: Engine, inspected: Document, service: Document) -> frozenset[str]:
    """Read the configuration that is built into the image of a service, if that service runs nginx."""
    config = inspected["Config"] or {}
    command = [*(service.get("entrypoint") or ()), *(service.get("command") or ())]
    of_image = [word for key in ("Entrypoint", "Cmd", "Env") for word in config.get(key) or ()]
    if not any("nginx" in word.lower() for word in command or of_image):
        return frozenset()
    with _opened(local, inspected["Id"]) as container:
        archive = local.archive(container, "/etc/nginx")
    return frozenset(upstreams_in(files_in(archive).values()) if archive else ())


def _fetch(local: Engine, service: Document, platform: str) -> Document | None:
    """Pull an image if need be. If this machine has it for another processor, return a build of the right one."""
    name = service.get("image", "")
    if not name:
        raise Refused("a service has neither `image` nor `build`: put it into a profile that is not released")
    found = local.image(name)
    if found is None or service.get("pull_policy") == "always":
        pull = ["docker", "pull", f"--platform={platform}", "--", name]
        if service.get("pull_policy") == "never" or subprocess.call(pull, stdout=sys.stderr):
            raise Refused(f"this machine has no image {name}, and cannot pull it: build it here, or run `docker login`")
        found = local.inspect_image(name)
    if is_for(found, platform):
        return None
    return {"context": str(Path(__file__).parent), "dockerfile_inline": f"FROM {name}\n"}


def _image(name: str, inspected: Document, *, is_built: bool) -> Image:
    volumes = sorted(map(posixpath.normpath, (inspected["Config"] or {}).get("Volumes") or ()))
    return Image(
        name, fingerprint_of(inspected), exposed_ports(inspected), tuple(volumes), _labels_of(inspected), is_built
    )


# --- to the hosts ------------------------------------------------------------------------------------------------


def send(source: Engine, reference: str, hosts: Mapping[str, Engine], tag: str, title: str) -> None:
    """Give these engines an image of another one, under the name `tag`. Raises CtlError."""
    image = source.inspect_image(reference)
    shared = dict(zip(hosts, in_parallel(lambda each: _tag_or_compare(each, image, tag), hosts.values()), strict=True))
    lacking = {name: count for name, count in shared.items() if count is not None}
    if not lacking:
        return
    transit = f"{IN_TRANSIT}:{secrets.token_hex(8)}"

    def deliver(name: str) -> None:
        engine, error = hosts[name], ""
        for skipped in dict.fromkeys((lacking[name], 0)):  # some engines accept only a whole archive
            try:
                with tempfile.TemporaryFile() as archive:
                    write_without_layers(saved, skipped, archive)
                    error = _load(engine, archive, f"sending {title} to {name}")
                loaded = engine.image(transit)
                if not error and loaded and fingerprint_of(loaded) == fingerprint_of(image):
                    engine.tag(transit, tag)
                    return
            finally:
                engine.untag(transit)
        raise CtlError(f"{name} has not loaded {title}: {error or 'it differs there'}")

    with _saved(source, image["Id"], transit) as saved:
        in_parallel(deliver, lacking)


def _tag_or_compare(engine: Engine, image: Document, tag: str) -> int | None:
    """Tag the image if the engine has it under any name. Otherwise return how many leading layers it has."""
    tagged = engine.image(tag)
    if tagged and fingerprint_of(tagged) == fingerprint_of(image):
        return None
    shared = 0
    for listed in engine.api.images():
        is_verified = any(not name.startswith((IN_TRANSIT, "<none>")) for name in listed["RepoTags"] or ())
        if not is_verified or not (other := engine.image(listed["Id"])):
            continue
        if fingerprint_of(other) == fingerprint_of(image):
            engine.tag(other["Id"], tag)
            return None
        pairs = zip(_layers_of(image), _layers_of(other), strict=False)
        shared = max(shared, len(list(takewhile(lambda pair: pair[0] == pair[1], pairs))))
    return shared


@contextlib.contextmanager
def _saved(engine: Engine, image: str, name: str) -> Iterator[Path]:
    with tempfile.NamedTemporaryFile() as file:
        engine.tag(image, name)
        try:
            engine.save(name, file)
        finally:
            engine.untag(name)
        yield Path(file.name)


def _load(engine: Engine, archive: IO[bytes], title: str) -> str:
    """Return the engine's complaint. The containerd store has it only among its usual output."""
    try:
        lines = list(engine.api.load_image(_with_progress(archive, title), quiet=True))  # type: ignore[no-untyped-call]
    except APIError as error:
        return str(error.explanation)
    errors = [each["errorDetail"]["message"] for each in lines if "errorDetail" in each]
    errors += [each["stream"] for each in lines if "Error unpacking" in each.get("stream", "")]
    return "; ".join(errors)


def _with_progress(archive: IO[bytes], title: str) -> Iterator[bytes]:
    size, shown_at = archive.tell(), time.monotonic()
    say(f"{title}: {size / 1000:,.0f} kB")
    archive.seek(0)
    while chunk := archive.read(CHUNK):
        yield chunk
        if time.monotonic() >= shown_at + PROGRESS_S:
            say(f"{title}: {archive.tell() / size:.0%}")
            shown_at = time.monotonic()
