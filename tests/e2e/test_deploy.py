"""Deploys on one host: Docker's HEALTHCHECK, migrations, snapshots, an app behind nginx, and the script."""

import json
import shlex
import shutil
import socket
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.quick_start import failed
from testbed.polling import until
from tests.e2e.journal import journal_site, listed_snapshots, read_journal, write_journal
from tests.e2e.laptop import PROJECTS, stand_in
from tests.e2e.readme import PYTHON, add_host, containers, printed, until_served, write_project
from tests.e2e.slow_starter import FRONT, UPLOADS, slow_starter
from tests.e2e.uploads import Uploads

pytestmark = needs_lab

ONCE = {"condition": "service_completed_successfully"}
IMAGE = "${IMAGE:-my-app}"
WIKI = "wiki.example.org"
FLAKY = {"environment": {"FAILS": "${FAILS:-0}"}, "volumes": ["../flaky_app.py:/app/plain.py:ro"]}
SQLITE_DOCKERFILE = """FROM rosterd-registrar
RUN install -d -o 1000 /app && echo 1 >/VERSION
COPY sqlite_app.py /app/
USER 1000
HEALTHCHECK NONE
ENTRYPOINT ["python", "/app/sqlite_app.py"]
"""


STORE = """import os, pathlib, time
file, version = pathlib.Path('/data/rows'), os.environ['VERSION']
written_by, rows = file.read_text().split() if file.exists() else (version, '200')
file.write_text(f'{version} {rows if written_by <= version else 0}')
time.sleep(600)"""
"""It converts its file at its start, and begins empty on a later format, as Redis does."""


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


@pytest.mark.stored_data
def test_snapshot_takes_data_back_after_a_failed_release_and_on_request(lab: Lab, web: Host) -> None:
    site = journal_site(web.home / "journal", IMAGE)
    write_project(web, "journal", {"app": site}, volumes={"journal": {}})

    def rosterctl(arguments: str, code: int = 0, image: str = "my-app") -> str:
        done = web.attempt(f"cd journal; rosterctl {arguments}", {"IMAGE": image})
        print(f"$ rosterctl {arguments}\n{done.stdout}{done.stderr}")  # noqa: T201  shown if the test fails
        assert done.returncode == code
        return done.stdout

    rosterctl("deploy")
    write_journal(web)
    first = ["migrated-1", "written-1"]
    with lab.stranger.traffic(web.address, "journal/", rate=5) as responses:
        rosterctl("deploy", 1, "broken-app")  # snapshot 2 has the data before it, and 3 the data that it has left
        assert read_journal(lab, web) == ["1", *first]
        rosterctl("deploy --watch 0", 0, "other-app")  # snapshot 4
    assert failed(responses) == []
    assert not [response for response in responses if "broken" in response.body]
    write_journal(web)
    latest = [*first, "migrated-2", "written-2"]

    rosterctl("restore-snapshot 3", 2)  # nobody has agreed
    rosterctl("restore-snapshot 99 --yes", 2)
    assert read_journal(lab, web) == ["2", *latest]
    rosterctl("restore-snapshot 3 --yes")  # snapshot 5 has the data that it replaces
    assert read_journal(lab, web) == ["2", *first, "migrated-broken", "migrated-2"]
    rosterctl("restore-snapshot 5 --yes")
    assert read_journal(lab, web) == ["2", *latest]
    assert listed_snapshots(rosterctl("snapshots")) == [[str(number), "web", "app"] for number in range(1, 7)]

    rosterctl("restore-snapshot -p '' 3 --yes", 2)  # as from an unset variable
    damaged = "/var/lib/rosterctl/projects/journal/snapshots/3"
    web.run(f"""printf '\\377' >"$(find {damaged} -type f -name journal)" """)  # the app cannot start with that
    rosterctl("restore-snapshot 3 --yes", 1)  # snapshot 7 has the data that it replaces
    rosterctl("restore-snapshot 7 --yes")
    assert read_journal(lab, web) == ["2", *latest]

    # The way back from a release that was kept.
    rosterctl("restore-snapshot 4 --yes --no-start")
    assert containers(web, "journal") == []
    rosterctl("maint --service app")
    rosterctl("rollback --watch 0")
    assert lab.stranger.get(web.address, "journal/").status == 503
    rosterctl("ready --service app")
    assert read_journal(lab, web) == ["1", *first]


