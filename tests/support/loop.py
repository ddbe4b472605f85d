"""The daemon's loop without its process: the real parts beside a fake HAProxy, with a clock that the test sets."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from rosterd.config.editing.edits import Edits
from rosterd.config.editing.files import Sources, TemplateFiles
from rosterd.config.editing.good_overrides import GoodOverrides
from rosterd.config.editing.last_good import GoodTemplate
from rosterd.config.rendering.incremental_renderer import IncrementalRenderer
from rosterd.config.revision import ConfigRevision
from rosterd.config.rollout import EditRollout
from rosterd.daemon.wiring import build_control
from rosterd.errors import ConfigRefused
from rosterd.model import MemberRecord, Snapshot
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.installer import Installer
from rosterd.proxy.own_check import OwnCheck, passes
from rosterd.proxy.reload import Master
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.assembly import Dependencies
from rosterd.reconcile.decide.claims_file import ClaimsFile
from rosterd.reconcile.decide.guard_file import GuardFile
from rosterd.reconcile.journal.journal import Journal
from rosterd.reconcile.observe.poll_schedule import MANY_SERVERS
from rosterd.reconcile.state.outcome import Outcome
from rosterd.report import Report
from rosterd.settings import Settings
from rosterd.system.event_loop import LongSteps
from rosterd.system.sd_notify import Notifier
from rosterd.system.state_writer import StateWriters
from rosterd.telemetry.metrics import Metrics
from rosterd.telemetry.trace import traces
from tests.support.haproxy_fake import HAProxyFake
from tests.support.rendering import InProcessRenderer, blueprint_of, combine_in_process, compile_template

TEMPLATE = """\
global
    description rosterd:{{ structure }}
    stats socket "$SOCKET_OF_THE_FAKE" level admin
{% for service in services %}
backend {{ service.name }}
{% for server in service.servers %}
    server {{ server.name }} {{ server.address }}:{{ server.port }} id {{ server.id }} weight {{ \
0 if server.state.value == 'drain' else server.weight }}
{% endfor %}
{% endfor %}
"""
SETTINGS = Settings.model_validate(
    {
        "reload": {
            "on_worker_limit": "wait",
            "debounce_s": 1.0,
            "max_delay_s": 10.0,
            "min_interval_s": 0.0,
            "file_debounce_s": 5.0,
            "file_max_delay_s": 30.0,
            "backoff_first_s": 4.0,
            "backoff_max_s": 60.0,
        },
        "proxy": {"drain_timeout_s": 0.0, "observe_interval_s": 0.01},
    }
)
"""Times that all differ, so that a test can distinguish them."""

DEADLINE_S = 20.0


Connect = Callable[[HAProxyFake, Path], HAProxySocket]
"""Returns the client for HAProxy's socket at a path."""


def by_socket(_haproxy: HAProxyFake, path: Path) -> HAProxySocket:
    """Return a client that connects to the socket."""
    return HAProxySocket(path, DEADLINE_S)


async def no_round_trips(_names: Iterable[str]) -> Mapping[str, float]:
    """Return the round trips of an agent that has probed no member."""
    return {}


@dataclass
class ScriptedCheck:
    """Replaces `haproxy -c` for the fake HAProxy: a text with the word `bogus` is refused.

    A check ends once `gate` is set, and raises the `error` if there is one. Two checks at once are a mistake of the
    caller. With `misses`, the check accepts mistakes, and the reload fails.
    """

    checked: list[str] = field(default_factory=list)
    gate: asyncio.Event = field(default_factory=asyncio.Event)
    error: Exception | None = None
    is_under_way: bool = False
    misses: bool = False

    def __post_init__(self) -> None:
        """Open the gate."""
        self.gate.set()

    async def check(self, path: Path, *, shown_as: Path, directory: Path | None) -> tuple[str, ...]:
        """Check the file."""
        text = path.read_text(encoding="utf-8")  # noqa: ASYNC240  a small file
        assert not self.is_under_way
        self.is_under_way = True
        try:
            await self.gate.wait()
        finally:
            self.is_under_way = False
        if self.error is not None:
            raise self.error
        self.checked.append(text)
        if "bogus" in text and not self.misses:
            raise ConfigRefused(f"parsing [{shown_as}:1] : unknown keyword 'bogus' below {directory}")
        return ()


@dataclass
class ScriptedRenderer(InProcessRenderer):
    """Renders, or raises `error` if the test has set it; `texts` counts the rendered texts."""

    error: Exception | None = None
    texts: int = 0
    gate: asyncio.Event = field(default_factory=asyncio.Event)
    """Rendering waits until this is set."""

    def __post_init__(self) -> None:
        """Open the gate."""
        self.gate.set()

    async def separated(self, *arguments, **options):
        """Each text begins with this request."""
        self.texts += 1
        await self.gate.wait()
        if self.error is not None:
            raise self.error
        return await super().separated(*arguments, **options)


