"""Open ports, and files outside the volumes. `tests/e2e/test_storage.py` has what needs a real engine."""

from contextlib import closing

import pytest
from requests import ReadTimeout

from rosterd_ctl.checks.file_search import MAX_UNSAMPLED
from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.commands.stored_files import LIMIT_S
from rosterd_ctl.state.ledger import START_S, Ledger
from rosterd_node.lock.protocol import HISTORY
from tests.simulation.releases.container_files import status_response
from tests.simulation.releases.world import UPLOADS, Accident, World
from tests.unit.ctl.world import port

OPEN = "[open-port]"
LOST = "[lost-files]"


@pytest.fixture
def world(tmp_path):
    with closing(World(tmp_path)) as world:
        world.hosts = ["web1"]
        yield world


def warned(command, text):
    """Return the services for which a successful command has printed a finding with this text."""
    assert command.exit_code == 0, command.output
    lines = [
        line for line in command.output.splitlines() if line.startswith(("warning: ", "attention: ")) and text in line
    ]
    return {name for line in lines for name in line.split(": ")[1].split(", ")}


def store(world, *paths, after_s=START_S + 1):
    (container,) = world.web1.docker.running("web")
    container.files.update(dict.fromkeys(paths, container.started_at + after_s))


@pytest.mark.parametrize("address", ["", "0.0.0.0", "::", "127.0.0.1"])  # noqa: S104
def test_each_plan_warns_of_a_port_without_an_address(world, address):
    world.services["php"] = world.services["worker"] | {"x-rosterd": {"kind": "app"}}
    world.services["web"]["depends_on"]["php"] = {"condition": "service_started"}
    for number, name in enumerate(("web", "db", "worker", "php"), 8000):
        world.services[name]["ports"] = [port(number, address)]
    for command in (world.deploy(), world.deploy(), world.restart()):
        assert warned(command, OPEN) == (set() if address else {"web", "db", "php", "worker"})


def test_port_that_docker_chooses_is_open_too(world):
    world.services["web"]["ports"] = [{"target": 53, "protocol": "udp"}]
    assert warned(world.deploy(is_dry_run=True), OPEN) == {"web"}
    assert '"127.0.0.1::53/udp"' in world.command.output


def test_port_of_a_database_that_is_meant_to_be_open_needs_no_new_container(world):
    world.services["db"]["ports"] = [port(5432)]
    world.deploy()
    world.services["db"]["ports"] = [port(5432, "0.0.0.0")]  # noqa: S104
    assert not warned(world.deploy(), OPEN)


def test_rollback_to_a_volume_is_not_refused(world):
    world.services["web"]["volumes"] = [UPLOADS]
    world.deploy()
    del world.services["web"]["volumes"]
    world.deploy()
    store(world, "/uploads/a.png")
    assert warned(world.roll_back(), LOST) == {"web"}


def test_temporary_files_caches_and_logs_do_not_count(world):
    world.deploy()
    names = ("tmp/a", "client_temp/1", ".cache/a", "__pycache__/a.pyc", "logs/a", "app.log.1.gz", "app.pid")
    names += ("sessions/a", "flask_session/a", "sess_0a1b", "templates_c/a.php")
    store(
        world,
        "/run/a",
        "/sbin/docker-init",
        "/usr/sbin/docker-init",
        "/root/.bash_history",
        *(f"/uploads/{name}" for name in names),
    )
    world.services["web"]["volumes"] = [UPLOADS]
    assert not warned(world.deploy(), LOST)


def test_folders_that_were_written_after_the_start_are_named(world):
    world.deploy()
    store(world, "/static/app.js", *(f"/blog/theme/{number}.css" for number in range(50)), after_s=0)
    store(world, "/blog/posts.db", "/uploads2/2026/a.png", "/templates/a")
    assert not warned(world.deploy(), LOST)
    world.services["web"]["volumes"] = [UPLOADS]
    for command in (world.deploy(is_dry_run=True), world.restart()):
        assert warned(command, ": /blog, /templates, /uploads2 [lost-files]") == {"web"}


