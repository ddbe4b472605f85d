"""`rosterd-deploy` on a Docker host: real requests, Docker's HEALTHCHECK, migrations, and what it refuses to begin."""

from __future__ import annotations

import shutil
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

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
    """Its site has its name. `others` are its services besides `app`."""

    host: Host
    name: str
    others: dict[str, object]

    def write(self, **app: object) -> None:
        shutil.copy(Path(__file__).with_name("flaky_app.py"), self.host.home)
        services = {"app": {"image": IMAGE, "labels": [f"rosterd.hosts={self.name}"], **app}, **self.others}
        write_project(self.host, self.name, services, networks={"default": {"labels": {"a": "${LABEL:-1}"}}})

    def deploy(self, code: int, options: str = "", **variables: str) -> str:
        """Return the messages. Unless the deploy succeeds, the containers must be as before."""
        before = containers(self.host, self.name)
        done = self.host.attempt(f"cd {self.name}; ../rosterd-deploy {options} app", variables)
        assert done.returncode == code, done.stderr
        assert (containers(self.host, self.name) == before) is bool(code), done.stderr
        return done.stderr

    @property
    def steps(self) -> list[str]:
        return (self.host.home / self.name / "data" / "steps").read_text().split()


def test_only_a_verified_version_stays(lab: Lab, web: Host) -> None:
    shop = Project(web, "shop", MIGRATIONS)
    probe = {"test": ["CMD", *PYTHON, "${PROBE:-pass}"], "interval": "1s", "retries": 2}
    shop.write(**FLAKY, healthcheck=probe, depends_on={"seed": ONCE})
    web.run("cd shop; docker compose up -d")
    until_served(lab, web, 1)
    with lab.stranger.traffic(web.address, "shop/cart") as responses:
        assert "rescued by the old version (GET /cart)" in shop.deploy(1, FAILS="1")
        assert "GET /cart?a=1&b" in shop.deploy(1, "--skip-init --try '/cart?a=1&b'", FAILS="1")
        assert "ValueError" in shop.deploy(1, "--skip-init", FAILS="a crash at the start")
        assert "no database" in shop.deploy(1, "--skip-init", PROBE="raise SystemExit('no database')")
        assert "no such table" in shop.deploy(1, MIGRATE="raise SystemExit('no such table')")
        shop.deploy(2, LABEL="2")
        assert ": not worse" in shop.deploy(0, "--watch 3 --closes '/old/*'", IMAGE="other-app")
    assert failed(responses) == []
    assert shop.steps == ["migrate", "seed"] * 3


def test_one_deploy_at_a_time_and_back_by_hand(lab: Lab, web: Host) -> None:
    wiki = Project(web, "wiki", {})
    wiki.write(**FLAKY)
    web.run("cd wiki; docker compose up -d --scale app=2")
    until_served(lab, web, 2, "wiki")
    assert "no previous version" in wiki.deploy(2, "--rollback")
    with lab.stranger.traffic(web.address, "wiki/cart", methods=("GET", "POST")) as responses:
        with ThreadPoolExecutor() as threads:
            runs = threads.map(web.attempt, ["cd wiki; IMAGE=other-app ../rosterd-deploy --watch 3 app"] * 2)
        done, refused = sorted(runs, key=lambda run: run.returncode)
        assert (refused.returncode, done.returncode) == (2, 0), refused.stderr + done.stderr
        assert "is being deployed by" in refused.stderr
        until_served(lab, web, 2, "wiki", "2")

        # The same version again, which is no version to go back to.
        wiki.deploy(0, "--watch 0", IMAGE="other-app")

        # The file now has a definition that would fail, and a migration too.
        wiki.others = MIGRATIONS
        wiki.write(**FLAKY, depends_on={"seed": ONCE})
        wiki.deploy(0, "--rollback --watch 1", FAILS="1", MIGRATE="raise SystemExit(1)")
        until_served(lab, web, 2, "wiki", "1")
    assert failed(responses) == []
    assert len(web.run("cd wiki; docker compose ps --all -q app").split()) == 2


def test_what_would_go_wrong_is_refused_or_named(lab: Lab, web: Host) -> None:
    blog = Project(web, "blog", {"worker": {"image": IMAGE}})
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
            assert named in blog.deploy(2, COMPOSE=compose)

    blog.write(**usual, build=".")
    other = add_host(lab, "other")
    other.docker("tag", "other-app", "my-app")
    assert "is not the same" in blog.deploy(2, f"--on default --on {other.url}")

    messages = blog.deploy(0, "--watch 0", IMAGE="other-app")
    assert "is newer than the image" in messages
    assert "worker will stay" in messages
