"""The daemon's loop and its watchers beside a simulated HAProxy. Time passes only in `sleep`."""

import asyncio
import sys
import time
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from shutil import rmtree
from tempfile import TemporaryDirectory
from types import SimpleNamespace

import pytest
import structlog

from rosterd.config.editing.edits import Edits
from rosterd.config.editing.files import Sources
from rosterd.config.editing.good_overrides import GoodOverrides
from rosterd.config.editing.last_good import GoodTemplate, first_rollout
from rosterd.config.rendering.incremental_renderer import IncrementalRenderer
from rosterd.daemon.wiring import build_control
from rosterd.errors import ConfigRefused
from rosterd.model import Snapshot
from rosterd.proxy import reload
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.installer import Installer
from rosterd.proxy.referenced_files.finder import ReferenceFinder
from rosterd.proxy.referenced_files.store import Store
from rosterd.proxy.referenced_files.tracker import FileTracker
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.assembly import Dependencies
from rosterd.reconcile.decide.claims_file import ClaimsFile
from rosterd.reconcile.decide.guard_file import GuardFile
from rosterd.reconcile.journal.journal import Journal
from rosterd.settings import Settings
from rosterd.system.sd_notify import Notifier
from rosterd.system.state_writer import StateWriters
from rosterd.system.watcher import Watcher
from rosterd.telemetry.metrics import Metrics
from rosterd.telemetry.trace import traces
from testbed.members import record
from tests.simulation.lists.haproxy import Connection, Master
from tests.simulation.lists.laws import Log
from tests.simulation.lists.virtual_time import touch, virtual_time
from tests.support.loop import no_round_trips
from tests.support.rendering import WHOLE_TEMPLATE, InProcessRenderer, combine_in_process

SETTINGS = Settings()
STATUS_EVERY_S = 0.1
"""How often `rosterd reload` asks for its outcome."""

_metrics = cache(Metrics)


def file_of(name):
    """Return the file's own name, also if HAProxy has the list from a copy."""
    return Path(name).name.rpartition("-")[2]


