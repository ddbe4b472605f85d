"""A fake HAProxy: master and runtime socket with responses that were recorded from a real HAProxy of that version.

It implements what its callers rely on: a file with the word `bogus` cannot be loaded; any other file starts a new
worker with the structure of the file; servers of the backend `nodes` are added, changed and deleted. The contract tests
pass on the fake and on a real HAProxy, so that tests of other parts can rely on it. `mood` makes it misbehave.
"""

import asyncio
import re
from collections.abc import Coroutine, Iterator
from dataclasses import dataclass
from enum import Enum
from functools import cache, lru_cache, partial
from pathlib import Path

FIXTURES = Path(__file__).parents[1] / "fixtures" / "haproxy"
_AWAY_S = 0.03
_TURNS_TO_ACCEPT = 4
"""Turns of asyncio's loop from the arrival of a connection to its task. The daemon connects to the master's socket only
to learn its pid, and nothing closes a connection whose server is closed before it has a task."""

_SERVER_LINE = re.compile(r"(?m)^\s+server (\S+) (\S+):(\d+) id (\d+) weight (\d+)")


class Mood(Enum):
    """How the fake answers from now on."""

    WELL = "well"
    SILENT = "silent"
    CUT_SHORT = "cut short"
    GARBLED = "garbled"
    ENDLESS = "endless"
    IGNORES_RELOAD = "ignores reload"
    REFUSES_COMMANDS = "refuses commands"


@dataclass
class FakeServer:
    """A server that was added at run time; its health check passes as soon as it is enabled."""

    id: str
    address: str
    port: str
    weight: str = "0"
    admin: str = "1"
    checked: bool = False
    stopping: bool = False


_SERVER_COLUMNS = (
    "srv_name",
    "srv_id",
    "srv_addr",
    "srv_port",
    "srv_op_state",
    "srv_admin_state",
    "srv_uweight",
    "srv_check_result",
    "srv_check_state",
)
"""The columns of `show servers state` that differ from server to server."""

_STAT_COLUMNS = (
    "pxname",
    "svname",
    "qcur",
    "scur",
    "status",
    "check_status",
    "agent_status",
    "tracked",
    "sid",
    "addr",
    "uweight",
)


def _stat_row(name: str, server: FakeServer) -> str:
    status = {"0": "NOLB" if server.stopping else "UP", "8": "DRAIN"}.get(server.admin, "MAINT")
    check = "" if status == "MAINT" else "L4OK" if server.checked else "INI"
    address = f"{server.address}:{server.port}"
    return ",".join(("nodes", name, "0", "0", status, check, "", "", str(server.id), address, str(server.weight)))


