"""deploy: a tiny changed build is released over ssh, by `rosterctl deploy` and by `docker compose up -d --build`.

rosterctl's time ends with the new version's first response, and Compose's when it returns. The watch comes after that
response, so it is cut short. `status_` and `unchanged_` are the times of `status`, and of a deploy with nothing to do.
"""

from __future__ import annotations

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

from testbed.containers.lab import open_lab
from testbed.containers.workstation import Workstation
from tools.bench.contenders.contender import found
from tools.bench.docker_host import APP_IMAGE, ROSTERD_IMAGES, engine_with_images
from tools.bench.figures import spread
from tools.bench.programs import Missing
from tools.bench.scenarios.scenario import Bench, Results, Scenario
from tools.bench.time_limit import not_counted
from tools.bench.waiting import until

if TYPE_CHECKING:
    from collections.abc import Iterator

    from testbed.containers.hosts import Host
    from testbed.containers.lab import Stranger

_BASE = f"{APP_IMAGE}:1"
_PROJECT = {
    "name": "shop",
    "x-rosterd": {"hosts": ["ssh://web1"]},
    "services": {"app": {"build": ".", "labels": ["rosterd.hosts=shop"], "restart": "unless-stopped"}},
}
_DEPLOY = "rosterctl deploy --watch 1"
_WITHIN_S = 90.0
_POLL_S = 0.05


@dataclass(frozen=True, slots=True)
class _Team:
    """A laptop with the project, its host, and a visitor."""

    laptop: Host
    server: Host
    visitor: Stranger

    def edit(self, version: int) -> None:
        """Change a file of the build, and the version that the responses name."""
        dockerfile = f"FROM {_BASE}\nCOPY page /app/\nENV VERSION={version}\n"
        (self.laptop.home / "Dockerfile").write_text(dockerfile, encoding="utf-8")
        (self.laptop.home / "page").write_text(str(version), encoding="utf-8")

    def duration_of(self, command: str) -> float:
        begin = time.monotonic()
        self.laptop.run(command)
        return time.monotonic() - begin

    def is_served(self, version: int) -> bool:
        return self.visitor.get(self.server.address, "shop/").body.startswith(f"{version} ")


@contextmanager
def _team(bench: Bench) -> Iterator[_Team]:
    if not found("sshd"):
        raise Missing("needs sshd (compose/setup e2e installs it)")
    with not_counted():
        engine_with_images(bench.log)
    images = {image: image for image in (*ROSTERD_IMAGES, _BASE)}
    with open_lab() as lab:
        laptop, server = Workstation(lab, images), lab.add("web1", images)
        laptop.open_ssh(server)
        (laptop.home / "compose.yaml").write_text(json.dumps(_PROJECT), encoding="utf-8")
        team = _Team(laptop.host, server, lab.stranger)
        team.edit(0)
        yield team


def _until_served(team: _Team, version: int) -> float:
    team.edit(version)
    with ThreadPoolExecutor(1) as thread:
        begin = time.monotonic()
        deploy = thread.submit(team.laptop.run, _DEPLOY)
        until(lambda: team.is_served(version) or deploy.done(), f"version {version}", _WITHIN_S, _POLL_S)
        took_s = time.monotonic() - begin
        output = deploy.result()
    if not team.is_served(version):
        raise RuntimeError(f"version {version} does not serve after its deploy: {output}")
    return took_s


def _versions(bench: Bench) -> range:
    return range(1, 1 + bench.of(3, 1))


def _of_rosterctl(bench: Bench) -> Results:
    with _team(bench) as team:
        team.laptop.run(f"rosterctl setup --yes; {_DEPLOY}")
        figures = spread([_until_served(team, version) for version in _versions(bench)], 0.5)
        for prefix, command in (("status_", "rosterctl status"), ("unchanged_", _DEPLOY)):
            figures |= spread([team.duration_of(command) for _ in range(bench.of(3, 1))], 0.5, prefix=prefix)
    return {"deploy": figures}


def _of_compose(bench: Bench) -> Results:
    command = "docker -H ssh://web1 compose up -d --build"
    took = []
    with _team(bench) as team:
        team.laptop.run(command)
        for version in _versions(bench):
            time.sleep(2)  # an app that is still starting ignores the signal to stop
            team.edit(version)
            took.append(team.duration_of(command))
    return {"deploy": spread(took, 0.5)}


SCENARIO = Scenario(
    words=("deploy",), results=("deploy",), runs={"rosterd": _of_rosterctl, "compose": _of_compose}, limit_s=360
)
