"""deploy: a tiny changed build is released over ssh, by `rosterctl deploy` and by `docker compose up -d --build`.

rosterctl's time ends with the new version's first response, and Compose's when it returns. The watch comes after that
response, so it is cut short. `large_` is the same on an image of 500 MB, and `many_files_` on one of 50,000 files.
The host has these already. With `on_host_`, rosterctl builds on the host, as Compose always does here. `unchanged_` is
a deploy with nothing to do. The other figures are the times of commands. Compose's `ps` also stands for `status`.

An earlier release has a laptop and a host of its own, with its own images, and takes turns with the tree in each trial.
"""

import json
import shlex
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from testbed.containers.lab import open_lab
from testbed.containers.quick_start import build
from testbed.containers.released import images_of
from testbed.containers.workstation import ROSTERCTL, Workstation
from testbed.releases import PRESENT, Release
from tools.bench.contenders.contender import found
from tools.bench.docker_host import APP_IMAGE, ROSTERD_IMAGES, engine_with_images
from tools.bench.figures import spread
from tools.bench.programs import Missing
from tools.bench.scenarios.scenario import Bench, Results, Scenario
from tools.bench.time_limit import not_counted
from tools.bench.versions import in_turn, versions_for
from tools.bench.waiting import until

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from testbed.containers.hosts import Host
    from testbed.containers.lab import Lab, Stranger
    from tools.bench.figures import Figures

_BASE = f"{APP_IMAGE}:1"
_LARGE_BASE = f"{APP_IMAGE}:large"
_MANY_FILES_BASE = f"{APP_IMAGE}:many-files"
_BASES = (("", _BASE, 7), ("large_", _LARGE_BASE, 2), ("many_files_", _MANY_FILES_BASE, 2))
"""Each image, between the prefix of its figures and the number of its builds on the laptop."""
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


@dataclass(slots=True)
class _Team:
    """A laptop with the project, its host, and a visitor. `name` is the contender, and `version` that of the app."""

    name: str
    laptop: Host
    server: Host
    visitor: Stranger
    version: int = 0
    figures: Figures = field(default_factory=dict)

    def edit(self, base: str) -> None:
        """Change a file of the build, and the version that the responses name."""
        self.version += 1
        dockerfile = f"FROM {base}\nCOPY page /app/\nENV VERSION={self.version}\n"
        (self.laptop.home / "Dockerfile").write_text(dockerfile, encoding="utf-8")
        (self.laptop.home / "page").write_text(str(self.version), encoding="utf-8")

    def duration_of(self, command: str) -> float:
        begin = time.monotonic()
        self.laptop.run(command)
        return time.monotonic() - begin

    def is_served(self) -> bool:
        return self.visitor.get(self.server.address, "shop/").body.startswith(f"{self.version} ")


def _build_base(tag: str, files: int, file_bytes: int) -> None:
    """Build the application's image with a further layer of files, ten in each folder."""
    program = (
        f"import os\nfor number in range({files}):\n"
        "    folder = f'/filler/{number // 10}'\n"
        "    os.makedirs(folder, exist_ok=True)\n"
        f"    open(f'{{folder}}/{{number}}', 'wb').write(os.urandom({file_bytes}))"
    )
    command = json.dumps([_PYTHON, "-c", program])
    build(tag, "-", dockerfile=f"FROM {_BASE}\nRUN {command}\n")


@contextmanager
def _teams(bench: Bench, versions: Mapping[str, Release]) -> Iterator[list[_Team]]:
    if not found("sshd"):
        raise Missing("needs sshd (compose/setup e2e installs it)")
    with not_counted():
        engine_with_images(bench.log)
        _build_base(_LARGE_BASE, files=10 * (bench.of(500, 70) - _BASE_MB), file_bytes=100_000)
        _build_base(_MANY_FILES_BASE, files=bench.of(50_000, 100), file_bytes=100)
    with open_lab() as lab:
        yield [_add_team(lab, number, name, versions[name]) for number, name in enumerate(versions, 1)]


