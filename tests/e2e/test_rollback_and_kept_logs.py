"""What is left of a release afterwards: the migration that `run` takes, and the logs of its containers.

The host has the machine's own Docker, which is 20.10 on Debian 12.
"""

import threading
import time
from pathlib import Path

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.workstation import ROSTERCTL
from testbed.polling import until
from tests.e2e.laptop import stand_in
from tests.e2e.readme import containers, until_served, usual_images, write_project

pytestmark = [needs_lab, pytest.mark.release]

POSTGRES = "postgres:17"
PSQL = "psql -U postgres -Atc"


@pytest.fixture(scope="module")
def host(shared_lab: Lab) -> Host:
    host = shared_lab.add("web", usual_images() | {POSTGRES: stand_in("postgres")})
    host.install("rosterctl", ROSTERCTL)
    host.run("rosterctl setup")
    return host


def rosterctl(host: Host, project: str, arguments: str) -> tuple[str, str]:
    """Run a command that must succeed, and return its output and its messages."""
    done = host.attempt(f"cd {project}; rosterctl {arguments}")
    print(f"$ rosterctl {arguments}\n{done.stdout[-1000:]}{done.stderr}")  # noqa: T201  shown if the test fails
    assert done.returncode == 0
    return done.stdout, done.stderr


def deploy_shop(host: Host, image: str, sql: str) -> None:
    db = {
        "image": POSTGRES,
        "environment": {"POSTGRES_PASSWORD": "secret"},
        "volumes": ["db:/var/lib/postgresql/data"],
        "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "1s", "retries": 120},
    }
    migrate = {
        "image": POSTGRES,
        "command": ["psql", "-h", "db", "-U", "postgres", "-c", sql],
        "environment": {"PGPASSWORD": "secret"},
        "depends_on": {"db": {"condition": "service_healthy"}},
    }
    migrated = {"migrate": {"condition": "service_completed_successfully"}}
    app = {"image": image, "labels": ["rosterd.hosts=shop"], "depends_on": migrated}
    write_project(host, "shop", {"db": db, "migrate": migrate, "app": app}, volumes={"db": {}})
    rosterctl(host, "shop", "deploy --yes --watch 0")


def test_run_takes_the_migration_of_the_release_that_serves(shared_lab: Lab, host: Host) -> None:
    def query(sql: str) -> str:
        return host.run(f"docker exec shop-db-1 {PSQL} '{sql}'").strip()

    deploy_shop(host, "my-app", "CREATE TABLE IF NOT EXISTS orders (id int); CREATE TABLE IF NOT EXISTS users ()")
    deploy_shop(host, "other-app", "DELETE FROM orders")
    query("DROP TABLE users; INSERT INTO orders SELECT generate_series(1, 1000)")  # as an older dump would
    rosterctl(host, "shop", "rollback --yes --watch 0")
    until_served(shared_lab, host, 1, "shop", "1")
    assert query("SELECT count(*) FROM pg_tables WHERE tableowner = user AND schemaname = current_schema") == "1"

    rosterctl(host, "shop", "run migrate")
    assert (query("SELECT count(*) FROM orders"), query("SELECT count(*) FROM users")) == ("1000", "0")


def deploy_writer(host: Host, project: str, lines: int, logging: dict[str, object]) -> str:
    """Release a worker that prints numbered lines of 150 bytes, and return its container once it has."""
    script = f"seq -f %0150g {lines}; exec sleep 3600"
    worker = {"image": POSTGRES, "command": ["sh", "-c", script], "stop_signal": "SIGKILL", "logging": logging}
    write_project(host, project, {"worker": worker | {"x-rosterd": {"kind": "worker"}}})
    rosterctl(host, project, "deploy --yes --watch 0")
    (container,) = containers(host, project, "worker")
    until(lambda: host.docker("logs", "--tail=1", container).strip().lstrip("0") == str(lines), "the last line")
    return container


def kept_numbers(host: Host, project: str) -> tuple[list[int], str]:
    output, messages = rosterctl(host, project, "logs --since 1h")
    kept = [line for line in output.splitlines() if "(release 1)" in line]
    return [int(line.split()[-1]) for line in kept], messages


@pytest.mark.stored_data
def test_a_log_in_several_compressed_files_has_no_hole(host: Host) -> None:
    deploy_writer(host, "rotated", 250_001, {"driver": "local"})
    deploy_writer(host, "rotated", 1, {"driver": "local"})
    numbers, messages = kept_numbers(host, "rotated")
    assert len(numbers) > 40_000
    assert numbers == list(range(numbers[0], 250_002))
    assert "only the end" in messages


@pytest.mark.stored_data
def test_a_removal_waits_for_an_engine_that_is_slow_to_open_the_log(host: Host) -> None:
    """Two pipes stand in for rotated files. The first shows that the engine has begun, and the second delays it."""
    logging = {"driver": "json-file", "options": {"max-size": "10m", "max-file": "3"}}
    container = deploy_writer(host, "busy", 1001, logging)
    log = host.docker("inspect", "--format={{.LogPath}}", container).strip()
    host.run(f"mkfifo {log}.2 {log}.1")

    def delay() -> None:
        Path(f"{log}.2").write_bytes(b"")
        time.sleep(3)
        Path(f"{log}.1").write_bytes(b"")

    slow_disk = threading.Thread(target=delay, daemon=True)
    slow_disk.start()
    deploy_writer(host, "busy", 1, logging)
    assert not slow_disk.is_alive()
    assert kept_numbers(host, "busy") == (list(range(1, 1002)), "")


def test_a_log_for_which_the_disk_had_no_room_is_named(host: Host) -> None:
    deploy_writer(host, "full", 1001, {"driver": "json-file"})
    host.run("mount --mkdir -t tmpfs -o size=1m tmpfs /var/lib/rosterctl/projects/full/logs")
    deploy_writer(host, "full", 1, {"driver": "json-file"})
    numbers, messages = kept_numbers(host, "full")
    assert not numbers
    assert "(release 1) was not kept: the host's disk had less than 100 MB free" in messages
