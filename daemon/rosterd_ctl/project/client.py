"""The configuration of Docker's client on this machine: its builders, and the proxy that it gives to containers."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from rosterd_ctl.project.model import Document

_FILE: Final = "config.json"


def has_own_builder(environ: Mapping[str, str]) -> bool:
    """Return whether the user has named a builder, or has made one with `docker buildx create`."""
    store = Path(environ.get("BUILDX_CONFIG") or _folder(environ) / "buildx")
    return bool(environ.get("BUILDX_BUILDER")) or any(store.glob("instances/*"))


def has_proxy(environ: Mapping[str, str]) -> bool:
    return bool(_config(environ).get("proxies"))


def without_proxy(environ: Mapping[str, str], folder: Path) -> dict[str, str]:
    """Return variables that lead to the same plugins and logins, but to no proxy. `folder` is new and private."""
    config = _config(environ)
    if not config.pop("proxies", None):
        return dict(environ)
    for entry in _folder(environ).iterdir():
        if entry.name != _FILE:
            (folder / entry.name).symlink_to(entry)
    (folder / _FILE).write_text(json.dumps(config), "utf-8")
    return {**environ, "DOCKER_CONFIG": str(folder)}


def _folder(environ: Mapping[str, str]) -> Path:
    return Path(environ.get("DOCKER_CONFIG") or Path.home() / ".docker").absolute()


def _config(environ: Mapping[str, str]) -> Document:
    try:
        return dict(json.loads((_folder(environ) / _FILE).read_bytes()))
    except OSError, ValueError, TypeError, RecursionError:  # the client goes on without it too
        return {}
