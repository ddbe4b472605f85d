"""The shipped template as one file, for tests that edit any of its lines. It renders the same text."""

import re

from rosterd.config.editing.files import shipped_parts
from rosterd.config.templates.template import SHIPPED

_SOURCES = {part.name: part.source for part in shipped_parts([SHIPPED])}


def _inlined(name):
    return re.sub(r'(?m)^\{% (?:include|from) "(rosterd:\w+)".*\n', lambda tag: _inlined(tag[1]), _SOURCES[name])


SHIPPED_SOURCE = _inlined(SHIPPED)

OUTLINE = _SOURCES[SHIPPED]
"""The main file, which includes the fragments. A `Balancer` has it: an edit leaves the fragments compiled."""


def server_lines(configuration: str) -> list[str]:
    """Return the server lines of a configuration, without the template's own servers and backends."""
    section, found = "", []
    for line in configuration.splitlines():
        if line[:1].isalpha():
            section = line
        elif re.match("    server (?!rosterd:)", line) and not section.startswith("backend rosterd:"):
            found.append(line)
    return found