class HAProxyFake:
    """Responds as the recorded HAProxy of `version`, with its files and sockets in `directory`."""

    def __init__(self, directory: Path, version: str) -> None:
        self.config = directory / "haproxy.cfg"
        self.runtime_socket = directory / "run.sock"
        self.master_socket = directory / "master.sock"
        self.mood = Mood.WELL
        self.worker_mood: Mood | None = None
        """The mood of the worker on the runtime socket, if it differs from that of the master."""
        self.next_worker_mood: Mood | None = None
        """The mood of the worker that the next reload starts."""
        self._version = version
        number = tuple(int(part) for part in version.split("."))
        self._synchronous = number >= (2, 7)
        self._prompts_by_line = number >= (3, 2)
        self._worker_pid = 1001
        self._structure = ""
        self._reloads = 0
        self._failed = 0
        self._members: dict[str, FakeServer] = {}
        self._refusals: dict[str, str] = {}
        self.old_workers: tuple[int, ...] = ()
        """The pids of workers that still finish their connections."""
        self.leaves_out: frozenset[str] = frozenset()
        """Servers that a new worker does not have although the file does."""
        self._servers: list[asyncio.Server] = []
        self._tasks: set[asyncio.Task[None]] = set()

    def text(self, structure: str, *lines: str) -> str:
        """Return a configuration with the parts that the fake reads."""
        return "\n".join((f"description rosterd:{structure}", *lines, ""))

    def refuse(self, command: str, words: str) -> None:
        """Answer commands that begin with `command` with these words from now on; without words, execute them again."""
        self._refusals = {command: f"{words}\n"} if words else {}

    def restart(self) -> None:
        """Start a new worker with the configuration of the file, as after a crash."""
        self._worker_pid += 1
        self._structure = self._structure_of_file()
        self._members = dict(self._members_of_file())

    @property
    def reloads(self) -> int:
        """The number of reloads."""
        return self._reloads

    def weights(self) -> dict[str, int]:
        """Return the weight of each server that requests may go to."""
        found = self._members.items()
        return {name: int(server.weight) for name, server in found if server.admin == "0" and not server.stopping}

    def execute(self, command: str) -> None:
        """Execute a runtime command of an operator."""
        self._command(command.split())

    def answer(self, path: Path, question: str) -> str:
        """Return the response of the socket at `path` in the present mood, without a connection."""
        return self._answer(question.strip(), self._mood_at(path))

    async def start(self) -> None:
        """Load the file and listen."""
        self._structure = self._structure_of_file()
        for path in (self.runtime_socket, self.master_socket):
            await self._listen(path)

    async def stop(self) -> None:
        """Close everything."""
        for _ in range(_TURNS_TO_ACCEPT):
            await asyncio.sleep(0)
        for server in self._servers:
            server.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self.runtime_socket.unlink(missing_ok=True)
        self.master_socket.unlink(missing_ok=True)

    async def _listen(self, path: Path) -> None:
        self._servers.append(await asyncio.start_unix_server(partial(self._accept, path), path))

    def _accept(self, path: Path, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = self._later(self._serve(path, reader, writer))
        task.add_done_callback(lambda _: writer.close())  # also if it is cancelled before it begins

    async def _serve(self, path: Path, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        mood = self._mood_at(path)
        try:
            question = (await _question(reader)).decode().strip()
            if mood is Mood.SILENT:
                await asyncio.Event().wait()
            while mood is Mood.ENDLESS:
                writer.write(b"x" * 1_000_000)
                await writer.drain()
            writer.write(self._answer(question, mood).encode())
            await writer.drain()
        except OSError:
            # The client has closed the connection; a real HAProxy ignores this too.
            return

    def _mood_at(self, path: Path) -> Mood:
        return self.worker_mood if path == self.runtime_socket and self.worker_mood else self.mood

    def _answer(self, question: str, mood: Mood) -> str:
        if mood is Mood.GARBLED or (mood is Mood.REFUSES_COMMANDS and question.startswith("prompt")):
            return "Unknown command\n\n"
        if question.startswith(f"@!{self._worker_pid} "):  # for the worker, by way of its master
            whole = self._answer(question.replace(f"@!{self._worker_pid} ", ""), mood)
        elif question.startswith("prompt"):
            whole = self._conversation(question)
        elif question == "":  # the client only reads which process listens
            whole = ""
        elif question in ("show info", "show servers state"):
            whole = f"{self._shown(question)}\n"
        elif question.startswith("show info;show stat "):
            whole = "".join(f"{self._shown(each)}\n" for each in question.split(";"))
        elif question.startswith("show info;show servers state;show stat "):
            asked = question.split(";")[2:]
            whole = self._observation() + "".join(f"{self._shown(each)}\n" for each in asked)
        else:
            whole = {
                "show info;show servers state": self._observation,
                "show backend": lambda: "# name\nnodes\n\n",
                "show env": lambda: "HAPROXY_MWORKER=1\n\n",
                "show stat -1 1 -1": lambda: "# pxname,svname,status,\n\n",
                "show proc": self._processes,
                "reload": self._reload,
            }[question]()
        return whole[: len(whole) * 2 // 3] if mood is Mood.CUT_SHORT else whole

    def _conversation(self, text: str) -> str:
        """Answer with a prompt after each command; from 3.2 on, after each line."""
        sent = ""
        for line in text.split("\n"):
            replies = []
            for command in line.split(";"):
                if command == "quit":
                    return sent
                replies.append("" if command == "prompt" else self._reply(command))
            sent += f"{''.join(replies)}\n> " if self._prompts_by_line else "".join(f"{one}\n> " for one in replies)
        return sent

    def _observation(self) -> str:
        text = re.sub(r"(?m)^Pid: .*$", f"Pid: {self._worker_pid}", self._recorded("observation_no_servers.txt"))
        text = re.sub(r"(?m)^description: .*$", f"description: rosterd:{self._structure}", text)
        return text[:-1] + "".join(f"{self._row(name)}\n" for name in self._members) + "\n"

    def _reply(self, command: str) -> str:
        # A batch has thousands of commands; only few of them are queries.
        return self._shown(command) if command.startswith("show ") else self._command(command.split())

    def _shown(self, command: str) -> str:
        info, _, servers = self._observation().partition("\n\n")
        if command.startswith("show stat "):
            number = command.rpartition(" ")[2]
            found = (each for each in self._members.items() if number in ("-1", str(each[1].id)))
            return f"# {','.join(_STAT_COLUMNS)}\n" + "".join(f"{_stat_row(*each)}\n" for each in found)
        return {"show info": f"{info.lstrip()}\n", "show servers state": servers[:-1]}[command]

    def _row(self, name: str) -> str:
        server = self._members[name]
        check = ("3", "6") if server.checked else ("0", "0")
        is_in = "3" if server.stopping else "2" if server.admin != "1" else "0"
        values = name, str(server.id), server.address, str(server.port), is_in, server.admin, str(server.weight), *check
        return _state_row(_columns(self._recorded("observation_no_servers.txt")), values)

    def _command(self, words: list[str]) -> str:
        """Execute one command as HAProxy does, and return its response."""
        if (refusal := self._refusals.get(" ".join(words[:2]))) is not None:
            return refusal
        name = words[2 if words[0] != "shutdown" else 3].removeprefix("nodes/")
        server = self._members.get(name)
        if words[:2] == ["add", "server"]:
            if server is not None:
                return "Already exists a server with the same name in backend.\n"
            address, _, port = words[3].rpartition(":")
            self._members[name] = FakeServer(words[words.index("id") + 1], address, port)
            return "New server registered.\n"
        if server is None:
            return "No such server.\n" if words[0] != "del" else "No such server."
        return self._change(name, server, words)

    def _change(self, name: str, server: FakeServer, words: list[str]) -> str:
        match words:
            case ["enable", "health", _]:
                server.checked, server.stopping = True, False
            case ["set", "server", _, "health", "stopping"]:
                server.stopping = True
            case ["enable", "server", _] | ["set", "server", _, "state", "ready"]:
                server.admin = "0"
            case ["set", "server", _, "state", "maint"]:
                server.admin = "1"
            case ["set", "server", _, "state", "drain"]:
                server.admin = "8"
            case ["set", "server", _, "weight", weight]:
                if int(weight) > 256:
                    return "Absolute weight can only be between 0 and 256 inclusive.\n"
                server.weight = weight
            case ["del", "server", _]:
                if server.admin != "1":
                    return "Only servers in maintenance mode can be deleted."
                del self._members[name]
                return "Server deleted."
        return ""

    def _processes(self) -> str:
        recorded = self._recorded("proc.txt")
        master = re.sub(r"0 \[failed: 0\]", f"{self._reloads} [failed: {self._failed}]", recorded)
        workers = re.sub(r"(?m)^\d+( +worker)", rf"{self._worker_pid}\1", master)
        old = "".join(
            f"{pid}           worker          1               0d00h00m01s     2.6.12\n" for pid in self.old_workers
        )
        return workers.replace("# programs", f"# old workers\n{old}# programs") if old else workers

    def _reload(self) -> str:
        if self.mood is Mood.IGNORES_RELOAD:
            return ""
        self._reloads += 1
        if "bogus" in self.config.read_text(encoding="utf-8"):
            self._failed += 1
            answer = self._recorded("reload_failed.txt")
        else:
            self._failed = 0
            self._worker_pid += 1
            self.worker_mood = self.next_worker_mood
            self._structure = self._structure_of_file()
            self._members = dict(self._members_of_file())
            answer = self._recorded("reload.txt")
            if not self.runtime_socket.exists():
                self._later(self._listen(self.runtime_socket))
        if not self._synchronous:
            self._later(self._go_away_for_a_moment())
        return answer

    def _later(self, work: Coroutine[None, None, None]) -> asyncio.Task[None]:
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _go_away_for_a_moment(self) -> None:
        """Refuse connections for a moment: the master of 2.6 executes itself again after a reload."""
        self._servers.pop().close()
        self.master_socket.unlink(missing_ok=True)
        await asyncio.sleep(_AWAY_S)
        await self._listen(self.master_socket)

    def _structure_of_file(self) -> str:
        found = re.search(r"description rosterd:(\S+)", self.config.read_text(encoding="utf-8"))
        return found[1] if found else ""

    def _members_of_file(self) -> Iterator[tuple[str, FakeServer]]:
        """Yield the servers of the file's backend `nodes`; a new worker takes them as up."""
        for section in re.split(r"(?m)^(?=\S)", self.config.read_text(encoding="utf-8")):
            if section.split()[:2] == ["backend", "nodes"]:
                for name, address, port, number, weight in _SERVER_LINE.findall(section):
                    if name in self.leaves_out:
                        continue
                    yield name, FakeServer(number, address, port, weight, admin="0", checked=True)

    def _recorded(self, name: str) -> str:
        return _read(self._version, name)


@cache
def _read(version: str, name: str) -> str:
    return (FIXTURES / version / name).read_text(encoding="utf-8")


@cache
def _columns(observation: str) -> tuple[str, ...]:
    """Return the columns of `show servers state`."""
    found = re.search(r"(?m)^# (be_id .*)$", observation)
    assert found is not None
    return tuple(found[1].split())


@lru_cache(maxsize=1000)
def _state_row(columns: tuple[str, ...], values: tuple[str, ...]) -> str:
    """Return a row of `show servers state`; `values` are those of `_SERVER_COLUMNS`."""
    known = {"be_name": "nodes", "srv_op_state": "2", **dict(zip(_SERVER_COLUMNS, values, strict=True))}
    return " ".join(known.get(column, "0") for column in columns)


async def _question(reader: asyncio.StreamReader) -> bytes:
    """Read until the client closes its half, or to the end of a conversation that ends with `quit`."""
    question = b""
    while chunk := await reader.read(65536):
        question += chunk
        if question.startswith(b"prompt") and question.endswith(b"\nquit\n"):
            break
    return question
