"""Recognises an image on any engine, and sends a host only the layers that it lacks."""

import contextlib
import hashlib
import json
import re
import secrets
import tempfile
import time
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import IO, Final

from docker.errors import APIError
from docker.utils import parse_repository_tag

from rosterd_ctl.console import print_message, waiting
from rosterd_ctl.errors import CtlError
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.project.model import Document
from rosterd_ctl.remote.engine import Engine, ignore_failure, reporting_local_faults
from rosterd_ctl.remote.image_archive import write_without_layers

IN_TRANSIT: Final = "rosterd.invalid/transit"
"""The name until a load is verified. An image that lacks a layer looks whole to the containerd store."""

PROGRESS_S: Final = 2.0
SMALL_BYTES: Final = 2_000_000
"""So little is sent sooner than all images of a host are searched for it."""
CHUNK: Final = 256 * 1024
_PROCESSORS: Final = {"x86_64": "amd64", "x86-64": "amd64", "aarch64": "arm64", "i386": "386", "armhf": "arm"}
_BEHAVIOUR: Final = ("User", "Env", "Entrypoint", "Cmd", "WorkingDir", "ExposedPorts", "Volumes", "StopSignal")


def fingerprint_of(inspected: Document) -> str:
    """Return a digest of an image's layers and behaviour, which is the same on every engine.

    The id is no use for that: engines give one image different ids, and print its empty fields differently.
    """
    config = inspected["Config"] or {}
    behaviour = {key: config[key] for key in _BEHAVIOUR if config.get(key)}
    healthcheck = config.get("Healthcheck") or {}
    check = [healthcheck.get(key) for key in ("Test", "Interval", "Timeout", "Retries")]
    parts = (_layers_of(inspected), behaviour, check, labels_of(inspected))
    return hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest()[:16]


def _layers_of(inspected: Document) -> list[str]:
    return inspected["RootFS"].get("Layers") or []


def labels_of(inspected: Document) -> dict[str, str]:
    """Return an image's labels, without those that Compose adds to a build."""
    labels = (inspected["Config"] or {}).get("Labels") or {}
    return {key: value for key, value in labels.items() if not key.startswith("com.docker.compose.")}


def date_of(inspected: Document) -> str:
    """Return when an image was built, as text that sorts. A reproducible build claims 1970 or 1980, and has no date."""
    created = inspected.get("Created") or ""
    if created < "2000":
        return ""
    return datetime.fromisoformat(created).astimezone(UTC).strftime("%Y-%m-%d %H:%M:%S UTC")


def is_for(inspected: Document, platform: str) -> bool:
    """Return whether an image is built for the processor of a platform, such as `linux/arm64`."""
    processor = platform.lower().removeprefix("linux/").partition("/")[0]
    return platform == "linux" or inspected["Architecture"] == _PROCESSORS.get(processor, processor)


def find(engine: Engine, fingerprint: str, likely_name: str) -> str | None:
    """Return a reference to an image, also if it has lost its name."""
    if engine.image(likely_name):
        return likely_name
    for listed in engine.api.images():
        if _has_name(listed, IN_TRANSIT):
            continue
        image = engine.image(listed["Id"])
        if image and fingerprint_of(image) == fingerprint:
            return str(image["Id"])
    return None


@contextlib.contextmanager
def opened(engine: Engine, image: str) -> Iterator[str]:
    """Yield a container that never runs, through which the files of an image are read."""
    container = engine.api.create_container(image, entrypoint=["true"], network_disabled=True)["Id"]
    try:
        yield container
    finally:
        engine.api.remove_container(container, v=True, force=True)


def user_name(engine: Engine, image: str, user: str) -> str:
    """Return the `USER[:GROUP]` of the Compose file, or else of the image; empty if neither has one."""
    return user or (engine.inspect_image(image)["Config"] or {}).get("User", "")


def ids_of_user(engine: Engine, image: str, user: str) -> tuple[int, int]:
    """Return the uid and gid with which an image runs. `user` is that of the Compose file, if it has one."""
    user = user_name(engine, image, user)
    if not user:
        return 0, 0
    with opened(engine, image) as container:
        passwd = engine.read(container, "/etc/passwd") or b""
        group = engine.read(container, "/etc/group") or b""
    return ids_in(user, passwd.decode(errors="replace"), group.decode(errors="replace"))


def ids_in(user: str, passwd: str, groups: str) -> tuple[int, int]:
    """Resolve `USER[:GROUP]` as Docker does. An unknown name counts as root, and Docker reports it at the start."""
    uid, _, gid = user.partition(":")
    for name, number, own_group in re.findall(r"(?m)^([^:\n]*):[^:\n]*:(\d+):(\d+)", passwd):
        if uid in (name, number):
            uid = number
            gid = gid or own_group
            break
    gids_by_name = dict(re.findall(r"(?m)^([^:\n]*):[^:\n]*:(\d+)", groups))
    gid = gids_by_name.get(gid, gid)
    return int(uid) if uid.isdecimal() else 0, int(gid) if gid.isdecimal() else 0


# --- to the hosts ------------------------------------------------------------------------------------------------


