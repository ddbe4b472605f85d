"""The user's Compose files, read through `docker compose config`. It keeps development settings off the hosts."""

import contextlib
import copy
import getpass
import json
import os
import re
import socket
import subprocess
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from rosterd_ctl.errors import Refused
from rosterd_ctl.jobs import in_parallel, run, run_process
from rosterd_ctl.project import complaints, compose
from rosterd_ctl.project.builds import BUILD_VARIABLES, SCALED_TO_ZERO, Build
from rosterd_ctl.project.env_files import EnvFiles
from rosterd_ctl.project.extension import parse_project_keys, parse_service_keys
from rosterd_ctl.project.ignored_keys import dotted_keys, lost_keys
from rosterd_ctl.project.model import EXTENSION, Document, External
from rosterd_ctl.project.umask import Umask
from rosterd_ctl.project.yaml_text import parse_yaml, require_shallow

OWN_ENGINE: Final = ""
"""In the place of a URL: the engine that `docker` uses."""

NAME_VARIABLE: Final = "COMPOSE_PROJECT_NAME"

_FILES: Final = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
_OVERRIDES: Final = tuple(f"{stem}.override.{end}" for stem in ("compose", "docker-compose") for end in ("yml", "yaml"))
"""Without -f, Compose adds the first of these that exists."""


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
    data: Sequence[str] = ()
    accepted: Mapping[str, Sequence[str]] = field(default_factory=dict, repr=False)
    """The `accept` of each service."""
    dotted_keys: Sequence[str] = field(default=(), repr=False)
    lost_keys: Sequence[str] = field(default=(), repr=False)
    """These two have a message for each key that has no effect."""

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
    """The project's folder on this machine."""

    def __init__(self, selection: Selection) -> None:
        self._selection = selection
        self._files = [each.absolute() for each in selection.files] or _default_file()
        self.folder = self._files[0].parent if self._files else Path.cwd()
        if missing := [each for each in self._files if not each.is_file()]:
            raise Refused(f"{missing[0]} is no file: give -f the path of a Compose file")
        self._env_files = EnvFiles(selection.env_files)
        self._unset: list[str] = []
        self._variables: dict[str, str] = {}
        self._are_files_shallow = False

    @property
    def has_project(self) -> bool:
        return bool(self._files or os.environ.get("COMPOSE_FILE"))

    def targets(self) -> Targets:
        """Read only the name and the hosts, which also works in a checkout without the project's secrets."""
        if not self.has_project:
            return Targets(self._selection.name, self._selection.hosts or (OWN_ENGINE,))
        try:
            return self._parse_targets(self._read_as_written())
        except Refused:
            with contextlib.suppress(Refused):
                targets = self._parse_targets(self._read_as_written("--no-interpolate"))
                if "$" not in repr(targets):
                    return targets
            raise

    def kept_targets(self) -> Targets:
        """For a command on what the hosts keep, which a broken Compose file must not block."""
        try:
            return self.targets()
        except Refused as error:
            if self._selection.name and self._selection.hosts:
                return Targets(self._selection.name, self._selection.hosts)
            raise Refused(f"{error}\nTo go on without the Compose file, give -p NAME and --on HOST") from None

    def read(self) -> tuple[Targets, Document, Document]:
        """Return the targets, the resolved file, and the same with its paths as they were written."""
        if not self.has_project:
            raise Refused("there is no Compose file here: go to the project's folder, or give -f")
        resolved, unresolved = in_parallel(self._config, (["--format=json"], ["--no-path-resolution"]))
        written = parse_yaml(compose.with_home_named(_checked_output(unresolved)))
        config = self._resolved(resolved, written)
        self._unset = complaints.unset_in(resolved.stderr)
        targets = self._parse_targets(written)
        for name, service in list(config["services"].items()):
            service[EXTENSION] = written["services"][name].get(EXTENSION, {})  # Compose's JSON lacks it
            if 0 in (service.get("scale"), service.get("deploy", {}).get("replicas")):
                config.setdefault(SCALED_TO_ZERO, {})[name] = config["services"].pop(name)
        if "data" in written.get(EXTENSION, {}):
            config[EXTENSION] = {"data": self._without_idle_services(targets.data, config)}
        if targets.urls != [OWN_ENGINE]:
            problems = [*self._unasked_files(), *self._unset_variables()]
            if problems:
                raise Refused("\n".join(problems))
        return targets, config, written

    def _without_idle_services(self, names: Sequence[str], config: Document) -> list[str]:
        """Return these names without the services that are scaled to zero, or whose profile is not on."""
        idle = set(config.get(SCALED_TO_ZERO, ()))
        if set(names) - config["services"].keys() - idle:  # only then is a further run of Compose needed
            idle |= self.inactive_services()
        return [name for name in names if name not in idle]

    def overridden_name(self) -> str:
        """Return the COMPOSE_PROJECT_NAME of the shell or an env file, if -p gives another name; otherwise empty."""
        name = self._selection.name
        texts = "".join(map(self._env_files.text_of, self._variable_files()))
        may_be_set = {NAME_VARIABLE, "COMPOSE_ENV_FILES"} & os.environ.keys() or NAME_VARIABLE in texts
        return self._name_beside(name) if name and may_be_set else ""

    def _name_beside(self, name: str) -> str:
        """Return the COMPOSE_PROJECT_NAME that Compose prefers to a file's `name`; empty if there is none."""
        with self._env_files.options() as env_files:
            command = ["docker", "compose", *env_files, "--file=-", "config", "--format=json"]
            done = run(command, text=json.dumps({"name": name, "services": {}}), folder=self.folder)
        found = name if done.returncode else str(compose.document_in(done.stdout)["name"])
        return "" if found == name else found

    def named(self, name: str) -> Checkout:
        """Return this checkout with a name in -p and in COMPOSE_PROJECT_NAME, which all versions read alike."""
        named = copy.copy(self)
        named._selection = replace(self._selection, name=name)  # noqa: SLF001
        named._variables = {NAME_VARIABLE: name}  # noqa: SLF001
        return named

    def inactive_services(self) -> set[str]:
        """Return the services whose profile is not on."""
        every = _checked_output(self._config(["--services"], ["--profile=*"])).split()
        return set(every) - set(_checked_output(self._config(["--services"])).split())

    def inactive_definitions(self, active: Collection[str]) -> Document:
        """Return the services whose profile is not on, as far as Compose can read them."""
        texts = "".join(map(self._env_files.text_of, self._files))
        if self._files and not re.search("profiles|include|extends", texts):  # this saves a run of Compose
            return {}
        for options in ([], ["--no-interpolate"]):  # their variables may be missing here
            done = self._config(options, ["--profile=*"])
            if done.returncode == 0:
                services = parse_yaml(done.stdout)["services"].items()
                return {name: service for name, service in services if name not in active and service.get("profiles")}
        return {}

    def external(self, project: str) -> External:
        """Return all that the file calls external, also if no service uses it. Raises Refused.

        Compose prints unused volumes only together with unfilled variables, which also needs none of the secrets.
        """
        try:
            written = self._read_as_written("--no-interpolate")
        except Refused:
            written = self._read_as_written()
        declared: Document = {"volumes": [], "networks": []}
        for section, entries in declared.items():
            for key, definition in (written.get(section) or {}).items():
                if definition and "external" in definition:
                    entries.append({"key": key, **definition})
        external = _external_in(self._interpolated(declared, project))
        if overridden := self.overridden_name():  # an earlier release may have named its volumes by that
            external |= _external_in(self._interpolated(declared, overridden))
        return external

    def _interpolated(self, document: Document, project: str) -> Document:
        """Return a part of the file with its variables filled in, as for a project of this name. Raises Refused."""
        probe = json.dumps({"services": {}, "x-value": document})
        if "$" not in probe:
            return document
        with self._env_files.options() as env_files:
            command = ["docker", "compose", *env_files, f"--project-name={project}", "--file=-", "config"]
            done = run([*command, "--format=json"], os.environ | {NAME_VARIABLE: project}, probe, self.folder)
        return dict(compose.document_in(_checked_output(done))["x-value"])

    def config_hashes(self) -> dict[str, str]:
        """Return the hash with which plain Compose labels each service's containers."""
        return dict(line.split() for line in _checked_output(self._config(["--hash=*"])).splitlines())

    def variable(self, name: str) -> str:
        """Return the variable of a secret or a config."""
        value = self.lookup(name)
        if value is None:
            raise Refused(f"a secret or config comes from the variable {name}, which is not set: set it")
        return value

    def lookup(self, name: str) -> str | None:
        """Return a variable as Compose sees it, whichever file sets it."""
        probe = f'{{"services": {{}}, "x-value": "${{{name}?}}"}}'
        with self._env_files.options() as env_files:
            command = ["docker", "compose", *env_files, "--project-name=probe", "--file=-", "config", "--format=json"]
            done = run(command, os.environ | self._variables, probe, self.folder)
        return None if done.returncode else str(compose.document_in(done.stdout)["x-value"])

    def build(self, due: Sequence[Build], every: Collection[Build], variables: Mapping[str, str]) -> bool:
        """Build from the user's own files, and show the progress. Return whether that has worked."""
        resets = "build: {tags: !reset null, platforms: !reset null}"
        keys = {build.service: f'image: "{build.tag}", platform: "{build.platform}", {resets}' for build in every}
        with self._compose(has_override=True) as (command, environ):
            command += ["build", *(build.service for build in due)]
            environ |= {**BUILD_VARIABLES, **self._silenced(), **variables}
            override = _override_file(keys).encode()
            done = run_process(command, environ, input=override, cwd=self.folder, stdout=sys.stderr)
        return done.returncode == 0

    def person(self) -> str:
        """Return the name that the history gives to this user."""
        return self._git("config", "user.name") or f"{getpass.getuser()}@{socket.gethostname()}"

    def commit(self) -> str:
        """Return the commit that is checked out; empty outside a repository."""
        return self._git("describe", "--always", "--dirty", "--exclude=*")

    def lacks(self, described: str) -> bool:
        """Return whether an earlier result of `commit` is surely not in this checkout's history."""
        commit = described.removesuffix("-dirty")
        if not re.fullmatch(r"[0-9a-f]{4,}", commit):
            return False
        common = self._git("merge-base", commit, "HEAD")
        if common:
            return not common.startswith(commit)
        # It has not been fetched, unless a shallow clone has only left it out.
        return self._git("rev-parse", "--is-shallow-repository") == "false"

    def umask(self) -> Umask | None:
        return Umask(self._files[0]) if self._files else None

    def _git(self, *arguments: str) -> str:
        try:
            return run(["git", *arguments], folder=self.folder).stdout.strip()
        except Refused:
            return ""

    def _read_as_written(self, *options: str) -> Document:
        return parse_yaml(compose.with_home_named(_checked_output(self._config(["--no-path-resolution", *options]))))

    def _resolved(self, printed: subprocess.CompletedProcess[str], written: Document) -> Document:
        """Return Compose's resolved file.

        Compose fails to print a `build.ssh` with a path as JSON, so that key then comes from its YAML.
        """
        builds = {name: service.get("build", {}) for name, service in written.get("services", {}).items()}
        keys = {name: build["ssh"] for name, build in builds.items() if "ssh" in build}
        if printed.returncode == 0 or not keys:
            return compose.project_in(_checked_output(printed))
        without_keys = _override_file(dict.fromkeys(keys, "build: {ssh: !reset null}"))
        config = compose.project_in(_checked_output(self._config(["--format=json"], override=without_keys)))
        for name, ssh in keys.items():
            config["services"][name]["build"]["ssh"] = sorted(ssh)
        return config

    def _config(
        self, options: Sequence[str], global_options: Sequence[str] = (), override: str = ""
    ) -> subprocess.CompletedProcess[str]:
        with self._compose(has_override=bool(override)) as (command, environ):
            if "--no-path-resolution" in options:
                # `${PWD}/data` and `${HOME}/data` differ between checkouts just as `./data` does.
                environ |= {"PWD": ".", **compose.marked_home()}
            return run([*command, *global_options, "config", *options], environ, override, self.folder)

    @contextlib.contextmanager
    def _compose(self, *, has_override: bool) -> Iterator[tuple[list[str], dict[str, str]]]:
        """Yield the command and the variables that select the project. An override is read from the input."""
        self._require_shallow_files()
        chosen = self._selection
        environ = os.environ | {"PWD": str(self.folder)} | self._variables
        command = ["docker", "compose"]
        command += (f"--file={file.absolute()}" for file in chosen.files)
        command += (f"--profile={profile}" for profile in chosen.profiles)
        if chosen.name:
            command.append(f"--project-name={chosen.name}")
        if has_override and chosen.files:
            command.append("--file=-")
        elif has_override:
            environ |= {"COMPOSE_FILE": "\n".join([*self._implied_files(), "-"]), "COMPOSE_PATH_SEPARATOR": "\n"}
        with self._env_files.options() as env_files:
            yield [*command, *env_files], environ

    def _require_shallow_files(self) -> None:
        """Raise Refused before Compose spends minutes on a file."""
        if self._are_files_shallow:
            return
        overrides = [] if self._selection.files else [self.folder / name for name in _OVERRIDES]
        for file in (*self._files, *overrides):
            require_shallow(os.path.relpath(file), self._env_files.text_of(file))
        self._are_files_shallow = True

    def _implied_files(self) -> list[str]:
        """Return the files that Compose reads without -f."""
        texts = map(self._env_files.text_of, self._variable_files())
        may_be_listed = {"COMPOSE_FILE", "COMPOSE_ENV_FILES"} & os.environ.keys() or "COMPOSE_FILE" in "".join(texts)
        if may_be_listed and (listed := self.lookup("COMPOSE_FILE")):
            return listed.split(self.lookup("COMPOSE_PATH_SEPARATOR") or os.pathsep)
        overrides = [name for name in _OVERRIDES if (self.folder / name).exists()]
        return [self._files[0].name, *overrides[:1]]

    def _variable_files(self) -> list[Path]:
        return self._env_files.paths or [self.folder / ".env"]

    def _template(self) -> str:
        """Return the project before its variables are filled in. Older versions of Compose cannot always print that."""
        return self._config(["--no-interpolate"]).stdout + "".join(map(self._env_files.text_of, self._files))

    def _unset_variables(self) -> list[str]:
        if not self._unset:
            return []
        template = self._template()
        service_env_files = map(Path, re.findall(r"(?m)^ +- path: (/.*)\n +required:", template))
        paths = [*self._variable_files(), *self._files, *service_env_files]
        files = {str(path): self._env_files.text_of(path) for path in paths}
        return list(dict.fromkeys(complaints.describe_unset(name, template, files) for name in self._unset))

    def _silenced(self) -> dict[str, str]:
        """Return the variables that keep Compose from warning about the tail of a password."""
        template = self._template() if self._unset else ""
        return {name: "" for name in self._unset if not complaints.is_surely_variable(name, template)}

    def _parse_targets(self, written: Document) -> Targets:
        self._refuse_empty_name()
        keys = parse_project_keys(written)
        service_keys = {
            name: parse_service_keys(name, service) for name, service in written.get("services", {}).items()
        }
        targets = Targets(
            name=written["name"],
            hosts=self._selection.hosts or keys.hosts or (OWN_ENGINE,),
            balancers=keys.balancers,
            others=[host for own in service_keys.values() for host in own.hosts],
            addresses=dict(keys.addresses),
            data=keys.data or (),
            accepted={name: own.accept for name, own in service_keys.items() if own.accept},
            dotted_keys=tuple(dotted_keys(written)),
            lost_keys=tuple(self._lost_keys(written)),
        )
        if strangers := targets.addresses.keys() - {*targets.urls, *keys.hosts}:
            raise Refused(f"{EXTENSION}.addresses has {min(strangers)}, which is no host: write it as in `hosts`")
        if targets.urls != [OWN_ENGINE]:
            self._require_own_name()
        return targets

    def _lost_keys(self, written: Document) -> Iterator[str]:
        """Yield the keys of included files, at any depth. Compose prints neither them nor the names of the files."""
        files = [file.resolve() for file in self._files]
        for position, file in enumerate(files):  # the list grows
            with contextlib.suppress(Refused):  # Compose has accepted the file, so this must not fail a command
                document = parse_yaml(self._env_files.text_of(file))
                is_included = position >= len(self._files)
                if is_included:
                    yield from lost_keys(written, os.path.relpath(file, self.folder), document)
                entries = self._interpolated({"include": document.get("include", [])}, written["name"])["include"]
                named = _included_paths(entries, file.parent if is_included else self.folder)
                files += [path for path in named if path not in files]

    def _refuse_empty_name(self) -> None:
        """Raise Refused for an empty COMPOSE_PROJECT_NAME, as from an unset branch. Compose would mean production."""
        if self._selection.name or os.environ.get(NAME_VARIABLE):
            return
        texts = "\n".join(map(self._env_files.text_of, self._variable_files()))
        may_be_empty = re.search(rf"""(?m)^\s*(export\s+)?{NAME_VARIABLE}\s*[=:](?![ \t]*["']?\w)""", texts)
        if NAME_VARIABLE in os.environ or (may_be_empty and not self._name_beside("no-name-is-set")):
            raise Refused(f"{NAME_VARIABLE} is empty: give the project's name with -p, or remove the variable")

    def _require_own_name(self) -> None:
        """Raise Refused unless the file or -p names the project.

        Another folder name, or a developer's variable, would start a second copy of the project.
        """
        if self._selection.name:
            return
        if self._is_set_unasked(NAME_VARIABLE):
            raise Refused("COMPOSE_PROJECT_NAME may be meant for development: name the project on the hosts with -p")
        if not any("name" in parse_yaml(each.read_bytes()) for each in self._files):
            raise Refused("a project with hosts needs a fixed name: add `name:` to the Compose file, or give -p")

    def _unasked_files(self) -> Iterator[str]:
        """Yield the files and profiles that Compose would add by itself."""
        if not self._selection.profiles and self._is_set_unasked("COMPOSE_PROFILES"):
            yield "COMPOSE_PROFILES may be meant for development: unset it, or name the profiles with --profile"
        if self._selection.files:
            return
        if self._is_set_unasked("COMPOSE_FILE"):
            yield "COMPOSE_FILE may be meant for development: name the files to release with -f"
        for name in _OVERRIDES:
            if self._files and (self.folder / name).exists():
                yield f"{name} may be meant for development: give `-f {self._files[0].name}`, or name both files"

    def _is_set_unasked(self, variable: str) -> bool:
        """Return whether the shell or a default `.env` sets a variable, rather than an option of this command."""
        default = self.folder / ".env"
        if os.environ.get(variable):
            return True
        if self._selection.env_files or not default.is_file():
            return False
        return bool(re.search(rf"(?m)^\s*(export\s+)?{variable}\s*[=:]", default.read_text("utf-8-sig", "replace")))