@pytest.mark.parametrize(("stored_s", "is_named"), [(9, False), (10.25, False), (10.75, True), (10, True)])
def test_unrecorded_start_ends_with_its_release_and_a_whole_second_may_lie_after_it(
    world, monkeypatch, stored_s, is_named
):
    monkeypatch.setattr(Ledger, "with_served", lambda ledger, _moments: ledger)  # as 0.12.0 has left it

    def head(url, params, **options):
        if params["path"].endswith(HISTORY):
            return status_response({HISTORY: second + 10.5}, HISTORY)
        return usual_head(url, params, **options)

    world.deploy()
    (container,) = world.web1.docker.running("web")
    second = int(container.started_at)
    container.files["/uploads/a.png"] = second + stored_s
    usual_head, world.web1.docker.head = world.web1.docker.head, head
    assert ("lost-files" in world.down(is_dry_run=True).ids) == is_named


def test_write_during_the_watch_is_stored_data(world):
    world.deploy()
    world.build()
    world.deploy(watch_s=25)
    store(world, "/static/a.css", after_s=0)
    store(world, "/app.db", after_s=20)
    command = world.restart(yes=False)
    assert command.exit_code == 2
    assert command.lines_of("lost-files")[0].endswith(": /app.db [lost-files]")


@pytest.mark.parametrize(
    ("path", "after_s", "exit_code"),
    [
        ("/a.conf", 0, 0),
        ("/config.json", 0, 0),
        ("/a.db", 0, 2),
        ("/db.json", 0, 2),
        ("/orders.csv", 0, 2),
        ("/data.yaml", 0, 2),
        ("/a.png", 30, 2),
    ],
)
def test_later_start_excuses_only_configuration_and_code(world, path, after_s, exit_code):
    world.deploy()
    world.wait(100)
    (container,) = world.web1.docker.running("web")
    container.started_at = world.scheduler.now
    store(world, path, after_s=after_s)
    command = world.restart(yes=False)
    assert command.exit_code == exit_code
    assert path in command.lines_of("lost-files" if exit_code else "start-files")[0]


def test_file_beside_the_code_is_named_and_not_its_folder(world):
    world.images["app"]["Files"] = {"/app/manage.py": ""}
    world.deploy()
    store(world, "/app/db.sqlite3", "/app/media/a.png")
    assert warned(world.restart(), ": /app/db.sqlite3, /app/media [lost-files]") == {"web"}


def test_database_is_named_and_accepted_with_its_wal(world):
    world.deploy()
    store(world, "/app.db", after_s=0)
    store(world, "/app.db-wal")
    assert warned(world.restart(is_dry_run=True), ": /app.db, /app.db-wal [lost-files]") == {"web"}
    world.services["web"]["x-rosterd"] = {"accept": ["/app.db"]}
    assert not warned(world.restart(is_dry_run=True), LOST)


def slow_down_diffs(world, duration_s):
    """Return a list that gets an entry for each diff."""

    def slow_get(url, timeout=3600, **options):
        response = get(url, **options)
        if url.endswith("/changes"):
            diffs.append(url)
            world.scheduler.sleep(min(duration_s, timeout))
            if duration_s > timeout:
                raise ReadTimeout
        return response

    diffs, get, world.web1.docker.get = [], world.web1.docker.get, slow_get
    return diffs


def test_slow_diff_is_awaited_only_where_it_can_stop_the_command(world):
    world.deploy()
    store(world, "/uploads/a.png")
    slow_down_diffs(world, 3 * LIMIT_S)
    world.build()
    assert warned(world.deploy(is_dry_run=True), LOST) == {"web"}
    assert world.deploy(yes=False, accepted=[Check.VARIABLES]).exit_code == 2
    assert "lost-files" in world.command.ids
    world.services["web"]["volumes"] = [UPLOADS]
    assert world.deploy().exit_code == 2
    assert not warned(world.restart(), LOST)
    assert "skipped-search" in world.command.ids


