"""What is shown of a container that has failed, before the undo removes it."""

from __future__ import annotations

from typing import Final

from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import parse_container

HEALTHCHECK_LINES: Final = 10


def last_output(host: Host, container_id: str) -> str:
    """Return the last lines of a container's log, and those of its HEALTHCHECK if that fails."""
    lines = [host.last_lines(container_id)]
    if inspected := host.engine.container(container_id):
        output = parse_container(inspected).health_output.splitlines()
        lines += [f"  HEALTHCHECK: {line}" for line in output[-HEALTHCHECK_LINES:]]
    return "\n".join(lines)
