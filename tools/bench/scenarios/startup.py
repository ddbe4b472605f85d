"""startup: the time from the first command to the first response on a Docker host, and the balancer's memory.

`cold_` starts with the images, but no container and no volume: `rosterd-host init` and `docker compose up -d`, where
Traefik needs only the latter. `quick_start_` is the same by the README's `rosterctl setup` and `rosterctl deploy`, run
on the host itself as Traefik's command is. `app_` is one more site beside a running balancer. All include the start of
the application itself, and none a build.

The memory is that of all containers except the applications, with five applications (`few_`) and with fifty (`many_`).
`pss` is the proportional set size of their processes. `anon` is its part without mapped files, which the kernel cannot
drop and read again.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path

import psutil

from tools.bench.docker_host import APP_IMAGE, FIRST_APP, ROSTERD, SIDECARS, TRAEFIK, DockerHost, Setup, docker_host
from tools.bench.figures import Figures, median, spread
from tools.bench.place import timed
from tools.bench.scenarios.scenario import Bench, Results, Scenario

FEW, MANY = 5, 50
_AT_ONCE = 5
_PAUSE_S = 1.0
_SAMPLES = 5
_QUICK_START = "rosterctl setup --yes; rosterctl deploy --watch 1"
"""The watch comes after the first response, so it is cut short."""


def _cold_starts(bench: Bench, place: DockerHost) -> list[float]:
    """Start the balancer and the first application several times. They keep running after the last time."""
    took: list[float] = []
    for _ in range(bench.of(3, 1)):
        if took:
            place.run(place.setup.stop)
        took.append(timed(partial(place.run, place.setup.start), partial(place.until_first_response, FIRST_APP)))
    return took


def _quick_start(bench: Bench) -> float:
    """Return the time from `rosterctl setup` on a new host to the first response, which comes during the deploy."""
    with docker_host(ROSTERD, bench.log) as place, ThreadPoolExecutor(1) as thread:
        begin = time.monotonic()
        commands = thread.submit(place.run, _QUICK_START)
        try:
            place.until_first_response(FIRST_APP)
            return time.monotonic() - begin
        finally:
            commands.result()  # its error says why no response came


def _start_apps(place: DockerHost, apps: list[str]) -> float:
    """Start applications, and return the time until all of them have answered."""
    begin = time.monotonic()
    place.run(f"$COMPOSE up -d {' '.join(apps)}")
    for app in apps:
        place.until_first_response(app)
    return time.monotonic() - begin


def _memory(bench: Bench, place: DockerHost, prefix: str) -> Figures:
    """Return the median of several samples, since a container's health check is a process too."""
    time.sleep(bench.of(3, 0))
    rows = (line.split() for line in place.host.docker("ps", "--no-trunc", "--format={{.ID}} {{.Image}}").splitlines())
    containers = [container for container, image in rows if not image.startswith(APP_IMAGE)]
    samples = []
    for _ in range(bench.of(_SAMPLES, 1)):
        time.sleep(_PAUSE_S)
        samples.append(_rollups(place, containers))
    return {
        f"{prefix}_{name}_mib": round(median([total_mib(sample, field) for sample in samples]))
        for name, field in (("pss", "Pss"), ("anon", "Pss_Anon"))
    }


def _memory_without_balancer(bench: Bench, place: DockerHost) -> Figures:
    """The balancer is stopped, and not merely left out, since it would bear a part of the shared pages."""
    place.host.docker("stop", place.setup.balancer)
    figures = _memory(bench, place, "no_balancer")
    place.host.docker("start", place.setup.balancer)
    place.until_first_response(FIRST_APP)
    return figures


def _rollups(place: DockerHost, containers: list[str]) -> str:
    """Return the kernel's summary of the memory of each process in these containers."""
    texts = []
    for process in psutil.Process(place.host.pid).children(recursive=True):
        with suppress(FileNotFoundError, ProcessLookupError):  # it has ended meanwhile
            groups = Path(f"/proc/{process.pid}/cgroup").read_text(encoding="utf-8")
            if any(container in groups for container in containers):
                texts.append(Path(f"/proc/{process.pid}/smaps_rollup").read_text(encoding="utf-8"))
    if not texts:
        raise RuntimeError(f"no process has a control group of the containers {containers}")
    return "".join(texts)


def total_mib(rollups: str, field: str) -> float:
    """Return the sum of a field in lines such as `Pss:  1024 kB`."""
    return sum(int(line.split()[1]) for line in rollups.splitlines() if line.startswith(f"{field}:")) / 1024


def _run(setup: Setup, bench: Bench, *, with_many: bool = True) -> Results:
    few, many = bench.of(FEW, 2), bench.of(MANY, 3)
    apps = [FIRST_APP, *(f"app{number}" for number in range(2, many + 1))]
    with docker_host(setup, bench.log) as place:
        figures = spread(_cold_starts(bench, place), 0.5, prefix="cold_")
        place.define(apps)
        took = []
        for app in apps[1:few]:
            time.sleep(_PAUSE_S)
            took.append(_start_apps(place, [app]))
        figures |= spread(took, 0.5, prefix="app_") | _memory(bench, place, "few")
        if setup is ROSTERD:
            figures |= _memory_without_balancer(bench, place)
        if with_many:
            for first in range(few, many, _AT_ONCE):
                _start_apps(place, apps[first : first + _AT_ONCE])
            figures |= _memory(bench, place, "many")
    if setup is ROSTERD:
        figures |= spread([_quick_start(bench) for _ in range(bench.of(3, 1))], 0.5, prefix="quick_start_")
    elif setup is TRAEFIK:
        figures["quick_start_p50_s"] = figures["cold_p50_s"]  # it has only that one way
    return {"startup": figures}


SCENARIO = Scenario(
    words=("startup",),
    results=("startup",),
    runs={
        "rosterd": partial(_run, ROSTERD),
        "rosterd_sidecars": partial(_run, SIDECARS, with_many=False),
        "traefik": partial(_run, TRAEFIK),
    },
    limit_s=360,
)
