"""Judges the sites whose workers a release replaces, such as Caddy in front of an app.

A balancer does that as a deploy in place: it rehearses the site before the first of these workers stops, and rehearses
and watches it once the last one accepts connections. It moves no request, so a run that dies leaves nothing there.
"""

import threading
from collections.abc import Iterable, Sequence

from rosterd_ctl.apply.dependent_sites import dependent_sites, possible_sites
from rosterd_ctl.apply.operations.base import SiteFailed, Trial
from rosterd_ctl.apply.operations.containers import running_ids
from rosterd_ctl.apply.operations.site import Site
from rosterd_ctl.apply.operations.worker import Worker
from rosterd_ctl.apply.switch import Decision, SiteSwitch
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError
from rosterd_ctl.planning.plan import Action, Plan, Step
from rosterd_ctl.project.model import Kind
from rosterd_ctl.remote.running import Container
from rosterd_ctl.remote.sockets import Listening, read_listening_on


class SiteWatch:
    """One site's deploy in place. The rollout replaces the `workers`, so the balancer's commands only wait for that.

    `awaited` are the steps that have to be applied before the verdict begins.
    """

    has_old = stops_first = False
    grace_period_s = 0.0

    def __init__(self, trial: Trial, name: str, awaited: Iterable[str], replacement: Site | None) -> None:
        self.name = name
        self.awaited = set(awaited)
        self.workers: list[Worker] = []
        self.replacement = replacement
        """The site's own operation, once this release has applied one."""
        self.has_measured_new_site = replacement is not None
        self.has_measured = False
        self.has_failed = False
        self._has_lost_measure = False
        """The containers that were rehearsed are going too, so they say nothing of the old workers."""
        self._are_workers_new = threading.Event()
        self._are_workers_back = threading.Event()
        self.switch = SiteSwitch(trial.context, name, self, is_in_place=True)

    @property
    def is_skipped(self) -> bool:
        """True if no balancer can judge the site. The switch has said why."""
        return self.switch.has_ended and not self.has_measured and not self.switch.has_refused

    @property
    def is_lost(self) -> bool:
        return self.has_failed or (not self.switch.is_alive() and not self.is_skipped)

    @property
    def old_failure(self) -> str:
        """Why the site no longer serves with the old workers; empty if it does, or has failed by itself."""
        for worker in self.workers:
            if worker.old_failure:
                return worker.old_failure
        failure = self.switch.aftermath.old_failure
        return f"at {self.name}, {failure}" if failure and not self._has_lost_measure else ""

    @property
    def is_stranded(self) -> bool:
        """True if the site has served with the new workers, and does not with the old ones."""
        have_stayed_up = not any(worker.containers.has_failed for worker in self.workers)
        return bool(self.old_failure) and self.switch.aftermath.new_serves and have_stayed_up

    @property
    def worker_names(self) -> str:
        return " and ".join(worker.name for worker in self.workers)

    def note_applied(self, service: str) -> None:
        """Begin the verdict, if that was the last step which it awaits."""
        self.awaited.discard(service)
        if not self.awaited and self.has_measured and not self._are_workers_new.is_set():
            print_message(f"{self.name}: judging it with the new version of {self.worker_names}")
            self._are_workers_new.set()

    def decide(self, decision: Decision) -> None:
        if self.has_measured_new_site and self.replacement and (own := self.replacement.switch):
            self._has_lost_measure = own.is_cancelled or bool(own.failure)
        self.switch.decide(decision)
        self._are_workers_new.set()

    def join(self) -> None:
        """Wait for the end. After a cancellation the old workers have to be back, since the site is rehearsed again."""
        self._are_workers_back.set()
        self.switch.join()

    # --- what the switch asks for ----------------------------------------------------------------------------------

    def involves(self, container: Container) -> bool:
        """Return whether a container is of the version of the site that has the requests."""
        site = self.replacement
        if site and site.switch and site.switch.is_alive():
            return container.is_running and not site.containers.is_old(container)
        return container.is_running

    def wrong_listener(self) -> str:
        """Return nothing: the site listens where it did."""
        return ""

    def start_new(self) -> None:
        self.has_measured = True
        self._are_workers_new.wait()

    def revert(self) -> None:
        self.has_failed = True
        self._are_workers_back.wait()
        for worker in self.workers:
            if not worker.is_back:
                raise CtlError(f"the old version of {worker.name} is not back")

    def stop_old(self) -> None:
        """Do nothing: the site keeps its containers."""

    def admit(self) -> None:
        """Do nothing: no request is held."""


