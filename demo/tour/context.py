"""Gives the steps of the demo the cluster, the load, and the state that HAProxy and rosterd report."""

import asyncio
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from demo.traffic.client import NoAnswerError, get, get_object
from demo.traffic.haproxy_view import HAProxyUnreadableError, read_servers
from demo.traffic.load import Load, LoadPlan
from demo.waiting import ask_until

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from demo.tour.stage import Site, Spot, Stage
    from demo.traffic.haproxy_view import Master, ServerView
    from demo.traffic.http import Answer
    from demo.traffic.load import Sample

ASK_TIMEOUT_S = 2.0
RATE = 100.0
LOAD_MARGIN_S = 60.0


@dataclass
class Context:
    """The cluster, the load and the state of the demo, for its steps.

    `web` are the web nodes that should serve, `known` also those that did before; `note` shows the user what happened;
    `servers` is HAProxy's newest list, kept for the display.
    """

    stage: Stage
    note: Callable[[str], None]
    web: list[Spot] = field(init=False, default_factory=list)
    known: list[Spot] = field(init=False, default_factory=list)
    load: Load = field(init=False)
    servers: tuple[ServerView, ...] = field(init=False, default=())
    _load_started: asyncio.Event = field(init=False, default_factory=asyncio.Event)

    def __post_init__(self) -> None:
        # Longer than all steps: a load that ends before them would leave steps without a request.
        longest_s = self.stage.deadline_s + LOAD_MARGIN_S
        self.load = Load(LoadPlan(*self.site.traffic, rate=RATE, longest_s=longest_s, most=round(longest_s * RATE)))

    @property
    def site(self) -> Site:
        """The addresses of the balancer."""
        return self.stage.site

    @property
    def samples(self) -> list[Sample]:
        """All requests so far."""
        return self.load.samples

    def now(self) -> float:
        """The present time on the clock of the samples."""
        return asyncio.get_running_loop().time()

    def welcome(self, spots: Sequence[Spot]) -> None:
        """Add nodes to those that should serve."""
        self.web += spots
        self.known += spots

    # --- the load -----------------------------------------------------------------------------------------------

    async def run_load(self) -> None:
        """Run the load from `start_load` to `stop_load`; returns when the last answers are in."""
        await self._load_started.wait()
        await self.load.run()

    def start_load(self) -> None:
        """Make `run_load` send requests from now on."""
        self._load_started.set()

    def stop_load(self) -> None:
        """Make `run_load` stop, also if the load was never started."""
        self.load.stop()
        self._load_started.set()

    # --- queries -----------------------------------------------------------------------------------------------------

    async def fetch(self) -> Answer | None:
        """Send one request outside the load; None if there is no answer."""
        try:
            return await get(*self.site.traffic, "/", ASK_TIMEOUT_S)
        except NoAnswerError:
            return None

    async def status(self) -> dict[str, Any]:
        """Return the status of rosterd; empty if it does not answer."""
        return await get_object(*self.site.admin, "/v1/status", ASK_TIMEOUT_S)

    async def server_of(self, spot: Spot) -> ServerView | None:
        """Return HAProxy's server for a node; None if it has none."""
        await self.read_servers()
        return next((server for server in self.servers if server.address == spot.address), None)

    async def read_servers(self) -> None:
        """Read `servers` from HAProxy again. During a reload, the last list stays."""
        try:
            self.servers = await read_servers(self.site.runtime)
        except HAProxyUnreadableError:
            return

    async def master(self) -> Master:
        """Return the state of HAProxy's master process: its reloads and its worker."""
        return await self.stage.master()

    # --- wait ---------------------------------------------------------------------------------------------------

    async def until_seen(self, seen: Callable[[], float | None], deadline_s: float, what: str) -> float:
        """Wait until the samples show a time, and return it."""

        async def found() -> bool:
            return seen() is not None

        await ask_until(found, deadline_s, what)
        time = seen()
        assert time is not None  # noqa: S101  samples are only added
        return time

    # --- edit ---------------------------------------------------------------------------------------------------

    def write_template(self, text: str) -> None:
        """Replace the balancer's template as an editor does: with a new file of the same name."""
        candidate = self.site.template.with_suffix(".edit")
        candidate.write_text(text, encoding="utf-8")
        candidate.replace(self.site.template)
