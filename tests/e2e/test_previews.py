"""A preview beside production, with Postgres: no write reaches the other project, and `down` deletes only its own."""

import shutil
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import needs_lab
from testbed.containers.programs import oldest_compose
from testbed.containers.workstation import ROSTERCTL
from testbed.polling import until
from tests.compat.releases import V0_6, install
from tests.e2e.laptop import stand_in
from tests.e2e.readme import containers, usual_images, write_project

pytestmark = [needs_lab, pytest.mark.release]

WRITES = 40
DB = {
    "image": "postgres",
    "environment": {"POSTGRES_PASSWORD": "secret"},
    "volumes": ["db:/var/lib/postgresql/data"],
    "x-rosterd": {"kind": "data"},
}
APP = {
    "image": "postgres",
    "command": ["sleep", "infinity"],
    "init": True,
    "environment": {"PGHOST": "db", "PGPASSWORD": "secret"},
    "x-rosterd": {"kind": "worker"},
}


@pytest.fixture(scope="module")
def host(shared_lab):
    host = shared_lab.add("web", usual_images() | {"postgres": stand_in("postgres")}, newest=True)
    host.install("rosterctl", ROSTERCTL)
    host.run("rosterctl setup")
    return host


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    """The variables that make `rosterctl` that of 0.6.0."""
    return {"PYTHONPATH": install(V0_6, tmp_path_factory.mktemp("release")).environ["PYTHONPATH"]}


@dataclass
class Project:
    host: Host
    folder: str
    name: str
    environ: dict[str, str] = field(default_factory=dict)

    def attempt(self, arguments, **environ):
        done = self.host.attempt(f"cd {self.folder}; rosterctl -p {self.name} {arguments} 2>&1", self.environ | environ)
        print(f"$ rosterctl -p {self.name} {arguments}\n{done.stdout}")  # noqa: T201  shown if the test fails
        return done

    def run(self, arguments, exit_code=0, **environ):
        done = self.attempt(arguments, **environ)
        assert done.returncode == exit_code
        return done.stdout

    def delete(self, **environ):
        return self.run(f"down --volumes --yes --confirm {self.name}", **environ)

    def sql(self, statement):
        (db,) = containers(self.host, self.name, "db")
        until(lambda: not self.host.attempt(f"docker exec {db} pg_isready -h 127.0.0.1").returncode, "Postgres")
        return self.host.docker("exec", db, "psql", "-tAc", statement).strip()

    def orders(self):
        self.sql("create table if not exists orders ()")
        return int(self.sql("select count(*) from orders"))

    def write_orders(self):
        """Each has a connection of its own, to the name `db`."""
        (app,) = containers(self.host, self.name, "app")
        script = f"for _ in $(seq {WRITES}); do psql -qc 'insert into orders default values'; done"
        self.host.docker("exec", app, "sh", "-ec", script)

    def volume(self):
        (db,) = containers(self.host, self.name, "db")
        return self.host.docker("inspect", "--format={{range .Mounts}}{{.Name}}{{end}}", db).strip()


def write(host, folder, network, services=None):
    sections = {"volumes": {"db": {}}, "networks": {"default": {"name": network}}}
    write_project(host, folder, services or {"db": DB, "app": APP}, **sections)


@pytest.mark.stored_data
def test_no_write_of_production_reaches_a_preview(host, released):
    write(host, "shop", "shop-net")
    shop, preview = Project(host, "shop", "shop"), Project(host, "shop", "pr7")
    shop.run("deploy")
    assert "shop has the name db" in preview.run("deploy --yes", 2)
    assert not containers(host, "pr7", "db")

    write(host, "own", "${COMPOSE_PROJECT_NAME}-net")
    remedied = Project(host, "own", "pr8")
    remedied.run("deploy --yes")
    assert (shop.orders(), remedied.orders()) == (0, 0)
    shop.write_orders()
    assert (shop.orders(), remedied.orders()) == (WRITES, 0)

    # 0.6.0 lets the preview in. From then on both are warned, and neither is blocked.
    preview.run("deploy --yes", **released)
    assert preview.orders() == 0
    shop.write_orders()
    print(f"with 0.6.0, {preview.orders()} of {WRITES} writes went to the preview")  # noqa: T201
    plan = preview.run("deploy")
    assert "nothing to do" in plan
    assert "warning: db: shop has the name db" in plan
    assert "pr7 has the name db" in shop.run("status --check", 1)
    assert "warning: db: pr7" in shop.run("restart app")
    assert "warning: db: pr7" in shop.run("run app true")
    preview.delete()
    assert "has the name" not in shop.attempt("status --check").stdout

    shop.run("down --yes")
    assert "shop, which is down," in preview.run("deploy --yes", 2)


