"""The life of a cluster that a release has set up, over ssh: its upgrade, and then docs/guide/backup.md.

The last release also works beside this one.
"""

import json
from pathlib import Path

import pytest

from rosterd import __version__
from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.lasting import lasting_connections, start_lasting_app
from testbed.containers.quick_start import failed
from testbed.containers.released import images_of, rosterctl_of
from testbed.polling import until
from tests.compat.releases import LAST, V0_5, Release, install, since, sparing
from tests.e2e.journal import journal_site, listed_snapshots, read_journal, write_journal
from tests.e2e.laptop import Checkout, Laptop
from tests.e2e.readme import rosterd, running_balancers, until_served, usual_images, write_project

pytestmark = [needs_lab, pytest.mark.minutes]

PROJECT = """name: shop
x-rosterd:
  hosts: [ssh://web1, ssh://web2]
  balancers: [ssh://web1]
  addresses: {ssh://web2: "${WEB2}"}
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
        self.new.write(".env", f"WEB2={self.web2.address}\n")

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


class Journal:
    """A second project, on web2, for what 0.6.0 has added to the lock: snapshots and kept logs."""

    def __init__(self, cluster: Cluster, release: Release) -> None:
        self._cluster, laptop = cluster, cluster.laptop
        folder = laptop.home / "journal"
        hosts = {"x-rosterd": {"hosts": ["ssh://web2"], "balancers": ["ssh://web1"]}}
        services = {"app": journal_site(folder, "journal")}
        write_project(laptop.host, "journal", services, name="journal", volumes={"journal": {}}, **hosts)
        self.old, self.new = Checkout(laptop, folder, rosterctl_of(release)), Checkout(laptop, folder)

    def deploy(self, client: Checkout, image: str, exit_code: int = 0) -> None:
        self._cluster.laptop.host.docker("tag", image, "journal")
        client.run("deploy --watch 0 --yes", exit_code)

    def read(self) -> list[str]:
        return read_journal(self._cluster.lab, self._cluster.web1)

    def store(self) -> None:
        self.deploy(self.old, "my-app")
        write_journal(self._cluster.web1)
        self.deploy(self.old, "other-app")  # snapshot 2

    def use_old_hosts(self) -> None:
        """Today's client reads what the release has stored, and has the release's lock store more."""
        before = self._cluster.starts("journal")
        self.new.run("deploy")
        assert self._cluster.starts("journal") == before
        self.deploy(self.new, "broken-app", 1)  # snapshots 3 and 4
        assert self.read() == ["2", "migrated-1", "written-1", "migrated-2"]
        assert "started with 1" in self.new.run("logs --release 1")

    def restore(self) -> None:
        """Today's lock restores what the release has stored."""
        write_journal(self._cluster.web1)
        self.new.run("restore-snapshot 2 --yes")  # snapshot 5, after `use_old_hosts`
        assert self.read() == ["2", "migrated-1", "written-1", "migrated-2"]
        assert "started with 1" in self.new.run("logs --release 1")

    def use_old_client(self) -> None:
        self.old.run("restore-snapshot 5 --yes")  # snapshot 6
        self.deploy(self.old, "broken-app", 1)  # snapshots 7 and 8; an undone release replaces only 4
        assert self.read() == ["2", "migrated-1", "written-1", "migrated-2", "written-2"]
        for client in (self.old, self.new):
            assert [row[0] for row in listed_snapshots(client.run("snapshots"))] == list("1235678")
            kept = client.run("logs --since 1h")
            assert (kept.count("started with 1"), kept.count("started with broken")) == (1, 2)
            assert client.outcomes() == ["kept", "kept", "undone", "undone"]


def retire(host: Host, short_id: str) -> list[str]:
    """Retire a container as rosterctl does, and return all that the host has stored."""
    host.docker("exec", "rosterd-agent", "python", "-m", "rosterd_node.hosts.retire", short_id)
    stored = host.docker("exec", "--user=rosterd", "rosterd-agent", "cat", "/var/lib/cluster/retired.json")
    return json.loads(stored)["containers"]


def build_of(host: Host, name: str) -> tuple[str, str]:
    """Return the version and the sources of a container or an image."""
    labels = json.loads(host.docker("inspect", name))[0]["Config"]["Labels"]
    return labels["org.opencontainers.image.version"], labels["org.rosterd.sources"]


@pytest.mark.parametrize("commit", sparing(since(V0_5)))
def test_cluster_of_a_release_is_taken_over_upgraded_and_restored(lab: Lab, tmp_path: Path, commit: str) -> None:
    release = install(commit, tmp_path)
    cluster = Cluster(lab, release)
    journal = None if commit == V0_5 else Journal(cluster, release)
    cluster.old.run("setup")
    cluster.deploy(cluster.old, "1")
    database = cluster.starts("shop-db")
    with lab.stranger.traffic(cluster.web1.address, rate=10, methods=("GET", "POST")) as responses:
        if commit == LAST:
            use_new_client_with_old_hosts(cluster)
        else:
            assert "older than 0.13.0" in cluster.new.run("restart app", 2)
        if journal:
            journal.store()
            if commit == LAST:
                journal.use_old_hosts()
            retire(cluster.web2, "a" * 12)
        assert json.loads(rosterd(cluster.web1, "status --json"))["version"] == release.version
        upgrade(cluster)
        use_new_hosts(cluster, cluster.old if commit == LAST else cluster.new)
        if journal:
            journal.restore()
            if commit == LAST:
                journal.use_old_client()
            assert retire(cluster.web2, "b" * 12) == ["a" * 12, "b" * 12]
    assert failed(responses) == []
    restore_on_an_empty_host(cluster)
    assert cluster.starts("shop-db") == database
    if commit == LAST:
        assert cluster.new.outcomes() == cluster.old.outcomes() == ["kept"] * 7
    else:
        assert cluster.new.outcomes() == ["kept"] * 5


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
    _, sources = build_of(cluster.laptop.host, "rosterd-registrar")
    for host in (web1, web2):
        assert build_of(host, "rosterd-agent") == build_of(host, "rosterd-registrar") == (__version__, sources)
    assert build_of(web1, "rosterd-balancer") == build_of(cluster.laptop.host, "rosterd-balancer")
    cluster.check_out("1")
    cluster.new.run("deploy")
    assert cluster.starts("shop") == before


def use_new_hosts(cluster: Cluster, client: Checkout) -> None:
    cluster.old.run("setup", 2)  # a downgrade needs consent
    cluster.deploy(cluster.new, "3")
    cluster.roll_back(client, "1")
    cluster.deploy(client, "4", watch_s=1)
    client.run("status")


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
