"""A model of HAProxy 3.0 with lists and without servers: its workers, and the bytes on its two sockets."""

import asyncio
import re
import struct
import time
from collections import deque
from itertools import count
from pathlib import Path

from rosterd.errors import ConfigRefused
from tests.support.haproxy_fake import FIXTURES

LATENCY_S = 0.0005
"""The way to the socket, and the time of each command that changes a list."""
LOAD_S = 0.03
"""From a reload to the reading of the files, and from then to the first request. A check takes as long."""
ENTRIES_VALID_S = 120
FIRST_PID = 100
"""Of the worker after each start, as in a container."""

_NO_SERVERS = (FIXTURES / "3.0" / "observation_no_servers.txt").read_text().partition("\n\n")[2][:-1]
_POINTERS = count(0x1000)


def _is_address(key):
    return re.fullmatch(r"\d+\.\d+\.\d+\.\d+", key)


class PatternList:
    """An ACL of addresses, or a map whose keys do not contain each other. `rows` has those of all versions."""

    def __init__(self, name, method):
        self.method, self.kind = method, "acl" if method == "ip" else "map"
        self.rows, self.version, self.next_version = [], 0, 0
        try:
            lines = Path(name).read_text().splitlines()
        except OSError:
            raise ConfigRefused(f"failed to open pattern file <{name}>.") from None
        for number, line in enumerate(lines, 1):
            if error := self.add(*line.split()):
                raise ConfigRefused(f"{error[:-2]} at line {number} of file '{name}'.")

    @property
    def current(self):
        return [row for row in self.rows if row["version"] == self.version]

    @property
    def entries(self):
        return {row["key"]: row["value"] for row in reversed(self.current)}

    def add(self, key, value="", *, version=None):
        if self.kind == "acl" and not _is_address(key):
            return f"'{key}' is not a valid IPv4 or IPv6 address.\n"
        self.rows.append({"at": next(_POINTERS), "key": key, "value": value, "version": version or self.version})
        return ""

    def set(self, key, value):
        found = [row for row in self.rows if row["key"] == key]
        for row in found:
            row["value"] = value
        return "" if found else "entry not found.\n"

    def delete(self, key):
        before, self.rows = self.rows, [row for row in self.rows if row["key"] != key]
        return "Key not found.\n" if before == self.rows else ""

    def show(self):
        return "".join(f"{row['at']:#x} {row['key']} {row['value']}".rstrip() + "\n" for row in self.current)

    def get(self, key):
        index, value = "list" if self.method == "end" else "tree", self.entries.get(key)
        found = f'pattern="{key}"' if self.kind == "acl" else f'key="{key}", value="{value}", type="str"'
        result = "no" if value is None else f"yes, idx={index}, {found}"
        return f"type={self.method}, case=sensitive, {'match' if self.kind == 'acl' else 'found'}={result}\n"

    def prepare(self):
        self.next_version += 1
        return f"New version created: {self.next_version}\n"

    def commit(self, *, version):
        if not self.version < version <= self.next_version:
            return "Version number out of range.\n"
        self.version, self.rows = version, [row for row in self.rows if row["version"] >= version]
        return ""


