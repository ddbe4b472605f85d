"""Runs Compose on a file that exists only in memory, since it has secrets."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Mapping
from typing import Any

from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.jobs import run
from rosterd_ctl.project.model import Document

_COMMAND = ("docker", "compose", "--env-file", os.devnull, "--file", "-")


def create(environ: Mapping[str, str], document: Document, service: str, total: int) -> None:
    """Create containers until a service has `total`. None is started, stopped or changed."""
    command = [*_COMMAND, "up", "--no-start", "--no-deps", "--no-recreate", "--scale", f"{service}={total}", service]
    done = run(command, _environ(environ), _text_of(document))
    if done.returncode:
        raise CtlError(f"Compose cannot create {service}:\n{done.stderr.strip()}")


def build(document: Document) -> None:
    """Build on the engine that `docker` uses, and show the progress."""
    text = _text_of(document).encode()
    done = subprocess.run([*_COMMAND, "build"], input=text, env=_environ(os.environ), stdout=sys.stderr, check=False)
    if done.returncode:
        raise Refused("the build has failed, and nothing was changed")


def document_in(output: str) -> Document:
    """Read the JSON of `docker compose config`."""
    document: Document = _replaced(json.loads(output), "$$", "$")
    return document


def _text_of(document: Document) -> str:
    # Compose reads it as YAML, which has no pairs of surrogates.
    return json.dumps(_replaced(document, "$", "$$"), ensure_ascii=False)


def _replaced(value: Any, old: str, new: str) -> Any:  # noqa: ANN401  any JSON value
    if isinstance(value, dict):
        return {key: _replaced(each, old, new) for key, each in value.items()}
    if isinstance(value, list):
        return [_replaced(each, old, new) for each in value]
    return value.replace(old, new) if isinstance(value, str) else value


def _environ(environ: Mapping[str, str]) -> dict[str, str]:
    """The user's variables for Compose have done their work. One such as COMPOSE_REMOVE_ORPHANS would now do harm."""
    others = {name: value for name, value in environ.items() if not name.startswith("COMPOSE_")}
    others.pop("DOCKER_DEFAULT_PLATFORM", None)
    return others | {"COMPOSE_IGNORE_ORPHANS": "true", "BUILDX_NO_DEFAULT_ATTESTATIONS": "1"}