@dataclass
class Loop:
    """One loop; `now` is its clock in seconds."""

    directory: Path
    haproxy: HAProxyFake
    settings: Settings
    blueprint: ConfigRevision
    now: float = 1000.0
    tick_s: float = 0.0
    """Seconds by which the clock advances at each reading, for code that waits until a deadline."""
    check: ScriptedCheck = field(default_factory=ScriptedCheck)
    renderer: ScriptedRenderer = field(default_factory=ScriptedRenderer)
    environ: Mapping[str, str] = field(default_factory=dict)
    min_servers: int = MANY_SERVERS
    """Minimum number of servers for which only the changed lines of a text are rendered, and changed servers read."""
    patience_s: float | None = None
    """By default a pass waits for its check, so that the number of passes does not depend on the machine."""
    connect: Connect = by_socket
    metrics: Metrics = field(default_factory=Metrics)
    own_check: OwnCheck = passes
    notifier: type[Notifier] = Notifier
    steps: LongSteps = field(default_factory=LongSteps)
    writers: StateWriters = field(default_factory=StateWriters)
    decisions: list[tuple[Outcome, float]] = field(default_factory=list)
    """Each decision that was recorded, with its time."""

    def __post_init__(self) -> None:
        """Build the parts."""
        self.rollout = EditRollout(self.blueprint, None)
        self.template_file = self.directory / "haproxy.cfg.j2"
        self.file = ConfigFile(self.haproxy.config, self.directory)
        master = Master(self.connect(self.haproxy, self.haproxy.master_socket), DEADLINE_S)
        self.edits = Edits(
            self.rollout,
            Sources(None, self.template_file),
            TemplateFiles(self.template_file, self.blueprint.template.source, ""),
            lambda _files: None,
            combine_in_process,
            self.clock,
        )
        self.control = build_control(
            Dependencies(
                edits=self.edits,
                good_template=GoodTemplate(self.directory, self.writers),
                good_overrides=GoodOverrides(self.directory, self.writers),
                claims_file=ClaimsFile(self.directory),
                guard_file=GuardFile(self.directory, self.writers),
                writers=self.writers,
                renderer=IncrementalRenderer(self.renderer),
                runtime=self.connect(self.haproxy, self.haproxy.runtime_socket),
                installer=Installer(self.file, self.check, master, self.clock),
                notifier=self.notifier(self.environ, 1, self.clock),
                journal=Journal(traces("test"), self.metrics, self.clock),
                clock=self.clock,
                jitter=lambda: 0.0,
                round_trips=no_round_trips,
                record=self._record,
                min_servers=self.min_servers,
                own_check=self.own_check,
                exact_check=self.own_check,
                steps=self.steps,
                patience_s=self.patience_s,
            )
        )
        self.parts = self.control.loop

    def _record(self, outcome: Outcome, now: float) -> None:
        if not self.decisions or self.decisions[-1][0] is not outcome:
            self.decisions.append((outcome, now))

    def clock(self) -> float:
        """Return the loop's time."""
        self.now += self.tick_s
        return self.now

    def report(self) -> Report:
        """Return the state of the loop."""
        return self.control.report()

    def members(self, *records: MemberRecord, health_score: int = 0, agent: bytes = b"") -> None:
        """Report these members as the newest reply of the agent, whose own member has the name `agent`."""
        if self.parts.agent.reachability.error:
            self.parts.agent_listener.agent_reached()
        self.parts.agent_listener.snapshot_read(Snapshot(records=records, health_score=health_score, agent=agent))

    async def turns(self, number: int, step_s: float = 0.1) -> None:
        """Make turns, with a step of the clock before each; an update of the file ends before the next one."""
        for _ in range(number):
            self.now += step_s
            await self.parts.reconciler.reconcile()
            await self.parts.writer.wait_for_file()


def blueprint(settings: Settings, addition: str = "", *, template: str = TEMPLATE) -> ConfigRevision:
    """Return the blueprint of a template, by default the loop's own, with an addition at its end."""
    return blueprint_of(settings, compile_template(template + addition, "haproxy.cfg.j2"))


@asynccontextmanager
async def loop_beside_haproxy(  # noqa: PLR0913  options with defaults
    directory: Path,
    settings: Settings = SETTINGS,
    *,
    addition: str = "",
    environ: Mapping[str, str] | None = None,
    min_servers: int = MANY_SERVERS,
    connect: Connect = by_socket,
    patience_s: float | None = None,
) -> AsyncIterator[Loop]:
    """Start a fake HAProxy with an empty configuration, and build a loop beside it.

    `addition` ends the template; `environ` names the socket of a service manager. From `min_servers` on, texts are made
    by their changes.
    """
    haproxy = HAProxyFake(directory, "3.0")
    haproxy.config.write_text("", encoding="utf-8")
    await haproxy.start()
    made = blueprint(settings, addition)
    loop = Loop(
        directory,
        haproxy,
        settings,
        made,
        environ=environ or {},
        min_servers=min_servers,
        connect=connect,
        patience_s=patience_s,
    )
    try:
        yield loop
    finally:
        await loop.parts.writer.close()
        await haproxy.stop()