def _external_in(declared: Document) -> External:
    """Return the names of those volumes and networks whose `external` is anything but false."""

    def names(section: str) -> tuple[str, ...]:
        found = set()
        for entry in declared[section]:
            if isinstance(entry["external"], dict):  # the older form, `external: {name: ...}`
                found.add(entry["external"].get("name") or entry["key"])
            elif str(entry["external"]).lower() not in ("false", "no", "n", "off"):
                found.add(entry.get("name") or entry["key"])
        return tuple(sorted(found))

    return External(names("volumes"), names("networks"))


def _included_paths(entries: Sequence[str | Document], folder: Path) -> Iterator[Path]:
    for entry in entries:
        paths = entry.get("path", []) if isinstance(entry, dict) else entry
        for path in [paths] if isinstance(paths, str) else paths:
            yield (folder / path).resolve()


def _default_file() -> list[Path]:
    candidates = (folder / name for folder in (Path.cwd(), *Path.cwd().parents) for name in _FILES)
    return [each for each in candidates if each.is_file()][:1]


def _override_file(services: Mapping[str, str]) -> str:
    """Return a Compose file with these keys for each service. It is YAML, since JSON has no `!reset`."""
    return "services:\n" + "".join(f'  "{name}": {{{keys}}}\n' for name, keys in services.items())


def _checked_output(done: subprocess.CompletedProcess[str]) -> str:
    if done.returncode == 0:
        return done.stdout
    if re.search(r"unknown (flag|command)|not a docker command", done.stderr):
        raise Refused("rosterctl needs `docker compose` 2.24 or later on this machine: install or upgrade it")
    raise Refused(f"Compose cannot read the project: {complaints.error_in(done.stderr)}")
