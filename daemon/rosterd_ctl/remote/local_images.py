"""Builds or pulls the images of a project for the hosts' processor, on the engine that `docker` uses."""

import contextlib
import os
import posixpath
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from rosterd_ctl.errors import Refused
from rosterd_ctl.jobs import run, run_process
from rosterd_ctl.project.builds import BUILD_VARIABLES, Build, Builds, build_tag, image_of
from rosterd_ctl.project.checkout import Checkout
from rosterd_ctl.project.graphs import inverted
from rosterd_ctl.project.model import Document, Image
from rosterd_ctl.project.upstreams import parse_upstreams
from rosterd_ctl.remote.build_names import borrowed, has_name
from rosterd_ctl.remote.engine import Engine, files_in
from rosterd_ctl.remote.images import date_of, fingerprint_of, is_for, labels_of, opened
from rosterd_node.registrar.containers import exposed_ports


@dataclass(slots=True)
class BuildFaults:
    """What the builds have gone on with. The caller owns this, since it may also explain a build that fails."""

    empty_secrets: list[tuple[str, str, str]] = field(default_factory=list)
    """Each with its service, its name and its variable."""
    other_processors: list[tuple[Build, str]] = field(default_factory=list)


def prepare(
    local: Engine,
    checkout: Checkout,
    config: Document,
    platform: str,
    suffix: str = "",
    faults: BuildFaults | None = None,
) -> tuple[dict[str, Image], dict[str, str]]:
    """Return the image of each service, and the local id for each fingerprint. Raises Refused."""
    services = config["services"]
    builds = Builds(config, platform, suffix)
    names = {service: image_of(config, service) for service in services}
    references = {name: build.tag for name, build in builds.of_image.items()}
    for service, name in names.items():
        if name not in references:
            references[name] = _fetch(local, config, service, platform, suffix)
    _build(local, checkout, config, builds, faults or BuildFaults())

    built = {name for service, name in names.items() if "build" in services[service]}
    images = {}
    ids = {}
    for service, name in names.items():
        inspected = local.inspect_image(references[name])
        upstreams = _read_upstreams(local, inspected, services[service])
        images[service] = _describe(name, inspected, upstreams, is_built=name in built)
        ids[images[service].fingerprint] = inspected["Id"]
    return images, ids


# --- building ----------------------------------------------------------------------------------------------------


def _build(local: Engine, checkout: Checkout, config: Document, builds: Builds, faults: BuildFaults) -> None:
    """Build all images, each after its base. Raises Refused.

    A Dockerfile finds another service's image by its usual name, so a new base has that name meanwhile.
    Without buildx, Docker keeps the container of a failed step, as after any build.
    """
    bases: dict[str, str] = {}
    with contextlib.ExitStack() as names:
        for due in builds.rounds:
            variables = _secret_variables(checkout, config, due, faults) | local.build_variables
            if not checkout.build(due, builds.of_service.values(), variables):
                advice = _advice_on_buildx() if any(_needs_buildx(build, local) for build in due) else ""
                raise Refused(f"the build has failed, and nothing was changed{advice}")
            for name, tag in bases.items():
                if not has_name(local, tag, name):
                    raise Refused(f"another run has replaced the base image {name} during this build: deploy again")
            faults.other_processors += _other_processors(local, due)
            for name in builds.bases:
                if builds.of_image[name] in due:
                    bases[name] = builds.of_image[name].tag
                    names.enter_context(borrowed(local, name, bases[name]))
                    local.tag(bases[name], name)


def _other_processors(local: Engine, builds: Sequence[Build]) -> Iterator[tuple[Build, str]]:
    """Yield each build for another processor than the hosts', with that processor.

    Without buildx, Compose ignores the platform. The image may run all the same, if it is cross-compiled.
    """
    for build in builds:
        image = local.inspect_image(build.tag)
        if not is_for(image, build.platform):
            yield build, image["Architecture"]


def _secret_variables(
    checkout: Checkout, config: Document, builds: Sequence[Build], faults: BuildFaults
) -> dict[str, str]:
    """Return the variables that are secrets of these builds. Compose would pass a missing one as empty, silently."""
    users = inverted({build.service: [use["source"] for use in build.options.get("secrets", ())] for build in builds})
    variables = {}
    for secret in sorted(users):
        name = config["secrets"][secret].get("environment")
        if name is None:
            continue
        if (value := checkout.lookup(name)) is None:
            faults.empty_secrets += [(service, secret, name) for service in users[secret]]
        else:
            variables[name] = value
    return variables