@pytest.mark.stored_data
def test_no_earlier_version_of_a_store_or_a_migrating_job_runs_on_later_data(web: Host) -> None:
    def rosterctl(arguments: str, code: int = 0, image: str = "other-app", **keys: object) -> str:
        store = step(STORE, stop_signal="SIGKILL", **{"x-rosterd": {"kind": "data"}}, **keys)
        job = step("import os; open('/data/schema', 'w').write(os.environ['VERSION'])")
        write_project(web, "keys", {"store": store, "flyway": job}, **{"x-rosterd": {"data": []}})
        done = web.attempt(f"cd keys; rosterctl {arguments}", {"IMAGE": image})
        assert done.returncode == code, done.stderr
        return done.stderr

    def stored(name: str) -> str:
        return web.run(f"cat /var/lib/rosterctl/projects/keys/data/data/{name}")

    rosterctl("deploy", image="my-app")
    rosterctl("deploy flyway")
    assert "`rosterctl run flyway`" in rosterctl("rollback")
    assert stored("schema") == "2"

    failing = {"test": ["CMD", *PYTHON, "import time; time.sleep(1); exit(1)"], "interval": "1s", "retries": 1}
    assert "`rosterctl deploy store`" in rosterctl("deploy store", 1, healthcheck=failing)
    assert stored("rows") == "2 200"
    assert web.docker("ps", "--all", "--filter=name=keys-store", "--format={{.Names}}") == "keys-store-2\n"


@pytest.mark.release
def test_app_behind_nginx_is_released_undone_and_rolled_back_with_it(lab: Lab, web: Host) -> None:
    folder = shutil.copytree(PROJECTS / "wiki", web.home / "wiki")
    (folder / "compose.yaml").write_text(printed("deploys.md#an-app-behind-its-own-nginx", "yaml")[0])
    web.load(stand_in("nginx"), stand_in("php"))
    web.run("docker tag rosterd-test-nginx nginx:1.28; docker tag rosterd-test-php php")

    def release(version: str, code: int = 0, command: str = "deploy") -> None:
        (folder / "VERSION").write_text(version)
        done = web.attempt(f"cd wiki; rosterctl {command} --watch 0")
        assert done.returncode == code, done.stderr

    release("1")
    until_served(lab, web, 1, WIKI, "1")
    assert lab.stranger.get(web.address, f"{WIKI}/style.css").body == (folder / "public" / "style.css").read_text()
    with lab.stranger.traffic(web.address, WIKI, rate=5, methods=("GET", "POST")) as responses:
        release("2")
        until_served(lab, web, 1, WIKI, "2")
        before = containers(web, "wiki", "nginx"), containers(web, "wiki", "php")
        release("broken", 1, "deploy --try /page")
        until_served(lab, web, 1, WIKI, "2")
        assert (containers(web, "wiki", "nginx"), containers(web, "wiki", "php")) == before
        release("broken", 0, "rollback previous")
        until_served(lab, web, 1, WIKI, "1")
    assert failed(responses) == []
    assert {response.body.split()[0] for response in responses} == {"1", "2"}
    assert Project(web, "wiki", {}, "rosterctl deploy").outcomes == ["kept", "kept", "undone", "kept"]