def _add_team(lab: Lab, number: int, name: str, release: Release) -> _Team:
    images = {image: image for image in (*ROSTERD_IMAGES, _BASE, _LARGE_BASE, _MANY_FILES_BASE)}
    if release is not PRESENT:
        with not_counted():
            images |= {image.replace("released-", "rosterd-"): image for image in images_of(release)}
    laptop, server = Workstation(lab, images, f"laptop{number}"), lab.add(f"web{number}", images)
    laptop.start_sshd(server, alias="web1", port=22, options="")
    with_packages = shlex.join(["env", f"PYTHONPATH={release.environ['PYTHONPATH']}"])
    laptop.host.install("rosterctl", f"{with_packages} {ROSTERCTL}")
    laptop.host.install("rosterd", f"{with_packages} {sys.executable} -m rosterd")
    (laptop.home / "compose.yaml").write_text(json.dumps(_PROJECT), encoding="utf-8")
    team = _Team(name, laptop.host, server, lab.stranger)
    team.edit(_BASE)
    return team


def _measure(teams: Sequence[_Team], trials: int, steps: Mapping[str, Callable[[_Team], float]]) -> None:
    """Let the steps and the teams take turns. Each team gets a step's median time, under the step's prefix."""
    took: dict[tuple[str, str], list[float]] = {}
    for trial in range(trials):
        for prefix, step in steps.items():
            for team in in_turn(teams, trial):
                took.setdefault((team.name, prefix), []).append(step(team))
    for team in teams:
        for prefix in steps:
            team.figures |= spread(took[team.name, prefix], 0.5, prefix=prefix)


def _measure_commands(teams: Sequence[_Team], trials: int, commands: Mapping[str, str]) -> None:
    _measure(teams, trials, {prefix: partial(_Team.duration_of, command=line) for prefix, line in commands.items()})


def _until_served(base: str, command: str, team: _Team) -> float:
    team.edit(base)
    with ThreadPoolExecutor(1) as thread:
        begin = time.monotonic()
        deploy = thread.submit(team.laptop.run, command)
        until(lambda: team.is_served() or deploy.done(), f"version {team.version}", _WITHIN_S, _POLL_S)
        took_s = time.monotonic() - begin
        output = deploy.result()
    if not team.is_served():
        raise RuntimeError(f"version {team.version} does not serve after its deploy by {team.name}: {output}")
    return took_s


def _of_rosterctl(bench: Bench) -> Results:
    daily = {prefix: f"rosterctl {words}" for prefix, words in {"status_": "status", **_DAILY}.items()}
    with _teams(bench, versions_for(bench, "deploy")) as teams:
        for team in teams:
            team.laptop.run(f"rosterctl setup --yes; {_DEPLOY}")
        _measure_commands(teams, bench.of(3, 1), {"unchanged_": _DEPLOY})
        _measure_commands(teams, bench.of(5, 1), daily)
        _measure_commands(teams, bench.of(9, 1), {"version_": "rosterctl --version", "rosterd_help_": "rosterd --help"})
        for prefix, base, trials in _BASES:
            bench.log(f"releases on {base}")
            on_host = partial(_until_served, base, _DEPLOY_ON_HOST)
            for team in teams:  # a deploy reads the old container too, so that needs the same base
                on_host(team)
            _measure(teams, bench.of(3, 1), {f"on_host_{prefix}": on_host})
            _measure(teams, bench.of(trials, 1), {prefix: partial(_until_served, base, _DEPLOY)})
    return {f"deploy/{team.name}": team.figures for team in teams}


def _of_compose(bench: Bench) -> Results:
    up = f"{_COMPOSE} up -d --build"

    def release(base: str, team: _Team) -> float:
        time.sleep(2)  # an app that is still starting ignores the signal to stop
        team.edit(base)
        return team.duration_of(up)

    with _teams(bench, {"compose": PRESENT}) as (team,):
        team.laptop.run(up)
        for prefix, base, trials in _BASES:
            _measure([team], bench.of(trials, 1), {prefix: partial(release, base)})
        time.sleep(2)  # nor may its start slow the commands down
        _measure_commands([team], bench.of(5, 1), {prefix: f"{_COMPOSE} {words}" for prefix, words in _DAILY.items()})
    return {"deploy": team.figures | {"status_p50_s": team.figures["ps_p50_s"]}}


SCENARIO = Scenario(
    words=("deploy",),
    results=("deploy",),
    runs={"rosterd": _of_rosterctl, "compose": _of_compose},
    limit_s=900,
    takes_releases=True,
)
