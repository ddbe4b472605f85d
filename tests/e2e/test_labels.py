"""The registrar on a real engine: defaults of labels, what it ignores and reports, and Docker's HEALTHCHECK."""

from __future__ import annotations

import json

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.quick_start import failed
from testbed.polling import until
from tests.e2e.readme import PYTHON, add_host, containers, write_project

pytestmark = needs_lab

APPS = {
    "app": {
        "image": "my-app",
        "expose": ["53/udp"],
        "labels": ["rosterd.hosts=shop", "rosterd.prot=1"],
        "healthcheck": {"test": ["CMD", *PYTHON, "open('/well')"], "interval": "1s", "retries": 1},
    },
    "hidden": {"image": "my-app", "labels": ["rosterd.hosts=shop", "rosterd.enable=false"]},
}
DECLARED = [{"hosts": ["shop"], "wait_for_server_s": 30}]
CLUSTER = {"default": {"aliases": ["cluster"]}}
SIDECARS = {
    "refused": {"image": "my-app", "labels": ["rosterd.hosts=bank"]},
    "elsewhere": {"image": "my-app", "labels": ["rosterd.hosts=shop"], "networks": ["another"]},
    "balancer": {
        "image": "rosterd-balancer",
        "container_name": "rosterd-balancer",
        "ports": ["80:80"],
        "environment": {"ROSTERD_SERVICES": "[]", "ROSTERD_DECLARED": json.dumps(DECLARED)},
        "volumes": ["keys:/var/lib/cluster"],
        "networks": CLUSTER | {"another": {}},  # the default route leads to the first by name
    },
    "registrar": {
        "image": "rosterd-registrar",
        "container_name": "rosterd-registrar",
        "volumes": ["keys:/var/lib/cluster:ro", "/var/run/docker.sock:/var/run/docker.sock"],
        "networks": CLUSTER,
    },
}
ROSTERD = "docker exec rosterd-balancer rosterd"


def reported(host: Host, event: str, container: str) -> str:
    """Wait for a line of the registrar's log, and return its reason."""

    def reasons() -> list[str]:
        lines = map(json.loads, host.docker("logs", "rosterd-registrar").splitlines())
        return [line["reason"] for line in lines if (line["event"], line.get("container")) == (event, container)]

    return until(reasons, f"{event} for {container}", every_s=0.3)[0]


def set_health(host: Host, container: str, *, is_well: bool) -> None:
    code = "open('/well', 'w')" if is_well else "import os; os.remove('/well')"
    host.docker("exec", container, *PYTHON, code)


def until_answering(lab: Lab, host: Host, *names: str) -> None:
    bodies = set(host.docker("inspect", "--format=1 {{.Config.Hostname}}", *names).splitlines())

    def answer() -> bool:
        return {lab.stranger.get(host.address).body for _ in range(6)} == bodies

    until(answer, f"only {names} to answer", every_s=0.3)


def start_one_healthy_and_one_unhealthy(lab: Lab, host: Host) -> tuple[str, str]:
    host.run("cd shop; docker compose up -d --scale app=2")
    first, second = containers(host, "shop")
    one_off = host.run("cd shop; docker compose run -d --no-deps app").split()[-1]
    for container in (one_off, first):
        set_health(host, container, is_well=True)

    # The second one answers HAProxy's check, and has never passed Docker's.
    until_answering(lab, host, first)
    reported(host, "container.unhealthy", second)
    assert "rosterd.port" in reported(host, "label.misspelt", first)
    return first, second


def change_health_under_load(lab: Lab, host: Host, first: str, second: str) -> None:
    def explained(container: str) -> str:
        return host.attempt(f"{ROSTERD} explain {container}").stdout

    with lab.stranger.traffic(host.address, rate=10, methods=("GET", "POST")) as responses:
        set_health(host, second, is_well=True)
        until_answering(lab, host, first, second)
        set_health(host, first, is_well=False)
        until_answering(lab, host, second)
        assert host.attempt(f"{ROSTERD} ready --wait 1 {first}").returncode != 0

        host.run(f"{ROSTERD} drain {first}")
        set_health(host, first, is_well=True)
        until(lambda: "registrar.health" not in explained(first), "the first container to be healthy", every_s=0.3)
        assert "state=drain" in explained(first)

        # With no other server, an unhealthy one is better than none.
        set_health(host, second, is_well=False)
        until(lambda: "registrar.health" in explained(second), "the second container to be unhealthy", every_s=0.3)
        host.run(f"{ROSTERD} ready {first}")
        until_answering(lab, host, first)
    assert failed(responses) == []


def test_one_label_and_a_healthcheck(lab: Lab, web: Host) -> None:
    write_project(web, "shop", APPS)
    first, second = start_one_healthy_and_one_unhealthy(lab, web)
    change_health_under_load(lab, web, first, second)


@pytest.mark.more_sidecars
def test_one_label_and_a_healthcheck_with_sidecars(lab: Lab) -> None:
    host = add_host(lab, "sidecars")
    write_project(host, "shop", APPS | SIDECARS, networks={"another": {}}, volumes={"keys": {}})
    first, second = start_one_healthy_and_one_unhealthy(lab, host)
    agents = host.docker("ps", "--all", "--format={{.Names}}", "--filter=label=rosterd-agent").split()
    (agent,) = (name for name in agents if "registrar" not in name and "refused" not in name)
    assert first in agent
    assert json.loads(host.docker("inspect", "--format={{json .Mounts}}", agent)) == []
    assert "shop_default" in reported(host, "container.elsewhere", "shop-elsewhere-1")

    change_health_under_load(lab, host, first, second)
    assert "[[declared]]" in reported(host, "label.unused", "shop-refused-1")
    log = host.attempt("docker logs rosterd-registrar")
    assert (log.stdout.count("label.unused"), log.stderr) == (1, "")
