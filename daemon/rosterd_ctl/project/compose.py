"""Runs Compose on a file that exists only in memory, since it has secrets."""

import contextlib
import json
import os
import re
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.jobs import run
from rosterd_ctl.project import client, seccomp
from rosterd_ctl.project.env_files import private_file
from rosterd_ctl.project.model import Document

HOME: Final = "$HOME"
"""Begins a source that was written with that variable."""

_HOME_MARK: Final = "/././././."
_COMMAND = ("docker", "compose", "--env-file", os.devnull, "--file", "-")


def create(environ: Mapping[str, str], document: Document, service: str, total: int) -> None:
    """Create containers until a service has `total`. None is started, stopped or changed."""
    command = [*_COMMAND, "up", "--no-start", "--no-deps", "--no-recreate", "--scale", f"{service}={total}", service]
    with tempfile.TemporaryDirectory() as folder:
        text = _text_of(seccomp.with_file(document, service, Path(folder)))
        done = run(command, client.without_proxy(_environ(environ), Path(folder)), text)
    if done.returncode:
        raise CtlError(f"Compose cannot create {service}:\n{done.stderr.strip()}")


@contextlib.contextmanager
def with_free_input(
    environ: Mapping[str, str], document: Document, service: str
) -> Iterator[tuple[list[str], dict[str, str]]]:
    """Yield the start of a command and its variables, for a Compose that leaves standard input to a container."""
    with tempfile.TemporaryDirectory() as folder:
        text = _text_of(seccomp.with_file(document, service, Path(folder)))
        with private_file("rosterctl-run-", text.encode()) as file:
            yield [*_COMMAND[:-1], file], client.without_proxy(_environ(environ), Path(folder))


def validation_error(environ: Mapping[str, str], document: Document) -> str:
    """Return why Compose cannot read a document; empty if it can."""
    done = run([*_COMMAND, "config", "--quiet"], _environ(environ), _text_of(document))
    return (done.stderr.strip() or f"exit code {done.returncode}") if done.returncode else ""


def marked_home() -> dict[str, str]:
    """Return a HOME that leads to the same folder, and that `with_home_named` finds in what Compose prints."""
    return {"HOME": os.environ["HOME"] + _HOME_MARK} if os.environ.get("HOME") else {}


def with_home_named(output: str) -> str:
    marked = re.escape(os.environ.get("HOME", "") + _HOME_MARK)
    return re.sub(rf"(\b(?:source|file|device): ['\"]?){marked}", rf"\1{HOME}", output).replace(_HOME_MARK, "")


def project_in(output: str) -> Document:
    """Read the user's resolved file. Each `bind` in the result has its `create_host_path`. Raises Refused."""
    config = document_in(output)
    volumes = (volume for service in config["services"].values() for volume in service.get("volumes", ()))
    binds = (volume["bind"] for volume in volumes if "bind" in volume)
    if silent := [bind for bind in binds if "create_host_path" not in bind]:
        omitted = _omitted_create_host_path()
        for bind in silent:
            bind["create_host_path"] = omitted
    return config


def _omitted_create_host_path() -> bool:
    """Return the value that this Compose leaves out when it prints a bind mount.

    Compose 2 leaves out `false`, and Compose 5 `true`. Some builds do not know their version.
    """
    probe = {"name": "probe", "services": {"probe": {"image": "probe", "volumes": ["/probe:/probe"]}}}
    done = run([*_COMMAND, "config"], _environ(os.environ), _text_of(probe))
    if done.returncode:
        raise Refused(f"`docker compose config` fails on this machine: {done.stderr.strip()}")
    return "create_host_path" not in done.stdout


def document_in(output: str) -> Document:
    """Read the JSON of `docker compose config`."""
    document: Document = _replaced(json.loads(output), "$$", "$")
    return document


def _text_of(document: Document) -> str:
    # Compose reads it as YAML, which has no pairs of surrogates, and more control characters and line breaks.
    text = json.dumps(_replaced(document, "$", "$$"), ensure_ascii=False)
    return re.sub(r"[\x7f-\x9f\u2028\u2029\ufeff]", lambda found: f"\\u{ord(found[0]):04x}", text)


def _replaced(value: Any, old: str, new: str) -> Any:  # noqa: ANN401  any JSON value
    if isinstance(value, dict):
        return {key: _replaced(each, old, new) for key, each in value.items()}
    if isinstance(value, list):
        return [_replaced(each, old, new) for each in value]
    return value.replace(old, new) if isinstance(value, str) else value


def _environ(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the variables without the user's ones for Compose, of which COMPOSE_REMOVE_ORPHANS would do harm."""
    others = {name: value for name, value in environ.items() if not name.startswith("COMPOSE_")}
    others.pop("DOCKER_DEFAULT_PLATFORM", None)
    return others | {"COMPOSE_IGNORE_ORPHANS": "true"}
