"""The life of a cluster that the last release has set up: mixed versions, then docs/guide/backup.md, all over ssh."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from rosterd import __version__
from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.lasting import lasting_connections, start_lasting_app
from testbed.containers.quick_start import failed
from testbed.polling import until
from tests.compat.releases import SIXTH, Release, install
from tests.e2e.laptop import Checkout, Laptop
from tests.e2e.readme import rosterd, running_balancers, until_served, usual_images
from tests.e2e.released import images_of, rosterctl_of

pytestmark = [needs_lab, pytest.mark.minutes]

PROJECT = """name: shop
x-rosterd:
  hosts: [ssh://web1, ssh://web2]
services:
  app:
    build: .
    labels: [rosterd.hosts=shop]
    volumes: ["./site.conf:/etc/site.conf:ro"]
  db:
    image: other-app
    volumes: ["db:/db", "./dumps:/dumps"]
    x-rosterd: {hosts: [ssh://web2]}
volumes:
  db:
"""


class Cluster:
    """`old` and `new` are one checkout, with the release's rosterctl and with today's."""

    def __init__(self, lab: Lab, release: Release) -> None:
        self.lab, self.images = lab, usual_images() | images_of(release)
        self.laptop = Laptop(lab, self.images)
        self.web1 = self.laptop.add_host("web1", self.images)
        self.web2 = self.laptop.add_host("web2", self.images, newest=True)
        self.new = Checkout(self.laptop, self.laptop.home / "shop")
        self.old = Checkout(self.laptop, self.new.folder, rosterctl_of(release))
        self.new.write("compose.yaml", PROJECT)
        self.new.write("site.conf", "")

    def check_out(self, version: str) -> None:
        self.new.write("Dockerfile", f"FROM my-app\nENV VERSION={version}\n")

    def deploy(self, client: Checkout, version: str, watch_s: int = 0) -> None:
        self.check_out(version)
        client.run(f"deploy --watch {watch_s}")
        until_served(self.lab, self.web1, 2, version=version)

    def roll_back(self, client: Checkout, version: str) -> None:
        client.run("rollback --watch 0")
        until_served(self.lab, self.web1, 2, version=version)

    def starts(self, name: str) -> list[str]:
        """Return the id and the start time of each running container that has this in its name."""
        script = f"docker ps -qf name={name} | xargs -r docker inspect --format '{{{{.Id}}}}@{{{{.State.StartedAt}}}}'"
        found = sorted(self.web1.run(script).split() + self.web2.run(script).split())
        assert found
        return found


def version_of(host: Host, container: str) -> str:
    return json.loads(host.docker("inspect", container))[0]["Config"]["Labels"]["org.opencontainers.image.version"]


def test_cluster_of_the_last_release_is_taken_over_upgraded_and_restored(lab: Lab, tmp_path: Path) -> None:
    release = install(SIXTH, tmp_path)
    cluster = Cluster(lab, release)
    cluster.old.run("setup")
    cluster.deploy(cluster.old, "1")
    database = cluster.starts("shop-db")
    with lab.stranger.traffic(cluster.web1.address, rate=10, methods=("GET", "POST")) as responses:
        use_new_client_with_old_hosts(cluster)
        assert json.loads(rosterd(cluster.web1, "status --json"))["version"] == release.version
        upgrade(cluster)
        use_both_clients_with_new_hosts(cluster)
    assert failed(responses) == []
    restore_on_an_empty_host(cluster)
    assert cluster.starts("shop-db") == database
    assert cluster.new.outcomes() == cluster.old.outcomes() == ["kept"] * 7


def use_new_client_with_old_hosts(cluster: Cluster) -> None:
    before = cluster.starts("shop")
    cluster.new.run("deploy")
    assert cluster.starts("shop") == before
    cluster.deploy(cluster.new, "2", watch_s=1)
    cluster.roll_back(cluster.new, "1")
    cluster.new.run("status")


def upgrade(cluster: Cluster) -> None:
    web1, web2, before = cluster.web1, cluster.web2, cluster.starts("shop")
    start_lasting_app(web2, "other-my-app")
    with lasting_connections(cluster.lab.stranger, web1.address) as lasting:
        cluster.new.run("setup")
    assert failed(lasting) == []
    until(lambda: len(running_balancers(web1)) == 1, "the old balancer to end", every_s=0.3)
    assert json.loads(rosterd(web1, "status --json"))["version"] == __version__
    for host in (web1, web2):
        assert version_of(host, "rosterd-agent") == version_of(host, "rosterd-registrar") == __version__
    cluster.check_out("1")
    cluster.new.run("deploy")
    assert cluster.starts("shop") == before


def use_both_clients_with_new_hosts(cluster: Cluster) -> None:
    cluster.old.run("setup", 2)  # a downgrade needs consent
    cluster.deploy(cluster.new, "3")
    cluster.roll_back(cluster.old, "1")
    cluster.deploy(cluster.old, "4", watch_s=1)
    cluster.old.run("status")


def restore_on_an_empty_host(cluster: Cluster) -> None:
    shop = cluster.new
    account_key = rosterd(cluster.web1, "acme export-key --create")
    shop.run("keys rotate --keyring /run/node/keyring")
    shop.run("backup >../rosterd.tar.gz")
    cluster.web1.remove()

    cluster.web1 = cluster.laptop.add_host("spare", cluster.images)
    shop.edit("ssh://web1", "ssh://spare")
    shop.run("restore --on ssh://spare <../rosterd.tar.gz")
    until_served(cluster.lab, cluster.web1, 1, version="4")
    assert rosterd(cluster.web1, "acme export-key") == account_key
    cluster.deploy(shop, "4")
