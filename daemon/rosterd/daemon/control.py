"""The control loop with the features that it calls, and their state as one report."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from rosterd import __version__
from rosterd.certificates.other_certificates import OtherCertificates
from rosterd.certificates.provider import CertificateProvider
from rosterd.config.edits import Edits
from rosterd.daemon.disk_watch import DiskWatch
from rosterd.daemon.handover_watch import HandoverWatch
from rosterd.daemon.keepalived_watch import KeepalivedWatch
from rosterd.daemon.lifecycle import Part
from rosterd.daemon.mount_watch import MountWatch
from rosterd.daemon.notifications import Notifications
from rosterd.escaping import shown_name
from rosterd.model.fingerprint import without_servers
from rosterd.reconcile.assembly import ControlLoop
from rosterd.reconcile.observe.watches.counter_feed import CounterFeed
from rosterd.report import Report
from rosterd.settings.digest import settings_digest
from rosterd.steering.controller import SteeringController


@dataclass(frozen=True, slots=True)
class Control:
    """What `wiring.build_control` builds."""

    loop: ControlLoop
    steering: SteeringController
    certificates: CertificateProvider
    other_certificates: OtherCertificates
    disks: DiskWatch
    edits: Edits
    mounts: MountWatch
    keepalived: KeepalivedWatch
    handover: HandoverWatch
    notifications: Notifications
    feed: CounterFeed
    clock: Callable[[], float]

    @property
    def watchers(self) -> tuple[Part, ...]:
        """The tasks that run beside the loop, and follow its inputs. Each runs until it is cancelled."""
        return (
            *self.loop.watchers,
            partial(self.certificates.keeper.run, partial(self.loop.wakeup.wake, "file")),
            self.certificates.acme.run,
            self.certificates.acme.run_checks,
            self.other_certificates.run,
            self.disks.run,
            self.mounts.run,
            self.keepalived.run,
            self.handover.run,
            partial(self.feed.serve, self.steering.canaries),
            partial(self.feed.serve, self.steering.deploys),
        )

    def is_haproxy_configured(self) -> bool:
        """Return whether HAProxy has converged once, or has the file from which it can start."""
        return self.loop.startup.is_complete or self.loop.writer.generation is not None

    def report(self) -> Report:
        """Return the present state as one value."""
        loop = self.loop
        agent = loop.agent
        haproxy = loop.haproxy
        decisions = loop.decisions
        revision = loop.rollout.last_good_or_candidate
        settings = revision.settings
        away = loop.manual.away
        contents = decisions.contents
        return Report(
            version=__version__,
            pid=os.getpid(),
            now=self.clock(),
            started_at=loop.startup.began_at,
            complete=loop.startup.is_complete,
            table=loop.membership.table,
            decision=decisions.decision,
            # A first passing check causes no decision, so the last one's input may lack it.
            view=replace(decisions.outcome.view, answered=haproxy.answered) if decisions.outcome else None,
            weights=loop.weighting.weights,
            planned=loop.planner.planned,
            template_servers=loop.membership.template_servers,
            refused=loop.runtime_updater.refused_by(haproxy.running.pid) if haproxy.running else {},
            desired=without_servers(decisions.generation, away),
            on_disk=without_servers(loop.writer.generation, away),
            running=haproxy.running,
            runs=without_servers(haproxy.generation, away),
            health=loop.health.servers,
            check_details=loop.health_monitor.details,
            health_score=agent.health_score,
            own_address=loop.membership.own_address(agent.snapshot),
            encrypted=agent.snapshot.encrypted if agent.snapshot else None,
            host_problems=agent.snapshot.host_problems if agent.snapshot else (),
            missing_nodes=agent.missing_nodes,
            manual_notes=loop.manual.of_absent_members,
            away=away,
            returned_notes=loop.manual.of_returned_members,
            overloaded=loop.overload.servers,
            blocked_udp=agent.snapshot.blocked_udp if agent.snapshot else None,
            full_disks=tuple(map(str, self.disks.full)),
            pending_restart=self.edits.pending_restart,
            stale_mounts=self.mounts.stale,
            paused_containers=self.handover.paused,
            own_name=shown_name(agent.snapshot.agent) if agent.snapshot and agent.snapshot.agent else "",
            message_error=self.notifications.error,
            limits=settings.policy,
            agent_since=agent.reachability.since,
            agent_error=agent.reachability.error,
            proxy_since=haproxy.reachability.since,
            proxy_error=haproxy.reachability.error,
            revision_error=loop.rollout.error,
            action_error=loop.retries.error,
            config_file_pending=loop.writer.is_write_pending,
            departed=loop.planner.transitions.departed,
            penalties=loop.membership.penalties,
            services=revision.table.services,
            facts=revision.facts,
            in_maintenance=loop.decider.closed_services,
            service_table=revision.table,
            rollbacks=self.steering.canaries.rollbacks,
            deploys=self.steering.deploys.progress(),
            set_aside=loop.decider.steering.aside,
            claims=loop.catalog.claims if settings.declared else None,
            unused_tags=loop.catalog.unused_tags,
            server_options=contents.options if contents else {},
            listeners=revision.listeners,
            checked_by_keepalived=self.keepalived.checked,
            settings_digest=settings_digest(settings),
            tls=settings.tls,
            unrouted=settings.proxy.unrouted,
            uses_routes=revision.template.uses_routes,
            keeps_counters=settings.proxy.keep_counters,
            certificates=self.certificates.keeper.files,
            watches_all=settings.proxy.watch_all,
            other_certificates=self.other_certificates.files,
            acme=self.certificates.acme.schedule(),
            time_of_day=self.certificates.keeper.time_of_day(),
            check_interval_factors=decisions.check_interval_factors,
            reloads=loop.reloads.succeeded,
            reloads_failed=loop.reloads.failed,
            last_reload=loop.reloads.last,
            changed_files=loop.file_reloads.changed_files(),
            requested_reloads=loop.file_reloads.requested_reloads(),
        )