@pytest.mark.parametrize(("diff_s", "check", "exit_code"), [(8, "lost-files", 2), (60, "skipped-search", 0)])
def test_rollback_searches_for_ten_seconds_and_only_found_files_stop_it(world, diff_s, check, exit_code):
    for _ in range(2):
        world.build()
        world.deploy()
    store(world, "/uploads/a.png")
    slow_down_diffs(world, diff_s)
    began_at, planned = world.scheduler.now, []
    world.on_call = lambda: "SERVICE" in world.command.output and planned.append(world.scheduler.now)
    command = world.roll_back(yes=False)
    assert (command.exit_code, check in command.ids) == (exit_code, True)
    assert min(planned, default=world.scheduler.now) - began_at <= 10


@pytest.mark.parametrize(("build_s", "count"), [(6, 1), (300, 2)])
def test_slow_diff_runs_beside_the_build(world, build_s, count):
    world.deploy()
    store(world, "/uploads/a.png")
    diffs = slow_down_diffs(world, 7)
    world.build()
    command = world.deploy("web", built=["web"], in_build=lambda: world.scheduler.sleep(build_s))
    assert (warned(command, LOST), len(diffs)) == ({"web"}, count)


def test_file_that_is_stored_during_a_long_build_is_found(world):
    def build():
        world.scheduler.sleep(300)
        store(world, "/uploads/a.png")

    world.deploy()
    world.build()
    assert warned(world.deploy(built=["web"], in_build=build), LOST) == {"web"}


@pytest.mark.parametrize("path", ["", "/static/7/upload.css", "/static/7/deep/app.db", "/zzz/a"])
def test_many_files_of_the_start_stop_nothing_and_hide_no_stored_one(world, path):
    world.deploy()
    store(world, *(f"/static/{number % 100}/{number}.css" for number in range(2 * MAX_UNSAMPLED)), after_s=0)
    store(world, *filter(None, [path]))
    command = world.restart(yes=False)
    assert (command.exit_code, "lost-files" in command.ids) == ((2, True) if path else (0, False)), command.output


def test_search_without_an_end_is_a_question_and_holds_up_no_other_release(world):
    world.deploy()
    slow_down_diffs(world, 3600)
    world.build()
    command = world.deploy(yes=False, accepted=[Check.VARIABLES])
    assert (command.exit_code, "unchecked-files" in command.ids) == (2, True)
    began_at, planned = world.scheduler.now, []
    assert world.restart(accidents=[Accident("SERVICE", lambda: planned.append(world.scheduler.now))]).exit_code == 0
    assert planned[0] - began_at <= LIMIT_S


def test_changed_variable_of_a_database_is_not_said_to_be_applied(world):
    world.services["db"]["environment"] = {"POSTGRES_PASSWORD": "old"}
    assert not warned(world.deploy(), "[data-variables]")
    world.services["db"]["environment"] = {"POSTGRES_PASSWORD": "hush"}
    for command in (world.deploy(), world.deploy("db")):
        assert warned(command, "[data-variables]") == {"db"}
        assert "hush" not in command.output
    assert not warned(world.deploy(), "[data-variables]")


@pytest.mark.parametrize(
    ("address", "exit_code", "ids"),
    [("192.0.2.1", 2, {"foreign-address"}), ("198.51.100.1", 0, {"moved-address"}), ("127.0.0.1", 0, set())],
)
def test_dry_run_of_a_move_names_the_address_of_the_old_host(world, address, exit_code, ids):
    world.services = {"db": world.services["db"] | {"ports": [port(5432, address)]}}
    world.deploy()
    world.services["db"]["x-rosterd"], world.other_hosts = {"hosts": ["web2"]}, ["web2"]
    command = world.deploy(copies_data=True, is_dry_run=True)
    assert (command.exit_code, command.ids & {"foreign-address", "moved-address"}) == (exit_code, ids)


@pytest.mark.parametrize("is_down", [False, True])
def test_each_anonymous_volume_that_hides_a_newer_library_is_named(world, is_down):
    for name in ("web", "worker"):
        world.services[name]["volumes"] = [{"type": "volume", "target": "/app/node_modules"}]
    for version, expected in (("1", set()), ("1", set()), ("2", {"web", "worker"})):
        world.build()
        world.images["app"]["Files"] = {"/app/node_modules/library.js": version}
        assert warned(world.deploy(), "library.js") == expected
        if is_down:
            world.down()
