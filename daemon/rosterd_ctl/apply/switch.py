"""Switches one site: reports its containers to a balancer, and does what that says.

The steps and the verdict are the balancer's; daemon/rosterd/releases/deploy.py has them.
"""

from __future__ import annotations

import contextlib
import queue
import threading
from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from rosterd_ctl.apply.context import ApplyContext
from rosterd_ctl.apply.replacement import Replacement
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.remote.engine import FAILURES, describe_error
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.probes import Probes
from rosterd_ctl.remote.running import Container
from rosterd_node import deploy_protocol as protocol
from rosterd_node.deploy_protocol import Cancel, Command, Engines, Renew, Report, Request, Verb

RENEW_S: Final = 3.0


class SiteSwitch(threading.Thread):
    """It keeps the new version only after `decide`. Without a replacement, it clears up after a run that has died."""

    def __init__(self, context: ApplyContext, service: str, replacement: Replacement | None = None) -> None:
        super().__init__(name=service, daemon=True)
        self._context, self._replacement = context, replacement
        self._request = Request(
            name=f"{context.project}/{service}",
            owner=context.person,
            hosts=tuple(host.name for host in context.hosts),
            judging=context.judging,
            stops_first=bool(replacement and (replacement.step.stop_first_reason or not replacement.has_old)),
            only_recovers=replacement is None,
        )
        self._request = replace(self._request, admits=self._request.stops_first)
        self._probes = Probes(lists_early=True)
        self._is_holding = self._is_admitted = False
        self._seen_running: set[str] = set()
        self._aftermath = protocol.Aftermath()
        self._state = ""
        self._has_failed = False
        self._decisions: list[bool] = []
        self._wakeups: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._has_news = threading.Event()
        self.is_serving = False
        self.has_passed = False
        self.exit_code: int | None = None

    @property
    def old_failure(self) -> str:
        """After the undo of a site that was stopped first: why the old version no longer serves as it did."""
        return self._aftermath.old_failure

    @property
    def new_failure(self) -> str:
        return self._aftermath.new_failure

    @property
    def new_serves(self) -> bool:
        """Until that undo, the new version passed its health check and had not crashed."""
        return self._aftermath.new_serves

    def ask_again(self) -> None:
        """`has_passed` returns once the balancer has said so anew."""
        self.has_passed = False
        self._has_news.set()

    def decide(self, *, is_approved: bool) -> None:
        """The first decision stands. A signal handler may call this: unlike an Event, a SimpleQueue is reentrant."""
        self._decisions.append(is_approved)
        self._wakeups.put(None)

    @property
    def _is_approved(self) -> bool:
        return self._decisions[:1] == [True]

    @property
    def _is_cancelled(self) -> bool:
        return self._decisions[:1] == [False]

    def run(self) -> None:
        with self._context.deploys.site() as site, self._forwarding_decision(site):
            try:
                while self.exit_code is None:
                    self._step(site)
            except CtlError as error:
                self._print(str(error))

    def _step(self, site: int) -> None:
        answer = self._context.deploys.request(lambda: self._report(site), self._print, self._context.judging.wait_s)
        self._state, self._aftermath, self._has_failed = answer.state, answer.aftermath, False
        with self._renewing(site):
            for command in answer.commands:
                try:
                    self._execute(command)
                except FAILURES as error:
                    self._print(describe_error(error))
                    self._has_failed = True
        self.exit_code = answer.exit_code

    def _await_news(self) -> None:
        if not self._decisions:
            self._has_news.wait(RENEW_S - 0.5)
            self._has_news.clear()

    def _print(self, text: str) -> None:
        print_message(f"{self.name}: {text}")

    @contextlib.contextmanager
    def _forwarding_decision(self, site: int) -> Iterator[None]:
        """The switch back waits for nothing that this thread does, since a cancelled job is killed within seconds."""

        def forward() -> None:
            self._wakeups.get()
            self._has_news.set()
            if self._is_cancelled:
                self._context.deploys.send(Cancel(site, self._state))

        forwarder = threading.Thread(target=forward, daemon=True)
        forwarder.start()
        try:
            yield
        finally:
            self._wakeups.put(None)
            forwarder.join()

    @contextlib.contextmanager
    def _renewing(self, site: int) -> Iterator[None]:
        """Keep the deploy alive on the balancers, while an engine takes its time."""
        is_done = threading.Event()

        def renew() -> None:
            while not is_done.wait(RENEW_S):
                self._context.deploys.send(Renew(site, self._state))

        renewer = threading.Thread(target=renew, daemon=True)
        renewer.start()
        try:
            yield
        finally:
            is_done.set()
            renewer.join()

    def _report(self, site: int) -> Report:
        with self._renewing(site), self._context.listing:
            listed = in_parallel(self._containers_on, self._context.hosts)
        reported, lost = list[protocol.Container](), set[int]()
        for number, containers in enumerate(listed):
            if containers is None:
                lost.add(number)
            else:
                reported += (_described(number, container) for container in containers if self._is_reported(container))
        start_s = self._context.start_limit_s(container for containers in listed for container in containers or ())
        engines = Engines(tuple(reported), frozenset(lost), self._has_failed, self._is_cancelled, self._is_approved)
        return Report(site, self._state, replace(self._request, start_s=start_s), engines)

    def _containers_on(self, host: Host) -> list[Container] | None:
        try:
            containers = host.containers(self._context.project, self.name)
            if self._is_holding:
                containers = [self._probes.checked(host.engine, container) for container in containers]
        except FAILURES:
            return None
        self._seen_running.update(container.id for container in containers if container.is_running)
        return containers

    def _is_reported(self, container: Container) -> bool:
        if self._is_holding and container.id in self._seen_running:  # an old one may end again after the undo
            return True
        return container.is_running or (self._replacement is not None and self._replacement.involves(container))

    def _execute(self, command: Command) -> None:
        """MIGRATE and KEEP ask for nothing here: the release has run the migrations, and keeps a history."""
        hosts = self._context.hosts
        match command.verb:
            case Verb.START if self._replacement and self._request.stops_first:
                self._is_holding = self._replacement.has_old
                self._replacement.swap()
            case Verb.START if self._replacement:
                self._replacement.start()
            case Verb.ADMIT if self._replacement and not self._is_admitted:
                self._replacement.admit()
                self._is_admitted = True
            case Verb.SWITCHED:
                self.is_serving = True
            case Verb.PASSED:
                self.is_serving = self.has_passed = True
                self._await_news()
            case Verb.RESTORE if self._replacement:
                self._replacement.revert()
            case Verb.LOGS:
                for container in command.containers:
                    host = hosts[container.host]
                    self._print(f"the last log lines on {host.name}:\n{host.last_lines(container.id)}")
            case Verb.REMOVE:
                in_parallel(lambda gone: hosts[gone.host].remove(gone.id), command.containers)


def _described(host: int, container: Container) -> protocol.Container:
    """Members are found by id, so no address is needed."""
    return protocol.Container(
        host=host,
        id=container.id[: protocol.ID_LENGTH],
        name=container.name,
        is_running=container.is_running,
        is_restarting=container.status == "restarting",
        restarts=container.restarts,
        health=container.health,
        start_period_s=container.healthcheck.start_period_s,
        try_label=container.labels.get("rosterd.try", "").strip(),
        fallback_label=container.labels.get("rosterd.fallback", "").strip(),
    )
