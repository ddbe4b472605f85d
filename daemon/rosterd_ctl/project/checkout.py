"""The user's Compose files, read through `docker compose config`. It keeps development settings off the hosts."""

from __future__ import annotations

import contextlib
import getpass
import os
import re
import socket
import subprocess
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from difflib import get_close_matches
from pathlib import Path
from typing import Final

import yaml

from rosterd_ctl.errors import Refused
from rosterd_ctl.jobs import in_parallel, run
from rosterd_ctl.project import compose
from rosterd_ctl.project.model import APP, EXTENSION, Document, Kind

OWN_ENGINE: Final = ""
"""In the place of a URL: the engine that `docker` uses."""

_FILES: Final = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
_CHOICES: Final = {"kind": (APP, *Kind), "snapshot": ("true", "false")}
_SERVICE_KEYS: Final = ("hosts", *_CHOICES)
_UNSET: Final = re.compile(r'The \\?"(\w+)\\?" variable is not set')


@dataclass(frozen=True, slots=True)
class Selection:
    """Compose's options, and the hosts of `--on`."""

    files: Sequence[Path] = ()
    name: str = ""
    env_files: Sequence[Path] = ()
    profiles: Sequence[str] = ()
    hosts: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Targets:
    """The project's name, and its `x-rosterd`. `others` are the hosts that only single services name."""

    name: str
    hosts: Sequence[str] = (OWN_ENGINE,)
    balancers: Sequence[str] = ()
    others: Sequence[str] = ()
    addresses: dict[str, str] = field(default_factory=dict)

    @property
    def project(self) -> str:
        """The name, for a command that needs one."""
        if not re.fullmatch(r"[a-z0-9][a-z0-9_-]*", self.name):
            raise Refused("there is no Compose file here: go to the project's folder, or give -f, or -p with its name")
        return self.name

    @property
    def urls(self) -> list[str]:
        return list(dict.fromkeys((*self.hosts, *self.balancers, *self.others)))


class Checkout:
    def __init__(self, selection: Selection) -> None:
        self._selection = selection
        self._files = [each.absolute() for each in selection.files] or _default_file()
        self.folder = self._files[0].parent if self._files else Path.cwd()
        if missing := [each for each in self._files if not each.is_file()]:
            raise Refused(f"{missing[0]} is no file: give -f the path of a Compose file")

    @property
    def has_project(self) -> bool:
        return bool(self._files or os.environ.get("COMPOSE_FILE"))

    def targets(self) -> Targets:
        """Read only the name and the hosts, which also works in a checkout without the project's secrets."""
        if not self.has_project:
            return Targets(self._selection.name, self._selection.hosts or (OWN_ENGINE,))
        try:
            return self._targets_in(self._as_written())
        except Refused:
            with contextlib.suppress(Refused):
                targets = self._targets_in(self._as_written("--no-interpolate"))
                if "$" not in repr(targets):
                    return targets
            raise

    def read(self) -> tuple[Targets, Document, Document]:
        """Return the targets, the resolved file, and the same with its paths as they were written."""
        if not self.has_project:
            raise Refused("there is no Compose file here: go to the project's folder, or give -f")
        resolved, unresolved = in_parallel(self._config, (["--format=json"], ["--no-path-resolution"]))
        config, written = compose.document_in(resolved.stdout), _texts_in(unresolved.stdout)
        targets = self._targets_in(written)
        for name, service in list(config["services"].items()):
            service[EXTENSION] = written["services"][name].get(EXTENSION, {})  # Compose's JSON lacks it
            if 0 in (service.get("scale"), service.get("deploy", {}).get("replicas")):
                del config["services"][name]
        if targets.urls != [OWN_ENGINE]:
            problems = [*self._unasked_files(), *_unset_variables(resolved.stderr)]
            if problems:
                raise Refused("\n".join(problems))
        return targets, config, written

    def inactive_services(self) -> set[str]:
        """Return the services whose profile is not on."""
        every = self._config(["--services"], ["--profile=*"]).stdout.split()
        return set(every) - set(self._config(["--services"]).stdout.split())

    def config_hashes(self) -> dict[str, str]:
        return dict(line.split() for line in self._config(["--hash=*"]).stdout.splitlines())

    def variable(self, name: str) -> str:
        """Return a variable as Compose sees it, whichever file sets it."""
        probe = f'{{"services": {{}}, "x-value": "${{{name}?}}"}}'
        env_files = [f"--env-file={each.absolute()}" for each in self._selection.env_files]
        command = ["docker", "compose", *env_files, "--project-name=probe", "--file=-", "config", "--format=json"]
        done = run(command, text=probe, folder=self.folder)
        if done.returncode:
            raise Refused(f"a secret or config comes from the variable {name}, which is not set: set it")
        return str(compose.document_in(done.stdout)["x-value"])

    def person(self) -> str:
        return self._git("config", "user.name") or f"{getpass.getuser()}@{socket.gethostname()}"

    def commit(self) -> str:
        return self._git("describe", "--always", "--dirty", "--exclude=*")

    def _git(self, *arguments: str) -> str:
        try:
            return run(["git", *arguments], folder=self.folder).stdout.strip()
        except Refused:
            return ""

    def _as_written(self, *options: str) -> Document:
        return _texts_in(self._config(["--no-path-resolution", *options]).stdout)

    def _config(self, options: Sequence[str], of_compose: Sequence[str] = ()) -> subprocess.CompletedProcess[str]:
        chosen = self._selection
        command = ["docker", "compose", *of_compose]
        command += (f"--file={each.absolute()}" for each in chosen.files)
        command += (f"--env-file={each.absolute()}" for each in chosen.env_files)
        command += (f"--profile={each}" for each in chosen.profiles)
        if chosen.name:
            command.append(f"--project-name={chosen.name}")
        # `${PWD}/data` differs between checkouts just as `./data` does.
        here = "." if "--no-path-resolution" in options else str(self.folder)
        done = run([*command, "config", *options], os.environ | {"PWD": here}, folder=self.folder)
        if done.returncode == 0:
            return done
        if re.search(r"unknown (flag|command)|not a docker command", done.stderr):
            raise Refused("rosterctl needs `docker compose` 2.24 or later on this machine: install or upgrade it")
        raise Refused(f"Compose cannot read the project: {done.stderr.strip()}")

    def _targets_in(self, written: Document) -> Targets:
        own = _extension(written, "", ("hosts", "balancers", "addresses"))
        of_services = [
            _extension(each, f"{name}: ", _SERVICE_KEYS) for name, each in written.get("services", {}).items()
        ]
        targets = Targets(
            name=written["name"],
            hosts=self._selection.hosts or own.get("hosts", (OWN_ENGINE,)),
            balancers=own.get("balancers", ()),
            others=[url for each in of_services for url in each.get("hosts", ())],
            addresses=own.get("addresses", {}),
        )
        if strangers := targets.addresses.keys() - {*targets.urls, *own.get("hosts", ())}:
            raise Refused(f"{EXTENSION}.addresses has {min(strangers)}, which is no host: write it as in `hosts`")
        if targets.urls != [OWN_ENGINE]:
            self._require_own_name()
        return targets

    def _require_own_name(self) -> None:
        """Another folder name, or a developer's variable, would start a second copy of the project."""
        if self._selection.name:
            return
        if self._is_set_unasked("COMPOSE_PROJECT_NAME"):
            raise Refused("COMPOSE_PROJECT_NAME may be meant for development: name the project on the hosts with -p")
        if not any("name" in _texts_in(each.read_bytes()) for each in self._files):
            raise Refused("a project with hosts needs a fixed name: add `name:` to the Compose file, or give -p")

    def _unasked_files(self) -> Iterator[str]:
        if not self._selection.profiles and self._is_set_unasked("COMPOSE_PROFILES"):
            yield "COMPOSE_PROFILES may be meant for development: unset it, or name the profiles with --profile"
        if self._selection.files:
            return
        if self._is_set_unasked("COMPOSE_FILE"):
            yield "COMPOSE_FILE may be meant for development: name the files to release with -f"
        for name in (each.replace(".", ".override.") for each in _FILES):
            if self._files and (self.folder / name).exists():
                yield f"{name} may be meant for development: give `-f {self._files[0].name}`, or name both files"

    def _is_set_unasked(self, variable: str) -> bool:
        default = self.folder / ".env"
        if os.environ.get(variable):
            return True
        if self._selection.env_files or not default.is_file():
            return False
        return bool(re.search(rf"(?m)^\s*(export\s+)?{variable}\s*[=:]", default.read_text("utf-8-sig", "replace")))


