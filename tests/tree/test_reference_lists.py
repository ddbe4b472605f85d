"""The generated lists follow the code. `test_docs.py` checks that the pages are up to date."""

import pytest

from rosterd_ctl.cli import app
from tools.reference import commands
from tools.reference.log_events import events_of_source, page_of
from tools.reference.logged_events import of_json_log, of_logger
from tools.reference.tables import StaleMeanings


@pytest.mark.parametrize(
    ("reader", "source"),
    [
        (of_logger, 'log.info("moon.rose")'),
        (of_json_log, 'log("moon.rose")'),
        (of_json_log, 'Finding("moon.rose", "info", name, reason)'),
    ],
)
def test_a_new_event_needs_a_meaning(tmp_path, reader, source):
    (tmp_path / "new.py").write_text(source, encoding="utf-8")
    with pytest.raises(StaleMeanings, match=r"moon\.rose"):
        page_of([*events_of_source(), *reader(tmp_path)])


def test_the_meaning_of_a_removed_event_is_refused():
    with pytest.raises(StaleMeanings, match=r"daemon\.stopped"):
        page_of(event for event in events_of_source() if event.name != "daemon.stopped")


def test_an_event_has_the_levels_and_fields_of_all_its_calls(tmp_path):
    (tmp_path / "new.py").write_text('log.error("agent.reached", tide=1, exc_info=True)', encoding="utf-8")
    page = page_of([*events_of_source(), *of_logger(tmp_path)])
    assert "| `agent.reached` | info, error | `after_s`, `tide` |" in page


def test_events_are_literals():
    """Any other event would be missing from the list. These files pass on names that the readers find elsewhere."""
    assert {event.file for event in events_of_source() if event.name is None} == {"journal.py", "engine.py", "agent.py"}


def test_each_command_of_rosterctl_is_listed():
    page = commands.page()
    for name in app.commands:
        program = "rosterd" if name in commands.BALANCER_COMMANDS else "rosterctl"
        assert f"### {program} {name}" in page or f"| `{name}" in page
