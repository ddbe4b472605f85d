"""Reads the logs that `rosterd_node.lock.log_keeper` has kept on a host."""

import gzip
import zlib
from datetime import UTC, datetime

from rosterd_ctl.commands.logs.choice import Choice, Life
from rosterd_ctl.commands.logs.lines import Line, parse_lines
from rosterd_ctl.commands.logs.times import format_timestamp
from rosterd_ctl.console import print_message
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import project_folder
from rosterd_ctl.state.history import History
from rosterd_ctl.state.history_format import parse_history
from rosterd_node.lock.log_keeper import FOLDER, INDEX, KeptLog, logs_in
from rosterd_node.lock.protocol import HISTORY


def life_of(log: KeptLog) -> Life:
    return Life(log.service, log.release or 0, log.last_release)


class KeptLogs:
    """`window` is a container that has the project's folder."""

    def __init__(self, host: Host, window: str, project: str) -> None:
        self._host = host
        self._window = window
        self._folder = project_folder(project)

    def history(self) -> History:
        content = self._read(HISTORY)
        return parse_history(content, f"{self._folder}/{HISTORY} on {self._host.name}") if content else History()

    def listed(self) -> list[KeptLog]:
        return logs_in(self._read(f"{FOLDER}/{INDEX}"))

    def lines(self, log: KeptLog, choice: Choice) -> list[Line]:
        """Return a log's chosen lines. As in Docker, the tail is taken first, and the times choose among it."""
        if choice.tail == 0 or format_timestamp(datetime.fromtimestamp(log.removed_at, UTC)) < choice.since:
            return []
        source = f"{log.name}@{self._host.name}"
        if log.release:  # a later container may have the same name
            source += f" (release {log.release})"
        if log.gap and not log.size:
            print_message(f"warning: the log of {source} was not kept: {log.gap}")
            return []
        if log.gap:
            print_message(f"warning: the kept log of {source} may lack lines: {log.gap}")
        content = _unpacked(self._read(f"{FOLDER}/{log.file}"))
        if content is None:
            print_message(f"warning: the kept log of {source} is missing or damaged")
            return []
        lines = list(parse_lines((line.decode(errors="replace") for line in content.splitlines()), source))
        if choice.tail and choice.tail <= len(lines):
            lines = lines[-choice.tail :]
        elif log.is_cut and lines and choice.since < lines[0].stamp:
            print_message(f"note: only the end of the log of {source} was kept, from {lines[0].stamp} on")
        return [line for line in lines if choice.has_time(line.stamp)]

    def _read(self, name: str) -> bytes:
        return self._host.engine.read(self._window, f"{self._folder}/{name}") or b""


def _unpacked(content: bytes) -> bytes | None:
    try:
        return gzip.decompress(content) if content else None
    except OSError, EOFError, zlib.error:
        return None
