"""Builds the control loop, the features beside it, and the Serf tasks from the settings."""

from __future__ import annotations

import asyncio
import os
import random
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

import structlog

from rosterd.admin.sources import impatient_master
from rosterd.api.balancers import alive_balancers, own_rules, own_state
from rosterd.api.further_lines import FurtherLines, open_lines, with_further, without_further
from rosterd.api.node_use import ServersOf, server_names, use_of, wanted_servers, with_outgoing
from rosterd.certificates.admission import Admission, without_https
from rosterd.certificates.keeper import CertificateKeeper
from rosterd.certificates.other_certificates import OtherCertificates
from rosterd.certificates.provider import CertificateProvider
from rosterd.config.edits import Edits
from rosterd.config.files import Sources, template_within
from rosterd.config.good_overrides import FirstSettings, GoodOverrides
from rosterd.config.incremental_renderer import IncrementalRenderer
from rosterd.config.last_good import GoodTemplate, first_rollout
from rosterd.config.renderer import Renderer, combine_edit
from rosterd.config.rule_files import with_usable_rule_files
from rosterd.daemon.control import Control
from rosterd.daemon.disk_watch import DiskWatch
from rosterd.daemon.handover_watch import HandoverWatch
from rosterd.daemon.keepalived_watch import KeepalivedWatch
from rosterd.daemon.lifecycle import Part
from rosterd.daemon.maintenance import Maintenance
from rosterd.daemon.mount_watch import MountWatch
from rosterd.daemon.notifications import Notifications
from rosterd.daemon.stored_notes import StoredNotes
from rosterd.errors import ProxyError, SettingsError
from rosterd.haproxy_check import check_server_lines
from rosterd.members.table import balancers_of
from rosterd.model import Address, Balancers, Snapshot
from rosterd.model.member import BalancerState, MissingNode
from rosterd.model.seed import parse_seed
from rosterd.paths import UNIT_DROP_IN
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.installer import Checker, Installer
from rosterd.proxy.outgoing_use import OutgoingUse, master_of, read_outgoing
from rosterd.proxy.referenced_files.finder import ReferenceFinder
from rosterd.proxy.referenced_files.store import Store
from rosterd.proxy.referenced_files.tracker import FileTracker
from rosterd.proxy.reload import Master
from rosterd.proxy.server_use import WorkerUse, close_sessions, read_workers
from rosterd.proxy.socket import HAProxySocket
from rosterd.reconcile.claims_file import ClaimsFile
from rosterd.reconcile.guard_file import GuardFile
from rosterd.reconcile.journal import Journal
from rosterd.reconcile.old_workers import OldWorkers, gone_members
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.reconcile.reconciler import Dependencies, Reconciler
from rosterd.reconcile.state import SharedState
from rosterd.reconcile.watches.counter_feed import COUNTS_WITHIN_S, CounterFeed
from rosterd.releases import deploy_query
from rosterd.report import Report
from rosterd.serf import (
    balancer_query,
    certificates_query,
    forget_query,
    host_query,
    maintenance_query,
    name_query,
    rules_query,
    server_use_query,
    watch_query,
)
from rosterd.serf.balancer_query import QUERY, states_in
from rosterd.serf.host_lists import HostLists
from rosterd.serf.missing_search import MissingSearch
from rosterd.serf.responder import Answer, BalancerResponder
from rosterd.serf.rpc import ask_balancers, join, round_trips
from rosterd.serf.seeds import AntiEntropy, SeedJoiner
from rosterd.serf.subscription import SerfListener, SerfTiming, Subscription
from rosterd.settings import ProxySettings, SerfSettings, Settings
from rosterd.steering import canary_watch
from rosterd.steering.controller import LoopAccess, SteeringController
from rosterd.steering.pending_check import why_pending_check_fails
from rosterd.steering.trial_requests import TrialRequests
from rosterd.system.sd_notify import Notifier
from rosterd.system.state_writer import StateWriters
from rosterd.telemetry.metrics import Metrics
from rosterd.telemetry.trace import traces
from rosterd_node.member.membership import SETTINGS as AGENT_SETTINGS