def _default_file() -> list[Path]:
    candidates = (folder / name for folder in (Path.cwd(), *Path.cwd().parents) for name in _FILES)
    return [each for each in candidates if each.is_file()][:1]


def _texts_in(content: str | bytes) -> Document:
    """Read YAML with every value as text, since Compose and PyYAML differ on what is a number."""
    try:
        parts = yaml.load_all(content, getattr(yaml, "CBaseLoader", yaml.BaseLoader))
        return {key: value for part in parts if part for key, value in part.items()}
    except yaml.YAMLError:
        raise Refused("cannot find `name:` in the Compose file: name the project with -p") from None


def _unset_variables(warnings: str) -> Iterator[str]:
    for name in sorted(set(_UNSET.findall(warnings))):
        yield f"the variable {name} is not set: set it, name its file with --env-file, or write ${{{name}:-DEFAULT}}"


def _extension(section: Document, where: str, keys: Collection[str]) -> Document:
    """Compose accepts anything below `x-`, and a slip would send the release to this machine."""
    for key in section.keys() - {EXTENSION}:
        if get_close_matches(key.lower(), [EXTENSION, "x-rosterctl"], cutoff=0.85):
            raise Refused(f"{where}{key} is not known: write {EXTENSION}")
    extension = section.get(EXTENSION, {})
    if not isinstance(extension, dict):
        raise Refused(f"{where}{EXTENSION} needs keys, such as `hosts: [ssh://web1]`")
    for key, value in extension.items():
        name = f"{where}{EXTENSION}.{key}"
        if key not in keys:
            raise Refused(f"{name} is not known: use {', '.join(keys)}")
        _check_value(name, key, value)
    return extension


def _check_value(name: str, key: str, value: object) -> None:
    if key in _CHOICES:
        if value not in _CHOICES[key]:
            raise Refused(f"{name} is {value!r}: write one of {', '.join(_CHOICES[key])}")
    elif key == "addresses":
        if not isinstance(value, dict) or not _are_words(list(value.values())):
            raise Refused(f"{name} needs a different address for each host, such as `ssh://web1: 10.8.0.1`")
    elif not isinstance(value, list) or not _are_words(value):
        raise Refused(f"{name} needs a list of different hosts, such as [ssh://web1, ssh://web2]")


def _are_words(values: list[object]) -> bool:
    are_texts = all(isinstance(each, str) and re.fullmatch(r"[^\s,]+", each) for each in values)
    return bool(values) and are_texts and len(set(values)) == len(values)
