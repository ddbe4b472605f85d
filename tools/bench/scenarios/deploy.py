"""deploy: a tiny changed build is released over ssh, by `rosterctl deploy` and by `docker compose up -d --build`.

rosterctl's time ends with the new version's first response, and Compose's when it returns. The watch comes after that
response, so it is cut short. `large_` is the same on an image of 500 MB, which the host has already. With `on_host_`,
rosterctl builds on the host, as Compose always does here. `unchanged_` is a deploy with nothing to do. The other
figures are the times of commands. Compose's `ps` also stands for `status`.
"""

from __future__ import annotations

import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

from testbed.containers.lab import open_lab
from testbed.containers.quick_start import build
from testbed.containers.workstation import Workstation
from tools.bench.contenders.contender import found
from tools.bench.docker_host import APP_IMAGE, ROSTERD_IMAGES, engine_with_images
from tools.bench.figures import spread
from tools.bench.programs import Missing
from tools.bench.scenarios.scenario import Bench, Results, Scenario
from tools.bench.time_limit import not_counted
from tools.bench.waiting import until

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from testbed.containers.hosts import Host
    from testbed.containers.lab import Stranger
    from tools.bench.figures import Figures

_BASE = f"{APP_IMAGE}:1"
_LARGE_BASE = f"{APP_IMAGE}:large"
_BASE_MB = 60
_PYTHON = "/usr/bin/python3.13"
"""The only program of these images."""
_PROJECT = {
    "name": "shop",
    "x-rosterd": {"hosts": ["ssh://web1"]},
    "services": {"app": {"build": ".", "labels": ["rosterd.hosts=shop"], "restart": "unless-stopped"}},
}
_DEPLOY = "rosterctl deploy --watch 1"
_DEPLOY_ON_HOST = f"DOCKER_HOST=ssh://web1 {_DEPLOY}"
_COMPOSE = "docker -H ssh://web1 compose"
_DAILY = {"ps_": "ps", "logs_": "logs", "exec_": f"exec app {_PYTHON} -V"}
"""The commands that both have, by the prefix of their figures."""
_WITHIN_S = 90.0
_POLL_S = 0.05


@dataclass(frozen=True, slots=True)
class _Team:
    """A laptop with the project, its host, and a visitor."""

    laptop: Host
    server: Host
    visitor: Stranger

    def edit(self, version: int, base: str = _BASE) -> None:
        """Change a file of the build, and the version that the responses name."""
        dockerfile = f"FROM {base}\nCOPY page /app/\nENV VERSION={version}\n"
        (self.laptop.home / "Dockerfile").write_text(dockerfile, encoding="utf-8")
        (self.laptop.home / "page").write_text(str(version), encoding="utf-8")

    def duration_of(self, command: str) -> float:
        begin = time.monotonic()
        self.laptop.run(command)
        return time.monotonic() - begin

    def medians_of(self, commands: Mapping[str, str], trials: int) -> Figures:
        """Run the commands in turns, and return the median time of each, under its prefix."""
        took: dict[str, list[float]] = {prefix: [] for prefix in commands}
        for _ in range(trials):
            for prefix, command in commands.items():
                took[prefix].append(self.duration_of(command))
        figures: Figures = {}
        for prefix, durations in took.items():
            figures |= spread(durations, 0.5, prefix=prefix)
        return figures

    def is_served(self, version: int) -> bool:
        return self.visitor.get(self.server.address, "shop/").body.startswith(f"{version} ")


def _build_large_base(size_mb: int) -> None:
    """Build the application's image with a further layer of files of 100 kB, which brings it to this size."""
    count = 10 * (size_mb - _BASE_MB)
    program = f"import os\nfor number in range({count}): open(f'/filler-{{number}}', 'wb').write(os.urandom(100_000))"
    command = json.dumps([_PYTHON, "-c", program])
    build(_LARGE_BASE, "-", dockerfile=f"FROM {_BASE}\nRUN {command}\n")