@pytest.mark.release
def test_app_that_breaks_a_page_behind_an_unknown_front_is_undone(lab: Lab, web: Host) -> None:
    front = {"image": "my-app", "entrypoint": [*PYTHON, FRONT], "labels": ["rosterd.hosts=front", "rosterd.port=8000"]}
    write_project(web, "front", {"front": front, "api": slow_starter(web.home / "front")})
    web.run("cd front; rosterctl deploy --watch 0")
    with lab.stranger.traffic(web.address, "front/cart", rate=5):
        until_served(lab, web, 1, "front/cart", "1")
        broken = web.attempt("cd front; VERSION=broken rosterctl deploy --yes")
        assert (broken.returncode, "front: worse than the old version" in broken.stderr) == (1, True), broken.stderr
        assert Project(web, "front", {}, "rosterctl deploy").outcomes == ["kept", "undone"], broken.stderr
        until_served(lab, web, 1, "front/cart", "1")
        good = web.attempt("cd front; VERSION=2 rosterctl deploy --yes --watch 3")
        assert (good.returncode, "0 failed" in good.stderr) == (0, True), good.stderr


@pytest.mark.stored_data
def test_site_with_a_volume_finishes_an_upload_and_is_not_probed_early(lab: Lab, web: Host) -> None:
    site = slow_starter(web.home / "files") | UPLOADS
    write_project(web, "files", {"app": site}, volumes={"files": {}})
    web.run("cd files; rosterctl deploy --watch 0")
    until_served(lab, web, 1, "files", "1")
    output = web.home / "files.log"
    output.touch()
    with lab.stranger.thread() as thread:
        upload = thread.submit(socket.create_connection, (web.address, 80), 60).result()
    with upload, lab.stranger.traffic(web.address, "files/", rate=5) as responses, ThreadPoolExecutor() as threads:
        upload.sendall(b"POST / HTTP/1.1\r\nHost: files\r\nContent-Length: 2\r\n\r\n")
        deploy = threads.submit(web.attempt, f"cd files; VERSION=2 rosterctl deploy --yes --watch 0 2>{output}")
        until(lambda: "1 write in progress" in output.read_text(), "the wait for the upload", details=output.read_text)
        upload.sendall(b"ok")
        assert upload.recv(100).split()[1] == b"200"
        assert deploy.result().returncode == 0, output.read_text()
        until_served(lab, web, 1, "files", "2")
    assert failed(responses) == []


@pytest.mark.release
def test_front_job_and_data_with_a_route_keep_their_roles(lab: Lab, web: Host) -> None:
    """Only its own code tells the front of `api`. It has a plain `depends_on` to a job, as a site may to Flyway."""
    front = {"command": [*PYTHON, FRONT + "# ${V}"], "depends_on": ["job"]}
    services = {
        "front": {"image": "other-app", "labels": ["rosterd.hosts=roles"], **front},
        "api": {"image": "my-app", "restart": "always"},
        "job": {"image": "my-app", "command": [*PYTHON, "import time; time.sleep(2) # ${V}"]},
        "store": {"image": "${STORE}", "volumes": ["store:/data"], "labels": {"rosterd.hosts": "store"}},
    }
    sections = {"volumes": {"store": {}}, "x-rosterd": {"data": ["store"]}}
    write_project(web, "roles", services, **sections)

    def rosterctl(arguments: str, code: int = 0, version: str = "2", store: str = "other-app") -> str:
        done = web.attempt(f"cd roles; rosterctl {arguments} --watch 0", {"V": version, "STORE": store})
        print(f"$ rosterctl {arguments}\n{done.stdout}{done.stderr}")  # noqa: T201  shown if the test fails
        assert done.returncode == code
        return done.stderr

    assert "http://store/" in rosterctl("deploy", version="1", store="my-app")
    until_served(lab, web, 1, "roles", "1")
    with lab.stranger.traffic(web.address, "store/", rate=5) as responses:
        assert "without the changes to store" in rosterctl("deploy")
    assert (failed(responses), {response.body.split()[0] for response in responses}) == ([], {"1"})
    job_ended_at = web.docker("inspect", "--format={{.State.FinishedAt}}", "roles-job-2")
    assert "2000" < job_ended_at < web.docker("inspect", "--format={{.State.StartedAt}}", "roles-front-2")

    services["store"]["labels"]["rosterd.allow"] = "0.0.0.0/0"
    write_project(web, "roles", services, **sections)
    assert "deploy store" in rosterctl("deploy", 2)
    rosterctl("deploy store")
    with lab.stranger.traffic(web.address, "store/", rate=5) as responses:
        assert "[repeated-job]" in rosterctl("rollback")
    assert (failed(responses), {response.body.split()[0] for response in responses}) == ([], {"2"})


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


