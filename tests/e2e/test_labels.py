"""Labels on a real engine: their defaults, what is ignored and reported, HEALTHCHECK, further sites, and names."""

import json

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.quick_start import failed
from testbed.polling import until
from tests.e2e.readme import PYTHON, add_host, containers, until_served, write_project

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

TWO_SERVERS = """
import os, sys
port = "8000"
if os.fork() == 0:
    port, os.environ["VERSION"] = "9000", os.environ["VERSION"] + "-admin"
os.execv(sys.executable, [sys.executable, "-m", "uvicorn", "plain:app", "--host", "0.0.0.0", "--port", port])
"""
TWO_SITES = {
    "image": "${IMAGE:-my-app}",
    "command": ["/usr/bin/python3.13", "-c", TWO_SERVERS],
    "labels": [
        "rosterd.hosts=shop",
        "rosterd.redirect_from=www.shop",
        "rosterd.admin.hosts=admin",
        "rosterd.admin.port=9000",
        "rosterd.private.hosts=shop",
        "rosterd.private.paths=/private",
        "rosterd.private.allow=192.0.2.0/24",
    ],
}
PLAIN_SIDECARS = {
    "balancer": {
        "image": "rosterd-balancer",
        "ports": ["80:80"],
        "environment": {"ROSTERD_SERVICES": "[]", "ROSTERD_DECLARED": json.dumps([{"hosts": ["*"]}])},
        "volumes": ["keys:/var/lib/cluster"],
        "networks": {"default": {"aliases": ["cluster"]}},
    },
    "registrar": {
        "image": "rosterd-registrar",
        "volumes": ["keys:/var/lib/cluster:ro", "/var/run/docker.sock:/var/run/docker.sock"],
        "networks": {"default": {"aliases": ["cluster"]}},
    },
}
NAMES = [f"customer-{number}.shops.example.org" for number in range(20)]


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


@pytest.mark.release
def test_deploy_and_drain_cover_both_sites_with_sidecars(lab: Lab) -> None:
    host = add_host(lab, "sidecars")
    write_project(host, "shop", {"app": TWO_SITES, **PLAIN_SIDECARS}, volumes={"keys": {}})
    deploy_and_drain(lab, host, "../rosterd-deploy", "docker exec shop-balancer-1 rosterd")


@pytest.mark.release
def test_deploy_and_drain_cover_both_sites(lab: Lab, web: Host) -> None:
    write_project(web, "shop", {"app": TWO_SITES})
    deploy_and_drain(lab, web, "rosterctl deploy", "rosterctl")


def deploy_and_drain(lab: Lab, host: Host, deploy: str, operate: str) -> None:
    def until_both_served(replicas: int, version: str) -> None:
        until_served(lab, host, replicas, "shop", version)
        until_served(lab, host, replicas, "admin", f"{version}-admin")

    host.run("cd shop; docker compose up -d --scale app=2")
    until_both_served(2, "1")
    statuses = [lab.stranger.get(host.address, url).status for url in ("shop/private", "shop/%70rivate", "www.shop/")]
    assert statuses == [403, 400, 301]
    with (
        lab.stranger.traffic(host.address, "shop/", rate=10) as main,
        lab.stranger.traffic(host.address, "admin/", rate=10) as second,
    ):
        host.run(f"cd shop; IMAGE=other-app {deploy} --watch 2 app")
        until_both_served(2, "2")
        host.run(f"{operate} drain --wait 60 {containers(host, 'shop')[0]}")
        until_both_served(1, "2")
    assert failed(main) == failed(second) == []


@pytest.mark.release
def test_renamed_service_keeps_its_names_and_a_refusal_is_in_the_status(lab: Lab, web: Host) -> None:
    def status() -> dict:
        return json.loads(web.attempt("rosterctl status --json").stdout)

    labels = [f"rosterd.hosts={','.join(NAMES)}"]
    wrong = {"image": "my-app", "labels": ["rosterd.hosts=wrong", "rosterd.port=http"]}
    write_project(web, "stores", {"web": {"image": "my-app", "labels": labels}, "wrong": wrong})
    web.run("cd stores; docker compose up -d")
    until_served(lab, web, 1, NAMES[-1], "1")
    until(lambda: [row["container"] for row in status()["host_problems"]] == ["stores-wrong-1"], "the refusal")

    write_project(web, "stores", {"app": {"image": "other-app", "labels": labels}})
    web.run("cd stores; docker compose up -d --remove-orphans")
    until_served(lab, web, 1, NAMES[-1], "2")
    after = status()
    own = [service for service in after["services"] if service["name"].startswith("stores-")]
    assert [(service["name"], service["images"]) for service in own] == [("stores-app", ["other-app"])]
    assert not after["host_problems"]
