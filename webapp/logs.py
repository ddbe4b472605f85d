"""Logs one JSON object per line to standard output, with the keys of rosterd's own logs: time, level, event."""

import json
import logging
import sys
from datetime import UTC, datetime


class JsonLines(logging.Formatter):
    """Formats a record as one line of JSON. `extra={"fields": {...}}` adds fields."""

    def __init__(self, node: str) -> None:
        super().__init__()
        self._node = node

    def format(self, record: logging.LogRecord) -> str:
        """Return the record as JSON, with an exception's trace in the field `exception`."""
        line: dict[str, object] = {
            "time": datetime.fromtimestamp(record.created, UTC).isoformat().replace("+00:00", "Z"),
            "level": record.levelname.lower(),
            "event": record.getMessage(),
            "node": self._node,
        }
        line.update(getattr(record, "fields", {}))
        if record.exc_info:
            line["exception"] = self.formatException(record.exc_info)
        return json.dumps(line, default=str)


def log_to_stdout(node: str) -> None:
    """Log records of level INFO and above to standard output. The launcher calls this once."""
    handler = logging.StreamHandler(sys.stdout)
    handler.setFormatter(JsonLines(node))
    logging.basicConfig(level=logging.INFO, handlers=[handler])
    # uvicorn's own messages repeat those of the app. Its warnings and errors stay.
    logging.getLogger("uvicorn").setLevel(logging.WARNING)