log = structlog.get_logger(__name__)


async def build_edits(
    settings_file: Path | None, first: FirstSettings, renderer: Renderer, follow: Callable[[Iterable[Path]], object]
) -> Edits:
    """Read the template, and build the reader of later edits; `follow` is called with the files to watch."""
    settings = with_usable_rule_files(first.newest)  # the first reading of the files reports a bad one
    last_good = with_usable_rule_files(first.last_good) if first.last_good != first.newest else None
    sources = Sources(settings_file, settings.proxy.template_file)
    text = template_within(sources)
    admission = Admission()
    try:
        settings = await admission.at_start(settings)
    except SettingsError:  # the first reading of the files reports it
        settings = without_https(settings)
    rollout = await first_rollout(settings, text, renderer, last_good)
    combine = partial(combine_edit, renderer, rollout)
    vet = partial(check_server_lines, renderer)
    return Edits(rollout, sources, text, follow, combine, time.monotonic, admission.of_edit, vet)


def build_dependencies(
    settings: Settings, edits: Edits, renderer: Renderer, process_id: str, record: Callable[[Outcome, float], None]
) -> Dependencies:
    proxy, clock, pid = settings.proxy, time.monotonic, os.getpid()
    socket = HAProxySocket(proxy.master_socket, proxy.socket_timeout_s)
    master = Master(socket, proxy.reload_timeout_s, proxy.stderr_file)
    file = ConfigFile(proxy.config_file, proxy.state_dir, proxy.template_file.absolute())
    writers = StateWriters()
    referenced = FileTracker(Store(proxy.config_file, proxy.state_dir), ReferenceFinder(proxy, master).find, writers)
    return Dependencies(
        edits=edits,
        good_template=GoodTemplate(proxy.state_dir, writers),
        good_overrides=GoodOverrides(proxy.state_dir, writers),
        guard_file=GuardFile(proxy.state_dir, writers),
        claims_file=ClaimsFile(proxy.state_dir),
        writers=writers,
        renderer=IncrementalRenderer(renderer),
        runtime=HAProxySocket(proxy.runtime_socket, proxy.socket_timeout_s),
        installer=Installer(file, Checker(proxy.binary, proxy.validate_timeout_s), master, clock, referenced),
        notifier=Notifier(os.environ, pid, clock),
        journal=Journal(traces(process_id), Metrics(), clock),
        clock=clock,
        jitter=random.SystemRandom().random,
        round_trips=partial(round_trips, settings.serf.host_port, settings.serf.plain_auth_key),
        record=record,
    )


def build_control(deps: Dependencies) -> Control:
    """Build the control loop, and hand it the steering of traffic and the certificates.

    These two read the loop in turn. They get functions for that, which they do not call before the loop exists.
    """
    state = SharedState(deps.clock())
    feed = CounterFeed(HAProxySocket(deps.runtime.path, COUNTS_WITHIN_S), state.haproxy, deps.clock)
    loop = LoopAccess(
        outcome=lambda: reconciler.decider.outcome,
        served=lambda: reconciler.decider.served,
        running_map=lambda: reconciler.planner.running_map(),  # noqa: PLW0108  built below
        report=lambda: control.report(),  # noqa: PLW0108  built below
        wake=lambda trigger: reconciler.wake(trigger),  # noqa: PLW0108  built below
        clock=deps.clock,
    )

    def balancers() -> Balancers:
        return balancers_of(state.membership.table, reconciler.decider.own_address)

    steering = SteeringController(deps.edits.rollout, state, feed, loop, deps.writers)
    certificates = CertificateProvider(CertificateKeeper(deps.runtime, deps.clock, time.time), balancers)
    reconciler: Reconciler = Reconciler(deps, state, feed, steering, certificates)
    disks = DiskWatch(deps.edits.rollout.newest.settings.proxy, reconciler.config_updater.on_disk_freed)
    rollout, referenced = deps.edits.rollout, deps.installer.referenced
    control: Control = Control(
        reconciler=reconciler,
        steering=steering,
        certificates=certificates,
        other_certificates=OtherCertificates(
            lambda: rollout.last_good_or_candidate.settings.proxy, deps.runtime, state.haproxy, referenced
        ),
        disks=disks,
        edits=deps.edits,
        mounts=MountWatch(deps.edits, referenced),
        keepalived=KeepalivedWatch(),
        handover=HandoverWatch(rollout.newest.settings.proxy.config_file.parent),
        notifications=Notifications(reconciler, steering.errors, referenced, deps.writers),
        feed=feed,
        clock=deps.clock,
    )
    return control


