"""Which findings stop which command, and what answers them."""

import io
import re
from contextlib import closing

import pytest
import yaml

from rosterd_ctl.checks.consent import Consent, parse_question, require_valid_keys
from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import BY_ID, QUESTIONS, Check, Command
from rosterd_ctl.checks.report import Report
from rosterd_ctl.errors import Refused
from rosterd_ctl.project.extension import parse_service_keys
from tests.simulation.releases.world import UPLOADS, World
from tests.unit.ctl.world import port


@pytest.fixture
def world(tmp_path):
    with closing(World(tmp_path)) as world:
        world.hosts = ["web1"]
        yield world


@pytest.fixture
def type_in(monkeypatch):
    """Return a function that opens a terminal with this answer, or closes it for none."""

    def answer(text):
        keyboard = io.StringIO(f"{text}\n")
        keyboard.isatty = lambda: bool(text)
        monkeypatch.setattr("sys.stdin", keyboard)

    return answer


def store(world, *paths):
    (container,) = world.web1.docker.running("web")
    container.files.update(dict.fromkeys(paths, container.started_at + 100))


CHANGES = {
    "variables": {"environment": {"LOG": "a"}},
    "lost-protection": {"labels": {"rosterd.hosts": "web.example.org", "rosterd.allow": "10.0.0.0/8"}},
    "dropped-mount": {"volumes": [UPLOADS]},
}


def prepare(world, check):
    """Make two releases, so that a deploy and a rollback both have this finding, and a restart if it can."""
    if check == "open-port":
        world.services["web"]["ports"] = [port(8000)]
    plain = dict(world.services["web"])
    world.deploy()
    world.build()
    world.services["web"] |= CHANGES.get(check, {})
    assert world.deploy().exit_code == 0
    world.build()
    world.services["web"] = plain
    if check == "lost-files":
        store(world, "/media/a.png")


@pytest.mark.parametrize(
    ("check", "command", "codes"),
    [
        *((check, command, (2, 2)) for check in CHANGES for command in (World.deploy, World.roll_back)),
        *(("open-port", command, (0, 0)) for command in (World.deploy, World.roll_back, World.restart)),
        ("lost-files", World.deploy, (2, 2)),
        ("lost-files", World.roll_back, (2, 2)),
        ("lost-files", World.restart, (2, 2)),
        ("lost-files", World.down, (2, 2)),
    ],
)
@pytest.mark.parametrize("way", ["script", "terminal", "yes"])
def test_exit_codes(world, type_in, way, check, command, codes):
    in_script, after_no = codes
    prepare(world, check)
    type_in("" if way == "script" else "n")
    done = command(world, yes=way == "yes")
    assert done.exit_code == {"script": in_script, "terminal": after_no, "yes": 0}[way], done.output
    assert check in done.ids


@pytest.mark.parametrize("other", ["lost-protection", "lost-files"])
def test_accept_answers_one_kind_and_a_deploy_refuses_each_other(world, other):
    prepare(world, other)
    world.services["web"]["environment"] = {"LOG": "b"}
    refused = world.deploy(yes=False, accepted=[Check.VARIABLES])
    assert (refused.exit_code, f"`--accept {other}`" in refused.last_line) == (2, True)
    assert world.deploy(yes=False, accepted=[Check.VARIABLES, BY_ID[other]]).exit_code == 0


@pytest.mark.parametrize("command", [Command.ROLLBACK, Command.RESTART])
def test_accept_gives_no_other_command_a_refusal(command):
    without, with_option = Consent(command), Consent(command, accepted=[Check.VARIABLES])
    changed = [check for check in Check if without.needs_answer(check) != with_option.needs_answer(check)]
    assert changed == [Check.VARIABLES]


@pytest.mark.parametrize(("check", "yes"), [(Check.OLDER_CHECKOUT, False), (Check.UNCOPIED_FILES, True)])
def test_person_at_a_terminal_decides(type_in, monkeypatch, check, yes):
    monkeypatch.setattr("sys.stderr.isatty", lambda: True)
    report = Report(Consent(Command.DEPLOY, yes=yes, has_terminal=True))
    report.add([Finding(check, "", "a fact")])
    type_in("y")
    report.ask()
    type_in("n")
    with pytest.raises(Refused):
        report.ask()


@pytest.mark.parametrize("case", ["restarted", "removed", "stopped replica", "named as a log"])
def test_files_that_are_easy_to_miss_stop_a_person_and_a_script(world, type_in, case):
    docker, path = world.web1.docker, "/audit_logs/a" if case == "named as a log" else "/app.db"
    world.services["worker"]["scale"] = 2
    world.deploy()
    world.wait(100)
    container = docker.running("worker")[1]
    container.files[path] = world.scheduler.now
    if case in ("restarted", "stopped replica"):
        container.is_stopped_by_hand = True
        container.end(0)
    if case == "restarted":
        docker.start(container.id)
    elif case == "removed":
        del world.services["worker"]
    elif case == "named as a log":
        world.services["worker"]["volumes"] = [UPLOADS | {"target": "/audit_logs"}]
    world.build()
    for answer, exit_code in (("n", 2), ("", 2), ("y", 0)):
        type_in(answer)
        command = world.deploy(yes=False, accepted=[Check.REMOVED_SERVICE])
        assert command.exit_code == exit_code, command.output
        assert path in command.lines_of("lost-files")[0]


