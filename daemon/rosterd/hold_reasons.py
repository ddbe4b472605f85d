"""Why a server is kept although its member is gone or draining: the wording for the log, the page and the commands."""

from collections.abc import Mapping
from typing import Final

REASONS: Final[Mapping[str, str]] = {
    "failed": "its member has failed",
    "unseen": "the Serf agent does not list its member",
    "enabled": "its member has left, but it was enabled manually",
    "quarantined": "its member has invalid tags",
    "overdue": "its member is gone, but fewer than min_servers others are healthy",
    "left": "its member has left, but no other server is healthy",
    "drained": "it is tagged to drain, but no other server is healthy",
}
"""By the value of `kept` in the status."""