@contextmanager
def _team(bench: Bench) -> Iterator[_Team]:
    if not found("sshd"):
        raise Missing("needs sshd (compose/setup e2e installs it)")
    with not_counted():
        engine_with_images(bench.log)
        _build_large_base(bench.of(500, 70))
    images = {image: image for image in (*ROSTERD_IMAGES, _BASE, _LARGE_BASE)}
    with open_lab() as lab:
        laptop, server = Workstation(lab, images), lab.add("web1", images)
        laptop.open_ssh(server)
        laptop.host.install("rosterd", f"{sys.executable} -m rosterd")
        (laptop.home / "compose.yaml").write_text(json.dumps(_PROJECT), encoding="utf-8")
        team = _Team(laptop.host, server, lab.stranger)
        team.edit(0)
        yield team


def _until_served(team: _Team, version: int, base: str = _BASE, command: str = _DEPLOY) -> float:
    team.edit(version, base)
    with ThreadPoolExecutor(1) as thread:
        begin = time.monotonic()
        deploy = thread.submit(team.laptop.run, command)
        until(lambda: team.is_served(version) or deploy.done(), f"version {version}", _WITHIN_S, _POLL_S)
        took_s = time.monotonic() - begin
        output = deploy.result()
    if not team.is_served(version):
        raise RuntimeError(f"version {version} does not serve after its deploy: {output}")
    return took_s


def _versions(bench: Bench) -> range:
    return range(1, 1 + bench.of(3, 1))


def _large_versions(bench: Bench) -> range:
    return range(100, 100 + bench.of(2, 1))


def _built_on_host(team: _Team, base: str, first_version: int, trials: int) -> list[float]:
    """Return the times of releases that replace a container of the same base, since a deploy reads the old one too."""
    _until_served(team, first_version, base, _DEPLOY_ON_HOST)
    return [_until_served(team, first_version + 1 + trial, base, _DEPLOY_ON_HOST) for trial in range(trials)]


def _of_rosterctl(bench: Bench) -> Results:
    daily = {prefix: f"rosterctl {words}" for prefix, words in {"status_": "status", **_DAILY}.items()}
    with _team(bench) as team:
        team.laptop.run(f"rosterctl setup --yes; {_DEPLOY}")
        figures = spread([_until_served(team, version) for version in _versions(bench)], 0.5)
        figures |= team.medians_of({"unchanged_": _DEPLOY}, bench.of(3, 1))
        figures |= team.medians_of(daily, bench.of(5, 1))
        figures |= team.medians_of({"version_": "rosterctl --version", "rosterd_help_": "rosterd --help"}, 9)
        took = [_until_served(team, version, _LARGE_BASE) for version in _large_versions(bench)]
        figures |= spread(took, 0.5, prefix="large_")
        figures |= spread(_built_on_host(team, _BASE, 200, bench.of(3, 1)), 0.5, prefix="on_host_")
        figures |= spread(_built_on_host(team, _LARGE_BASE, 300, bench.of(3, 1)), 0.5, prefix="on_host_large_")
    return {"deploy": figures}


def _of_compose(bench: Bench) -> Results:
    up = f"{_COMPOSE} up -d --build"

    def release(version: int, base: str = _BASE) -> float:
        time.sleep(2)  # an app that is still starting ignores the signal to stop
        team.edit(version, base)
        return team.duration_of(up)

    with _team(bench) as team:
        team.laptop.run(up)
        figures = spread([release(version) for version in _versions(bench)], 0.5)
        figures |= spread([release(version, _LARGE_BASE) for version in _large_versions(bench)], 0.5, prefix="large_")
        time.sleep(2)  # nor may its start slow the commands down
        figures |= team.medians_of({prefix: f"{_COMPOSE} {words}" for prefix, words in _DAILY.items()}, bench.of(5, 1))
    return {"deploy": figures | {"status_p50_s": figures["ps_p50_s"]}}


SCENARIO = Scenario(
    words=("deploy",), results=("deploy",), runs={"rosterd": _of_rosterctl, "compose": _of_compose}, limit_s=480
)
