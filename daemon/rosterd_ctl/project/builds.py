"""Which images a release builds, in which order, and under which names."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rosterd_ctl.project.model import Document

BUILDS: Final = "rosterd.invalid/build"
"""A build does not take the name that plain Compose would run, since it may yet be dropped."""
BUILD_VARIABLES: Final = {"BUILDX_NO_DEFAULT_ATTESTATIONS": "1", "DOCKER_DEFAULT_PLATFORM": ""}
SCALED_TO_ZERO: Final = "x-scaled-to-zero"
"""The key of the resolved file for the services that are not released. Another service may need their images."""
_BUILDKIT_OPTIONS: Final = ("dockerfile_inline", "secrets", "ssh", "additional_contexts")
_BUILDKIT_SYNTAX: Final = re.compile(
    r"""
    ^[ \t]*(?:
        \#[ \t]*syntax[ \t]*=
        | RUN\s+--
        | (?:COPY|ADD)\s+(?:--\S+\s+)*--(?!from=|chown=)
        | (?:RUN|COPY)\s(?:.*\s)?<<-?["']?\w
        | FROM\s+--platform=\$
    )
    """,
    re.VERBOSE | re.MULTILINE | re.IGNORECASE,
)
"""What Docker's classic builder does not understand."""


@dataclass(frozen=True, slots=True)
class Build:
    """`options` are the service's `build`, without those that a release overrides."""

    service: str
    tag: str
    platform: str
    options: Document

    @property
    def needs_buildkit(self) -> bool:
        dockerfile = re.sub(r"\\[ \t]*\n", " ", _dockerfile_of(self.options))
        return any(map(self.options.get, _BUILDKIT_OPTIONS)) or bool(_BUILDKIT_SYNTAX.search(dockerfile))


class Builds:
    """The builds of a project. `rounds` run one after the other, so that a base is built before what is built on it."""

    def __init__(self, config: Document, platform: str, suffix: str = "") -> None:
        self.of_service = {build.service: build for build in _builds_in(config, platform, suffix)}
        self.of_image: dict[str, Build] = {}
        for service, build in self.of_service.items():
            self.of_image.setdefault(image_of(config, service), self._first_like(build))
        self.rounds: list[list[Build]] = []
        self.bases: set[str] = set()
        """The images of the project that a Dockerfile names."""
        self._round_of: dict[str, int] = {}
        for service in config["services"]:
            if needed := self.of_image.get(image_of(config, service)):
                self._schedule(needed)

    def _first_like(self, build: Build) -> Build:
        """Return the first build with the same options. Equal builds are made once."""
        others = self.of_service.values()
        return next(other for other in others if (other.options, other.platform) == (build.options, build.platform))

    def _schedule(self, build: Build) -> int:
        """Put a build into the round after its bases, and return the number of that round."""
        if build.service not in self._round_of:
            self._round_of[build.service] = -1  # two targets of one Dockerfile may seem to need each other
            number = 1 + max(map(self._schedule, self._needed_by(build)), default=-1)
            if number == len(self.rounds):
                self.rounds.append([])
            self.rounds[number].append(build)
            self._round_of[build.service] = number
        return self._round_of[build.service]

    def _needed_by(self, build: Build) -> Iterator[Build]:
        """Yield the builds whose images this one uses."""
        contexts = build.options.get("additional_contexts", {})
        named = images_in(_dockerfile_of(build.options), build.options.get("args", {})) - set(map(_short, contexts))
        for context in contexts.values():
            kind, _, name = context.partition(":")
            if kind == "service" and name in self.of_service:
                yield self.of_service[name]
            elif kind == "docker-image":
                named.add(_short(name.removeprefix("//")))
        for image, base in self.of_image.items():
            if _short(image) in named and base is not build:
                self.bases.add(image)
                yield base


def build_tag(config: Document, service: str, suffix: str) -> str:
    """Return the name under which the run with this suffix builds a service's image."""
    return f"{BUILDS}:{config['name']}.{service}{suffix}"


def image_of(config: Document, service: str) -> str:
    """Return the name that plain Compose would run."""
    return str(_all_services(config)[service].get("image", f"{config['name']}-{service}"))


def images_in(dockerfile: str, arguments: Document) -> set[str]:
    """Return the images that a Dockerfile starts from, copies from, or mounts."""
    text = re.sub(r"(?m)^[ \t]*#.*\n", "", dockerfile)
    text = re.sub(r"\\[ \t]*\n", "", text)
    variables: dict[str, str] = {}
    images = set[str]()
    stages = set[str]()
    for instruction, rest in re.findall(r"(?m)^[ \t]*(\w+)[ \t]+(.*)", text):
        words = [_expanded(word, variables) for word in rest.split()]
        flags = [word for word in words if word.startswith("--")]
        operands = [word for word in words if word not in flags]
        match instruction.upper():
            case "ARG":
                for name, _, default in (operand.partition("=") for operand in operands):
                    variables.setdefault(name, arguments.get(name) or default)
            case "FROM":
                images |= set(operands[:1]) - stages
                stages |= {stage.lower() for stage in operands[2:]}
            case "COPY" | "RUN":
                images |= set(re.findall(r"\bfrom=([^,\s]+)", " ".join(flags))) - stages
    return set(map(_short, images))


def _expanded(word: str, variables: dict[str, str]) -> str:
    def value(use: re.Match[str]) -> str:
        return variables.get(use["bare"] or use["braced"]) or use["default"] or ""

    unquoted = re.sub("[\"']", "", word)
    return re.sub(r"\$(?P<bare>\w+)|\$\{(?P<braced>\w+)(:?-(?P<default>[^}]*))?\}", value, unquoted)


def _short(image: str) -> str:
    return image.removeprefix("docker.io/").removeprefix("library/").removesuffix(":latest")


def _dockerfile_of(options: Document) -> str:
    if "dockerfile_inline" in options:
        return str(options["dockerfile_inline"])
    try:
        return Path(options["context"], options.get("dockerfile", "Dockerfile")).read_text("utf-8-sig", "replace")
    except OSError:  # the context is a URL, or else the build reports it
        return ""


def _all_services(config: Document) -> Document:
    return {**config["services"], **config.get(SCALED_TO_ZERO, {})}


def _builds_in(config: Document, platform: str, suffix: str) -> Iterator[Build]:
    for name, service in _all_services(config).items():
        if "build" in service:
            options = {key: value for key, value in service["build"].items() if key not in ("tags", "platforms")}
            yield Build(name, build_tag(config, name, suffix), service.get("platform", platform), options)
