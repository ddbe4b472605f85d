"""Speaks to a balancer of 0.5.0, which takes each report as the arguments of a new process.

daemon/rosterd/releases/script.py describes the words.
"""

from __future__ import annotations

import json
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Final
from urllib.parse import quote

from rosterd_ctl.errors import CtlError
from rosterd_ctl.remote.engine import Engine
from rosterd_ctl.remote.hosts import BALANCER
from rosterd_node.shared.deploy_protocol import Answer, Cancel, Command, Engines, Renew, Report, Request, Verb

STEP: Final = ("rosterd", "deploy-step")
WRONG_USAGE: Final = 2

_STEPS_ON_TRIAL: Final = ("await", "try", "arm", "warm", "switch", "watch", "passed")
_PHASE_UNDONE: Final = 5
_SUMMARIES: Final = ("done:", "failed: no container", "failed: the new", "failed: some new", "failed, but the new")
"""These lines are not shown, since the release prints its outcome after its verification."""


class NoAnswer(CtlError):
    """The balancer may answer if it is asked again."""


class Words:
    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._switched_back: set[int] = set()

    def request(self, report: Report, show: Callable[[str], None]) -> Answer:
        start = [f"--state={report.state}"] if report.state else _request_arguments(report.request)
        exit_code, output, errors = self._engine.execute(BALANCER, [*STEP, *start, *_engine_arguments(report.engines)])
        if exit_code == WRONG_USAGE:
            raise CtlError(errors.strip())
        if exit_code != 0:
            raise NoAnswer(errors.strip())
        if report.site in self._switched_back and not report.engines.is_interrupted:
            # That step has taken the switch back for a balancer's verdict.
            return self.request(replace(report, engines=replace(report.engines, is_interrupted=True)), show)
        for line in errors.splitlines():
            text = line.removeprefix("rosterd-deploy: ")
            if not text.startswith(_SUMMARIES):
                show(text)
        return _parse_answer(output, report)

    def send(self, message: Renew | Cancel) -> None:
        state = message.state
        if state and isinstance(message, Cancel) and (state := _undone(state)):
            self._switched_back.add(message.site)
        if state:
            self._engine.execute(BALANCER, [*STEP, f"--state={state}", "--renew"])


def _undone(state: str) -> str:
    """Return a state whose renewal switches back, if there is an old version that runs. 0.5.0 has no word for it."""
    fields = json.loads(urlsafe_b64decode(state))
    if fields["step"] not in _STEPS_ON_TRIAL or fields["switch"]["holds_requests"]:
        return ""
    fields["switch"]["phase"] = _PHASE_UNDONE
    return urlsafe_b64encode(json.dumps(fields).encode()).decode()


def _request_arguments(request: Request) -> Iterator[str]:
    judging = request.judging
    yield from ("--of-project", f"--name={quote(request.name)}", f"--owner={quote(request.owner)}")
    yield from (f"--host={quote(host)}" for host in request.hosts)
    yield from (f"--try={quote(path)}" for path in judging.paths)
    yield from (f"--closes={quote(path)}" for path in judging.closed)
    yield from (f"--skip-balancer={balancer}" for balancer in judging.skipped)
    # 0.5.0 has one limit, for which an old version that runs beside the new one would also drain.
    yield f"--wait={max(judging.wait_s, request.start_s if request.stops_first else 0)}"
    if judging.watch_s is not None:
        yield f"--watch={judging.watch_s}"
    flags = {
        "--no-fallback": judging.no_fallback,
        "--rollback": judging.is_rollback,
        "--stop-first": request.stops_first,
        "--recover": request.only_recovers,
    }
    yield from filter(flags.get, flags)


def _engine_arguments(engines: Engines) -> Iterator[str]:
    flags = {"--failed": engines.has_failed, "--approved": engines.is_approved, "--interrupted": engines.is_interrupted}
    yield from filter(flags.get, flags)
    yield from (f"{host},lost" for host in engines.lost_hosts)
    for container in engines.containers:
        state = str(container.is_running).lower(), str(container.restarts), container.health
        labels = quote(container.try_label, safe=""), quote(container.fallback_label, safe="")
        yield ",".join((str(container.host), container.id, container.name, "", *state, "", *labels))


def _parse_answer(output: str, report: Report) -> Answer:
    state = report.state
    commands = []
    exit_code = None
    for line in output.splitlines():
        match line.split():
            case ["state", token]:
                state = token
            case ["exit", code]:
                exit_code = int(code)
            case [verb, *refs] if verb in tuple(Verb):
                commands.append(Command(Verb(verb), tuple(report.engines.among(refs))))
                if verb == Verb.START and report.request.admits:  # 0.5.0 switches without asking
                    commands.append(Command(Verb.ADMIT))
    return Answer(report.site, state, tuple(commands), exit_code)
