"""Snapshots of a real SQLite database whose file is mounted alone."""

import re
from pathlib import Path

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.polling import until
from tests.e2e.journal import listed_snapshots
from tests.e2e.readme import write_project

pytestmark = [needs_lab, pytest.mark.release, pytest.mark.stored_data]

BROKEN = 9
DOCKERFILE = """FROM rosterd-registrar
RUN install -d -o 1000 /db
USER 1000
HEALTHCHECK NONE
ENTRYPOINT ["python", "/app.py"]
CMD []
"""
"""That image is at hand, and its Python has SQLite."""
SITE = {
    "build": ".",
    "user": "1000",
    "labels": ["rosterd.hosts=orders", "rosterd.port=8000"],
    "volumes": ["./app.db:/db/app.db", "./app.py:/app.py:ro", "./VERSION:/VERSION:ro"],
    "restart": "unless-stopped",
    "x-rosterd": {"snapshot": True, "accept": ["sqlite-wal"]},
}


class Orders:
    def __init__(self, lab: Lab, host: Host) -> None:
        self._lab, self._host, self._folder = lab, host, host.home / "orders"
        write_project(host, "orders", {"app": SITE})
        (self._folder / "app.py").write_bytes(Path(__file__).with_name("sqlite_app.py").read_bytes())
        (self._folder / "Dockerfile").write_text(DOCKERFILE)
        (self._folder / "app.db").touch()
        (self._folder / "app.db").chmod(0o666)

    def run(self, command: str, exit_code: int = 0) -> str:
        done = self._host.attempt(f"cd orders; exec 2>&1; {command}")
        print(f"$ {command}\n{done.stdout}")  # noqa: T201  shown if the test fails
        assert done.returncode == exit_code
        return done.stdout

    def deploy(self, version: int, exit_code: int = 0) -> str:
        (self._folder / "VERSION").write_text(str(version))
        return self.run("rosterctl deploy --watch 0", exit_code)

    def write(self, rows: int) -> None:
        self.read()
        self._host.run(f"curl -fsS -m 40 --noproxy '*' -d '' -H 'Host: orders' 'http://127.0.0.1/[1-{rows}]'")

    def read(self) -> str:
        def served() -> str:
            response = self._lab.stranger.get(self._host.address, "orders/")
            return response.body if response.status == 200 else ""

        return until(served, "the orders", every_s=0.3)

    def snapshots(self) -> list[int]:
        return [int(row[0]) for row in listed_snapshots(self.run("rosterctl snapshots"))]


def test_the_way_back_outlasts_failed_rollbacks_and_has_every_row(lab: Lab, web: Host) -> None:
    orders = Orders(lab, web)
    orders.deploy(1)
    orders.write(50)
    orders.run("cp compose.yaml accepted; sed -i 's/\"sqlite-wal\"//' compose.yaml")
    assert "[sqlite-wal]" in orders.deploy(BROKEN, 2)
    orders.run("mv accepted compose.yaml")
    orders.deploy(BROKEN, 1)  # snapshots 2 and 3
    assert orders.read() == "1 ok 50"
    orders.write(3)
    orders.deploy(2)  # snapshot 4
    orders.write(40)

    first, *_ = [orders.run("rosterctl rollback --watch 0", 1) for _ in range(3)]  # snapshots 5 to 10
    assert (orders.read(), orders.snapshots()) == ("2 ok 93", [1, 4, 5, 7, 9, 10])

    orders.write(7)
    assert "WAL" in orders.run("rosterctl restore-snapshot 4 --yes")  # snapshot 11
    assert orders.read() == "2 ok 53"
    orders.run("rosterctl restore-snapshot 11 --yes")
    assert orders.read() == "2 ok 100"

    ((restore, rollback),) = re.findall(r"run `(.*--no-start)`, and then `(.*)`", first)
    orders.run(f"{restore} --yes")
    status = orders.run("rosterctl status || true")
    assert (f"`{rollback}`" in status, "restart" in status) == (True, False)
    orders.run(rollback)
    assert orders.read() == "1 ok 53"
    assert "release 1 " in orders.run("rosterctl snapshots").splitlines()[-1]
