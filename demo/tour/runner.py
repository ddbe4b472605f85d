"""Runs the demo: chooses the mode, runs the steps under load, reports, and cleans up.

Exit codes: 0 every step held, 1 one did not, 2 it cannot run here or not in that mode, 128 + N ended by signal N.
Whatever happens (a failed step, Ctrl-C, SIGTERM, a closed terminal), the cluster is stopped in order before the end,
and killed where that takes too long or a second signal comes; DEMO_STAY=1 leaves it up after a complete run only.
"""

import asyncio
import contextlib
import json
import signal
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

from demo.disk import explained
from demo.local.cluster import ClusterError
from demo.local.network import NoNetworkError
from demo.terminal import obey_locale
from demo.tour.containers import CONTAINER_STEPS, ContainerStage
from demo.tour.context import Context
from demo.tour.display import Display
from demo.tour.local import LocalStage
from demo.tour.mode import (
    Mode,
    ModeRefusedError,
    choose_by_engine,
    choose_by_name,
    choose_otherwise,
    find_engine,
)
from demo.tour.options import Options, OptionsRefusedError
from demo.tour.report import StepResult, reload_problem, report_of, with_requests
from demo.tour.step import run_step
from demo.tour.steps import STEPS
from demo.traffic.haproxy_view import HAProxyUnreadableError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from demo.tour.mode import Choice
    from demo.tour.stage import Stage
    from demo.tour.step import Step

FRAME_S = 0.2
MASTER_TRIES = 10
LAST_PROBLEMS = 12
EXIT_FAILED = 1
EXIT_CANNOT = 2


def main(environ: Mapping[str, str], directory: Path) -> int:
    """Run the demo with its cluster in `directory`, and return the exit code."""
    obey_locale(environ, sys.stdout, sys.stderr)
    try:
        return asyncio.run(_until_signal(Options.read(environ), directory))
    except (ModeRefusedError, OptionsRefusedError, ClusterError, NoNetworkError) as error:
        sys.stderr.write(f"demo: {error}\n")
        return EXIT_CANNOT
    except OSError as error:
        text = explained(error, directory)
        if text is None:
            raise
        sys.stderr.write(f"demo: {text}\n")
        return EXIT_CANNOT


async def _until_signal(options: Options, directory: Path) -> int:
    """Run the demo as a task. The first signal stops it in order, and the second one kills what is left."""
    loop = asyncio.get_running_loop()
    caught: list[signal.Signals] = []
    demo = asyncio.create_task(_demo(options, directory))

    def end(number: signal.Signals) -> None:
        caught.append(number)
        demo.cancel()

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        loop.add_signal_handler(number, end, number)
    try:
        return await demo
    except asyncio.CancelledError:
        return 128 + caught[0] if caught else EXIT_FAILED


async def _demo(options: Options, directory: Path) -> int:
    choice = choose_by_name(options.mode) if options.mode else choose_by_engine(await find_engine())
    display = Display()
    choice, stage, steps = await _set_up(choice, directory, display)
    async with contextlib.AsyncExitStack() as cleanup:
        cleanup.push_async_callback(_stop_all, stage, display)
        context = Context(stage, display.note)
        results = await run_steps(context, steps, display, choice)
        not_reached = [step.name for step in steps[len(results) :]]
        display.print_results(results, not_reached)
        report = report_of(choice.mode.value, results, not_reached) | await _programs(context)
        if not report["ok"]:
            display.print_problems(results, not_reached, await stage.problems(LAST_PROBLEMS), await stage.keep_logs())
        if options.report:
            _write_report(options.report, json.dumps(report, indent=2) + "\n")
        if options.stay:
            display.print_hints(await stage.hints())
            cleanup.pop_all()
    return 0 if report["ok"] else EXIT_FAILED


async def _set_up(choice: Choice, directory: Path, display: Display) -> tuple[Choice, Stage, Sequence[Step]]:
    """Return an empty cluster and the steps for it. If containers fail, the choice changes to local processes."""
    if choice.mode is Mode.COMPOSE:
        try:
            stage = await ContainerStage.create(directory.with_name(f"{directory.name}-containers"), display.say)
        except ClusterError as error:
            choice = choose_otherwise(choice, str(error))
            display.say(f"no containers: {error}\n")
        else:
            return choice, stage, (*STEPS, *CONTAINER_STEPS)
    return choice, await LocalStage.create(directory, display.say), STEPS


async def _stop_all(stage: Stage, display: Display) -> None:
    """Stop all nodes in order. Kill those that are left if this fails or is cancelled."""
    try:
        with contextlib.suppress(OSError):  # the nodes are stopped also after the terminal was closed
            display.say("stopping all nodes in order ...")
        async with asyncio.timeout(stage.close_within_s):
            await stage.close()
    except TimeoutError:
        display.say(f"not all stopped within {stage.close_within_s:g} s: killing what is left")
    finally:
        stage.close_at_once()


async def run_steps(context: Context, steps: Sequence[Step], display: Display, choice: Choice) -> list[StepResult]:
    """Run the steps under load, and return their results with the counts of requests."""
    display.print_header(choice, context)
    results: list[StepResult] = []
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(context.run_load())
        drawing = tasks.create_task(_draw_forever(context, display))
        with display.live_bars(), contextlib.suppress(TimeoutError):
            async with asyncio.timeout(context.stage.deadline_s) as deadline:
                began = context.now()
                for number, step in enumerate(steps, 1):
                    display.step_started(number, len(steps), step)
                    result = await _measure_step(step, context, began)
                    began = result.ended  # no request falls between two steps
                    results.append(result)
                    await context.load.answers()  # otherwise the line would lack the requests in flight
                    counted = with_requests(result, context.samples)
                    display.step_finished(step, counted)
                    if number == 1 and not counted.ok:
                        break  # without a cluster and a load on it no other step means anything
        if deadline.expired():
            display.say(
                f"the demo has reached its time limit of {context.stage.deadline_s:g} s; "
                "if the machine is busy, try again when it is idle"
            )
        drawing.cancel()
        context.stop_load()
    # Now all answers have arrived.
    return [with_requests(result, context.samples) for result in results]


async def _programs(context: Context) -> dict[str, Any]:
    """Return the versions for the report: HAProxy's from rosterd's status, and the program files of all nodes."""
    haproxy = (await context.status()).get("haproxy", {})
    return {"haproxy": haproxy.get("version", ""), "executables": list(context.stage.executables())}


async def _measure_step(step: Step, context: Context, began: float) -> StepResult:
    before = await _reloads(context) if context.web else 0
    seconds, problem = await run_step(step, context)
    after = await _reloads(context)
    problem = problem or reload_problem(before, after, step.most_reloads)
    reloads = max(0, after - before) if after is not None and before is not None else 0
    return StepResult(step.name, seconds, problem, began, context.now(), reloads)


async def _reloads(context: Context) -> int | None:
    """Return HAProxy's own count of its reloads; None if it cannot be read within a short time."""
    for _ in range(MASTER_TRIES):
        try:
            return (await context.master()).reloads
        except HAProxyUnreadableError:  # for a moment after each reload
            await asyncio.sleep(FRAME_S)
    return None


async def _draw_forever(context: Context, display: Display) -> None:
    while True:
        await context.read_servers()
        display.draw(context)
        await asyncio.sleep(FRAME_S)


def _write_report(path: Path, text: str) -> None:
    path.write_text(text, encoding="utf-8")