class Worker:
    """Raises `ConfigRefused`. `on_write` gets the name and the key of each change of a list's current version."""

    def __init__(self, config, pid=0, *, has_lua=False):
        text = re.sub(r"(?m)^#.*", "", config.read_text())
        if "bogus" in text:
            raise ConfigRefused(f"parsing [{config}:1] : unknown keyword 'bogus' in 'frontend' section")
        used = [("ip", name) for name in re.findall(r" -f (\S+)", text)] + re.findall(r",map_(\w+)\(([^,)]+)", text)
        self.lists = {name: PatternList(name, method) for method, name in used}
        self.pid, self.started_at, self.is_stopping = pid, time.time(), False
        self.description = re.search(r"description (\S+)", text)[1]
        self.connections, self.receipt, self.on_write = [], None, lambda _name, _key: None
        if has_lua and (script := re.search(r"lua-load '(.+)\.lua'", text)):
            if not Path(f"{script[1]}.lua").exists():
                raise ConfigRefused(f"error in Lua file '{script[1]}.lua': cannot open it")
            self.receipt = "".join(self._run_script(Path(script[1])))

    def _run_script(self, path):
        is_valid = path.exists() and time.time() - path.stat().st_mtime < ENTRIES_VALID_S
        data, words = path.read_bytes() if is_valid else b"", []
        while data:
            end = 2 + struct.unpack_from("<H", data)[0]
            words.append(data[2:end].decode())
            data = data[end:]
        for action, name, key, value in zip(*[iter(words)] * 4, strict=True):
            if (target := self.lists.get(name)) is None:
                continue
            if action == "done":
                yield f"{key}\n"
            elif action == "del_map":
                target.delete(key)
            elif key not in target.entries:
                target.add(key, value)
            elif action == "set_map":
                target.set(key, value)

    def reply(self, command, payload=()):
        match command.split():
            case ["show", "info", *exact]:
                return self._info(is_exact=bool(exact))
            case ["show", "acl" | "map" as kind]:
                return "# id (file) description\n" + "".join(self._listed(kind))
            case ["show" | "get" | "add" | "set" | "del" | "prepare" | "commit" as verb, "acl" | "map" as kind, *words]:
                return self._list_command(verb, kind, words, payload)
            case ["show", "rosterd-entries"] if self.receipt is not None:
                return self.receipt
            case ["prompt"] | ["set", "timeout", "cli", _]:
                return ""
        known = {"show cli level": "admin\n", "show servers state": _NO_SERVERS, "show env": "HAPROXY_MWORKER=1\n"}
        return known.get(command, "Unknown command, but maybe one of the following ones is a better match:\n")

    def _info(self, *, is_exact):
        number = float if is_exact else int
        return (
            f"Name: HAProxy\nVersion: 3.0.11\nPid: {self.pid}\nUptime_sec: {number(time.time() - self.started_at)}\n"
            f"CurrConns: 0\ndescription: {self.description}\nStopping: {self.is_stopping:d}\n"
            f"Jobs: {1 + len(self.connections)}\nUnstoppable Jobs: 1\nStart_time_sec: {number(self.started_at)}\n"
        )

    def _listed(self, kind):
        for number, (name, each) in enumerate(self.lists.items()):
            if each.kind == kind:
                yield (
                    f"{number} ({name}) pattern loaded from file '{name}' used by {kind} at file 'haproxy.cfg' line 1. "
                    f"curr_ver={each.version} next_ver={each.next_version} entry_cnt={len(each.rows)}\n"
                )

    def _list_command(self, verb, kind, words, payload):
        version = {"version": int(words.pop(0)[1:])} if words[0].startswith("@") else {}
        name, *words = words
        target = self.lists.get(name)
        if target is None or target.kind != kind:
            return f"Unknown {'ACL' if kind == 'acl' else 'map'} identifier. Please use #<id> or <file>.\n"
        reply = ""
        for arguments in [line.split() for line in payload] if words == ["<<"] else [words]:
            reply += getattr(target, "delete" if verb == "del" else verb)(*arguments, **version)
            if verb == "commit" or (verb in ("add", "set", "del") and not version):
                self.on_write(name, *arguments[:1] or [None])
        return reply