def _needs_buildx(build: Build, local: Engine) -> bool:
    is_for_own_processor = is_for({"Architecture": local.platform.removeprefix("linux/")}, build.platform)
    return build.needs_buildkit or not is_for_own_processor


def _has_buildx() -> bool:
    return run(["docker", "buildx", "version"]).returncode == 0


def _advice_on_buildx() -> str:
    if _has_buildx():
        return ""
    return (
        ". This machine lacks `docker buildx`: install it, since a build needs it for another processor, "
        "dockerfile_inline, secrets, ssh, additional_contexts, and newer syntax such as `RUN --mount`"
    )


# --- pulling -----------------------------------------------------------------------------------------------------


def unpulled(local: Engine, config: Document) -> list[str]:
    """Return the services for which `prepare` will take this machine's copy of an image from a registry."""
    built = Builds(config, platform="").of_image
    services = []
    for service, written in config["services"].items():
        name = image_of(config, service)
        if name in built or written.get("pull_policy") in ("always", "never"):
            continue
        if (local.image(name) or {}).get("RepoDigests"):
            services.append(service)
    return services


def _fetch(local: Engine, config: Document, service: str, platform: str, suffix: str) -> str:
    """Pull the image of a service if need be, and return a reference to it."""
    written = config["services"][service]
    name = str(written.get("image", ""))
    policy = written.get("pull_policy")
    platform = written.get("platform", platform)
    if not name:
        raise Refused(f"{service} has neither `image` nor `build`: put it into a profile that is not released")
    needs_pull = local.image(name) is None or policy == "always"
    if needs_pull and (policy == "never" or not _pull(local, name, platform)):
        raise Refused(f"{local.title} has no image {name}, and cannot pull it: build it, or run `docker login`")
    if is_for(local.inspect_image(name), platform):
        return name
    tag = build_tag(config, service, suffix)
    _copy_for(local, name, platform, tag)
    return tag


def _pull(local: Engine, name: str, platform: str) -> bool:
    """Pull an image with its progress shown, and return whether that has worked."""
    command = ["docker", "pull", f"--platform={platform}", "--", name]
    return run_process(command, os.environ | local.build_variables, stdout=sys.stderr).returncode == 0


def _copy_for(local: Engine, name: str, platform: str, tag: str) -> None:
    """Pull an image for `platform` under the name `tag`, while the user's copy for another processor keeps its name."""
    if _has_buildx():
        build = ["docker", "build", f"--platform={platform}", f"--tag={tag}", "-"]
        dockerfile = f"FROM {name}\n".encode()
        environ = os.environ | BUILD_VARIABLES | local.build_variables | {"DOCKER_BUILDKIT": "1"}
        has_copy = run_process(build, environ, input=dockerfile, stdout=sys.stderr).returncode == 0
    elif "@" in name:  # a digest cannot be given back
        has_copy = False
    else:
        with borrowed(local, name, tag):
            has_copy = _pull(local, name, platform)
            local.tag(name, tag)
    if not has_copy or not is_for(local.inspect_image(tag), platform):
        raise Refused(
            f"{local.title} has {name} for another processor, and cannot get it for {platform} too: run "
            f"`docker image rm {name}`, so that it is pulled anew, or build it with "
            f"`--platform {platform}`{_advice_on_buildx()}"
        )


# --- describing --------------------------------------------------------------------------------------------------


def _describe(name: str, inspected: Document, upstreams: frozenset[str], *, is_built: bool) -> Image:
    volumes = (inspected["Config"] or {}).get("Volumes") or ()
    return Image(
        name=name,
        fingerprint=fingerprint_of(inspected),
        ports=exposed_ports(inspected),
        volumes=tuple(sorted(map(posixpath.normpath, volumes))),
        labels=labels_of(inspected),
        is_built=is_built,
        upstreams=upstreams,
        date=date_of(inspected),
    )


def _read_upstreams(local: Engine, inspected: Document, service: Document) -> frozenset[str]:
    """Read the configuration that is built into the image of a service, if that service runs nginx."""
    if not _runs_nginx(inspected, service):
        return frozenset()
    with opened(local, inspected["Id"]) as container:
        archive = local.archive(container, "/etc/nginx")
    return frozenset(parse_upstreams(files_in(archive).values()) if archive else ())


def _runs_nginx(inspected: Document, service: Document) -> bool:
    """Return whether the service's command mentions nginx, or without one, the image's command or variables."""
    words = [*(service.get("entrypoint") or ()), *(service.get("command") or ())]
    if not words:
        config = inspected["Config"] or {}
        for key in ("Entrypoint", "Cmd", "Env"):
            words += config.get(key) or ()
    return any("nginx" in word.lower() for word in words)
