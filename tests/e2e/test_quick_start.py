"""The README's steps on one host: an app, more sites, settings, HTTPS and deploys. test_hosts.py adds hosts."""

import json
import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path
from uuid import uuid4

import pytest

from compose import HOME
from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.quick_start import documented, documented_with, failed
from testbed.polling import until
from tests.compat.releases import LAST
from tests.e2e.https import SITE, certificate_authority, needs_pebble, until_certified
from tests.e2e.laptop import Checkout, Laptop
from tests.e2e.readme import PYTHON, containers, until_served, usual_images, write_project
from tests.e2e.stops import assert_balancer_lost_nothing

pytestmark = needs_lab

READS_AND_WRITES = ("GET", "GET", "POST")
MIGRATE = {"image": "my-app", "command": [*PYTHON, "open('/data/runs', 'a').write('x')"], "volumes": [".:/data"]}


@pytest.fixture
def settings(web: Host) -> Iterator[Path]:
    file = web.folder / "rosterctl" / "settings" / "rosterd.toml"
    yield file
    file.unlink(missing_ok=True)


def app(site: str, *labels: str) -> dict[str, object]:
    return {"image": "${IMAGE:-my-app}", "labels": [f"rosterd.hosts={site}", *labels]}


def test_compose_quick_start_runs_as_printed(lab: Lab) -> None:
    """The laptop has rosterctl already; test_package.py begins with a wheel."""
    images = usual_images()
    laptop = Laptop(lab, images)
    web1 = laptop.add_host("web1", images)
    (laptop.home / ".curlrc").write_text(f"resolve = web1:80:{web1.address}\nnoproxy = web1\nsilent\n")
    shop = Checkout(laptop, laptop.home / "shop")
    shop.write("Dockerfile", "FROM my-app\nENV VERSION=my-page\n")
    shop.write("compose.yaml", *documented("README.md", "yaml"))
    output = shop.paste("set -e\n" + documented_with("README.md", "rosterctl setup"))
    assert re.search(r"^my-page ", output, re.MULTILINE)
    assert re.search(r"shop-app\S* +healthy 1/1", output)


def test_sites_are_added_beside_the_first_app(lab: Lab, web: Host) -> None:
    web.run("cd shop; rosterctl deploy")
    until_served(lab, web, 1)
    assert "rosterd" not in web.run("iptables -S"), "one host needs no exception in Docker's filter"
    assert "gets traffic" in web.run("rosterctl explain shop-app-1")
    with lab.stranger.traffic(web.address) as responses:
        write_project(web, "blog", {"app": app("blog"), "api": app("shop", "rosterd.paths=/api")})
        web.run("cd blog; IMAGE=other-app rosterctl deploy")
        for url in ("blog/", "shop/api/cart"):
            until_served(lab, web, 1, url, version="2")
    assert failed(responses) == []
    assert {response.body.split()[0] for response in responses} == {"1"}
    assert re.search(r"shop-app\S* +healthy 1/1", web.run("cd shop; rosterctl status"))
    assert "blog-api" in web.run("curl -fsS --noproxy '*' http://localhost:9780/")

    def logged_requests() -> set[tuple[str, str, int]]:
        lines = map(json.loads, web.docker("logs", "rosterd-balancer").splitlines())
        return {(line.get("host"), line.get("path"), line.get("status")) for line in lines}

    assert lab.stranger.get(web.address, 'unknown/"\\').status == 404
    until(lambda: ("unknown", '/"\\', 404) in logged_requests(), "the access log", every_s=0.3)


def test_containers_come_and_go_and_the_balancer_loses_no_request(lab: Lab, web: Host) -> None:
    write_project(web, "wiki", {"app": app("wiki")})
    web.run("cd wiki; docker compose up -d")
    until_served(lab, web, 1, "wiki")
    with lab.stranger.traffic(web.address, "wiki/", methods=READS_AND_WRITES) as responses:
        for replicas in (1, 3):
            web.run(f"cd wiki; IMAGE=other-app docker compose up -d --scale app={replicas}")
            until_served(lab, web, replicas, "wiki", version="2")
        first, second, _ = containers(web, "wiki")
        web.docker("stop", first)

        # What changes while no registrar runs is found at its next start.
        web.docker("kill", "rosterd-registrar")
        web.docker("start", first, "rosterd-registrar")
        until_served(lab, web, 3, "wiki")
        web.docker("stop", second)
        until_served(lab, web, 2, "wiki")
    assert_balancer_lost_nothing(responses, "wiki", lambda: web.docker("logs", "rosterd-balancer"))


@pytest.mark.release
def test_deploy_with_the_script_of_the_release(lab: Lab, web: Host) -> None:
    web.run(f"git -C {HOME} show {LAST}:compose/rosterd-deploy >released-deploy; chmod +x released-deploy")
    deploy_broken_and_good(lab, web, "forum", "docker compose", "released-deploy")


@pytest.mark.release
def test_script_deploys_with_other_compose(lab: Lab, web: Host, other_compose: tuple[str, ...]) -> None:
    deploy_broken_and_good(lab, web, f"site{uuid4().hex[:6]}", shlex.join(other_compose), "rosterd-deploy")


def deploy_broken_and_good(lab: Lab, web: Host, site: str, compose: str, script: str) -> None:
    """A version that fails its check gets no request and is removed; a good one replaces the old containers."""
    after_migration = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
    write_project(web, site, {"app": app(site) | after_migration, "migrate": MIGRATE})
    web.run(f"cd {site}; {compose} up -d --scale app=2")
    until_served(lab, web, 2, site)
    old = containers(web, site)
    with lab.stranger.traffic(web.address, site, methods=READS_AND_WRITES) as responses:
        done = web.attempt(f"cd {site}; IMAGE=broken-app ../{script} --wait 4 app", {"COMPOSE": compose})
        assert done.returncode == 1, done.stderr
        assert len(web.run(f"cd {site}; {compose} ps --all -q app").split()) == 2
        assert containers(web, site) == old

        web.run(f"cd {site}; IMAGE=other-app ../{script} --watch 3 app", {"COMPOSE": compose})
        assert not set(containers(web, site)) & set(old)
        until_served(lab, web, 2, site, version="2")
    assert failed(responses) == []
    assert (web.home / site / "runs").read_text() == "xxx", "one migration for the start, and one for each deploy"


@needs_pebble
def test_https_is_turned_on_and_outlasts_a_restart_with_broken_settings(
    lab: Lab, web: Host, settings: Path, tmp_path: Path
) -> None:
    write_project(web, "public", {"app": app(SITE)})
    web.run("cd public; docker compose up -d")
    with certificate_authority(lab, tmp_path) as acme:
        folder = web.home / "public" / "rosterd"
        folder.mkdir(exist_ok=True)
        shutil.copy(tmp_path / "ca.crt", folder)
        (folder / "rosterd.toml").write_text(acme)
        web.run("cd public; rosterctl setup --yes")
        certificate = until_certified(lab, web)

    settings.write_text("[[declared]\n")
    web.docker("restart", "rosterd-balancer")
    status = "docker exec rosterd-balancer rosterd status"
    until(lambda: "edit rejected" in web.attempt(status).stdout, "the new daemon to reject the file", every_s=1)
    assert until_certified(lab, web) == certificate
