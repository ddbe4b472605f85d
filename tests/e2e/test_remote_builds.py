"""Builds on a host, from a laptop without an engine, beside a colleague who builds locally."""

import json
import os
import time
from dataclasses import dataclass
from pathlib import Path

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.programs import buildx
from testbed.containers.quick_start import failed
from tests.e2e.laptop import Checkout, Laptop, logins
from tests.e2e.readme import containers, printed

pytestmark = [needs_lab, pytest.mark.minutes, pytest.mark.release]

IMAGES = {"rosterd-balancer": "rosterd-balancer", "rosterd-registrar": "rosterd-registrar", "base": "rosterd-registrar"}
DOCKERFILE = """FROM base
WORKDIR /site
HEALTHCHECK NONE
STOPSIGNAL SIGKILL
EXPOSE 8000
ENTRYPOINT ["python", "-m", "http.server"]
COPY index.html .
"""


@dataclass
class Office:
    lab: Lab
    laptop: Laptop
    web1: Host
    web2: Host

    def project(self, name, hosts):
        checkout = Checkout(self.laptop, self.laptop.home / name)
        services = {"app": {"build": ".", "labels": [f"rosterd.hosts={name}"]}}
        checkout.write("compose.yaml", json.dumps({"name": name, "x-rosterd": {"hosts": hosts}, "services": services}))
        checkout.write("Dockerfile", DOCKERFILE)
        checkout.write("index.html", "1")
        return checkout

    def client(self, *, has_buildx):
        """Return the variables of a Docker client with the machine's Compose, and a context `web1`."""
        folder = self.laptop.home / f"docker-{has_buildx}"
        variables = {"DOCKER_CONFIG": str(folder)}
        if not folder.exists():
            usual = Path(os.environ.get("DOCKER_CONFIG", Path.home() / ".docker"), "cli-plugins")
            (folder / "cli-plugins").mkdir(parents=True)
            for plugin in usual.glob("docker-compose"):
                (folder / "cli-plugins/docker-compose").symlink_to(plugin)
            if has_buildx:
                (folder / "cli-plugins/docker-buildx").symlink_to(buildx())
            self.laptop.host.run("docker context create web1 --docker host=ssh://web1", variables)
        return variables

    def page(self, site):
        return self.lab.stranger.get(self.web1.address, f"{site}/").body


@pytest.fixture(scope="module")
def office(shared_lab):
    laptop = Laptop(shared_lab, IMAGES)
    laptop.host.stop_engine()
    web1 = shared_lab.add("web1", IMAGES, newest=True)
    laptop.open_ssh(web1)
    office = Office(shared_lab, laptop, web1, laptop.add_host("web2", IMAGES))
    checkout = office.project("cluster", ["ssh://web1", "ssh://web2"])
    assert "DOCKER_HOST=ssh://" in checkout.run("setup", 2)
    checkout.paste("DOCKER_HOST=ssh://web1 rosterctl setup")
    return office


def images_of(host):
    return set(host.docker("images", "--format={{.Repository}}:{{.Tag}} {{.ID}}").splitlines())


def test_second_host_gets_the_image_of_the_first(office):
    (recipe,) = printed("deploys.md#build-on-the-host", "sh")
    office.project("blog", ["ssh://web1", "ssh://web2"]).paste(recipe, **office.client(has_buildx=True))
    assert office.page("blog") == "1"
    assert containers(office.web1, "blog")
    assert containers(office.web2, "blog")


def test_misspelt_context_is_named(office):
    office.project("wiki", ["ssh://web1"])
    done = office.laptop.host.attempt("cd wiki; DOCKER_CONTEXT=wbe1 rosterctl deploy")
    assert done.returncode == 2
    assert "wbe1" in done.stderr


def test_chosen_builder_is_not_replaced_by_that_of_the_host(office):
    """The lab has no image of BuildKit, so the chosen builder shows by its failure."""
    variables = office.client(has_buildx=True)
    variables |= {"DOCKER_HOST": "ssh://web1", "BUILDX_CONFIG": str(office.laptop.home / "builders")}
    office.laptop.host.run("docker buildx create --use --driver-opt image=localhost:1/own-builder", variables)
    office.project("wiki", ["ssh://web1"])
    done = office.laptop.host.attempt("cd wiki; rosterctl deploy --dry-run", variables)
    assert done.returncode == 2
    assert "own-builder" in done.stderr


def test_releases_export_nothing_can_be_rolled_back_and_leave_nothing(office):
    web1, shop = office.web1, office.project("shop", ["ssh://web1"])
    foreign, began_at = images_of(web1), time.time()

    def release(version, **variables):
        shop.write("index.html", str(version))
        before = logins(web1)
        shop.paste("rosterctl deploy --watch 1", **variables)
        assert office.page("shop") == str(version)
        assert logins(web1) == before + 1

    release(1, DOCKER_HOST="ssh://web1", **office.client(has_buildx=True))
    first = {image for image in images_of(web1) - foreign if image.startswith("rosterd.invalid/")}
    with office.lab.stranger.traffic(web1.address, "shop/", 4) as responses:
        release(2, DOCKER_HOST="ssh://web1", **office.client(has_buildx=False))
        release(3, DOCKER_CONTEXT="web1", **office.client(has_buildx=True))
        release(4, DOCKER_CONTEXT="web1", **office.client(has_buildx=False))
        release(5, DOCKER_HOST="ssh://web1", **office.client(has_buildx=True))
        events = web1.docker("events", f"--since={began_at}", "--until=0s", "--filter=type=image").split()
        assert {"tag", "save", "load"} & set(events) == {"tag"}

        office.laptop.host.start_engine()  # as a colleague has one
        release(6)
        office.laptop.host.stop_engine()
        assert first
        assert not first & images_of(web1)

        shop.run("rollback 2 --watch 1")
        assert office.page("shop") == "2"
    assert not failed(responses)

    shop.write("index.html", "never released")
    shop.paste("DOCKER_HOST=ssh://web1 rosterctl deploy --dry-run")
    shop.run("down --volumes --confirm shop --yes")
    assert images_of(web1) == foreign
