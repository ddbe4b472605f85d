import json
import logging
import sys

from demo.logs.lines import parse_line
from webapp.logs import JsonLines


def record(**fields: object) -> logging.LogRecord:
    """Return a log record of the app."""
    made = logging.makeLogRecord({"msg": "delay.changed", "levelname": "INFO", "created": 0.5})
    made.fields = fields
    return made


def test_log_record_is_one_line_of_json() -> None:
    """A newline in a value is escaped."""
    text = JsonLines("s1").format(record(delay_ms=250, why="a\nb"))

    assert "\n" not in text
    assert json.loads(text) == {
        "time": "1970-01-01T00:00:00.500000Z",
        "level": "info",
        "event": "delay.changed",
        "node": "s1",
        "delay_ms": 250,
        "why": "a\nb",
    }


def test_traceback_is_a_field_of_the_log_line() -> None:
    """It must not break the line."""
    broken = record()
    try:
        int("seven")
    except ValueError:
        broken.exc_info = sys.exc_info()
    text = JsonLines("s1").format(broken)

    assert "\n" not in text
    assert "ValueError: invalid literal" in json.loads(text)["exception"]


def test_log_line_can_be_read_by_the_log_viewer_of_the_cluster() -> None:
    line = parse_line("s1", "app", JsonLines("s1").format(record(delay_ms=250)))

    assert line is not None
    assert (line.event, line.text) == ("delay.changed", "delay_ms=250")
