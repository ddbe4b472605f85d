"""Valid and invalid edits of template and settings while daemon and HAProxy run."""

import signal
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from rosterd.config.templates.template_rules import without_quote
from testbed.balancer import Balancer, Json, replace, throughout
from testbed.shipped import OUTLINE, SHIPPED_SOURCE

GOOD_LINE = "    http-response set-header x-edited yes\n"
AFTER = "frontend traffic\n"
"""The line after which an edit adds its own."""


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Balancer]:
    """A running balancer with one web node."""
    with Balancer(tmp_path_factory.mktemp("b"), {"reload": {"min_interval_s": 0.1}}) as made:
        made.start()
        made.wait_served(made.add_web())
        yield made


@pytest.fixture
def balancer(running: Balancer) -> Iterator[Balancer]:
    """The same balancer; template and settings are restored afterwards."""
    template, settings = running.template.read_text(), running.daemon.settings_file.read_text()
    yield running
    running.put_back(template, settings)
    running.until(lambda: header(running) is None, "the template as it was")


def edited(balancer: Balancer, line: str) -> str:
    """Return the template with one more line in the frontend."""
    before, found, after = balancer.template.read_text().partition(AFTER)
    assert found
    return before + found + line + after


def header(balancer: Balancer) -> str | None:
    """Return the header that the valid edit adds to each answer."""
    return balancer.get()[2].get("x-edited")


def line_number(path: Path, wanted: str) -> int:
    """Return the number of this line of a file."""
    lines = path.read_text().splitlines(keepends=True)
    return lines.index(wanted) + 1


def rejected(balancer: Balancer, since: int) -> Json:
    """Wait for the log line of a rejected edit, and for the same error in the status; return the line."""
    line = balancer.daemon.wait_event("config.candidate_rejected", since)
    balancer.until(lambda: balancer.daemon.status()["blueprint"]["error"] == line["error"], "the error in the status")
    return line


def assert_follows_members(balancer: Balancer) -> None:
    """Check that a web node that joins is served, and is removed when it leaves."""
    web = balancer.add_web()
    balancer.wait_served(web)
    balancer.remove(web)


def untouched(balancer: Balancer) -> tuple[object, int]:
    """Return values that change with a write of the file or a reload."""
    return balancer.file_identity(), balancer.running().pid


# --- the template -----------------------------------------------------------------------------------------------


def test_valid_template_is_applied_without_a_failed_request(balancer: Balancer) -> None:
    mark = balancer.daemon.mark()
    with balancer.traffic():
        replace(balancer.template, edited(balancer, GOOD_LINE))
        balancer.until(lambda: header(balancer) == "yes", "the edit in an answer")
    assert balancer.daemon.wait_event("config.candidate_loaded", mark)["template"] is True
    assert balancer.daemon.wait_event("proxy.reloaded", mark)["woken_by"][0] == "file"
    assert_follows_members(balancer)
    assert header(balancer) == "yes"


def test_template_that_is_written_in_place_is_applied(balancer: Balancer) -> None:
    """Some editors write into the file instead of replacing it."""
    balancer.template.write_text(edited(balancer, GOOD_LINE))
    balancer.until(lambda: header(balancer) == "yes", "the edit in an answer")


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("    {% if %}\n", "Expected an expression, got 'end of statement block'"),
        ("    {{ proxy.nonsense }}\n", "proxy has no attribute 'nonsense'"),
        ("    bogus keyword\n", "unknown keyword 'bogus' in 'frontend' section"),
    ],
    ids=["syntax", "name", "keyword"],
)
def test_broken_template_is_rejected_and_changes_nothing(balancer: Balancer, line: str, reason: str) -> None:
    """The error has file and line. Members are followed with the last good template until the mistake is corrected."""
    before, mark, good = untouched(balancer), balancer.daemon.mark(), balancer.template.read_text()
    replace(balancer.template, edited(balancer, line))
    event = rejected(balancer, mark)
    error = event["error"]
    assert event["lines_added"] == (["frontend traffic: …"] if "bogus" in line else [])
    assert event["lines_removed"] == []
    assert error.startswith(f"{balancer.template}:{line_number(balancer.template, AFTER) + 1}: ")
    assert "run `rosterd check`" in error
    assert reason in balancer.daemon.command("check").stderr
    throughout(lambda: untouched(balancer) == before, 0.7, "the file and the worker")
    balancer.daemon.only_event("config.candidate_rejected", mark)

    assert_follows_members(balancer)
    assert balancer.daemon.status()["blueprint"]["error"] == error

    replace(balancer.template, good.replace(AFTER, AFTER + GOOD_LINE))
    balancer.until(lambda: header(balancer) == "yes", "the mended template in an answer")
    balancer.daemon.wait_event("config.candidate_accepted", mark)
    assert balancer.daemon.status()["blueprint"]["error"] == ""