def test_files_of_a_retired_container_are_a_question_even_with_nothing_to_do(world, type_in):
    world.hosts = ["web1", "web2"]
    world.deploy()
    (retired,) = world.web2.docker.running("web")
    retired.files["/app.db"] = retired.started_at + 100
    world.web2.cut_off()
    world.hosts = ["web1"]
    world.build()
    world.deploy()
    world.web2.come_back()
    for answer, exit_code in (("n", 2), ("", 2), ("y", 0)):
        type_in(answer)
        command = world.deploy(yes=False, accepted=[Check.VARIABLES])
        assert (command.exit_code, "lost-files" in command.ids) == (exit_code, True), command.output
        assert (retired in world.web2.docker.all()) is bool(exit_code)
    assert command.last_line == "nothing to do"


def test_restart_hides_no_later_file_from_a_script(world):
    world.deploy()
    world.wait(100)
    (container,) = world.web1.docker.running("web")
    container.started_at = container.files["/data/a"] = world.scheduler.now
    store(world, "/data/inner/b")
    world.build()
    assert world.deploy(yes=False, accepted=[Check.VARIABLES]).exit_code == 2


def test_down_names_no_accepted_path_and_no_file_of_a_migration(world):
    world.services["web"]["x-rosterd"] = {"accept": ["/static"]}
    world.deploy()
    store(world, "/static/a.css", "/app.db")
    (migration,) = (container for container in world.web1.docker.all() if "migrate" in container.name)
    migration.files["/report"] = migration.started_at + 100
    (line,) = world.down(is_dry_run=True).lines_of("lost-files")
    assert line.endswith(": /app.db [lost-files]")


def test_key_ends_the_warning_of_its_service_and_replaces_no_container(world):
    world.services["web"]["ports"], world.services["worker"]["ports"] = [port(8000)], [port(8001)]
    world.deploy()
    world.services["web"]["x-rosterd"] = {"accept": ["open-port"]}
    assert world.deploy().last_line == "nothing to do"
    for command in (world.command, world.restart()):
        assert [line.split(": ")[1] for line in command.lines_of("open-port")] == ["worker"]


def test_accepted_path_leaves_a_later_database_named(world):
    world.services["web"]["x-rosterd"] = {"accept": ["/app/static"]}
    world.deploy()
    world.build()
    store(world, "/app/static/a.css")
    assert "lost-files" not in world.deploy(is_dry_run=True).ids
    store(world, "/app/static.db")
    assert world.deploy(is_dry_run=True).lines_of("lost-files")[0].endswith(": /app/static.db [lost-files]")


@pytest.mark.parametrize(
    "word", ["lost-files", "variables", "covered-files", "name-clash", "drift", "open-ports", "a/b"]
)
def test_key_refuses_what_it_would_not_end(word):
    require_valid_keys({"web": ["open-port", "/app/static"]})
    with pytest.raises(Refused, match=word):
        require_valid_keys({"web": [word]})
    consent = Consent(Command.ROLLBACK, in_file={"web": [word]})
    assert not any(consent.is_meant(Finding(check, "web", "")) for check in Check)


@pytest.mark.parametrize("value", ["open-port", [["/a"]], ["/app/*.css"]])
def test_key_needs_a_list_of_plain_words(value):
    assert parse_service_keys("web", {"x-rosterd": {"accept": ["/a//b/"]}}).accept == ("/a/b",)
    with pytest.raises(Refused, match="accept"):
        parse_service_keys("web", {"x-rosterd": {"accept": value}})


@pytest.mark.parametrize("word", ["open-port", "covered-files", "drift", "variable", "/app", ""])
def test_option_refuses_what_is_no_question(word):
    assert parse_question("variables") is Check.VARIABLES
    with pytest.raises(ValueError, match=word or "''"):
        parse_question(word)


@pytest.mark.parametrize("command", [World.deploy, World.roll_back, World.restart])
def test_printed_line_answers_for_good_and_keeps_the_earlier_entries(world, command):
    world.services["web"]["x-rosterd"] = {"accept": ["open-port"]}
    world.images["app"]["Files"] = {"/app/manage.py": ""}
    for _ in range(2):
        world.deploy()
        world.build()
        world.images["app"]["Files"] = {"/app/manage.py": ""}
    store(world, "/app/a, b.db", "/media/a.png")
    (line,) = re.findall(r"`(x-rosterd: .*)`", command(world, yes=False).output)
    world.services["web"] |= yaml.safe_load(line)
    assert world.services["web"]["x-rosterd"] == {"accept": ["open-port", "/app/a, b.db", "/media"]}
    assert command(world, yes=False).exit_code == 0


def test_key_takes_the_questions_about_how_a_service_is():
    words = ["shared-data", "sqlite-wal", "unchecked-files", "shared-route", "misplaced-key"]
    require_valid_keys({"web": words})
    consent = Consent(Command.DEPLOY, in_file={"web": words})
    assert all(consent.is_meant(Finding(BY_ID[word], "web", "")) for word in words)


def test_every_question_stops_a_script():
    for command in Command:
        questions = [check for check in Check if check.levels[command] in QUESTIONS]
        assert [check for check in Check if Consent(command).needs_answer(check)] == questions
