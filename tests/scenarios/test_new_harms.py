"""Which harmful findings fail `rosterd check`, which of them the status names, and how repeats are printed."""

import pytest

from rosterd.config.editing.last_good import GOOD_TEMPLATE
from rosterd_node.shared.setups import BY_ROSTERCTL
from testbed.balancer import PROGRAM, Balancer
from tests.support.own_file import HEAD, backend, findings_in
from tests.support.rendering import extending

HARMS = "lost-log", "usesrc-fails", "unequal-weights", "tag-without-default"
OLD_LINE = "server old 127.0.0.1:3000 check"
HARMFUL = f"global\nlog /nowhere/log local0\n{HEAD}" + backend(
    "nodes", "source 0.0.0.0 usesrc clientip", OLD_LINE, options="check-sni {{ server.tags.zone }} no-backup check"
)


@pytest.fixture
def balancer(tmp_path):
    """Only its files are used."""
    with Balancer(tmp_path) as made:
        yield made


def levels_of(balancer, *options):
    found = findings_in(balancer.daemon.command("check", "--json", *options))
    return {name: each["level"] for name, each in found.items() if each["level"] != "note"}


def test_harm_is_an_error_unless_the_last_good_files_have_it(balancer):
    balancer.write_settings({"services": [{"name": "nodes", "tags": {"zone": "[a-z]+"}}]})
    balancer.edit_template(HARMFUL)
    assert levels_of(balancer) == dict.fromkeys(HARMS, "error")
    assert levels_of(balancer, "--without-secrets") == dict(zip(HARMS, ["warning"] * 2 + ["error"] * 2, strict=True))
    done = balancer.daemon.command("check", *(f"--accept={each}" for each in (*HARMS, "gone")), "--fail-on-warning")
    assert (done.returncode, "'gone'" in done.stderr) == (0, True)

    last_good = HARMFUL.replace("/nowhere/log", "stdout").replace(" old ", " older ")
    (balancer.directory / GOOD_TEMPLATE).write_text(last_good)
    assert levels_of(balancer) == dict.fromkeys(HARMS, "warning") | {"lost-log": "error"}


def test_unequal_weights_are_a_warning_with_a_written_weight_or_under_rosterctl(balancer):
    """Rosterctl checks without the last good files."""
    balancer.edit_template(HEAD + backend("nodes", OLD_LINE, options="check"))
    balancer.write_settings({"services": [{"name": "nodes", "weight": 100}]})
    assert levels_of(balancer) == {"unequal-weights": "warning"}
    balancer.write_settings({"services": [{"name": "nodes"}]})
    balancer.daemon.program = PROGRAM  # a fork would keep the set-up of its parent
    balancer.daemon.environ = {BY_ROSTERCTL: "1"}
    assert levels_of(balancer) == {"unequal-weights": "warning"}


def named_in(balancer):
    return {each["id"]: each["place"].rpartition("/")[2] for each in balancer.daemon.status()["new_findings"]}


def test_status_names_the_new_harm_of_a_saved_edit_until_an_edit_removes_it(balancer):
    with_old_harm = HEAD + backend("nodes", OLD_LINE, options="check")
    with_new_harm = f"global\nlog /nowhere/hunter2 local0\n{with_old_harm}"
    balancer.edit_template(with_old_harm)
    balancer.start()
    balancer.wait_served(balancer.add_web())

    balancer.edit_template(with_new_harm)
    balancer.until(lambda: named_in(balancer) == {"lost-log": "haproxy.cfg.j2:2"}, "the new finding alone")
    (problem,) = (each for each in balancer.daemon.status()["problems"] if each["kind"] == "new finding")
    assert (problem["subject"], problem["severity"]) == ("lost-log", "warning")
    assert "hunter2" not in f"{balancer.daemon.status()}{balancer.daemon.log}"

    balancer.edit_template(f"# a later edit\n{with_new_harm}")
    balancer.until(lambda: named_in(balancer) == {"lost-log": "haproxy.cfg.j2:3"}, "the finding at its new line")
    balancer.edit_template(with_old_harm)
    balancer.until(lambda: not named_in(balancer), "the end of the finding")
    balancer.daemon.only_event("config.harm_found", findings=["lost-log"])


def test_finding_of_many_backends_is_printed_once_and_names_no_sample(balancer):
    services = [{"name": name, "hosts": [f"{name}.test"]} for name in ("nodes", "b", "c")]
    declared = [{"hosts": ["*.example.org"]}, {"hosts": ["*.example.com"]}]
    balancer.write_settings({"services": services, "declared": declared})
    balancer.edit_template(extending(backend="cookie S insert"))
    printed = balancer.daemon.command("check").stderr
    (line,) = (each for each in printed.splitlines() if "[missing-cookie]" in each)
    assert ("3 sections" in line, "declared" in printed) == (True, False), printed

    balancer.write_settings({"declared": declared})
    printed = balancer.daemon.command("check").stderr
    assert (printed.count("[missing-cookie]"), "declared:" in printed) == (1, False), printed
