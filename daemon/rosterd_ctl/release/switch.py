"""Switches one site: reports its containers to `rosterd deploy-step` on a balancer, and does what that says.

The steps and the verdict are the balancer's; daemon/rosterd/releases/deploy.py has them.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote

from docker.errors import APIError

from rosterd_ctl.console import say
from rosterd_ctl.errors import CtlError
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.release.replacement import Replacement
from rosterd_ctl.remote.engine import FAILURES, cause_of
from rosterd_ctl.remote.hosts import BALANCER, Host
from rosterd_ctl.remote.running import Container
from rosterd_node.registrar.swap import remove

RENEW_S: Final = 3.0
WRONG_USAGE: Final = 2


@dataclass(frozen=True, slots=True)
class Judging:
    """The user's options for the verdict."""

    wait_s: int = 60
    watch_s: int | None = None
    paths: Sequence[str] = ()
    closed: Sequence[str] = ()
    skipped: Sequence[str] = ()
    no_fallback: bool = False
    is_rollback: bool = False

    def arguments(self) -> Iterator[str]:
        yield f"--wait={self.wait_s}"
        yield from (f"--try={quote(each)}" for each in self.paths)
        yield from (f"--closes={quote(each)}" for each in self.closed)
        yield from (f"--skip-balancer={each}" for each in self.skipped)
        if self.watch_s is not None:
            yield f"--watch={self.watch_s}"
        if self.no_fallback:
            yield "--no-fallback"
        if self.is_rollback:
            yield "--rollback"


@dataclass(frozen=True, slots=True)
class Run:
    """What all sites of one run of `rosterctl` share."""

    project: str
    person: str
    hosts: Sequence[Host]
    balancer: Host
    judging: Judging


class Switch(threading.Thread):
    """It keeps the new version only after `decide`. Without a replacement, it clears up after a run that has died."""

    def __init__(self, run: Run, service: str, replacement: Replacement | None = None) -> None:
        super().__init__(name=service, daemon=True)
        self._run, self._replacement = run, replacement
        self._stops_first = bool(
            replacement and (replacement.step.service.why_stopped_first or not replacement.has_old)
        )
        self._state = ""
        self._is_decided = threading.Event()
        self._is_approved = False
        self.is_serving = False
        self.has_passed = False
        self.exit_code: int | None = None

    def decide(self, *, is_approved: bool) -> None:
        self._is_approved = is_approved
        self._is_decided.set()

    def run(self) -> None:
        has_failed = False
        try:
            while self.exit_code is None:
                lines = self._step(has_failed=has_failed)
                has_failed = False
                with self._renewing():
                    for verb, *words in filter(None, map(str.split, lines)):
                        has_failed |= not self._attempt(verb, words)
        except CtlError as error:
            say(f"{self.name}: {error}")

    def _step(self, *, has_failed: bool) -> list[str]:
        """Return the next commands. The balancer may be restarting, so it is asked for a while."""
        give_up_at = time.monotonic() + self._run.judging.wait_s
        while True:
            arguments = [f"--state={self._state}"] if self._state else list(self._first_arguments())
            if has_failed:
                arguments.append("--failed")
            if self._is_approved:
                arguments.append("--approved")
            elif self._is_decided.is_set():
                arguments.append("--interrupted")
            try:
                exit_code, output, errors = self._ask(*arguments, *self._report())
            except APIError as error:
                exit_code, output, errors = 1, "", cause_of(error)
            except FAILURES:
                raise CtlError(f"the connection to the balancer on {self._run.balancer.name} is lost") from None
            if exit_code == 0:
                for line in errors.splitlines():
                    say(f"{self.name}: {line.removeprefix('rosterd-deploy: ')}")
                return output.splitlines()
            if exit_code == WRONG_USAGE or time.monotonic() >= give_up_at:
                raise CtlError(f"the balancer on {self._run.balancer.name} does not take part: {errors.strip()}")
            time.sleep(1)

    def _ask(self, *arguments: str) -> tuple[int, str, str]:
        return self._run.balancer.engine.execute(BALANCER, ["rosterd", "deploy-step", *arguments])

    def _first_arguments(self) -> Iterator[str]:
        run = self._run
        yield from ("--of-project", f"--name={quote(f'{run.project}/{self.name}')}", f"--owner={quote(run.person)}")
        yield from (f"--host={host.name}" for host in run.hosts)
        yield from run.judging.arguments()
        if self._replacement is None:
            yield "--recover"
        elif self._stops_first:
            yield "--stop-first"

    @contextlib.contextmanager
    def _renewing(self) -> Iterator[None]:
        """Keep the deploy alive on the balancers, while a container takes its time to stop."""
        is_done = threading.Event()

        def renew() -> None:
            while not is_done.wait(RENEW_S):
                with contextlib.suppress(*FAILURES):
                    self._ask(f"--state={self._state}", "--renew")

        renewer = threading.Thread(target=renew, daemon=True)
        renewer.start()
        try:
            yield
        finally:
            is_done.set()
            renewer.join()

    def _report(self) -> list[str]:
        def words_of(number: int) -> list[str]:
            try:
                containers = self._run.hosts[number].containers(self._run.project, self.name)
            except FAILURES:
                return [f"{number},lost"]
            return [_word(number, each) for each in containers if self._is_reported(each)]

        return [word for words in in_parallel(words_of, range(len(self._run.hosts))) for word in words]

    def _is_reported(self, container: Container) -> bool:
        return container.is_running or (self._replacement is not None and self._replacement.involves(container))

    def _attempt(self, verb: str, words: Sequence[str]) -> bool:
        try:
            self._note(verb, words)
            self._act(verb, words)
        except FAILURES as error:
            say(f"{self.name}: {cause_of(error)}")
            return False
        return True

    def _note(self, verb: str, words: Sequence[str]) -> None:
        match verb:
            case "state":
                self._state = words[0]
            case "switched":
                self.is_serving = True
            case "passed":
                self.is_serving = self.has_passed = True
                self._is_decided.wait(RENEW_S - 0.5)
            case "exit":
                self.exit_code = int(words[0])

    def _act(self, verb: str, words: Sequence[str]) -> None:
        """`migrate` and `keep` ask for nothing here: the release has run the migrations, and keeps a history."""
        match verb:
            case "start" if self._replacement and self._stops_first:
                self._replacement.swap()
            case "start" if self._replacement:
                self._replacement.start()
            case "restore" if self._replacement:
                self._replacement.revert()
            case "logs":
                for host, container in map(self._find, words):
                    say(f"{self.name}: the last log lines on {host.name}:\n{host.last_lines(container)}")
            case "remove":
                in_parallel(lambda found: remove(found[0].engine.api, found[1]), map(self._find, words))

    def _find(self, word: str) -> tuple[Host, str]:
        number, _, container = word.partition(":")
        return self._run.hosts[int(number)], container


def _word(host: int, container: Container) -> str:
    """daemon/rosterd/releases/containers.py has the format. Members are found by id, so no address is needed."""
    labels = (quote(container.labels.get(f"rosterd.{key}", ""), safe="") for key in ("try", "fallback"))
    state = (str(container.is_running).lower(), str(container.restarts), container.health)
    return ",".join((str(host), container.id, container.name, "", *state, "", *labels))
