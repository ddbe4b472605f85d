"""A HAProxy in virtual time, without sockets. Its health checks depend on the simulated servers.

It has the commands that the daemon sends, with the answers of version 3.0. As with the real HAProxy, the first check of
a new server takes a moment, and some first checks are delayed by a whole interval.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from zlib import crc32

from rosterd.model import member_of
from rosterd.model.running import PROBE_PREFIX
from tests.support.haproxy_fake import HAProxyFake, Mood

CHECK_S: Final = 0.004
"""The duration of a server's first check."""

PUT_OFF_S: Final = 2.0
PUT_OFF_ONE_IN: Final = 10
"""The duration of a delayed first check, and the share of such checks."""

MAX_WEIGHT: Final = 256

_STATE_HEADER: Final = (
    "1\n# be_id be_name srv_id srv_name srv_addr srv_op_state srv_admin_state srv_uweight srv_iweight "
    "srv_time_since_last_change srv_check_status srv_check_result srv_check_health srv_check_state srv_agent_state "
    "bk_f_forced_id srv_f_forced_id srv_fqdn srv_port srvrecord srv_use_ssl srv_check_port srv_check_addr "
    "srv_agent_addr srv_agent_port\n"
)
_STAT_HEADER: Final = "# pxname,svname,qcur,scur,status,check_status,agent_status,tracked,sid,addr,uweight\n"
_LINE: Final = re.compile(r"(?m)^ +server (\S+) (\S+):(\d+) id (\d+) weight (\d+)( check)?( disabled)?$")
_STRUCTURE: Final = re.compile(r"description rosterd:(\S+)")

# Values of srv_op_state and srv_admin_state.
_DOWN, _UP, _STOPPING = "0", "2", "3"
_READY, _MAINT, _DISABLED_IN_FILE, _DRAIN = "0", "1", "5", "8"
_STATES: Final = {"ready": _READY, "maint": _MAINT, "drain": _DRAIN}
_CHECK_NUMBERS: Final = {"": "6", "L4CON": "8", "L7STS": "17"}
_HEALTH: Final = {"up": _UP, "stopping": _STOPPING, "down": _DOWN}


@dataclass(slots=True)
class _Server:
    name: str
    address: str
    port: str
    id: str
    weight: str
    has_check: bool
    initial_weight: str
    admin: str
    file_bit: int = 0
    """The bit of srv_admin_state for `disabled` in the file, which no command clears."""
    health: str = _UP
    is_checked: bool = False
    checked_at: float | None = None
    """The time of the first check's result, or None while checks are disabled."""
    failure: str = ""
    """The status of the last check, if it has failed."""

    @property
    def is_in_maintenance(self) -> bool:
        return self.admin in (_MAINT, _DISABLED_IN_FILE)

    @property
    def is_probe(self) -> bool:
        return self.name.startswith(PROBE_PREFIX)

    def state_row(self) -> str:
        """Return the row of `show servers state`."""
        health = _DOWN if self.is_in_maintenance else self.health
        admin = int(self.admin) | self.file_bit
        status = _CHECK_NUMBERS[self.failure] if self.is_checked else "1"
        result = "0" if not self.is_checked else "2" if self.failure else "3"
        check = "0" if not self.has_check else "2" if self.checked_at is None else "6"
        return (
            f"3 nodes {self.id} {self.name} {self.address} {health} {admin} {self.weight} {self.initial_weight} 7 "
            f"{status} {result} 3 {check} 0 0 0 - {self.port} - 0 0 - - 0\n"
        )

    def stat_row(self) -> str:
        """Return the row of `show stat`."""
        status = {_UP: "UP", _DOWN: "DOWN", _STOPPING: "NOLB"}[self.health]
        check = self.failure or "L4OK" if self.is_checked else "INI"
        if self.is_in_maintenance:
            status, check = "MAINT", check if self.is_probe else ""
        elif self.checked_at is None:
            status, check = "no check", ""
        elif self.admin == _DRAIN and status == "UP":
            status = "DRAIN"
        return f"nodes,{self.name},0,0,{status},{check},,,{self.id},{self.address}:{self.port},{self.weight}\n"