def build_old_workers(proxy: ProxySettings, reconciler: Reconciler, metrics: Metrics) -> OldWorkers:
    """Build the part that ends old workers, by the settings that HAProxy was last proven to run."""
    rollout, haproxy = reconciler.rollout, reconciler.haproxy

    def gone() -> frozenset[str]:
        before = time.monotonic() - rollout.last_good_or_candidate.settings.proxy.drain_timeout_s
        entries = reconciler.membership.table.entries.values()
        return gone_members(entries, haproxy.running, before, haproxy.manual.away.kept)

    def stops() -> Mapping[str, float]:
        return rollout.last_good_or_candidate.earlier_stops()

    master = Master(HAProxySocket(proxy.master_socket, proxy.socket_timeout_s), proxy.reload_timeout_s)
    return OldWorkers(
        master, stops, lambda: haproxy.running.pid if haproxy.running else None, metrics, time.monotonic, gone
    )


async def _workers_of(
    control: Control, master: Master, name: str, services: Sequence[str]
) -> tuple[Sequence[WorkerUse], Sequence[OutgoingUse]]:
    """Return how this HAProxy's workers, and those of outgoing containers, use a member's servers and further lines."""
    report, revision = control.report(), control.reconciler.rollout.last_good_or_candidate
    names = server_names(report, name)
    further = FurtherLines(report, names, revision.own_servers)
    servers = ServersOf(names, frozenset(server for _, server in report.template_servers))
    outgoing = await read_outgoing(revision.settings.proxy.config_file.parent, servers, services, further)
    return await read_workers(master, servers, services, further), outgoing


def _awaits_swap() -> bool:
    """Return whether `rosterd init` has set up the agent, but has not given HAProxy's unit the daemon's file."""
    return os.access(AGENT_SETTINGS, os.F_OK) and not os.access(f"/{UNIT_DROP_IN}", os.F_OK)