def interrupt_a_large_copy(web: Host, site: Uploads) -> None:
    volume = web.folder / "data/volumes/album_files/_data"
    site.python("open('/uploads/film', 'w').truncate(3 * 2**30)")
    deploy = "echo $$ >group; exec rosterctl deploy --yes --copy-data"
    with ThreadPoolExecutor() as threads:
        run = threads.submit(site.run, f"env --default-signal setsid --wait sh -c {shlex.quote(deploy)}", 1)
        until(lambda: any(volume.rglob("film")) or run.done(), "the copy to begin")
        site.run("kill -INT -$(cat group)")
        assert run.result().endswith(" is undone\n")
    until(lambda: not any(volume.iterdir()), "the end of the partial copy")
    site.python("import os; os.remove('/uploads/film')")


@pytest.mark.stored_data
def test_stored_files_are_named_and_carried_into_their_new_volume(web: Host) -> None:
    site = Uploads(web, "album")
    site.define(user="1234", init=True)
    site.deploy()
    site.make_folder()
    site.store("a", "1")
    site.define(user="1234", image="other-app")
    assert ": /uploads [lost-files]" in site.run("rosterctl deploy", exit_code=2)
    (question,) = site.answer("rosterctl down >log 2>&1", lambda: "n", exit_code=2)
    assert ": /uploads [lost-files]" in question

    site.define(user="99", volumes=["files:/uploads"])
    assert "[covered-files]" in site.deploy("--new-data", exit_code=2)
    assert "[unwritable-path]" in site.deploy("--copy-data --dry-run")

    site.define(user="1234", volumes=["files:/uploads"], environment={"QUESTION": "1"})
    interrupt_a_large_copy(web, site)
    assert site.files() == ["a=1"]

    # The folder is empty at the plan, and gets its file while the deploy asks about the variable.
    site.python("import os; os.remove('/uploads/a')")
    site.answer("rosterctl deploy --copy-data --watch 0", lambda: site.store("a", "1") or "y")
    site.store("a", "2")
    site.store("b", "3")
    assert site.files() == ["a=12", "b=3"]
    assert web.docker("volume", "ls", "-q", "--filter=label=com.docker.compose.project=album") == "album_files\n"


@pytest.mark.stored_data
def test_late_mounts_get_a_live_file_and_the_files_of_an_outer_volume(web: Host) -> None:
    site, read = Uploads(web, "late"), "print(*(open(path).read() for path in ('/app/app.db', '/site/uploads/a')))"
    site.define(volumes=["/site"])
    site.deploy()
    site.python("import os; os.mkdir('/site/uploads'); open('/site/uploads/a', 'w').write('upload')")
    site.python("open('/app/app.db', 'w').write('live')")
    site.define(volumes=["/site", "files:/site/uploads"])
    assert ": /app/app.db [uncopied-files]" in site.deploy("--copy-data", exit_code=2)

    site.run("printf seed >app.db")
    site.define(volumes=["/site", "files:/site/uploads", "./app.db:/app/app.db"])
    assert site.deploy(exit_code=2).count("[covered-files]") == 2
    site.deploy("--copy-data")
    assert site.python(read) == "live upload\n"


