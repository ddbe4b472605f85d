"""What is shown of a container that has failed or was killed, before it is removed."""

from typing import Final

from rosterd_ctl.apply.log_excerpt import READ_LINES, WITHOUT_REPEATS, excerpt, gist
from rosterd_ctl.console import print_message
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import parse_container
from rosterd_node.lock.swap import DEFAULT_STOP_S

HEALTHCHECK_LINES: Final = 10
KILLED: Final = 137
"""The exit code after SIGKILL."""


def last_output(host: Host, container_id: str) -> str:
    """Return the last lines of a container's log, and those of its HEALTHCHECK if that fails."""
    lines = [f"  | {line}" for line in excerpt(host.last_lines(container_id, READ_LINES))]
    if inspected := host.engine.container(container_id):
        output = parse_container(inspected).health_output.splitlines()
        lines += [f"  HEALTHCHECK: {line}" for line in output[-HEALTHCHECK_LINES:]]
    return "\n".join(lines)


class ShownOutput:
    """What has been printed of a service's containers. Its replicas usually fail alike."""

    def __init__(self) -> None:
        self._lines: set[str] = set()

    def news_of(self, host: Host, container_id: str) -> str:
        """Return a container's last output, unless each of its lines has been shown."""
        output = last_output(host, container_id)
        lines = set(gist(output).splitlines()) - {f"  | {WITHOUT_REPEATS}"}
        if lines <= self._lines:
            return "  | (as above)"
        self._lines |= lines
        return output


def warn_if_killed(host: Host, container_id: str) -> None:
    """Warn if Docker has killed a container that was just stopped, since that may have cut a job short."""
    inspected = host.engine.container(container_id)
    if not inspected or inspected["State"]["ExitCode"] != KILLED or inspected["State"].get("OOMKilled"):
        return
    config = inspected["Config"]
    container = parse_container(inspected)
    if config.get("StopSignal", "").upper().removeprefix("SIG") in ("KILL", "9"):
        return
    print_message(
        f"warning: {container.service}: {container.name} on {host.name} was killed, since it had not ended "
        f"{config.get('StopTimeout', DEFAULT_STOP_S)} s after its stop signal. "
        "If it needs longer to finish its work, raise stop_grace_period"
    )