def balancer_answers(control: Control, master: Master) -> Mapping[str, Answer]:
    reconciler, workers_of = control.reconciler, partial(_workers_of, control, master)

    async def state(_: bytes) -> bytes:
        now = control.report()  # here, since the loop changes what it reads
        # With thousands of servers the digests take a while, so a thread makes them.
        return await asyncio.to_thread(lambda: balancer_query.payload_of(own_state(now)))

    async def close(name: str, services: Sequence[str]) -> None:
        names = server_names(control.report(), name)
        workers, outgoing = await workers_of(name, services)
        with_masters = [(master, worker) for worker in workers]
        with_masters += [(master_of(each.outgoing), worker) for each in outgoing for worker in each.workers or ()]
        for its_master, worker in with_masters:
            wanted = wanted_servers(control.report(), names, services).union(open_lines(workers))
            busy = {(each.service, each.name): each.sessions for each in worker.servers if each.sessions}
            if servers := busy.keys() - wanted:
                await close_sessions(its_master, worker, servers)
                for key in sorted(servers):
                    log.warning("server.sessions_closed", service=key[0], server=key[1], sessions=busy[key])

    async def use(payload: bytes, *, closes: bool = False) -> bytes:
        name, services = server_use_query.asked_in(payload)
        if reasons := control.report().not_ready:
            is_prepared = not reconciler.startup.is_complete and _awaits_swap()
            return server_use_query.before_swap() if is_prepared else server_use_query.refusal_of("; ".join(reasons))
        try:
            if closes:
                await close(name, services)
            own_workers, outgoing = await workers_of(name, services)
        except ProxyError as error:
            return server_use_query.refusal_of(str(error))
        workers = [*own_workers, *(worker for each in outgoing for worker in each.workers or ())]
        contents = reconciler.decider.outcome.desired.contents if reconciler.decider.outcome else None
        report, settings = control.report(), reconciler.rollout.last_good_or_candidate.settings
        options = contents.options if contents else {}
        found = use_of(report, options, without_further(workers), name, services)
        found = with_outgoing(with_further(found, workers), outgoing)
        failure = "" if found.unhealthy else await why_pending_check_fails(report, settings, name)
        return server_use_query.answer_of(replace(found, unhealthy=failure, not_back=failure) if failure else found)

    return {
        host_query.QUERY: partial(_services_of_host, reconciler),
        balancer_query.QUERY: state,
        rules_query.QUERY: partial(_rules, control),
        certificates_query.QUERY: control.certificates.acme.answer_peer,
        server_use_query.QUERY: use,
        server_use_query.CLOSE: partial(use, closes=True),
        canary_watch.QUERY: control.steering.canaries.answer,
    }


async def _rules(control: Control, payload: bytes) -> bytes:
    return rules_query.page_of(own_rules(control.report()), payload)


async def _services_of_host(reconciler: Reconciler, payload: bytes) -> bytes:
    services = reconciler.rollout.last_good_or_candidate.table.services
    return host_query.response_of({each.name: (*each.hosts, *each.redirect_from) for each in services}, payload)


async def _forget(
    reconciler: Reconciler, missing: MissingSearch, names: name_query.NameHolders, payload: bytes
) -> bytes:
    name = payload.decode("ascii", "replace")
    response: str = reconciler.catalog.forget(name)
    if response == forget_query.IN_USE:
        reconciler.forget_dead_servers(name)  # the command asks again
    elif response == forget_query.UNKNOWN:
        was_kept = reconciler.forget_machine(name)
        held_name = names.free(name)
        if await missing.give_up(name) or was_kept or held_name:
            response = forget_query.FORGOTTEN
    reconciler.wake("operator")
    return response.encode()


async def _end_notes(reconciler: Reconciler, payload: bytes) -> bytes:
    had_notes = reconciler.end_notes(*server_use_query.asked_in(payload))
    return (forget_query.FORGOTTEN if had_notes else forget_query.UNKNOWN).encode()


BALANCERS_WITHIN_S = 2.0
"""Timeout of a query to the other balancers, which usually respond in tenths of a second."""


def member_listener(
    settings: Settings, reconciler: Reconciler, writers: StateWriters
) -> tuple[SerfListener, tuple[Part, ...]]:
    """Return who takes the agent's members, and the part that adds the containers of Docker hosts, if any does."""
    if settings.hosts.keyring_file is None:
        return reconciler.agent_listener, ()
    lists = HostLists(reconciler.agent_listener, settings.hosts.keyring_file, settings.hosts.lists_file, writers)
    return lists, (lists.run,)


def subscription(serf: SerfSettings, listener: SerfListener) -> Subscription:
    """Return the part that follows the members. It ends if the agent refuses the auth key at the start."""
    return Subscription(
        address=serf.host_port,
        auth_key=serf.plain_auth_key,
        timing=_timing(serf),
        listener=listener,
        rng=random.SystemRandom(),
    )