class Watches:
    """The watches of one release."""

    def __init__(self, trial: Trial, plan: Plan) -> None:
        self._trial = trial
        self._project = plan.result
        self._pending = {step.service.name: step for step in plan.steps}
        """The steps that are not applied yet."""
        self._listening: dict[str, Listening] = {}
        self._watches: dict[str, SiteWatch] = {}

    @property
    def workers(self) -> list[Worker]:
        """Those that a site is judged for, each once."""
        return list(dict.fromkeys(worker for watch in self._judging for worker in watch.workers))

    @property
    def _judging(self) -> list[SiteWatch]:
        return [watch for watch in self._watches.values() if not watch.is_skipped]

    def prepare(self, worker: Worker, replaced_sites: Sequence[Site]) -> None:
        """Have each site that uses a worker rehearsed while its old version runs. Raises SiteFailed."""
        watches = [self._watch_of(site, replaced_sites) for site in self.sites_of(worker.step)]
        for watch in watches:
            watch.workers.append(worker)
        self._trial.wait_for(lambda: all(watch.has_measured or not watch.switch.is_alive() for watch in watches))
        self._trial.check_sites()
        if any(watch.has_measured for watch in watches):
            worker.listening = self._listening[worker.name]

    def note_site(self, site: Site) -> None:
        """Follow a site that is replaced after one of its workers."""
        if watch := self._watches.get(site.name):
            watch.replacement = site

    def note_applied(self, step: Step) -> None:
        del self._pending[step.service.name]
        for watch in self._watches.values():
            watch.note_applied(step.service.name)

    def _watch_of(self, site: str, replaced_sites: Sequence[Site]) -> SiteWatch:
        if site not in self._watches:
            awaited = [name for name, step in self._pending.items() if name == site or site in self.sites_of(step)]
            replacement = next((each for each in replaced_sites if each.name == site), None)
            watch = SiteWatch(self._trial, site, awaited, replacement)
            watch.switch.start()
            self._watches[site] = watch
        return self._watches[site]

    def sites_of(self, step: Step) -> list[str]:
        """Return the sites that are judged for a step. Ask before it is applied, since it looks at the old version."""
        worker = step.service
        replaces_worker = worker.kind is Kind.WORKER and step.action is Action.REPLACE
        if not replaces_worker or not possible_sites(self._project, worker):
            return []
        if worker.name not in self._listening:
            self._listening[worker.name] = self._read_listening(worker.name)
        return dependent_sites(self._project, worker, self._listening[worker.name])

    def _read_listening(self, worker: str) -> Listening:
        context = self._trial.context
        for host in context.hosts:
            for container_id in running_ids(host, context.project, worker):
                listening = read_listening_on(host, container_id)
                if listening is not Listening.NOWHERE:
                    return listening
        return Listening.NOWHERE

    # --- the verdict -----------------------------------------------------------------------------------------------

    @property
    def have_verdict(self) -> bool:
        """True if a watch has failed, or all have passed that await no further step."""
        if any(watch.is_lost for watch in self._judging):
            return True
        return all(watch.switch.has_passed for watch in self._judging if not watch.awaited)

    def ask_again(self) -> None:
        for watch in self._judging:
            watch.switch.ask_again()

    def check(self) -> None:
        """Raise SiteFailed if a site is worse with the new workers, or its balancer is lost."""
        for watch in self._judging:
            if watch.is_lost:
                version = f" with the new version of {watch.worker_names}" if watch.has_measured else ""
                raise SiteFailed.of(watch.switch, version)

    # --- the end ---------------------------------------------------------------------------------------------------

    def decide(self, decision: Decision) -> None:
        for watch in self._watches.values():
            watch.decide(decision)

    def join(self, *, only_of_new_sites: bool = False) -> None:
        """Wait for their end. After an undo, each has to meet the same version of its site as at its start."""
        for watch in self._watches.values():
            if watch.has_measured_new_site or not only_of_new_sites:
                watch.join()

    def clear(self) -> None:
        self._watches.clear()

    @property
    def stranded_sites(self) -> list[str]:
        return [watch.name for watch in self._judging if watch.is_stranded]

    @property
    def old_failures(self) -> dict[str, str]:
        """For each worker whose undo has not helped a site, why."""
        failures: dict[str, str] = {}
        for watch in self._judging:
            crashed = [worker for worker in watch.workers if worker.old_failure]
            if failure := watch.old_failure:
                failures |= {worker.name: failure for worker in crashed or watch.workers}
        return failures
