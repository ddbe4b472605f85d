"""Renamed services on a real host: Postgres keeps one writer, and no advice deletes files unannounced.

`test_rosterctl.py` has the case that CI runs.
"""

import json
import re

import pytest

from testbed.containers.lab import needs_lab
from testbed.polling import until
from tests.e2e.laptop import Checkout, Laptop, base_images
from tests.e2e.ledger import DATA, Ledger, postgres
from tests.e2e.readme import containers, until_served, usual_images
from tests.e2e.terminal import terminal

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
    ledger.sql("postgres", "SELECT 1")
    status = ledger.run("status", 1)
    assert "restarted-db-1 and restarted-postgres-1" in status

    for advice in re.findall(r"`(docker [^`]+)`", status):
        ledger.paste(advice)
    ledger.commit_rows("db")
    host.docker("kill", "restarted-db-1")  # a Postgres that has lost its lock file ends so within a minute
    host.docker("start", "restarted-db-1")
    ledger.require_all_rows_in("db")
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


def site(name, image, **keys):
    return {"image": image, "labels": [f"rosterd.hosts={name}"], "restart": "always", **keys}


def sleeper(volume, kind, program="sleep"):
    """Return a service that has a volume writable, and no port of a database."""
    keys = {"entrypoint": [program, "infinity"], "init": True, "volumes": [volume], "x-rosterd": {"kind": kind}}
    return {"image": "django", "restart": "always", **keys}


def policies(host, project, *services):
    """Return the restart policy of each of these services that runs."""
    running = {service: name for service in services for name in containers(host, project, service)}
    template = "--format={{.HostConfig.RestartPolicy.Name}}"
    return {service: host.docker("inspect", template, name).strip() for service, name in running.items()}


def test_backup_is_replaced_in_one_deploy_and_stays_in_a_rollback_and_an_undo(shared_lab, host, laptop):
    ledger = Ledger(host, laptop, "saved")
    ledger.define("db", web=site("saved", "my-app"), backup=sleeper(f"db:{DATA}", "data"))
    ledger.run("deploy --watch 0")
    ledger.commit_rows("db")

    ledger.define("db", web=site("saved", "other-app"), restic=sleeper("db:/source", "data"))
    assert "stop before restic starts" in ledger.run("deploy --yes --watch 0")
    until_served(shared_lab, host, 1, "saved", "2")
    ledger.require_all_rows_in("db")

    assert "[left-out-service]" in ledger.run("rollback --watch 0")
    until_served(shared_lab, host, 1, "saved", "1")
    assert policies(host, "saved", "backup", "restic") == {"restic": "always"}
    ledger.require_all_rows_in("db")

    ledger.define("db", migration="false", web=site("saved", "my-app"), backup=sleeper("db:/source", "data"))
    assert "restic stays stopped" in ledger.run("deploy --yes", 1)
    host.restart_engine()
    ledger.require_all_rows_in("db")
    assert policies(host, "saved", "backup", "restic") == {"backup": "always"}
    until(lambda: not host.attempt("docker exec rosterd-balancer rosterd status").returncode, "rosterd", 120, every_s=1)
    ledger.run("down --volumes --yes --confirm saved")


def test_worker_is_renamed_in_one_deploy_and_returns_in_an_undo_and_a_rollback(host, laptop):
    ledger, uploads = Ledger(host, laptop, "busy"), "uploads:/uploads"
    web = site("busy", "my-app", volumes=[uploads])
    ledger.define("db", web=web, worker=sleeper(uploads, "worker"))
    ledger.run("deploy --watch 0")
    ledger.commit_rows("db")

    ledger.define("db", web=web, jobs=sleeper(uploads, "worker", program="false"))
    assert "is undone" in ledger.run("deploy --yes", 1)
    assert policies(host, "busy", "worker", "jobs") == {"worker": "always"}

    ledger.define("db", web=web, jobs=sleeper(uploads, "worker"))
    with ledger.at("deploy --yes", "jobs: watching") as process:
        assert list(policies(host, "busy", "worker", "jobs")) == ["jobs"]
        process.kill()
    until(lambda: containers(host, "busy", "worker"), "the lock to start the worker", every_s=0.5)
    assert policies(host, "busy", "worker", "jobs") == {"worker": "always"}

    ledger.run("deploy --yes")
    assert policies(host, "busy", "worker", "jobs") == {"jobs": "always"}
    ledger.run("rollback --yes")
    assert policies(host, "busy", "worker", "jobs") == {"worker": "always"}
    ledger.require_all_rows_in("db")
    ledger.run("down --volumes --yes --confirm busy")


def test_databases_that_ran_on_two_volumes_never_get_one(host, laptop):
    ledger = Ledger(host, laptop, "upgraded")
    ledger.define("postgres", db=postgres("old"))
    ledger.run("deploy")
    ledger.commit_rows("postgres")
    ledger.define("postgres")
    ledger.run("deploy --yes")

    ledger.define("db", migration="false")
    ledger.run_as_advised("deploy --yes", 1)
    ledger.require_all_rows_in("db")
    assert "beside upgraded-db-1" in ledger.run("restart postgres", 2)
    ledger.define("db")
    ledger.run("deploy --yes")
    for number in (1, 2):
        assert "beside db" in ledger.run(f"rollback {number} --yes", 2)
    ledger.require_all_rows_in("db")

    labels = [f"--label=com.docker.compose.{each}" for each in ("project=upgraded", "service=postgres", "oneoff=False")]
    options = ["--detach", "--init", "--name=stray", f"--volume=upgraded_db:{DATA}", "--entrypoint=sleep"]
    image = host.docker("inspect", "--format={{.Image}}", "upgraded-db-1").strip()
    host.docker("run", "--pull=never", *options, *labels, image, "infinity")
    assert "upgraded-db-1 and stray" in ledger.run("status", 1)
    ledger.run("down --volumes --yes --confirm upgraded")


def test_second_replica_of_postgres_is_a_question_also_in_a_script(host, laptop):
    ledger = Ledger(host, laptop, "scaled")
    ledger.define("db")
    ledger.run("deploy")
    ledger.commit_rows("db")
    ledger.edit('"restart"', '"scale": 2, "restart"')
    questions = []
    with terminal(lambda question: questions.append(question) or "n") as device:
        ledger.paste(f"rosterctl deploy db <>{device}", 2)
    assert ["[shared-data]" in question for question in questions] == [True]
    ledger.require_all_rows_in("db")

    ledger.edit(
        '"healthcheck"', '"entrypoint": ["sleep", "infinity"], "init": true, "x-healthcheck"'
    )  # spares the rows
    ledger.run("deploy db", 2)
    output = ledger.run("deploy db --accept shared-data")
    assert f"attention: db: {' and '.join(containers(host, 'scaled', 'db'))} on web1" in output
    ledger.define("db")
    ledger.run("deploy db")
    ledger.require_all_rows_in("db")
    ledger.run("down --volumes --yes --confirm scaled")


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
