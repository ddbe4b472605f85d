"""rosterd's own two images on this machine. None is published, so they are built from the clone."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from importlib import metadata
from pathlib import Path
from typing import Final
from urllib.parse import unquote, urlsplit

from rosterd_ctl.console import say
from rosterd_ctl.errors import Refused
from rosterd_ctl.project.model import Document
from rosterd_ctl.remote.engine import Engine
from rosterd_ctl.remote.images import fingerprint_of, is_for

BALANCER_IMAGE: Final = "rosterd-balancer"
REGISTRAR_IMAGE: Final = "rosterd-registrar"
_VARIABLES: Final = {REGISTRAR_IMAGE: "ROSTERD_REGISTRAR_IMAGE", BALANCER_IMAGE: "ROSTERD_BALANCER_IMAGE"}


def find_or_build(local: Engine, platform: str) -> dict[str, Document]:
    """Return both images, by their usual names. The variables of `rosterd-host` choose others, which are not built."""
    own_version = _numbers_in(metadata.version("rosterd"))

    def fits(name: str) -> bool:
        image = local.image(name)
        return image is not None and is_for(image, platform) and _numbers_in(_version_of(image)) >= own_version

    if missing := [name for name, variable in _VARIABLES.items() if not os.environ.get(variable) and not fits(name)]:
        _build(missing, platform)
    found = {}
    for name, variable in _VARIABLES.items():
        image = local.image(os.environ.get(variable) or name)
        if image is None or not is_for(image, platform):
            raise Refused(
                f"this machine has no image {os.environ.get(variable) or name} for {platform}: see {variable}"
            )
        found[name] = image
    return found


def _build(names: list[str], platform: str) -> None:
    origin = json.loads(metadata.distribution("rosterd").read_text("direct_url.json") or "{}")
    clone = Path(unquote(urlsplit(origin.get("url", "")).path))
    if not clone.is_absolute() or not (clone / "compose" / "Dockerfile").is_file():
        command = f"DOCKER_DEFAULT_PLATFORM={platform} make images"
        raise Refused(f"this machine has no current image {names[0]}: run `{command}` in a clone of rosterd")
    say(f"building rosterd's images from {clone}, which takes a few minutes")
    build = [sys.executable, "-m", "compose.containers.images", *(name.removeprefix("rosterd-") for name in names)]
    if subprocess.call(build, cwd=clone, env=os.environ | {"DOCKER_DEFAULT_PLATFORM": platform}, stdout=sys.stderr):
        raise Refused("rosterd's images were not built, and nothing was changed")


def is_downgrade(running: Document, wanted: Document) -> bool:
    """An earlier build of the same version lacks security updates."""

    def age(image: Document) -> tuple[list[int], str]:
        return _numbers_in(_version_of(image)), image["Created"]

    return fingerprint_of(running) != fingerprint_of(wanted) and age(wanted) < age(running)


def title(image: Document) -> str:
    return f"{_version_of(image)} (built {image['Created'][:16]})"


def _version_of(image: Document) -> str:
    """Up to 0.4.0, `make images` wrote `dev`."""
    return str((image["Config"].get("Labels") or {}).get("org.opencontainers.image.version", "dev"))


def _numbers_in(version: str) -> list[int]:
    return [int(each) for each in re.findall(r"\d+", version)[:3]]