class DaemonDied(BaseException):
    """The daemon was killed.

    The code that still runs while this is raised must have no effect: `undo` restores the files.
    """

    def __init__(self, directory: Path) -> None:
        """Store the files as the daemon left them."""
        super().__init__()
        self._directory, self._files = directory, _files_in(directory)

    def undo(self) -> None:
        """Restore the files."""
        now = _files_in(self._directory)
        for path in now.keys() - self._files.keys():
            path.unlink()
        for path, content in self._files.items():
            if now.get(path) != content:
                path.write_bytes(content)


def _files_in(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.iterdir() if path.is_file()}


class SimulatedHAProxy(HAProxyFake):
    """Answers callers without a connection. `failures` has the check status of each failing server or member."""

    def __init__(self, directory: Path, failures: Mapping[str, str]) -> None:
        """Start without servers."""
        super().__init__(directory, "3.0")
        self.clock: Callable[[], float] = lambda: 0.0
        """The clock, in seconds."""
        self._failures = failures
        self.kills_after: int | None = None
        """The number of changes after which the daemon is killed, before it gets the last reply.

        With 0, it is killed before its next change, and with None, never.
        """
        self.changes = 0
        """The number of the daemon's commands that have changed something, including reloads."""
        self._servers_by_name: dict[str, _Server] = {}
        self._pid, self._reload_count, self._failed_count, self._running_structure = 1000, 0, 0, ""
        for file in (self.config, self.runtime_socket, self.master_socket):
            file.touch()  # the daemon checks if the sockets exist
        self.restart()

    @property
    def reloads(self) -> int:
        """The number of reloads."""
        return self._reload_count

    def restart(self) -> None:
        """Do as after a crash: a new worker runs what the file says, and takes all servers for up."""
        self._servers_by_name = {}
        self._load()

    def weights(self) -> dict[str, int]:
        """Return the weight of each server that may get requests."""
        self._make_checks()
        found = self._servers_by_name.values()
        return {each.name: int(each.weight) for each in found if (each.admin, each.health) == (_READY, _UP)}

    def addresses(self) -> dict[str, str]:
        """Return the address of each server."""
        return {each.name: each.address for each in self._servers_by_name.values()}

    @property
    def unchecked(self) -> set[str]:
        """The servers whose health checks are disabled."""
        return {each.name for each in self._servers_by_name.values() if each.has_check and each.checked_at is None}

    def execute(self, command: str) -> None:
        """Carry out a runtime command of an operator."""
        self._reply(command)

    def answer(self, _path: Path, question: str) -> str:
        """Return the answer to a caller without a connection, depending on the simulated fault."""
        if self.mood is Mood.GARBLED:
            return "Unknown command\n\n"
        self._make_checks()
        question = question.strip().replace(f"@!{self._pid} ", "")
        if question.startswith("prompt"):
            *commands, _quit = question.replace(";", "\n").split("\n")
            whole = "".join(f"{self._carry_out(command)}\n> " for command in commands)
        else:
            whole = "".join(f"{self._carry_out(command)}\n" for command in question.split(";"))
        return whole[: len(whole) * 2 // 3] if self.mood is Mood.CUT_SHORT else whole

    def _make_checks(self) -> None:
        now = self.clock()
        for server in self._servers_by_name.values():
            is_paused = server.is_in_maintenance and not server.is_probe
            if server.checked_at is not None and now >= server.checked_at and not is_paused:
                server.is_checked = True
                name = server.name.removeprefix(PROBE_PREFIX)
                server.failure = self._failures.get(name) or self._failures.get(member_of(name), "")
                server.health = _DOWN if server.failure else _UP

    def _load(self) -> None:
        """Load the file.

        A new worker takes over the health of known servers, and new ones wait for their first check.
        """
        before, text = self._servers_by_name, self.config.read_text(encoding="utf-8")
        found = _STRUCTURE.search(text)
        self._running_structure = found[1] if found else ""
        self._pid += 1
        self._servers_by_name = {}
        for name, address, port, number, weight, check, disabled in _LINE.findall(text):
            server = _Server(name, address, port, number, weight, bool(check), weight, _READY)
            if disabled:
                server.admin, server.file_bit = _DISABLED_IN_FILE, 4
            if check:
                server.checked_at = self.clock() + CHECK_S
            if before and name not in before:
                server.health = _STOPPING  # until the first check has passed
            elif name in before:
                server.health = before[name].health
                if before[name].checked_at is None and before[name].failure:
                    server.checked_at = None  # the server takes traffic although its check fails
            self._servers_by_name[name] = server

    def _carry_out(self, command: str) -> str:
        """Return the reply to a command of the daemon, or kill the daemon."""
        if command.startswith(("show ", "prompt")):
            return self._reply(command)
        self.changes += 1
        if self.kills_after is None:
            return self._reply(command)
        reply = self._reply(command) if self.kills_after else ""
        self.kills_after -= 1
        if self.kills_after <= 0:
            self.kills_after = None
            raise DaemonDied(self.config.parent)
        return reply

    # --- commands ----------------------------------------------------------------------------------------------------

    def _reply(self, command: str) -> str:
        if command.startswith("show "):
            return "".join(self._rows(command))
        if command == "reload":
            return self._reloaded()
        if command == "prompt":
            return ""
        return self._run(command.split())

    def _reloaded(self) -> str:
        self._reload_count += 1
        if "bogus" in self.config.read_text(encoding="utf-8"):
            self._failed_count += 1
            return "Success=0\n--\n[ALERT]    (1000) : config : Fatal errors found in configuration.\n"
        self._failed_count = 0
        self._load()
        return "Success=1\n--\n[NOTICE]   (1000) : Loading success.\n"

    def _rows(self, command: str) -> Iterator[str]:
        found = self._servers_by_name.values()
        if command == "show info":
            yield f"Version: 3.0.11\nPid: {self._pid}\ndescription: rosterd:{self._running_structure}\n"
        elif command == "show servers state":
            yield _STATE_HEADER
            yield from (server.state_row() for server in found)
        elif command == "show proc":
            yield "#<PID> <type> <reloads> <uptime> <version>\n"
            yield f"1000 master {self._reload_count} [failed: {self._failed_count}] 0d00h00m01s 3.0.11\n"
            yield f"# workers\n{self._pid} worker 0 0d00h00m01s 3.0.11\n# programs\n"
        else:
            number = command.removeprefix("show stat -1 4 ")
            yield _STAT_HEADER
            yield from (server.stat_row() for server in found if number in ("-1", server.id))

    def _run(self, words: list[str]) -> str:
        """Run a command, and return the reply of the real HAProxy."""
        name = next(word for word in words if word.startswith("nodes/")).removeprefix("nodes/")
        server = self._servers_by_name.get(name)
        if server is None:
            return self._add(name, words) if words[0] == "add" else "No such server.\n"
        if words[0] == "add":
            return "Already exists a server with the same name in backend.\n"
        if words[0] == "del":
            if not server.is_in_maintenance:
                return "Only servers in maintenance mode can be deleted."
            del self._servers_by_name[name]
            return "Server deleted."
        return self._set(server, words)

    def _add(self, name: str, words: list[str]) -> str:
        _, _, _, endpoint, _, number, *options = words
        weight = options[1] if options[0] == "weight" else "1"
        address, _, port = endpoint.rpartition(":")
        added = _Server(name, address, port, number, weight, "check" in options, weight, _MAINT)
        self._servers_by_name[name] = added
        return "New server registered.\n"

    def _set(self, server: _Server, words: list[str]) -> str:
        match words:
            case ["set", "server", _, "weight", weight] if int(weight) > MAX_WEIGHT:
                return f"Absolute weight can only be between 0 and {MAX_WEIGHT} inclusive.\n"
            case ["enable", "health", _]:
                is_put_off = crc32(f"{server.name} {self.clock()}".encode()) % PUT_OFF_ONE_IN == 0
                server.checked_at = self.clock() + (PUT_OFF_S if is_put_off and not server.is_probe else CHECK_S)
            case ["disable", "health", _]:
                server.checked_at = None
            case ["enable", "server", _]:
                server.admin = _READY
            case ["set", "server", _, "state", state]:
                server.admin = _STATES[state]
            case ["set", "server", _, "health", health]:
                server.health = _HEALTH[health]
            case ["set", "server", _, "weight", weight]:
                server.weight = weight
            case ["set", "server", _, "addr", address, "port", port]:
                server.address, server.port = address, port
            case ["shutdown", "sessions", "server", _]:
                pass
            case _:
                raise AssertionError(f"the simulated HAProxy does not know {' '.join(words)}")
        return ""
