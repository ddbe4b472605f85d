"""`rosterctl deploy` and `rosterctl rollback`: plan, ask, lock, send, roll out."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime

from rosterd_ctl.console import confirm, print_table, say
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.jobs import in_parallel
from rosterd_ctl.project.checkout import Checkout, Targets
from rosterd_ctl.project.kinds import project_of
from rosterd_ctl.project.model import Image, Kind
from rosterd_ctl.project.sources import Sources
from rosterd_ctl.release import history
from rosterd_ctl.release.definitions import Definitions
from rosterd_ctl.release.history import Outcome, Release
from rosterd_ctl.release.journal import Journal
from rosterd_ctl.release.placement import shipped_path
from rosterd_ctl.release.plan import Action, Plan, Request, Step, plan_of
from rosterd_ctl.release.rollout import Rollout, recover
from rosterd_ctl.release.survey import survey
from rosterd_ctl.release.switch import Judging, Run
from rosterd_ctl.remote import images
from rosterd_ctl.remote.engine import Engine, connect
from rosterd_ctl.remote.hosts import Host, balancer_among, members, platform_of
from rosterd_ctl.remote.lock import Lock, locked


@dataclass(frozen=True, slots=True)
class Options:
    judging: Judging
    is_dry_run: bool = False
    yes: bool = False
    skips_migrations: bool = False


@dataclass(frozen=True, slots=True)
class _Supplies:
    """What this machine has for a release: images by fingerprint, and files by digest. The hosts have the rest."""

    images: Mapping[str, tuple[Engine, str]] = field(default_factory=dict)
    archives: Mapping[str, bytes] = field(default_factory=dict)


def deploy(checkout: Checkout, named: Sequence[str], options: Options) -> None:
    targets, config, written = checkout.read()
    if unknown := sorted(set(named) - config["services"].keys()):
        known = ", ".join(config["services"])
        raise Refused(f"the project has no service {unknown[0]}: name one of {known}, or give its --profile")
    sources = Sources(config, written, checkout.variable)
    with contextlib.ExitStack() as stack:
        releaser = _Releaser(checkout, targets, options, stack)
        local = stack.enter_context(connect(""))
        platform = platform_of(
            [host.engine for host in releaser.hosts if host.url in (*targets.hosts, *targets.others)]
        )
        built, ids = images.prepare(local, config, platform)
        releaser.look()
        request = Request(project_of(config, built, sources.mounts), targets.hosts, named)
        containers = [each for state in releaser.states for each in state.containers]
        if any(each.service not in config["services"] for each in containers):
            request = replace(request, inactive=checkout.inactive_services())
        if any(each.release is None for each in containers):
            request = replace(request, config_hashes=checkout.config_hashes())
        releaser.release(request, _Supplies({key: (local, each) for key, each in ids.items()}, sources.archives))


def rollback(checkout: Checkout, number: int | None, options: Options) -> None:
    targets = checkout.targets()
    with contextlib.ExitStack() as stack:
        releaser = _Releaser(checkout, targets, options, stack)
        if releaser.look() is Outcome.UNDONE and number is None:
            say("done: the unfinished release is undone. To go further back, run this again")
            return
        target, project = releaser.history.rollback_target(number)
        say(f"returning to release {target.number}, of {target.time} by {target.person}")
        releaser.release(Request(project, targets.hosts, is_rollback=True), _Supplies(), target)


class _Releaser:
    """Holds the connections and the locks of one run, and what it has last seen on the hosts."""

    def __init__(self, checkout: Checkout, targets: Targets, options: Options, stack: contextlib.ExitStack) -> None:
        self._checkout, self._project, self._options, self._stack = checkout, targets.project, options, stack
        self.hosts = members(targets.urls, stack)
        self._balancer = balancer_among(self.hosts)
        self._locks: list[Lock] = []

    def look(self) -> Outcome | None:
        """Survey the hosts. If an earlier release is unfinished, conclude it, and return its outcome."""
        self._survey()
        self._add_former_hosts()
        if not self.history.unfinished or self._options.is_dry_run:
            return None
        return self._recover()

    def _recover(self) -> Outcome | None:
        self._lock()
        self._survey()
        release = self.history.unfinished
        if release is None:  # it was alive, and has just ended
            return None
        outcome = recover(self._run(), Journal(self._project, self.history, self._locks))
        if outcome is release.outcome:
            raise CtlError(f"release {release.number} is still unfinished: mend the cause above, and try again")
        say(f"release {release.number} is {outcome}")
        self._survey()
        return outcome

    def release(self, request: Request, supplies: _Supplies, target: Release | None = None) -> None:
        request = replace(request, runs_migrations=not request.is_rollback and not self._options.skips_migrations)
        plan = plan_of(request, self.states, self.history)
        print_table([("SERVICE", "KIND", "HOSTS", "PLAN"), *plan.rows()])
        for note in plan.notes:
            say(f"note: {note}")
        if plan.is_empty:
            say("nothing to do" + (f", but the changes to {', '.join(plan.behind)} wait" if plan.behind else ""))
            return
        confirm(plan.questions, yes=self._options.yes or self._options.is_dry_run)
        if self._options.is_dry_run:
            return
        self._lock_unchanged()
        creating = [step for step in plan.steps if step.action is not Action.RESUME]
        self._send_images(creating, supplies)
        self._send_files(creating, plan.wanted, supplies)
        release = self._record_of(plan, target)
        journal = Journal(self._project, self.history, self._locks)
        journal.begin(release, plan.wanted.placement.layout)
        documents = {state.name: plan.wanted.document(state, release.number) for state in self.states}
        _report(release, plan, Rollout(self._run(), journal, documents).carry_out(plan))

    def _run(self) -> Run:
        return Run(self._project, self._checkout.person(), self.hosts, self._balancer, self._options.judging)

    def _survey(self) -> None:
        found = in_parallel(lambda host: survey(host, self._project), self.hosts)
        self.states = [state for state, _ in found]
        self.history = history.newest(copy for _, copy in found)

    def _add_former_hosts(self) -> None:
        """A host that has left the file must not go on serving its old version. The plan asks about a silent one."""
        names = {host.name for host in self.hosts}
        former = {name: url for name, url in self.history.layout.urls.items() if name not in names}
        for name, url in former.items():
            with contextlib.suppress(Refused):
                self.hosts += (host for host in members([url], self._stack) if host.name == name)
        if former:
            self._survey()

    def _lock(self) -> None:
        """All runs begin with the same host, so that one of two gets every lock."""

        def lock(host: Host) -> Lock:
            return self._stack.enter_context(locked(host, self._project, self._checkout.person()))

        if not self._locks:
            first, *others = sorted(self.hosts, key=lambda host: host.name)
            self._locks = [lock(first), *in_parallel(lock, others)]

    def _lock_unchanged(self) -> None:
        def seen() -> object:
            return self.history, {each.id for state in self.states for each in state.containers}

        planned_for, states = seen(), self.states
        self._lock()
        self._survey()
        if seen() != planned_for:
            raise Refused("the project has changed on the hosts since the plan was made: run this again")
        self.states = states

    def _send_images(self, steps: Sequence[Step], supplies: _Supplies) -> None:
        for fingerprint, image in {step.service.image.fingerprint: step.service.image for step in steps}.items():
            users = [step for step in steps if step.service.image.fingerprint == fingerprint]
            names = {name for step in users for name in step.replicas}
            engines = {host.name: host.engine for host in self.hosts if host.name in names}
            source, reference = supplies.images.get(fingerprint) or self._kept_image(image)
            title = f"the image of {', '.join(step.service.name for step in users)}"
            images.send(source, reference, engines, image.tag_in(self._project), title)

    def _send_files(self, steps: Sequence[Step], wanted: Definitions, supplies: _Supplies) -> None:
        for host, state in zip(self.hosts, self.states, strict=True):
            for service in (step.service for step in steps if host.name in step.replicas):
                for mount, placed in zip(service.mounts, wanted.mounts(service, state), strict=True):
                    if placed.source == shipped_path(self._project, mount):
                        host.ship(placed.source, supplies.archives.get(mount.digest) or self._kept_files(placed.source))

    def _kept_image(self, image: Image) -> tuple[Engine, str]:
        for host in self.hosts:
            if host.engine.image(image.tag_in(self._project)):
                return host.engine, image.tag_in(self._project)
        raise Refused(f"no host has the image {image} any more: check out that release's commit, and deploy it")

    def _kept_files(self, path: str) -> bytes:
        for host in self.hosts:
            if archive := host.shipped(path):
                return archive
        raise Refused(f"no host has {path} any more: check out that release's commit, and deploy it")

    def _record_of(self, plan: Plan, target: Release | None) -> Release:
        running = {fingerprint for state in self.states for fingerprint in state.fingerprints.values()}
        running.update(step.service.image.fingerprint for step in plan.steps)
        services = sorted(plan.result.services.items())
        return Release(
            number=self.history.next_number,
            time=datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
            person=self._checkout.person(),
            commit=target.commit if target else self._checkout.commit(),
            images={name: str(each.image) for name, each in services if each.image.fingerprint in running},
            rollback_to=target.number if target else None,
            project=plan.result,
            replaced=tuple(each.service.name for each in plan.steps if each.service.kind in (Kind.SITE, Kind.WORKER)),
            removed=tuple(plan.removed),
            hosts={step.service.name: tuple(step.replicas) for step in plan.steps},
        )


def _report(release: Release, plan: Plan, outcome: Outcome) -> None:
    title = f"release {release.number} of {plan.result.name}"
    if outcome is Outcome.KEPT:
        say(f"done: {title}" + (f", without the changes to {', '.join(plan.behind)}" if plan.behind else ""))
    elif outcome is Outcome.UNDONE:
        has_migrations = any(step.action is Action.MIGRATE for step in plan.steps)
        raise CtlError(f"{title} is undone" + ("; what a migration has changed stays" if has_migrations else ""))
    elif outcome is Outcome.PARTIAL:
        raise CtlError(f"only a part of {title} runs: see `rosterctl status`, and deploy again or roll back")
    else:
        raise CtlError(f"{title} is unfinished: the next deploy or rollback finishes or undoes it")
