"""A real balancer and real web nodes, for tests of the whole daemon.

    with Balancer(directory) as balancer:      # nothing runs yet
        balancer.start()                       # agent, daemon, and HAProxy once its file is there
        web = balancer.add_web()
        balancer.wait_served(web)

A balancer is a Serf agent, `rosterd run` and a HAProxy, each a process on an address of its own; a web node is an
agent and a small web server. Each wait has a deadline, and its error names the missing condition. Leaving the context
ends every process, and fails if the daemon logged a bug or wrote a line that is no log line.
"""

import http.client
import json
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, ClassVar, Self

import psutil

from demo.traffic.load import Load, LoadPlan, failures
from rosterd.model import Running, RunningServer
from rosterd.model.running import WAIT_SERVER
from rosterd.proxy.runtime_api.worker import OBSERVE, parse_observation
from testbed import forked_rosterd
from testbed.forked_rosterd import ForkedProcess
from testbed.haproxy_process import BINARY, HAProxyProcess
from testbed.island import Island
from testbed.load import load_in_a_thread
from testbed.loopback import GOSSIP_PORT, RPC_PORT, free_address
from testbed.polling import POLL_S, WITHIN_S, throughout, until  # noqa: F401  tests import them from here
from testbed.serf_agent import SerfAgent
from testbed.shipped import OUTLINE
from testbed.web_server import WebServer

HAPROXY_HOME = Path(__file__).parents[1] / "haproxy"
TEMPLATE = HAPROXY_HOME / "haproxy.cfg.j2"

ADMIN_PORT = 9780
STATS_PORT = 1936
"""Fixed, since no other process uses the address."""

PORTS = (GOSSIP_PORT, RPC_PORT)
SECOND_PORTS = (7956, 7383)
"""For a second agent at one address."""

STOP_WITHIN_S = 30.0
LONGEST_COMMAND_S = 90.0
ANSWER_S = 30.0
LONGEST_LOAD_S = 240.0
OLD_WORKERS_END_S = 10.0

PROGRAM = (sys.executable, "-m", "rosterd")
"""The command itself, for a daemon that must not be forked from a process of the tests."""

IS_COVERAGE_MEASURED = "COVERAGE_PROCESS_START" in os.environ
SAVES_COVERAGE_S = 15.0
"""A daemon that is killed loses what `make coverage` has measured, so it gets this time to stop."""

_NO_TEMPLATE = "{% if"

Json = dict[str, Any]


def replace(path: Path, text: str) -> None:
    """Write a file as most editors do: write a new file beside it, and rename that."""
    beside = path.with_name(f"{path.name}~")
    beside.write_text(text, encoding="utf-8")
    beside.replace(path)


# --- web nodes --------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class WebNode:
    """An agent with the tag `role=backend`, and the web server that its tag `port` leads to."""

    agent: SerfAgent
    server: WebServer

    @property
    def name(self) -> str:
        """The Serf name, which is the server's name in HAProxy."""
        return self.agent.name

    @property
    def address(self) -> str:
        """The address of both; each answer has it in the header `x-backend-ip`."""
        return self.agent.address

    def crash(self) -> None:
        """Kill both at once, without a leave."""
        self.server.kill()
        self.agent.kill()

    def close(self) -> None:
        """End both, whatever their state."""
        self.agent.close()
        self.server.kill()


# --- the daemon -------------------------------------------------------------------------------------------------