class Connection(asyncio.Transport):
    """A client's connection to a worker or to the master. Other clients get a turn after each change of a list."""

    def __init__(self, process, protocol):
        super().__init__()
        self._process, self._protocol, self._loop = process, protocol, asyncio.get_running_loop()
        self._lines, self._end, self._has_eof, self._is_busy = deque(), "\n", False, False
        process.connections.append(self)
        protocol.connection_made(self)

    def write(self, data):
        self._lines.extend(data.decode().split("\n")[:-1])
        if not self._is_busy:
            self._work_later()

    def write_eof(self):
        self._has_eof = True

    def is_closing(self):
        return self not in self._process.connections

    def close(self):
        if not self.is_closing():
            self._process.connections.remove(self)
            self._loop.call_soon(self._protocol.eof_received)
            self._loop.call_soon(self._protocol.connection_lost, None)

    abort = close

    def _work_later(self):
        self._is_busy = True
        self._loop.call_later(LATENCY_S, self._work)

    def _work(self):
        self._is_busy, sent = False, ""
        while self._lines and not self._is_busy and not self.is_closing():
            line = self._lines.popleft()
            payload = list(iter(self._lines.popleft, "")) if line.endswith("<<") else []
            sent += "+ " * (len(payload) + 1) if payload and self._end != "\n" else ""
            for command in line.split(";"):
                self._end = "\n> " if command == "prompt" else self._end
                if command == "quit":
                    self._has_eof = True
                elif (reply := self._process.reply(command, payload)) is None:  # the master is loading
                    self._lines.appendleft("show reload" if command == "reload" else line)
                    self._work_later()
                    break
                else:
                    sent += reply + self._end
            if line.startswith(("add", "set map", "del")) or "commit" in line:
                self._work_later()
        if sent:
            self._protocol.data_received(sent.encode())
        if self._has_eof and not self._is_busy:
            self.close()


class Master:
    """`on_event` gets "check", "reload", and "worker" with whether the daemon has asked for that one."""

    def __init__(self, config, loop, on_event, *, has_lua):
        self._config, self._loop, self._on_event, self.has_lua = config, loop, on_event, has_lua
        self.workers, self.connections, self._loading, self._error = [], [], None, ""
        self._pid = self._reloads = self._failed = 0

    async def check(self, path, **_):
        """Replaces `haproxy -c`."""
        self._on_event("check")
        await asyncio.sleep(LOAD_S / 2)
        Worker(path, has_lua=self.has_lua)
        await asyncio.sleep(LOAD_S / 2)
        return ()

    def start(self):
        """Raises `ConfigRefused`."""
        self._pid, self._reloads, self._failed = self._pid + 1, 0, 0
        self._serve(Worker(self._config, FIRST_PID, has_lua=self.has_lua), is_ours=False)

    def kill(self):
        if self._loading:
            self._loading.cancel()
        for connection in [each for process in (self, *self.workers) for each in process.connections]:
            connection.close()
        self.workers, self._loading = [], None

    def reload(self, *, is_ours):
        if self.workers and not self._loading:
            self._loading = self._loop.call_later(LOAD_S, self._load, is_ours)
            self._on_event("reload")

    def _load(self, is_ours):
        self._reloads += 1
        try:
            worker = Worker(self._config, FIRST_PID + self._reloads, has_lua=self.has_lua)
        except ConfigRefused as error:
            self._loading, self._failed, self._error = None, self._failed + 1, str(error)
        else:
            self._loading = self._loop.call_later(LOAD_S, self._serve, worker, is_ours)

    def _serve(self, worker, is_ours):
        for old in self.workers:
            old.is_stopping = True
        self.workers, self._loading, self._failed = [worker, *self.workers], None, 0
        self._on_event("worker", is_ours)

    def reply(self, command, payload=()):
        """Return None while the files are loaded. `show reload` stands for the answer that a reload then gets."""
        if command == "reload":
            self.reload(is_ours=True)
        if self._loading:
            return None
        if command == "show reload":
            return f"Success=0\n--\n[ALERT]    (1) : config : {self._error}\n" if self._failed else "Success=1\n--\n"
        living = {f"@!{each.pid}": each for each in self.workers if each.connections or not each.is_stopping}
        if command == "show proc":
            new, *old = (f"{each.pid} worker {age} 0d00h00m01s 3.0.11\n" for age, each in enumerate(living.values()))
            return (
                f"#<PID> <type> <reloads> <uptime> <version>\n{self._pid} master {self._reloads} "
                f"[failed: {self._failed}] 0d00h00m01s 3.0.11\n# workers\n{new}# old workers\n{''.join(old)}"
            )
        target, _, command = command.partition(" ")
        return living[target].reply(command, payload) if target in living else "Can't find the target PID\n"