@pytest.mark.parametrize("line", ["    {% if %}\n", "    bogus keyword\n"], ids=["syntax", "keyword"])
def test_daemon_starts_with_the_last_good_template_if_the_present_one_is_broken(balancer: Balancer, line: str) -> None:
    """It reports the error, follows the members, and applies the corrected template."""
    before, good = untouched(balancer), balancer.template.read_text()
    assert balancer.daemon.end() == 0
    replace(balancer.template, edited(balancer, line))
    mark = balancer.daemon.mark()
    balancer.daemon.start()
    balancer.wait_ready()
    rejected(balancer, mark)
    assert untouched(balancer) == before
    assert_follows_members(balancer)
    replace(balancer.template, good.replace(AFTER, AFTER + GOOD_LINE))
    balancer.until(lambda: header(balancer) == "yes", "the mended template in an answer")


def test_removed_template_changes_nothing_and_is_an_error_that_names_it(balancer: Balancer) -> None:
    mark, good = balancer.daemon.mark(), balancer.template.read_text()
    balancer.template.unlink()
    error = rejected(balancer, mark)["error"]
    assert error.startswith(f"{balancer.template}: cannot be read")
    assert f"edit rejected: {error}" in balancer.daemon.command("status").stdout
    assert_follows_members(balancer)
    replace(balancer.template, good)
    balancer.until(lambda: balancer.daemon.status()["blueprint"]["error"] == "", "the template to be read")


def test_status_has_the_error_of_the_newest_rejected_edit(balancer: Balancer) -> None:
    """This holds when the same mistake is made again too."""
    bogus, syntax = edited(balancer, "    bogus keyword\n"), edited(balancer, "    {% if %}\n")

    def edit_and_wait(text: str, word: str) -> None:
        replace(balancer.template, text)
        balancer.until(lambda: word in balancer.daemon.status()["blueprint"]["error"], f"{word} in the status")

    edit_and_wait(bogus, "unknown keyword")
    edit_and_wait(syntax, "cannot be rendered")
    edit_and_wait(bogus, "unknown keyword")


# --- the settings -----------------------------------------------------------------------------------------------


def test_valid_settings_are_applied_and_their_sections_are_logged(balancer: Balancer) -> None:
    mark = balancer.daemon.mark()
    balancer.write_settings({"services": [{"name": "nodes", "weight": 33}]})
    balancer.until(lambda: {s.weight for s in balancer.running_servers()} == {33}, "the weight in HAProxy")
    assert balancer.daemon.wait_event("config.candidate_loaded", mark)["settings"] == ["services"]


def test_service_is_added_and_removed_with_its_settings(balancer: Balancer) -> None:
    """It serves its own hosts with the members that match it."""
    api = balancer.add_web(role="api")
    try:
        balancer.write_settings(
            {"services": [{"name": "nodes"}, {"name": "api", "match": {"role": "api"}, "hosts": ["api.example"]}]}
        )
        balancer.until(lambda: balancer.answering(4, host="api.example") == {api.address}, "answers of the new service")
        assert api.address not in balancer.answering()
        balancer.until(
            lambda: balancer.daemon.server(api.name, "api").get("up") is True, "the server as up in the status"
        )
        balancer.write_settings()
        balancer.until(lambda: "api" not in balancer.running().backends, "the removal of the service")
    finally:
        api.close()


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"services": [{"name": "nodes", "weight": 1000}]}, "services[0].weight ("),
        ({"reload": {"debounce_s": "soon"}}, "reload.debounce_s ("),
        ({"proxy": {"no_such_key": 1}}, "proxy.no_such_key ("),
        ({"services": [{"name": "nodes", "match": {}}]}, "services[0].match ("),
    ],
    ids=["value", "type", "unknown", "match"],
)
def test_invalid_settings_are_rejected_and_change_nothing(balancer: Balancer, changes: Json, reason: str) -> None:
    """The error names the key."""
    before, mark = untouched(balancer), balancer.daemon.mark()
    balancer.write_settings(changes)
    assert reason in rejected(balancer, mark)["error"]
    assert untouched(balancer) == before


def test_settings_that_are_not_toml_are_rejected(balancer: Balancer) -> None:
    """The error names the file; members are followed all the same."""
    mark = balancer.daemon.mark()
    file = balancer.daemon.settings_file
    replace(file, file.read_text() + "[reload\n")
    assert f"{file}: is not TOML" in rejected(balancer, mark)["error"]
    assert_follows_members(balancer)


def test_settings_that_need_a_restart_are_logged_and_all_others_are_applied(balancer: Balancer) -> None:
    mark = balancer.daemon.mark()
    balancer.write_settings({"admin": {"listen": "127.0.0.1:1"}, "services": [{"name": "nodes", "weight": 44}]})
    assert balancer.daemon.wait_event("settings.restart_needed", mark)["keys"] == ["admin.listen"]
    balancer.until(lambda: {s.weight for s in balancer.running_servers()} == {44}, "the weight in HAProxy")
    assert balancer.daemon.status()["ready"] is True