def test_plain_compose_and_a_simultaneous_deploy_have_their_names(host):
    write(host, "plain", "plain-net")
    host.run("cd plain; docker compose create db")
    assert "plain has the name db" in Project(host, "plain", "late").run("deploy --yes", 2)

    write(host, "race", "race-net")
    rivals = [Project(host, "race", name) for name in ("one", "two")]
    with ThreadPoolExecutor() as threads:
        runs = list(threads.map(lambda rival: rival.attempt("deploy --yes"), rivals))
    assert any(run.returncode and "has the name db" in run.stdout for run in runs)
    assert sum(len(containers(host, rival.name, "db")) for rival in rivals) <= 1


@pytest.mark.stored_data
def test_a_volume_that_has_become_external_stays(host):
    def write_file(*external):
        volumes = {key: {"external": True, "name": f"blog_{key}"} if key in external else {} for key in keys}
        mounts = [*DB["volumes"], *(f"{key}:/{key}" for key in keys[1:])]
        write_project(host, "blog", {"db": DB | {"volumes": mounts}}, volumes=volumes)

    keys = ("db", "undeployed", "own")
    blog = Project(host, "blog", "blog")
    write_file()
    blog.run("deploy")
    blog.sql(f"create table orders as select generate_series(1, {WRITES})")
    write_file("db")
    assert "nothing to do" in blog.run("deploy")
    without_checkout = Project(host, ".", "blog").run("down --volumes --dry-run")
    assert [line.split()[2] for line in without_checkout.splitlines() if "it is external" in line] == ["blog_db"]

    write_file("undeployed")  # now only the records know of db, and only the file knows of the other one
    blog.delete()
    assert host.docker("volume", "ls", "--quiet", "--filter=name=blog_").split() == ["blog_db", "blog_undeployed"]
    write_file("db")
    blog.run("deploy")
    assert blog.orders() == WRITES


@pytest.mark.stored_data
def test_the_name_after_p_names_the_volume_with_an_old_compose(host, released):
    plugins = host.home / "old-client" / "cli-plugins"
    plugins.mkdir(parents=True)
    shutil.copy(oldest_compose(), plugins / "docker-compose")
    old_compose = {"DOCKER_CONFIG": str(plugins.parent)}
    assert "2.26.0" in host.run("docker compose version", old_compose)
    db = DB | {"labels": {"stage": "${COMPOSE_PROJECT_NAME}"}}
    write_project(host, "wiki", {"db": db}, volumes={"db": {"name": "${COMPOSE_PROJECT_NAME}-db"}})
    (host.home / "wiki" / ".env").write_text("COMPOSE_PROJECT_NAME=wiki\n")

    live, preview = (Project(host, "wiki", name, old_compose) for name in ("live", "pr9"))
    live.run("deploy", **released)
    live.sql(f"create table orders as select generate_series(1, {WRITES})")
    assert "nothing to do\n" in live.run("deploy")
    assert "warning" not in preview.run("deploy --yes")
    assert (live.volume(), preview.volume()) == ("wiki-db", "pr9-db")
    assert "nothing to do\n" in Project(host, "wiki", "pr9").run("deploy")

    for returning in (live, Project(host, "wiki", "live")):  # with the old Compose, and with today's
        returning.run("down --yes")
        assert "was released with COMPOSE_PROJECT_NAME=wiki" in returning.run("deploy --yes")
        assert (returning.volume(), returning.orders()) == ("wiki-db", WRITES)
    assert preview.orders() == 0
