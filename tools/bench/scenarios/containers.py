"""containers: the quick start on a Docker host, beside Traefik's Docker provider.

The containers change under 100 requests a second, a quarter of them POST, and those that fail are counted. Traefik has
no deploy command and no registrar, so only rosterd has those figures.
"""

import time
from functools import partial
from typing import TYPE_CHECKING

from testbed.containers.lasting import lasting_connections, start_lasting_app
from testbed.containers.quick_start import Response, failed
from tools.bench.docker_host import APP_IMAGE, CAREFUL_TRAEFIK, FIRST_APP, ROSTERD, DockerHost, Setup, docker_host
from tools.bench.figures import Figures, rounded
from tools.bench.scenarios.scenario import Bench, Results, Scenario

if TYPE_CHECKING:
    from collections.abc import Callable

RATE = 100
_BEFORE_S = 0.5
_AFTER_S = 1.5


def _under_traffic(bench: Bench, place: DockerHost, name: str, change: Callable[[], list[Response] | None]) -> Figures:
    """Make a change, which returns when it is complete, and count the requests around it and its own."""
    with place.traffic(bench.of(RATE, 20)) as responses:
        time.sleep(_BEFORE_S)
        begin = time.monotonic()
        own = change()
        took_s = time.monotonic() - begin
        time.sleep(_AFTER_S)
    responses += own or []
    lost = failed(responses)
    bench.log(f"{name}: {len(lost)} of {len(responses)} failed" + (f", first {lost[0]}" if lost else ""))
    posts = sum(one.method == "POST" for one in lost)
    return {
        f"{name}_requests": len(responses),
        f"{name}_failed": len(lost),
        f"{name}_failed_gets": len(lost) - posts,
        f"{name}_failed_posts": posts,
        f"{name}_longest_s": rounded(max(one.took_s for one in responses)),
        f"{name}_took_s": rounded(took_s),
    }


def _up(place: DockerHost, replicas: int, version: str) -> None:
    place.version = version
    place.run(f"$COMPOSE up -d --scale {FIRST_APP}={replicas}")
    place.until_served(replicas, version)


def _end_one(place: DockerHost, verb: str) -> None:
    place.run(f"docker {verb} $($COMPOSE ps -q {FIRST_APP} | tail -n 1)")
    place.until_served(1, place.version)


def _restart(place: DockerHost, container: str) -> None:
    place.run(f"docker restart {container}")
    place.until_served(2, place.version)


def _deploy(place: DockerHost, version: str, exit_code: int) -> None:
    """Deploy a version. Version 1 serves afterwards, because it is the new one, or because the new one has failed."""
    place.version = version
    place.define([FIRST_APP], replicas=2)
    done = place.host.attempt("rosterctl deploy --yes", place.environ)
    if done.returncode != exit_code:
        raise RuntimeError(f"the deploy of version {version} ended with {done.returncode}: {done.stderr}")
    place.version = "1"
    place.until_served(2, place.version)


def _prepare_upgrade(place: DockerHost) -> None:
    start_lasting_app(place.host, f"{APP_IMAGE}:1")
    for image in place.setup.images:
        place.run(f"echo 'FROM {image}\nLABEL newer=yes' | docker build --quiet --tag {image} -")


def _upgrade(place: DockerHost) -> list[Response]:
    """Replace all of rosterd's containers, beside a slow response, a WebSocket and a kept connection."""
    with lasting_connections(place.client, place.host.address) as outcomes:
        place.run("./rosterd-host up")
    return outcomes


def _run(setup: Setup, bench: Bench) -> Results:
    with docker_host(setup, bench.log) as place:
        place.run(setup.start)
        place.until_served(1, "1")
        measure = partial(_under_traffic, bench, place)
        figures = measure("scale_up", partial(_up, place, 5, "1"))
        figures |= measure("scale_down", partial(_up, place, 2, "1"))
        for verb in ("stop", "kill"):
            figures |= measure(verb, partial(_end_one, place, verb))
            _up(place, 2, "1")
        figures |= measure("new_tag", partial(_up, place, 2, "2"))
        if setup is ROSTERD:
            figures |= measure("registrar_restart", partial(_restart, place, "rosterd-registrar"))
            figures |= measure("deploy", partial(_deploy, place, "1", 0))
            figures |= measure("broken", partial(_deploy, place, "broken", 1))
            _prepare_upgrade(place)
            figures |= measure("upgrade", partial(_upgrade, place))
        figures |= measure("balancer_restart", partial(_restart, place, setup.balancer))
    return {"containers": figures}


SCENARIO = Scenario(
    words=("containers",),
    results=("containers",),
    runs={"rosterd": partial(_run, ROSTERD), "traefik": partial(_run, CAREFUL_TRAEFIK)},
    limit_s=420,
)
