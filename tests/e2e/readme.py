"""The README's set-up on the hosts of a lab. The fixtures `lab` and `web` are the usual way to it.

def test_app_is_served(lab, web):
    write_project(web, "blog", {"app": {"image": "my-app", "labels": ["rosterd.hosts=blog"]}})
    web.run("cd blog; rosterctl deploy")
    until_served(lab, web, 1, "blog")
"""

import json
import shutil
from collections.abc import Mapping

from compose import HOME
from testbed.containers.hosts import Host
from testbed.containers.lab import Lab
from testbed.containers.quick_start import build_app, failed
from testbed.containers.workstation import ROSTERCTL
from testbed.markdown import Page
from testbed.polling import until

SHOP = {"image": "my-app", "labels": ["rosterd.hosts=shop"], "restart": "unless-stopped"}
PYTHON = ("/usr/bin/python3.13", "-S", "-c")
"""Runs code in a container of the application, which has no shell."""


def usual_images() -> dict[str, str]:
    """Return rosterd's images and three versions of an application, for `Lab.add`."""
    app = build_app("no-shell")
    return {
        "rosterd-balancer": "rosterd-balancer",
        "rosterd-registrar": "rosterd-registrar",
        "my-app": f"{app}:1",
        "other-app": f"{app}:2",
        "broken-app": f"{app}:broken",
    }


def add_host(lab: Lab, name: str, **options: bool) -> Host:
    """Add a host with the usual images, rosterctl, the two scripts, and the project `shop`. Nothing runs yet."""
    host = lab.add(name, usual_images(), **options)
    host.install("rosterctl", ROSTERCTL)
    for script in ("rosterd-host", "rosterd-deploy"):
        shutil.copy(HOME / "compose" / script, host.home)
    write_project(host, "shop", {"app": SHOP})
    return host


def write_project(host: Host, name: str, services: Mapping[str, object], /, **sections: object) -> None:
    """Write a Compose file into the folder `name`."""
    (host.home / name).mkdir(exist_ok=True)
    (host.home / name / "compose.yaml").write_text(json.dumps({"services": services, **sections}))


def printed(section: str, language: str) -> list[str]:
    """Return the code blocks of a section of the guide, which is given like `backup.md#load-a-dump`."""
    page, _, anchor = section.partition("#")
    blocks = Page(HOME / "docs" / "guide" / page).blocks
    return [block.text for block in blocks if (block.anchor, block.language) == (anchor, language)]


def containers(host: Host, project: str, service: str = "app") -> list[str]:
    """Return the names of a service's running containers."""
    filters = [f"--filter=label=com.docker.compose.{label}" for label in (f"project={project}", f"service={service}")]
    return sorted(host.docker("ps", "--format={{.Names}}", *filters).split())


def remove_apps(host: Host) -> None:
    """Remove all containers but rosterd's own, and the projects' histories and data."""
    names = set(host.docker("ps", "--all", "--format={{.Names}}").split())
    if apps := names - {"rosterd-agent", "rosterd-balancer", "rosterd-registrar"}:
        host.docker("rm", "--force", "--volumes", *apps)
    shutil.rmtree(host.folder / "rosterctl" / "projects", ignore_errors=True)


def running_balancers(host: Host) -> list[str]:
    """Return the name and the image of each."""
    return host.docker("ps", "--filter=name=rosterd-balancer", "--format={{.Names}} {{.Image}}").splitlines()


def rosterd(host: Host, arguments: str) -> str:
    """Run a command of the host's balancer that must succeed, and return its output."""
    return host.run(f"docker exec rosterd-balancer rosterd {arguments}")


def until_served(lab: Lab, balancer: Host, replicas: int, site: str = "shop", version: str | None = None) -> set[str]:
    """Wait until exactly so many containers answer, all with `version` if that is given, and return their answers.

    `site` may have a path. One round of requests can miss a container, since other traffic takes turns with it.
    """

    def answers() -> set[str]:
        responses = [lab.stranger.get(balancer.address, site) for _ in range(2 * replicas + 1)]
        bodies = {response.body for response in responses}
        if failed(responses) or len(bodies) != replicas:
            return set()
        has_version = version is None or all(body.startswith(f"{version} ") for body in bodies)
        return bodies if has_version else set()

    def logs() -> str:
        return balancer.attempt("for each in $(docker ps -aq); do docker logs --tail 12 $each 2>&1; done").stdout

    return until(answers, f"{replicas} replicas of {site} behind {balancer.name}", every_s=0.3, details=logs)