# --- other ways -------------------------------------------------------------------------------------------------


def test_edit_behind_a_symbolic_link_is_applied(balancer: Balancer) -> None:
    """The file is in a directory that is not watched, so the daemon finds the change at its next periodic reading."""
    elsewhere = balancer.directory / "elsewhere"
    elsewhere.mkdir()
    linked = elsewhere / "haproxy.cfg.j2"
    linked.write_text(balancer.template.read_text())
    balancer.template.unlink()
    balancer.template.symlink_to(linked)
    balancer.until(lambda: balancer.daemon.status()["blueprint"]["error"] == "", "the link to be read")
    replace(linked, edited(balancer, GOOD_LINE))
    balancer.until(lambda: header(balancer) == "yes", "the edit in an answer")


def test_sighup_tries_a_rejected_edit_again(balancer: Balancer) -> None:
    """The edit needs a port that was taken before. A missing file would not do: its arrival retries the edit."""
    mark = balancer.daemon.mark()
    with socket.create_server((balancer.address, 0)) as taken:
        port = taken.getsockname()[1]
        replace(balancer.template, edited(balancer, f"{GOOD_LINE}    bind {balancer.address}:{port}\n"))
        assert str(port) in rejected(balancer, mark)["error"]
    throughout(lambda: header(balancer) is None, 0.7, "the template as it was")
    assert balancer.daemon.process is not None
    balancer.daemon.process.send_signal(signal.SIGHUP)
    balancer.until(lambda: header(balancer) == "yes", "the edit in an answer")
    balancer.daemon.wait_event("config.candidate_accepted", mark)
    assert balancer.daemon.status()["blueprint"]["error"] == ""


def test_check_and_plan_report_the_effect_of_an_edit(balancer: Balancer) -> None:
    """`check` rejects a broken file with its exit code, and `plan` prints what the edit would change."""
    assert balancer.daemon.command("check").returncode == 0
    replace(balancer.template, edited(balancer, "    bogus keyword\n"))
    refused = balancer.daemon.command("check")
    assert refused.returncode == 6
    assert "unknown keyword 'bogus'" in refused.stderr
    planned = balancer.daemon.command("plan")
    assert planned.returncode == 1
    assert planned.stdout.startswith("reload\n  structure: template or settings: ")


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        (" id {{ server.id }}", "", "a server line has no `id`: write `id {{ server.id }}`"),
        ("    server {{ server.name }} ", "    server web{{ loop.index }} ", "has the name of none"),
        ("\nbackend {{ service.name }} ", "\nbackend other ", "service nodes has no section"),
    ],
    ids=["id", "name", "section"],
)
def test_template_that_can_never_work_is_rejected_by_check_and_daemon_alike(
    balancer: Balancer, old: str, new: str, words: str
) -> None:
    """HAProxy would accept it, but never have the desired state, and the daemon would reload it without end."""
    source = OUTLINE if old in OUTLINE else SHIPPED_SOURCE
    before = untouched(balancer)
    assert old in source
    mark = balancer.daemon.mark()
    replace(balancer.template, source.replace(old, new))
    error = rejected(balancer, mark)["error"]
    assert words in error
    refused = balancer.daemon.command("check")
    assert (refused.returncode, refused.stdout) == (4, "")
    assert [without_quote(line.removeprefix("rosterd: ")) for line in refused.stderr.splitlines()] == error.splitlines()
    throughout(lambda: untouched(balancer) == before, 0.7, "the file and the worker")


# --- held servers -----------------------------------------------------------------------------------------------


def test_rejected_edit_removes_no_held_server(balancer: Balancer) -> None:
    """The member is in quarantine, and the rejected edit has no service for it."""
    web = balancer.add_web()
    balancer.wait_served(web)
    web.agent.set_tags(port="99999")
    balancer.until(lambda: balancer.daemon.server(web.name)["kept"] == "quarantined", "the server to be held")
    mark = balancer.daemon.mark()
    replace(balancer.template, edited(balancer, "    bogus keyword\n"))
    balancer.daemon.wait_event("config.candidate_rejected", mark)
    mark = balancer.daemon.mark()
    balancer.write_settings({"services": [{"name": "others", "match": {"role": "other"}}]})
    balancer.daemon.wait_event("config.candidate_loaded", mark)
    balancer.daemon.wait_event("config.candidate_rejected", mark)
    assert_follows_members(balancer)
    assert web.name in balancer.running_names()
    assert balancer.daemon.server(web.name)["kept"] == "quarantined"
    web.agent.set_tags(port=str(web.server.port))
    balancer.until(lambda: balancer.daemon.server(web.name)["kept"] == "", "the end of the hold")
    balancer.remove(web)