def serf_parts(settings: Settings, control: Control, writers: StateWriters) -> Iterator[Part]:
    """Yield the other parts that talk to the Serf agent, each with connections of its own."""
    serf, timing = settings.serf, _timing(settings.serf)
    auth_key, reconciler = serf.plain_auth_key, control.reconciler

    def latest_snapshot() -> Snapshot | None:
        return reconciler.agent.snapshot

    async def tell_of_rollback(payload: bytes) -> None:
        if len(names := alive_balancers(control.report())) > 1:
            await ask_balancers(serf.host_port, auth_key, canary_watch.QUERY, payload, names, BALANCERS_WITHIN_S)

    yield partial(control.steering.canaries.tell, tell_of_rollback)

    async def ask_for_certificates(payload: bytes) -> Mapping[Address, bytes | None]:
        alive, query = alive_balancers(control.report()), certificates_query.QUERY
        responses = await ask_balancers(serf.host_port, auth_key, query, payload, alive, BALANCERS_WITHIN_S)
        return {address: responses.get(name) for name, address in alive.items()}

    yield partial(control.certificates.acme.follow_peers, ask_for_certificates)
    yield AntiEntropy(
        address=serf.host_port,
        auth_key=auth_key,
        interval=serf.anti_entropy_interval_s,
        timeout=timing.join_timeout,
        latest=latest_snapshot,
        rng=random.SystemRandom(),
    ).run

    def show_missing(nodes: tuple[MissingNode, ...]) -> None:
        reconciler.agent.missing_nodes = nodes
        reconciler.wake("agent")

    missing = MissingSearch(
        join=partial(join, serf.host_port, auth_key),
        interval_s=serf.seed_interval_s,
        warning_s=serf.missing_warning_s,
        state_dir=settings.proxy.state_dir,
        writers=writers,
        latest=latest_snapshot,
        show=show_missing,
    )
    if settings.policy.stable_addresses:  # otherwise members are containers, whose addresses are soon reused
        yield missing.run
    maintenance = Maintenance(settings, reconciler, writers)
    yield maintenance.run
    StoredNotes(settings.proxy.state_dir, reconciler.haproxy.manual.notes, writers)
    responder = partial(
        BalancerResponder,
        address=serf.host_port,
        auth_key=auth_key,
        is_agent_up=lambda: not reconciler.agent.reachability.error,
        retry_s=serf.backoff_first_s,
    )
    names = name_query.NameHolders(lambda: reconciler.membership.table.entries)
    answers: Mapping[str, Answer] = {
        **balancer_answers(control, impatient_master(settings.proxy)),
        maintenance_query.QUERY: maintenance.answer,
        forget_query.QUERY: partial(_forget, reconciler, missing, names),
        name_query.QUERY: names.answer,
        forget_query.END_NOTES: partial(_end_notes, reconciler),
    }
    yield responder(answers=answers).run
    # A watch asks many times a second. On a busy machine, the wait of its own deploy would starve behind it.
    trials = TrialRequests(
        control.steering.deploys, control.report, lambda: reconciler.rollout.last_good_or_candidate.services
    )
    of_releases = {
        watch_query.QUERY: control.steering.watches.answer,
        deploy_query.QUERY: control.steering.deploys.answer,
        deploy_query.TRY: trials.answer,
    }
    yield responder(answers=of_releases, user_events=()).run
    if serf.seeds:
        yield SeedJoiner(
            address=serf.host_port,
            auth_key=auth_key,
            seeds=tuple(map(parse_seed, serf.seeds)),
            interval=serf.seed_interval_s,
            join_timeout=timing.join_timeout,
            latest=latest_snapshot,
        ).run


def _timing(serf: SerfSettings) -> SerfTiming:
    return SerfTiming(
        request_timeout=serf.request_timeout_s,
        poll_interval=serf.poll_interval_s,
        members_interval=serf.members_interval_s,
        backoff_first=serf.backoff_first_s,
        backoff_max=serf.backoff_max_s,
    )


async def balancer_states(serf: SerfSettings, report: Callable[[], Report]) -> Mapping[str, BalancerState]:
    """Ask all balancers of the cluster for their states; one that does not answer in time is absent."""
    names = alive_balancers(report())
    return states_in(await ask_balancers(serf.host_port, serf.plain_auth_key, QUERY, b"", names, BALANCERS_WITHIN_S))