@pytest.mark.stored_data
def test_recipe_gives_a_database_with_an_open_wal_a_folder_of_its_own(lab: Lab, web: Host) -> None:
    site = Uploads(web, "wal")
    keys = {"image": "wal-app", "build": ".", "labels": ["rosterd.hosts=wal", "rosterd.port=8000"]}
    site.define(**keys, environment={"DATABASE": "/app/db.sqlite3"})
    shutil.copy(Path(__file__).with_name("sqlite_app.py"), web.home / "wal")
    (web.home / "wal" / "Dockerfile").write_text(SQLITE_DOCKERFILE)
    site.deploy()
    write = "curl -fsS -m 40 --noproxy '*' -d '' -H 'Host: wal' 'http://127.0.0.1/[1-3]'"
    site.run(write)
    assert "accept: [/app/db.sqlite3]" in site.run("rosterctl restart", exit_code=2)
    assert lab.stranger.get(web.address, "wal/").body == "1 ok 3"

    site.define(**keys, environment={"DATABASE": "/data/db.sqlite3"}, volumes=["files:/data"])
    (recipe,) = printed("data.md#sqlite-with-a-wal", "sh")
    recipe = recipe.replace("shop-web-1", "wal-app-1").replace("shop_sqlite", "wal_files").replace("shop", "wal")
    site.run(recipe.replace("app/db", "app/mistyped"))
    until_served(lab, web, 1, "wal")
    site.run(recipe)
    output = site.deploy("--copy-data --accept uncopied-files")
    assert not [check for check in ("unwritable-path", "unfilled-mount", "drift") if check in output]
    site.run(write)
    assert lab.stranger.get(web.address, "wal/").body == "1 ok 6"


@pytest.mark.stored_data
def test_down_deletes_only_the_projects_own_data(web: Host) -> None:
    """Its volume `files` has become external, and the neighbour's name begins with its own."""
    site, neighbour, absolute = Uploads(web, "draft"), Uploads(web, "draft-2"), web.home / "absolute"
    neighbour.define(volumes=["./data:/uploads"])
    neighbour.deploy()
    neighbour.store("a", "theirs")
    volumes = ["files:/uploads", "./data:/data", "/anonymous", f"{absolute}:/absolute"]
    site.define(volumes=volumes)
    before = set(web.docker("volume", "ls", "--quiet").split())
    site.deploy()
    site.python("for folder in ('uploads', 'data', 'anonymous', 'absolute'): open(f'/{folder}/a', 'w').write('ours')")

    site.define(volume={"external": True, "name": "draft_files"}, volumes=volumes)
    site.run("rosterctl down --volumes --yes --confirm draft")
    assert web.run("ls /var/lib/rosterctl/projects") == "draft-2\n"
    assert set(web.docker("volume", "ls", "--quiet").split()) == before | {"draft_files"}
    assert web.run("cat $(docker volume inspect --format={{.Mountpoint}} draft_files)/a") == "ours"
    assert ((absolute / "a").read_text(), neighbour.files()) == ("ours", ["a=theirs"])


@pytest.mark.stored_data
def test_interrupted_load_does_not_see_an_end_of_its_input(web: Host) -> None:
    """Ctrl-C also ends the writer of the pipe. The reader commits at any end, as `psql -1` does."""
    site = Uploads(web, "load")
    site.define(volumes=["files:/uploads"])
    site.deploy()
    code = "import sys; line = input(); print(line, flush=True); sys.stdin.read(); open(f'/uploads/{line}', 'w')"
    reader = shlex.join([*PYTHON, code])
    for command in ("exec", "run"):
        pipeline = f"echo $$ >group; (echo cut; sleep 200) | rosterctl {command} app {reader} >{command}.out"
        output = web.home / "load" / f"{command}.out"
        output.touch()
        with ThreadPoolExecutor() as threads:
            threads.submit(web.attempt, f"cd load; env --default-signal setsid sh -c {shlex.quote(pipeline)}")
            until(output.read_text, "the load to begin")
            site.run("kill -INT -$(cat group)")
        site.run(f"echo whole-{command} | rosterctl {command} app {reader}")
    assert site.files() == ["whole-exec=", "whole-run="]
