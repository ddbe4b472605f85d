"""Renamed services on a real host: Postgres keeps one writer, and no advice deletes files unannounced.

`test_rosterctl.py` has the case that CI runs.
"""

from __future__ import annotations

import json

import pytest

from testbed.containers.lab import needs_lab
from testbed.polling import until
from tests.e2e.laptop import Checkout, Laptop, base_images
from tests.e2e.ledger import DATA, Ledger
from tests.e2e.readme import containers, until_served, usual_images

pytestmark = [needs_lab, pytest.mark.minutes, pytest.mark.release, pytest.mark.stored_data]


@pytest.fixture(scope="module")
def laptop(shared_lab):
    return Laptop(shared_lab, base_images() | usual_images())


@pytest.fixture(scope="module")
def host(laptop):
    host = laptop.add_host("web1", base_images() | usual_images())
    Checkout(laptop, laptop.home).run("setup --on ssh://web1")
    return host


def test_neither_docker_nor_a_restart_starts_a_second_postgres(host, laptop):
    ledger = Ledger(host, laptop, "restarted")
    ledger.undo_rename()
    host.restart_engine()
    ledger.require_all_rows_in("postgres")

    ledger.run_as_advised("restart db")
    host.restart_engine()
    ledger.require_all_rows_in("db")

    until(lambda: not host.attempt("docker exec rosterd-balancer rosterd status").returncode, "rosterd", 120, every_s=1)
    host.docker("start", "restarted-postgres-1")
    assert "restarted-db-1 and restarted-postgres-1" in ledger.run("status", 1)
    ledger.run("down --volumes --yes --confirm restarted")


def test_rename_with_another_target_and_the_way_back_leave_a_backup_running(host, laptop):
    backup = {
        "image": "postgres:17",
        "entrypoint": ["sleep", "infinity"],
        "init": True,
        "volumes": [f"db:{DATA}"],
        "restart": "always",
        "x-rosterd": {"kind": "data"},
    }
    ledger = Ledger(host, laptop, "moved")
    ledger.define("db", backup=backup)
    ledger.run("deploy --yes")
    ledger.commit_rows("db")
    started_at = host.docker("inspect", "--format={{.State.StartedAt}}", "moved-backup-1")

    ledger.define("postgres", migration="echo", target="/srv/data", backup=backup)
    ledger.run_as_advised("deploy --yes")
    ledger.require_all_rows_in("postgres")

    assert "rosterctl deploy" in ledger.run("rollback 1 --yes", 2)
    ledger.define("db", backup=backup)
    ledger.run_as_advised("deploy --yes")
    ledger.require_all_rows_in("db")
    assert containers(host, "moved", "backup") == ["moved-backup-1"]
    assert host.docker("inspect", "--format={{.State.StartedAt}}", "moved-backup-1") == started_at
    ledger.run("down --volumes --yes --confirm moved")


def test_renamed_site_has_its_uploads_named_and_a_way_back(shared_lab, host, laptop):
    def define(name, image, **keys):
        site = {"image": image, "labels": ["rosterd.hosts=photos"], **keys}
        document = {"name": "photos", "x-rosterd": {"hosts": ["ssh://web1"]}, "services": {name: site}}
        photos.write("compose.yaml", json.dumps(document))

    photos = Checkout(laptop, laptop.home / "photos")
    define("web", "my-app")
    photos.run("deploy --watch 0")
    host.run("mkdir uploads; echo cat >uploads/cat.jpg; docker cp uploads photos-web-1:/")

    define("front", "other-app", container_name="photos-web-1")
    assert "deletes what it has stored in no volume: /uploads" in photos.run("deploy --yes", 2)
    define("front", "other-app")
    assert "`rosterctl down`" in photos.run("deploy --yes", 2)
    assert "/uploads" in photos.run("down --yes")
    photos.run("deploy --yes --watch 0")
    until_served(shared_lab, host, 1, "photos", "2")

    assert "`rosterctl down`" in photos.run("rollback --yes", 2)
    photos.run("down --yes")
    photos.run("rollback --yes --watch 0")
    until_served(shared_lab, host, 1, "photos", "1")
