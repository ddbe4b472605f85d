"""Deploys on one host: real requests, Docker's HEALTHCHECK, migrations, and what the script refuses."""

from __future__ import annotations

import json
import shutil
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.quick_start import failed
from tests.e2e.readme import PYTHON, add_host, containers, until_served, write_project

pytestmark = needs_lab

ONCE = {"condition": "service_completed_successfully"}
IMAGE = "${IMAGE:-my-app}"
FLAKY = {"environment": {"FAILS": "${FAILS:-0}"}, "volumes": ["../flaky_app.py:/app/plain.py:ro"]}


def step(code: str, **rest: object) -> dict[str, object]:
    return {"image": IMAGE, "command": [*PYTHON, code], "volumes": ["./data:/data"], **rest}


MIGRATIONS = {
    "seed": step("open('/data/steps', 'a').write('seed ')", depends_on={"migrate": ONCE}),
    "migrate": step("${MIGRATE:-pass}; open('/data/steps', 'a').write('migrate ')"),
}


@dataclass
class Project:
    """Its site has its name. `others` are its services besides `app`, and `command` deploys it."""

    host: Host
    name: str
    others: dict[str, object]
    command: str

    def write(self, **app: object) -> None:
        shutil.copy(Path(__file__).with_name("flaky_app.py"), self.host.home)
        services = {"app": {"image": IMAGE, "labels": [f"rosterd.hosts={self.name}"], **app}, **self.others}
        write_project(self.host, self.name, services, networks={"default": {"labels": {"a": "${LABEL:-1}"}}})

    def deploy(self, code: int, options: str = "", **variables: str) -> str:
        """Return the messages. Unless the deploy succeeds, the containers must be as before."""
        before = containers(self.host, self.name)
        done = self.host.attempt(f"cd {self.name}; {self.command} {options}", variables)
        assert done.returncode == code, done.stderr
        assert (containers(self.host, self.name) == before) is bool(code), done.stderr
        return done.stderr

    @property
    def steps(self) -> list[str]:
        return self.host.run(f"cat /var/lib/rosterctl/projects/{self.name}/data/data/steps").split()

    @property
    def outcomes(self) -> list[str]:
        history = json.loads(self.host.run(f"rosterctl history --json -p {self.name}"))
        return [release["outcome"] for release in history["releases"]]


def test_only_a_verified_version_stays(lab: Lab, web: Host) -> None:
    shop = Project(web, "shop", MIGRATIONS, "rosterctl deploy --yes")
    probe = {"test": ["CMD", *PYTHON, "${PROBE:-pass}"], "interval": "1s", "retries": 2}
    shop.write(**FLAKY, healthcheck=probe, depends_on={"seed": ONCE})
    shop.deploy(0)
    until_served(lab, web, 1)
    with lab.stranger.traffic(web.address, "shop/cart") as responses:
        assert "GET /cart" in shop.deploy(1, FAILS="1")
        assert "GET /cart?a=1&b" in shop.deploy(1, "--skip-init --try '/cart?a=1&b'", FAILS="1")
        assert "ValueError" in shop.deploy(1, "--skip-init", FAILS="a crash at the start")
        assert "no database" in shop.deploy(1, "--skip-init", PROBE="raise SystemExit('no database')")
        assert "no such table" in shop.deploy(1, MIGRATE="raise SystemExit('no such table')")

        # Of two deploys at once, the later one is refused, or finds nothing left to do.
        command = "cd shop; IMAGE=other-app rosterctl deploy --watch 3 --closes '/old/*'"
        with ThreadPoolExecutor() as threads:
            runs = list(threads.map(web.attempt, [command] * 2))
        assert sorted(run.returncode for run in runs) in ([0, 2], [0, 0]), runs
        until_served(lab, web, 1, version="2")
    assert failed(responses) == []
    assert shop.outcomes == ["kept", *["undone"] * 5, "kept"]
    assert shop.steps == ["migrate", "seed"] * 3


@pytest.mark.release
def test_script_refuses_or_names_what_would_go_wrong(lab: Lab, web: Host) -> None:
    blog = Project(web, "blog", {"worker": {"image": IMAGE}}, "../rosterd-deploy")
    usual = {"volumes": ["./data:/data"], "ports": ["8000", "9000-9009:8000"]}
    blog.write(**usual)
    composes = ["docker compose", *filter(None, [shutil.which("docker-compose")])]
    web.run("cd blog; docker compose up -d")
    for change, named in (
        ({"container_name": "blog"}, "has a container_name"),
        ({"ports": ["8080:8000"]}, "fixed port 8080"),
        ({"ports": ["127.0.0.1:8080:8000"]}, "fixed port 8080"),
        ({"volumes": ["./my data:/data"]}, "blog/my data"),
        ({"pre_start": [{"command": [*PYTHON, "pass"]}]}, "pre_start"),  # before 5.3, Compose itself refuses the key
    ):
        blog.write(**usual | change)
        for compose in composes:
            assert named in blog.deploy(2, "app", COMPOSE=compose)

    blog.write(**usual)
    blog.deploy(2, "app", LABEL="2")

    blog.write(**usual, build=".")
    other = add_host(lab, "other")
    other.docker("tag", "other-app", "my-app")
    assert "is not the same" in blog.deploy(2, f"--on default --on {other.url} app")

    messages = blog.deploy(0, "--watch 0 app", IMAGE="other-app")
    assert "is newer than the image" in messages
    assert "worker will stay" in messages
