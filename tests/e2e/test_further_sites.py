"""A second site on one container, by labels alone: on a Docker host, and with sidecars."""

from __future__ import annotations

import json

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.quick_start import failed
from tests.e2e.readme import add_host, containers, until_served, write_project

pytestmark = needs_lab

TWO_SERVERS = """
import os, sys
port = "8000"
if os.fork() == 0:
    port, os.environ["VERSION"] = "9000", os.environ["VERSION"] + "-admin"
os.execv(sys.executable, [sys.executable, "-m", "uvicorn", "plain:app", "--host", "0.0.0.0", "--port", port])
"""
APP = {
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
SIDECARS = {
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


@pytest.mark.release
def test_deploy_and_drain_cover_both_sites_with_sidecars(lab: Lab) -> None:
    host = add_host(lab, "sidecars")
    write_project(host, "shop", {"app": APP, **SIDECARS}, volumes={"keys": {}})
    deploy_and_drain(lab, host, "../rosterd-deploy", "docker exec shop-balancer-1 rosterd")


def test_deploy_and_drain_cover_both_sites(lab: Lab, web: Host) -> None:
    write_project(web, "shop", {"app": APP})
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
