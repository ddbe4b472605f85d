"""The control loop with the features that it calls, and their state as one report."""

import os
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from rosterd import __version__
from rosterd.certificates.other_certificates import OtherCertificates
from rosterd.certificates.provider import CertificateProvider
from rosterd.config.editing.edits import Edits
from rosterd.daemon.disk_watch import DiskWatch
from rosterd.daemon.handover_watch import HandoverWatch
from rosterd.daemon.harm_watch import HarmWatch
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
    harms: HarmWatch
    notifications: Notifications
    feed: CounterFeed
    clock: Callable[[], float]

    @property
    def watchers(self) -> tuple[Part, ...]:
        """The tasks that run beside the loop, and watch its inputs. Each runs until it is cancelled."""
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
            self.harms.run,
            partial(self.feed.poll_for, self.steering.canaries),
            partial(self.feed.poll_for, self.steering.deploys),
        )

    def is_haproxy_configured(self) -> bool:
        """Return whether HAProxy has converged once, or has the file from which it can start."""
        return self.loop.startup.is_complete or self.loop.writer.generation is not None

    def report(self) -> Report:
        """Return the present state as one value."""
        report = self._report_of_loop()
        report = self._with_agent_findings(report)
        report = self._with_services(report)
        return self._with_features(report)

    def _report_of_loop(self) -> Report:
        """Return the state of the loop, stage by stage, and the other fields that every report has."""
        loop = self.loop
        agent = loop.agent
        haproxy = loop.haproxy
        decisions = loop.decisions
        revision = loop.rollout.last_good_or_candidate
        away = loop.manual.away
        contents = decisions.contents
        # A first passing check causes no decision, so the last one's input may lack it.
        view = replace(decisions.outcome.view, answered=haproxy.answered) if decisions.outcome else None
        return Report(
            version=__version__,
            pid=os.getpid(),
            now=self.clock(),
            time_of_day=self.certificates.keeper.time_of_day(),
            started_at=loop.startup.began_at,
            complete=loop.startup.is_complete,
            # configured
            services=revision.table.services,
            listeners=revision.listeners,
            limits=revision.settings.policy,
            keeps_counters=revision.settings.proxy.keep_counters,
            certificates=self.certificates.keeper.files,
            revision_error=loop.rollout.error,
            # observed of the agent
            agent_since=agent.reachability.since,
            agent_error=agent.reachability.error,
            health_score=agent.health_score,
            encrypted=agent.snapshot.encrypted if agent.snapshot else None,
            own_address=loop.membership.own_address(agent.snapshot),
            missing_nodes=agent.missing_nodes,
            # observed of HAProxy
            proxy_since=haproxy.reachability.since,
            proxy_error=haproxy.reachability.error,
            running=haproxy.running,
            runs=without_servers(haproxy.generation, away),
            live_edit=loop.live_edit.copy_for(haproxy.running),
            health=loop.health.servers,
            check_details=loop.health_monitor.details,
            overloaded=loop.overload.servers,
            # manual states
            away=away,
            manual_notes=loop.manual.of_absent_members,
            returned_notes=loop.manual.of_returned_members,
            # decided
            table=loop.membership.table,
            kept_balancers=loop.balancers.absent,
            node_entries=loop.node_entries.all,
            entry_names=loop.node_entries.names,
            penalties=loop.membership.penalties,
            template_servers=loop.membership.template_servers,
            view=view,
            decision=decisions.decision,
            weights=loop.weighting.weights,
            check_interval_factors=decisions.check_interval_factors,
            desired=without_servers(decisions.generation, away),
            server_options=contents.options if contents else {},
            # planned
            planned=loop.planner.planned,
            departed=loop.planner.transitions.departed,
            # applied
            refused=loop.runtime_updater.refused_by(haproxy.running.pid) if haproxy.running else {},
            action_error=loop.retries.error,
            on_disk=without_servers(loop.writer.generation, away),
            config_file_pending=loop.writer.is_write_pending,
            reloads=loop.reloads.succeeded,
            reloads_failed=loop.reloads.failed,
            last_reload=loop.reloads.last,
            changed_files=loop.file_reloads.changed_files(),
            run_time_entries=loop.entries.counts(),
            are_entries_sent=loop.entries.are_sent,
            requested_reloads=loop.file_reloads.requested_reloads(),
        )

    def _with_agent_findings(self, report: Report) -> Report:
        """Add what the agent's newest reply says besides the members."""
        snapshot = self.loop.agent.snapshot
        if snapshot is None:
            return report
        return replace(
            report,
            own_name=shown_name(snapshot.agent) if snapshot.agent else "",
            host_problems=snapshot.host_problems,
            blocked_udp=snapshot.blocked_udp,
        )

    def _with_services(self, report: Report) -> Report:
        """Add the services' sources and routes, and the settings that explain them."""
        loop = self.loop
        revision = loop.rollout.last_good_or_candidate
        settings = revision.settings
        return replace(
            report,
            service_table=revision.table,
            facts=revision.facts,
            claims=loop.catalog.claims if settings.declared else None,
            unused_tags=loop.catalog.unused_tags,
            in_maintenance=loop.decider.closed_services,
            uses_routes=revision.template.uses_routes,
            unrouted=settings.proxy.unrouted,
            watches_all=settings.proxy.watch_all,
            tls=settings.tls,
            settings_digest=settings_digest(settings),
        )

    def _with_features(self, report: Report) -> Report:
        """Add the state of what runs beside the loop."""
        return replace(
            report,
            rollbacks=self.steering.canaries.rollbacks,
            deploys=self.steering.deploys.progress(),
            set_aside=self.loop.decider.steering.aside,
            acme=self.certificates.acme.schedule(),
            other_certificates=self.other_certificates.files,
            message_error=self.notifications.error,
            pending_restart=self.edits.pending_restart,
            full_disks=tuple(map(str, self.disks.full)),
            stale_mounts=self.mounts.stale,
            new_harms=self.harms.named,
            slow_to_rise=self.loop.former.slow,
            paused_frontends=self.loop.observe.listeners.paused,
            paused_containers=self.handover.paused,
            checked_by_keepalived=self.keepalived.checked,
        )