@dataclass
class Daemon:
    """`rosterd run` with the settings file in `directory`; `environ` is added to the environment of each start.

    `prefix` goes before the command, such as that of an island; `program` is the command itself. Without both, and
    without variables for Python or the loader, the process is forked from one that has imported rosterd, to save time.
    """

    directory: Path
    admin: tuple[str, int]
    prefix: tuple[str, ...] = ()
    environ: Mapping[str, str] = field(default_factory=dict)
    program: tuple[str, ...] = ()
    process: subprocess.Popen[bytes] | ForkedProcess | None = field(default=None, init=False)

    @property
    def settings_file(self) -> Path:
        """The file for the option `--settings`."""
        return self.directory / "rosterd.toml"

    @property
    def log(self) -> str:
        """Everything on standard error, over all starts."""
        path = self.directory / "rosterd.log"
        return path.read_text(encoding="utf-8") if path.exists() else ""

    @property
    def pid(self) -> int:
        """The running process."""
        assert self.process is not None
        return self.process.pid

    @property
    def cpu_s(self) -> float:
        """The processor time that the running process has used."""
        times = psutil.Process(self.pid).cpu_times()
        return float(times.user + times.system)

    @property
    def _can_be_forked(self) -> bool:
        return not (self.program or any(name.startswith(("PYTHON", "LD_")) for name in self.environ))

    def spawn(self) -> None:
        """Start the daemon and return at once."""
        with (self.directory / "rosterd.log").open("ab") as log:
            arguments = ["run", "--settings", str(self.settings_file)]
            environ = os.environ | dict(self.environ)
            if self.prefix or not self._can_be_forked:
                command = [*self.prefix, *(self.program or PROGRAM), *arguments]
                self.process = subprocess.Popen(command, env=environ, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            else:
                with Path(os.devnull).open("rb") as nothing:
                    files = (nothing.fileno(), log.fileno(), log.fileno())
                    self.process = forked_rosterd.start(arguments, environ, files)

    def start(self) -> None:
        """Start the daemon and wait until the admin port answers."""
        self.spawn()
        until(self.status, "the admin port to answer", details=self.tail)

    def end(self, number: signal.Signals = signal.SIGTERM, within: float = STOP_WITHIN_S) -> int:
        """Send a signal, wait for the end and return the exit code."""
        assert self.process is not None
        self.process.send_signal(number)
        return self.process.wait(within)

    def exit_code(self) -> int:
        """Wait until the daemon ends by itself, and return the exit code."""
        assert self.process is not None
        return self.process.wait(WITHIN_S)

    def close(self) -> None:
        """End the process, whatever its state."""
        if self.process is not None and IS_COVERAGE_MEASURED:
            with suppress(subprocess.TimeoutExpired):
                self.end(within=SAVES_COVERAGE_S)
        if self.process is not None and self.process.poll() is None:
            self.process.kill()
            self.process.wait(STOP_WITHIN_S)

    def tail(self) -> str:
        """The end of the log, for the message of a failure."""
        return "\n".join(self.log.splitlines()[-30:])

    def command(self, *arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Run another command with the same settings file."""
        environ = os.environ | dict(self.environ)
        arguments = (*arguments, "--settings", str(self.settings_file))
        if self._can_be_forked:
            return forked_rosterd.run(arguments, environ, stdin, LONGEST_COMMAND_S)
        return subprocess.run(
            [*(self.program or PROGRAM), *arguments],
            env=environ,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=LONGEST_COMMAND_S,
            check=False,
        )

    # --- its answers --------------------------------------------------------------------------------------------

    def status(self) -> Json:
        """Return `/v1/status`; an empty object while the daemon does not answer."""
        return self.get("/v1/status")

    def member(self, name: str) -> Json:
        """Return a member's row of `/v1/members`; an empty object if there is none."""
        rows: list[Json] = self.get("/v1/members").get("members", [])
        return next((row for row in rows if row["name"] == name), {})

    def server(self, name: str, service: str = "nodes") -> Json:
        """Return a server's row of the status; an empty object if there is none."""
        services: list[Json] = self.status().get("services", [])
        rows = (row for found in services if found["name"] == service for row in found["servers"])
        return next((row for row in rows if row["name"] == name), {})

    def mark(self) -> int:
        """Return the present end of the log, for `since` in later calls."""
        return len(self.log.splitlines())

    def events(self, event: str, since: int = 0, **fields: object) -> list[Json]:
        """Return the log lines of this event with these fields, after a mark."""
        candidates = [line for line in self.log.splitlines()[since:] if event in line]
        return [
            line
            for line in _parsed(candidates)
            if line["event"] == event and all(line.get(key) == fields[key] for key in fields)
        ]

    def wait_event(self, event: str, since: int = 0, within: float = WITHIN_S, **fields: object) -> Json:
        """Wait for a log line of this event with these fields, and return the first."""
        what = f"the log line {event} {fields or ''}"
        return until(lambda: self.events(event, since, **fields), what, within, details=self.tail)[0]

    def only_event(self, event: str, since: int = 0, **fields: object) -> Json:
        """Wait for a log line of this event with these fields, and return it; fail if there is a second one."""
        self.wait_event(event, since, WITHIN_S, **fields)
        found = self.events(event, since, **fields)
        assert len(found) == 1, self.tail()
        return found[0]

    def get(self, path: str, within_s: float = ANSWER_S) -> Json:
        """Return what the admin interface answers at a path; an empty answer if none comes within this time."""
        connection = http.client.HTTPConnection(*self.admin, timeout=within_s)
        try:
            connection.request("GET", path)
            answer: Json = json.loads(connection.getresponse().read())
        except OSError, http.client.HTTPException:
            return {}
        else:
            return answer
        finally:
            connection.close()


def _parsed(lines: list[str]) -> Iterator[Json]:
    """Yield the log lines; a line that a kill has cut short is left out, with the next one behind it."""
    for line in lines:
        with suppress(json.JSONDecodeError):
            if line.startswith("{"):
                yield json.loads(line)


# --- the balancer -----------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class FileIdentity:
    """What changes when a file is written, even with the same content."""

    inode: int
    modified_ns: int


class Balancer:
    """An agent, a daemon and a HAProxy on one address; files, sockets and logs are in `directory`.

    `settings` (by section, and `services`) is merged over the settings that a test needs; `agent_settings` go to the
    agent. With an `island` all run there. `encrypt_key` is the gossip key of all agents.
    """

    suite_settings: ClassVar[Mapping[str, Any]] = {}
    """What a suite sets for all its balancers; `settings` is merged over it."""

    def __init__(
        self,
        directory: Path,
        settings: Mapping[str, Any] | None = None,
        agent_settings: Mapping[str, object] | None = None,
        island: Island | None = None,
        encrypt_key: str | None = None,
    ) -> None:
        self.directory = directory
        self.encrypt_key = encrypt_key
        self.haproxy = HAProxyProcess(directory, island)
        prefix = island.prefix if island else ()
        self.network = island.network if island else "127.0.0.0/8"
        self.address = self.haproxy.address
        self.agent = SerfAgent(
            self.address,
            directory / "serf",
            tags={"role": "balancer"},
            settings=dict(agent_settings or {}),
            prefix=prefix,
            encrypt_key=encrypt_key,
        )
        self.daemon = Daemon(directory, (self.address, ADMIN_PORT), prefix)
        self.template = directory / "haproxy.cfg.j2"
        self.template.write_text(OUTLINE, encoding="utf-8")
        self.settings = _merged(_merged(self._own_settings(), self.suite_settings), settings or {})
        self.write_settings()
        self._webs: list[WebNode] = []
        self._agents: list[SerfAgent] = []

    def _own_settings(self) -> dict[str, Any]:
        return {
            "serf": {
                "rpc_address": f"{self.address}:{RPC_PORT}",
                "seed_interval_s": 0.5,
                "anti_entropy_interval_s": 1.0,
                "request_timeout_s": 1.0,
                "backoff_max_s": 1.0,
            },
            "proxy": {
                "binary": BINARY,
                "config_file": str(self.haproxy.config),
                "template_file": str(self.template),
                "state_dir": str(self.directory),
                "master_socket": str(self.haproxy.master_socket),
                "runtime_socket": str(self.haproxy.runtime_socket),
                "http_bind": f"{self.address}:{self.haproxy.port}",
                "stats_bind": f"{self.address}:{STATS_PORT}",
                "runtime_bind": "",
                "syslog_socket": "",
                "error_503_file": str(HAPROXY_HOME / "errors" / "503.http"),
                "hard_stop_after_s": 15,
                "observe_interval_s": 0.5,
            },
            "reload": {"file_debounce_s": 0.3, "file_max_delay_s": 1.0, "backoff_first_s": 0.3, "backoff_max_s": 1.0},
            # On a machine that is busy with tests, agents have a high health score although the network is good.
            "policy": {"guard_health_score": 8, "networks": [self.network]},
            "admin": {"listen": f"{self.address}:{ADMIN_PORT}"},
        }

    def write_settings(self, changes: Mapping[str, Any] | None = None) -> None:
        """Write the settings file, with these changes by section; the next call without them undoes them."""
        replace(self.daemon.settings_file, _toml(_merged(self.settings, changes or {})))

    def edit_template(self, text: str) -> None:
        """Replace the template's text in one step, as most editors do."""
        replace(self.template, text)

    def put_back(self, template: str, settings: str) -> None:
        """Write these valid texts of template and settings, and wait until the daemon has accepted them.

        The daemon reads files beside its loop, so HAProxy may be in sync with the texts before. When a later edit is
        rejected, all earlier edits have been read; when that rejection ends, the last edit has been accepted.
        """
        mark = self.daemon.mark()
        replace(self.daemon.settings_file, settings)
        replace(self.template, _NO_TEMPLATE)
        self.daemon.wait_event("config.candidate_rejected", mark)
        mark = self.daemon.mark()
        replace(self.template, template)
        self.daemon.wait_event("config.candidate_accepted", mark)
        self.wait_converged()

    # --- life ---------------------------------------------------------------------------------------------------

    def start(self) -> None:
        """Start agent, daemon, and HAProxy with the daemon's file, and wait until the daemon is ready."""
        self.agent.start()
        self.daemon.start()
        self.start_haproxy()

    def start_haproxy(self) -> None:
        """Start HAProxy once its file exists, and wait until the daemon is ready."""
        self.until(self.haproxy.config.exists, "the configuration file")
        self.haproxy.start()
        self.wait_ready()

    def kill_haproxy(self) -> None:
        """Kill the master; its worker ends with it."""
        os.kill(self.haproxy.pid, signal.SIGKILL)
        self.haproxy.stop()
        self.until(lambda: not self._haproxy_answers(), "the worker to end")

    def _haproxy_answers(self) -> bool:
        try:
            return self.haproxy.ask("show info") != ""
        except OSError:
            return False

    @property
    def known_worker(self) -> int | None:
        """The pid of the worker that the daemon has seen last; None if there is none."""
        pid: int | None = self.daemon.status()["haproxy"]["pid"]
        return pid

    def wait_held(self, number: int) -> None:
        """Wait until this many requests of one service count against its `max_waiting`.

        A request shows in its backend earlier, and a later request can still overtake it then.
        """
        counted = f"conn_cur={number}"
        self.until(lambda: counted in self.haproxy.ask("show table rosterd:waiting").split(), f"{number} to be held")

    def wait_other_worker(self, before: int | None) -> None:
        """Wait until the daemon has seen another worker."""
        self.until(lambda: self.known_worker not in {None, before}, "the daemon to see the new worker")

    def restart_daemon(self) -> None:
        """Stop the daemon gracefully and start it again."""
        assert self.daemon.end() == 0
        self.daemon.start()

    def add_web(self, address: str = "", name: str = "", join: str = "", **tags: str) -> WebNode:
        """Start a web node that joins this balancer, or the agent at `join`; return when both its processes answer."""
        server = WebServer.start(address or free_address())
        try:
            return self.add_web_agent(server, name, tags, join=join)
        except BaseException:
            server.kill()
            raise

    def add_web_agent(
        self,
        server: WebServer,
        name: str = "",
        tags: Mapping[str, str] | None = None,
        ports: tuple[int, int] = PORTS,
        join: str = "",
        **settings: object,
    ) -> WebNode:
        """Start an agent that announces this web server, at these ports for gossip and RPC, with Serf's `settings`."""
        all_tags = {"role": "backend", "port": str(server.port), **(tags or {})}
        # An address may have several agents one after the other: a directory of its own for each.
        directory = Path(tempfile.mkdtemp(prefix="web-", dir=self.directory))
        agent = SerfAgent(
            server.address,
            directory,
            name=name,
            tags=all_tags,
            join=(join or self.agent.gossip,),
            ports=ports,
            encrypt_key=self.encrypt_key,
            settings=settings,
        )
        node = WebNode(agent.start(), server)
        self._webs.append(node)
        return node

    def add_agent(self, name: bytes, tags: Mapping[bytes, bytes]) -> SerfAgent:
        """Start an agent with this raw name, which may be any bytes, and without a server."""
        directory = Path(tempfile.mkdtemp(prefix="agent-", dir=self.directory))
        agent = SerfAgent(free_address(), directory, raw_name=name, raw_tags=tags, join=(self.address,))
        self._agents.append(agent)
        return agent.start()

    def add_neighbour(self, name: str, tags: Mapping[str, str]) -> SerfAgent:
        """Start another agent at the balancer's own address, with these tags and without a server."""
        directory = Path(tempfile.mkdtemp(prefix="agent-", dir=self.directory))
        agent = SerfAgent(self.address, directory, name=name, tags=tags, join=(self.agent.gossip,), ports=SECOND_PORTS)
        self._agents.append(agent)
        return agent.start()

    def remove(self, *webs: WebNode) -> None:
        """Make web nodes leave gracefully, and end them when HAProxy does not have them any more."""
        leaving = [web for web in webs if web.agent.process is not None and web.agent.process.poll() is None]
        for web in leaving:
            self.wait_joined(web)
            web.agent.interrupt()
        for web in leaving:
            self.wait_removed(web)
        self.wait_old_workers()
        for web in webs:
            web.close()

    def leave(self, web: WebNode) -> None:
        """Make a web node leave. Serf takes a leave for a failure if it crosses a sync, so it is repeated here."""
        web.agent.command("leave")
        self.agent.command("force-leave", web.name)

    def wait_removed(self, web: WebNode) -> None:
        """Wait until HAProxy does not have a leaving web node any more, and its agent has ended."""
        self.until(partial(self._is_gone, web), f"{web.name} to be out of HAProxy")
        web.agent.wait()  # the leave takes longer than the removal; an agent that is killed meanwhile counts as failed

    def _is_gone(self, web: WebNode) -> bool:
        """True if HAProxy has no such server; repeat a lost leave, and end a manual state, as an operator would."""
        if web.name not in self.running_names():
            return True
        process = web.agent.process
        if process is not None and process.poll() is not None:
            self.agent.command("force-leave", web.name)
            notes = self.daemon.status().get("manual_notes", ())
            if any(note["server"] == web.name and note.get("in_haproxy") for note in notes):
                self.daemon.command("ready", "--local", web.name)
        return False

    def wait_old_workers(self) -> None:
        """Wait until HAProxy has one worker: an old one may send requests to a server that the new one lacks.

        Not for ever, since a connection that a test holds keeps its old worker alive.
        """
        with suppress(TimeoutError):
            self.until(lambda: len(self.haproxy.workers()) <= 1, "the old workers to end", OLD_WORKERS_END_S)

    def wait_joined(self, web: WebNode) -> None:
        """Wait until the agent has joined: Serf loses an earlier leave, and other agents see a failure instead."""
        self.until(web.agent.has_joined, f"{web.name} to have joined")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self.close()
        if kind is None:
            self.assert_no_bugs()

    def close(self) -> None:
        """End every process."""
        self.daemon.close()
        self.haproxy.stop()
        self.agent.close()
        for web in self._webs:
            web.close()
        for agent in self._agents:
            agent.close()

    def assert_no_bugs(self) -> None:
        """Fail if the daemon logged a bug, or wrote anything but log lines and its own errors."""
        lines = self.daemon.log.splitlines()
        strange = [line for line in lines if not line.startswith(("{", "rosterd: "))]
        assert strange == []
        assert self.daemon.events("reconcile.failed") == []

    # --- observed state -----------------------------------------------------------------------------------------

    def running(self) -> Running:
        """Return the state of the running HAProxy."""
        return parse_observation(self.haproxy.ask(OBSERVE))

    def running_server(self, name: str, service: str = "nodes") -> RunningServer | None:
        """Return the state of a server in HAProxy; None if HAProxy does not have it."""
        return self.running().backends.get(service, {}).get(name)

    def running_servers(self, service: str = "nodes") -> list[RunningServer]:
        """Return the servers that HAProxy runs, without the one behind which requests wait."""
        return [each for each in self.running().backends.get(service, {}).values() if each.name != WAIT_SERVER]

    def running_names(self, service: str = "nodes") -> set[str]:
        """Return the names of those servers."""
        return {each.name for each in self.running_servers(service)}

    def file_identity(self) -> FileIdentity:
        """Return the file's inode and time, which each write changes."""
        stat = self.haproxy.config.stat()
        return FileIdentity(stat.st_ino, stat.st_mtime_ns)

    def get(self, host: str = "balancer", path: str = "/") -> tuple[int, str, Mapping[str, str]]:
        """Send one request through HAProxy; return status, body and headers (in lower case)."""
        connection = http.client.HTTPConnection(self.address, self.haproxy.port, timeout=ANSWER_S)
        try:
            connection.request("GET", path, headers={"Host": host})
            answer = connection.getresponse()
            headers = {name.lower(): value for name, value in answer.getheaders()}
            return answer.status, answer.read().decode(), headers
        finally:
            connection.close()

    def answering(self, requests: int = 24, host: str = "balancer") -> set[str]:
        """Send some requests through HAProxy and return the addresses of the servers that answered."""
        answers = (self.get(host) for _ in range(requests))
        return {headers["x-backend-ip"] for status, _, headers in answers if status == 200}

    # --- waiting ------------------------------------------------------------------------------------------------

    def until[T](self, condition: Callable[[], T], what: str, within: float = WITHIN_S) -> T:
        """Wait for a condition; a failure shows the end of the daemon's log."""
        return until(condition, what, within, details=self.daemon.tail)

    def wait_ready(self) -> None:
        """Wait until the daemon is ready and reaches its agent; it is ready without an agent for a while."""
        self.until(self._is_ready, "the daemon to be ready")

    def _is_ready(self) -> bool:
        status = self.daemon.status()
        return status.get("ready") is True and bool(status["agent"]["reachable"])

    def wait_served(self, *webs: WebNode) -> None:
        """Wait until each of these web nodes has answered a request, and the daemon has converged."""
        for web in webs:
            if web.agent.process is not None:
                self.wait_joined(web)  # gossip may lose tags that are set before
        missing = {web.address for web in webs}
        requests = 24 + 2 * len(missing)

        def have_all_answered() -> bool:
            # With other traffic at the same time, these requests may always reach the same part of the servers.
            missing.difference_update(self.answering(requests))
            return not missing

        self.until(have_all_answered, f"answers of {sorted(web.name for web in webs)}")
        self.wait_converged()

    def wait_gone(self, name: str, within: float = WITHIN_S) -> None:
        """Wait until HAProxy has no server of this name."""
        self.until(lambda: name not in self.running_names(), f"{name} to be out of HAProxy", within)

    def wait_converged(self) -> None:
        """Wait until HAProxy and its file have the desired state."""
        self.until(self.is_converged, "HAProxy and its file to have the desired state")

    def is_converged(self) -> bool:
        """True if HAProxy and its file have the desired state, and no old worker accepts connections."""
        status = self.daemon.status()
        is_in_sync = bool(status) and status["plan"]["action"] == "nothing" and bool(status["file"]["in_sync"])
        if not is_in_sync:
            return False
        worker = status["haproxy"]["pid"]
        return worker is None or self.haproxy.listening_workers() <= {worker}

    # --- traffic ------------------------------------------------------------------------------------------------

    @contextmanager
    def traffic(self, rate: float = 100.0) -> Iterator[Load]:
        """Send requests meanwhile, and fail if a request failed."""
        with self.load(rate) as load:
            yield load
        failed = failures(load.samples, 0.0, float("inf"))
        assert failed == (), self.daemon.tail()

    @contextmanager
    def load(self, rate: float = 100.0) -> Iterator[Load]:
        """Send requests meanwhile; failed requests are allowed."""
        plan = LoadPlan(
            self.address,
            self.haproxy.port,
            network=self.network,
            rate=rate,
            timeout_s=ANSWER_S,
            longest_s=LONGEST_LOAD_S,
        )
        with load_in_a_thread(plan) as load:
            self.until(lambda: len(load.samples) > 10, "traffic")
            yield load


def _merged(settings: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    merged = dict(settings)
    for section, given in changes.items():
        merged[section] = {**settings.get(section, {}), **given} if isinstance(given, Mapping) else given
    return merged


def _toml(settings: Mapping[str, Any]) -> str:
    """Return the settings as TOML; keys without a section stand first, as TOML demands."""
    flat = [f"{key} = {_value(value)}\n" for key, value in settings.items() if not isinstance(value, Mapping)]
    sections = [
        f"\n[{name}]\n" + "".join(f"{key} = {_value(value)}\n" for key, value in section.items())
        for name, section in settings.items()
        if isinstance(section, Mapping)
    ]
    return "".join([*flat, *sections])


def _value(value: object) -> str:
    if isinstance(value, Mapping):
        return "{ " + ", ".join(f"{key} = {_value(inner)}" for key, inner in value.items()) + " }"
    if isinstance(value, list | tuple):
        return "[" + ", ".join(map(_value, value)) + "]"
    return json.dumps(value)
