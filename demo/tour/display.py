"""Prints the demo's progress: a line for each event and, on a terminal, live bars of the traffic below the lines.

Rules: everything is drawn from the event loop, no thread of rich's own; without a terminal only the lines remain, so
that a log file reads well; NO_COLOR is rich's to obey; where the output cannot show a bar or a tick, ASCII does.
"""

import contextlib
from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rich.console import Console, Group
from rich.live import Live
from rich.table import Table
from rich.text import Text

from demo.logs.lines import shown
from demo.tour.report import table_of
from demo.traffic.load import recent

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from demo.logs.lines import Line
    from demo.tour.context import Context
    from demo.tour.mode import Choice
    from demo.tour.report import StepResult
    from demo.tour.stage import Spot
    from demo.tour.step import Step

WINDOW_S = 1.0
BAR_CELLS = 40


@dataclass
class Display:
    """Prints the progress of the demo on a console."""

    console: Console = field(default_factory=lambda: Console(highlight=False))
    _live: Live | None = field(default=None, init=False)

    @property
    def _unicode(self) -> bool:
        return "utf" in self.console.encoding.lower()

    def print_header(self, choice: Choice, context: Context) -> None:
        """Print where the demo runs and why, and the addresses to open meanwhile."""
        site = context.site
        traffic, page, stats = (f"http://{host}:{port}/" for host, port in (site.traffic, site.admin, site.stats))
        self._print(
            Text.assemble(("rosterd demo", "bold"), f", {choice.mode.value} mode: {choice.reason}"),
            Text(f"{context.stage.made_of}; meanwhile you may look at"),
            Text(f"  traffic   {traffic}"),
            Text(f"  rosterd   {page}"),
            Text(f"  HAProxy   {stats}"),
            Text("  logs      make logs   (in another terminal)\n"),
        )

    def step_started(self, number: int, total: int, step: Step) -> None:
        """Print the heading of a step."""
        self._print(Text.assemble((f"{number}/{total} {step.name}", "bold"), (f"  {step.detail}", "dim")))

    def say(self, text: str) -> None:
        """Print a line about an event before or after the steps."""
        self._print(Text(text))

    def note(self, text: str) -> None:
        """Print a line about an event during a step."""
        self._print(Text(f"    {text}"))

    def step_finished(self, step: Step, result: StepResult) -> None:
        """Print the result of a step."""
        counts = f"{result.requests} requests, {result.failed} failed, {_reloads(result.reloads)}"
        if result.ok:
            tick = "\u2713" if self._unicode else "ok:"
            line = Text.assemble((f"  {tick} {step.effect} after {result.seconds:.2f} s", "green"), f"  {counts}")
        else:
            cross = "\u2717" if self._unicode else "FAILED:"
            line = Text.assemble((f"  {cross} {result.problem}", "bold red"), f"  {counts}")
        self._print(line, Text())

    @contextlib.contextmanager
    def live_bars(self) -> Iterator[None]:
        """Show bars of the traffic below the lines if the output is a terminal."""
        if not self.console.is_terminal:
            yield
            return
        with Live(console=self.console, auto_refresh=False, transient=True) as live:
            self._live = live
            try:
                yield
            finally:
                self._live = None

    def draw(self, context: Context) -> None:
        """Draw the bars again."""
        if self._live is None:
            return
        now = context.now()
        latest = recent(context.samples, now - WINDOW_S)
        shares = Counter(sample.backend for sample in latest if sample.failure is None)
        failed = sum(sample.failure is not None for sample in context.samples)
        title = f"last second: {len(latest)} answers   so far: {len(context.samples)} requests, {failed} failed"
        rows = Table.grid(padding=(0, 2))
        for spot in context.known:
            rows.add_row(*self._row(context, spot, shares[spot.address], max(len(latest), 1)))
        self._live.update(Group(Text(title, "bold red" if failed else "bold"), rows), refresh=True)

    def _row(self, context: Context, node: Spot, answers: int, total: int) -> tuple[Text, Text, Text]:
        server = next((server for server in context.servers if server.address == node.address), None)
        state = "out" if server is None else f"{server.status.lower()}, weight {server.weight}"
        style = "dim" if server is None else "" if server.is_up else "yellow"
        cells = round(BAR_CELLS * answers / total)
        bar = ("\u2588" if self._unicode else "#") * cells
        return Text(f"  {node.name}", style), Text(f"{state:<16}", style), Text(f"{bar} {answers or ''}", "cyan")

    def print_results(self, results: Sequence[StepResult], not_reached: Sequence[str]) -> None:
        """Print the table of results, and the meaning of its column `followed`."""
        self.console.print(table_of(results, not_reached))
        self._print(Text("followed: from the change until traffic had followed it; 100 requests a second throughout"))

    def print_problems(
        self, results: Sequence[StepResult], not_reached: Sequence[str], lines: Iterable[Line], rest: str
    ) -> None:
        """Print the steps that failed or were not reached, and the last warnings and errors of all programs."""
        for result in results:
            if not result.ok:
                self._print(Text.assemble((result.name, "bold red"), f": {result.problem}"))
        if not_reached:
            self._print(Text.assemble(("not run", "bold red"), f": {', '.join(not_reached)}"))
        self._print(Text("the last warnings and errors of all programs:"))
        self._print(*(shown(line) for line in lines))
        if rest:
            self._print(Text(f"all the logs: {rest}"))

    def print_hints(self, hints: Iterable[tuple[str, str]]) -> None:
        """Print commands to try on the cluster, which stays up."""
        self._print(Text.assemble(("\nThe cluster stays up.", "bold"), " Try:"))
        self._print(*(Text(f"  {command:<48} {purpose}") for command, purpose in hints))

    def _print(self, *lines: Text) -> None:
        """Print whole lines. A terminal wraps them, and a file keeps them."""
        for line in lines:
            self.console.print(line, soft_wrap=True)


def _reloads(number: int) -> str:
    return "1 reload" if number == 1 else f"{number} reloads"