class SimulatedBalancer:
    """`bugs` has the exceptions of the daemon, and `lines` its log."""

    outline = WHOLE_TEMPLATE + "frontend lists\n<rules>"
    warm_up_s = 12.0

    def __init__(self, directory, loop, *, has_lua):
        self.directory, self.template, self._own = directory, directory / "haproxy.cfg.j2", directory / "own"
        self._own.mkdir()
        self.log, self.bugs, self.lines = Log(), [], []
        self._loop, self._cue, self._watchers = loop, None, {}
        self._haproxy = Master(self._own / "haproxy.cfg", loop, self._on_event, has_lua=has_lua)
        self._control, self._drops, self.is_cued = None, {}, False
        loop.create_unix_connection = self._connect

    def sleep(self, seconds, cue=""):
        """Return early, with `is_cued`, at the next `cue`: "check", "write", "reload" or "worker"."""
        self._cue, self.is_cued = cue, False
        timer = self._loop.call_later(seconds, self._loop.stop)
        self._loop.run_forever()
        timer.cancel()

    def changed(self, path, *changes):
        with suppress(FileNotFoundError):
            touch(path)
        for watcher, wake in self._watchers.items():
            for change in changes if path in watcher._files else ():
                self._loop.call_soon(wake, path, change)

    @contextmanager
    def watching(self, watcher, wake):
        self._watchers[watcher] = wake
        try:
            yield
        finally:
            del self._watchers[watcher]

    # --- HAProxy ----------------------------------------------------------------------------------------------------

    def start_haproxy(self):
        with suppress(ConfigRefused, FileNotFoundError):
            self._haproxy.start()
        return bool(self._haproxy.workers)

    def kill_haproxy(self):
        self._haproxy.kill()

    def foreign_reload(self):
        self._haproxy.reload(is_ours=False)

    def ask(self, command):
        worker = self._haproxy.workers[0]
        worker.on_write = lambda _name, _key: None
        reply = worker.reply(command)
        worker.on_write = self._on_write
        return reply

    def served(self):
        return {file_of(name): each.entries for name, each in self._haproxy.workers[0].lists.items()}

    async def _connect(self, new_protocol, path, **_):
        if not self._haproxy.workers or self._control is None:
            raise ConnectionRefusedError
        protocol, process = new_protocol(), self._haproxy if "master" in Path(path).name else self._haproxy.workers[0]
        return Connection(process, protocol), protocol

    def _on_write(self, name, key):
        self.log.add("sent", file_of(name), key)
        self.log.look(self.served())
        self._on_event("write")

    def _on_event(self, kind, is_ours=None):
        if kind == "worker":
            self._haproxy.workers[0].on_write = self._on_write
            self.log.add("foreign" if not is_ours else "handed over" if self._haproxy.has_lua else "reloaded")
            if is_ours and self._drops:
                drop = self.log.add("drop")
                self._drops = dict.fromkeys(self._drops, drop)
            self.log.look(self.served())
        if kind == self._cue:
            self._cue, self.is_cued = None, True
            self._loop.stop()

    # --- the daemon -------------------------------------------------------------------------------------------------

    def start_daemon(self):
        self._start(self._run_daemon())

    def _start(self, work):
        def note_bug(task):
            if not task.cancelled() and task.exception() and self._control:
                self.bugs.append(task.exception())

        self._loop.create_task(work).add_done_callback(note_bug)

    async def _run_daemon(self):
        own, clock, writers = self._own, time.monotonic, StateWriters()
        sources = Sources(None, self.template)
        text, watcher = sources.template_files(), Watcher()
        settings = SETTINGS.model_copy(update={"proxy": SETTINGS.proxy.model_copy(update={"state_dir": own})})
        rollout = await first_rollout(settings, text, SimpleNamespace(revision=combine_in_process))
        edits = Edits(rollout, sources, text, watcher.follow, combine_in_process, clock)
        file, master = ConfigFile(own / "haproxy.cfg", own), reload.Master(HAProxySocket(own / "master.sock", 5), 30)
        tracker = FileTracker(Store(file.path, own), ReferenceFinder(settings.proxy, master).find, writers, clock=clock)
        installer = Installer(file, self._haproxy, master, clock, tracker)
        self._control = build_control(
            Dependencies(
                edits=edits,
                good_template=GoodTemplate(own, writers),
                good_overrides=GoodOverrides(own, writers),
                claims_file=ClaimsFile(own),
                guard_file=GuardFile(own, writers),
                writers=writers,
                renderer=IncrementalRenderer(InProcessRenderer()),
                runtime=HAProxySocket(own / "run.sock", 5),
                installer=installer,
                notifier=Notifier({}, 1, clock),
                journal=Journal(traces("test"), _metrics(), clock),
                clock=clock,
                jitter=lambda: 0.0,
                round_trips=no_round_trips,
                record=lambda _outcome, _now: None,
            )
        )
        installer.recover()
        loop, agent = self._control.loop, record("lb", "10.9.9.9", role="balancer")
        loop.agent_listener.agent_reached()
        loop.agent_listener.snapshot_read(Snapshot(records=(agent,), health_score=0, agent=agent.name))
        with watcher.watching(edits.note):
            edits.look_again()
            for part in (*loop.watchers, writers.run):
                self._start(part())
            await loop.runner.run(asyncio.Event())

    def kill_daemon(self):
        """Its folder is away while its tasks end, so that their `finally` blocks clean nothing up."""
        self._control = None
        aside = self._own.rename(self.directory / "aside")
        while tasks := asyncio.all_tasks(self._loop):
            for task in tasks:
                task.cancel()
            self.sleep(0)
        rmtree(self._own, ignore_errors=True)
        aside.rename(self._own)

    def request_reload(self, option):
        if self._control:
            self._start(self._request(self._control, option))

    async def _request(self, control, option):
        number, task = control.report().requested_reloads.received + 1, asyncio.current_task()
        control.loop.commands.request_reload(is_forced=option != "--if-changed", from_files=option == "--from-files")
        if option == "--from-files":
            self._drops[task] = None
        has_succeeded = False
        try:
            while (requests := control.report().requested_reloads).answered < number:  # noqa: ASYNC110  as it does
                await asyncio.sleep(STATUS_EVERY_S)
            has_succeeded = requests.outcome != "failed"
        finally:
            self.log.add("command", value=has_succeeded)
            if option == "--from-files":
                (self._drops.pop(task) or self.log.add("drop")).value = has_succeeded

    def log_line(self, _logger, _level, event):
        if event.pop("exc_info", None):
            self.bugs.append(sys.exception())
        if not event["event"].startswith(("agent.", "member.", "settings.")):
            self.lines.append((time.monotonic(), f"    daemon: {event}".replace(f"{self.directory}/", "")))
        raise structlog.DropEvent


@contextmanager
def simulated_balancer(*, has_lua):
    """The files are in memory, which is fast, and where no new file gets the inode number of a deleted one."""
    logging = structlog.get_config()
    with (
        TemporaryDirectory(prefix="sim", dir="/dev/shm") as directory,
        virtual_time() as loop,
        pytest.MonkeyPatch.context() as patch,
    ):
        balancer = SimulatedBalancer(Path(f"/usr/..{directory}"), loop, has_lua=has_lua)  # /dev is not watched
        patch.setattr(Watcher, "watching", lambda watcher, wake: balancer.watching(watcher, wake))  # noqa: PLW0108
        structlog.configure(processors=[balancer.log_line], cache_logger_on_first_use=False)
        try:
            yield balancer
        finally:
            balancer.kill_daemon()
            structlog.configure(**logging)