def send(source: Engine, reference: str, hosts: Mapping[str, Engine], tag: str, title: str) -> None:
    """Give these engines an image of another one, under the name `tag`. Raises CtlError."""
    image = source.inspect_image(reference)
    shared = in_parallel(lambda engine: tag_or_compare(source, image, engine, tag), hosts.values())
    lacking = {name: count for name, count in zip(hosts, shared, strict=True) if count is not None}
    if not lacking:
        return
    transit = f"{IN_TRANSIT}:{secrets.token_hex(8)}"

    def deliver(name: str) -> None:
        engine = hosts[name]
        error = ""
        attempts = [lacking[name], 0] if lacking[name] else [0]  # some engines accept only a whole archive
        for skipped in attempts:
            try:
                with tempfile.TemporaryFile() as archive:
                    with waiting(f"compressing {title} for {name}"):
                        write_without_layers(saved, skipped, archive)
                    error = _load(engine, archive, title, name)
                loaded = engine.image(transit)
                if not error and loaded and fingerprint_of(loaded) == fingerprint_of(image):
                    engine.tag(transit, tag)
                    return
            finally:
                engine.untag(transit)
        raise CtlError(f"{name} has not loaded {title}: {error or 'it differs there'}")

    with reporting_local_faults(), _saved(source, image["Id"], transit, title) as saved:
        in_parallel(deliver, lacking)


def tag_or_compare(source: Engine, image: Document, engine: Engine, tag: str) -> int | None:
    """Tag the image if the engine has it under any name. Otherwise return how many leading layers it has."""
    tagged = engine.image(tag)
    if tagged and fingerprint_of(tagged) == fingerprint_of(image):
        return None
    shared = 0
    for candidates in _candidates(engine, image, tag):
        for candidate in filter(_is_verified, candidates):
            if not (other := engine.image(candidate["Id"])):
                continue
            if fingerprint_of(other) == fingerprint_of(image):
                engine.tag(other["Id"], tag)
                return None
            shared = max(shared, _count_shared_layers(image, other))
        if shared and _size_above(source, image, shared) < SMALL_BYTES:
            break
    return shared


def _count_shared_layers(image: Document, other: Document) -> int:
    """Return how many leading layers two images have in common."""
    count = 0
    for layer, other_layer in zip(_layers_of(image), _layers_of(other), strict=False):
        if layer != other_layer:
            break
        count += 1
    return count


def _candidates(engine: Engine, image: Document, tag: str) -> Iterator[list[Document]]:
    """Yield ever more images, since each takes a request: the very same one, the project's releases, and the rest."""
    if same := engine.image(image["Id"]):
        yield [same]
    repository, version = parse_repository_tag(tag)
    prefix = f"{repository}:{(version or '').partition('.')[0]}."
    listed = engine.api.images(repository)
    releases = [other for other in listed if _has_name(other, prefix)]
    yield releases
    seen = {release["Id"] for release in releases}
    yield [other for other in engine.api.images() if other["Id"] not in seen]


def _has_name(listed: Document, prefix: str) -> bool:
    return any(name.startswith(prefix) for name in listed["RepoTags"] or ())


def _is_verified(image: Document) -> bool:
    """Return whether an image has a lasting name, which it gets only once its load is known to be whole."""
    return any(not name.startswith((IN_TRANSIT, "<none>")) for name in image.get("RepoTags") or ())


def _size_above(engine: Engine, image: Document, layers: int) -> int:
    """Return at least the size of what follows these leading layers. A history begins with the last step."""
    steps: list[Document] = []
    with ignore_failure("the containerd store has no history for another processor", APIError):
        steps = engine.api.history(image["Id"]) or []  # type: ignore[no-untyped-call]
    sizes: list[int] = [step["Size"] for step in steps if step["Size"]]
    if not sizes:
        return int(image["Size"])
    layers_above = len(_layers_of(image)) - layers
    return sum(sizes[:layers_above])


@contextlib.contextmanager
def _saved(engine: Engine, image: str, name: str, title: str) -> Iterator[Path]:
    """Yield a temporary file with an image's archive, in which the image has this name."""
    with tempfile.NamedTemporaryFile() as file:
        engine.tag(image, name)
        try:
            with waiting(f"reading {title} from Docker"):
                engine.save(name, file)
        finally:
            engine.untag(name)
        yield Path(file.name)


def _load(engine: Engine, archive: IO[bytes], title: str, host: str) -> str:
    """Load an archive, and return the engine's error, if any. The containerd store has it among its usual output."""

    def upload() -> Iterator[bytes]:
        yield from _with_progress(archive, f"sending {title} to {host}")
        unpacking.enter_context(waiting(f"{host} is unpacking {title}"))

    try:
        with contextlib.ExitStack() as unpacking:
            lines = list(engine.api.load_image(upload(), quiet=True))  # type: ignore[no-untyped-call]
    except APIError as error:
        return str(error.explanation)
    errors = [line["errorDetail"]["message"] for line in lines if "errorDetail" in line]
    errors += [line["stream"] for line in lines if "Error unpacking" in line.get("stream", "")]
    return "; ".join(errors)


def _with_progress(archive: IO[bytes], title: str) -> Iterator[bytes]:
    """Yield the chunks of an archive that was just written, and print how far that has got."""
    size = archive.tell()
    shown_at = time.monotonic()
    print_message(f"{title}: {size / 1000:,.0f} kB")
    archive.seek(0)
    while chunk := archive.read(CHUNK):
        yield chunk
        if time.monotonic() >= shown_at + PROGRESS_S:
            print_message(f"{title}: {archive.tell() / size:.0%}")
            shown_at = time.monotonic()
