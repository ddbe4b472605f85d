"""A frozen snapshot of the daemon. It is all that the admin interface and the commands see of it. Pure."""

from collections.abc import Collection, Container, Mapping, Sequence
from dataclasses import dataclass, field

from rosterd.certificates.acme.schedule import Schedule
from rosterd.certificates.changes import CertificateFile
from rosterd.config.listeners import Listeners
from rosterd.config.review.harms import NamedHarm
from rosterd.config.templates.service_facts import assumed_facts
from rosterd.members.flap_damping import Penalties
from rosterd.members.node_entries import NodeEntry
from rosterd.members.table import Table
from rosterd.model import Action, Address, AdminState, Balancer, Endpoint, Member, Running, RunningServer, ServerKey
from rosterd.model.backend_facts import BackendFacts
from rosterd.model.changed_files import ChangedFile, RequestedReloads, RunTimeCount
from rosterd.model.fingerprint import Generation
from rosterd.model.member import BlockedUdp, HostProblem, MissingNode
from rosterd.model.plan import Planned
from rosterd.policy import NO_DECISION, Decision, PolicyInput
from rosterd.reconcile.journal.reload_history import LastReload
from rosterd.reconcile.manual.away import AwayLine
from rosterd.reconcile.manual.stored import StoredState
from rosterd.reconcile.observe.overload import OVERLOADED
from rosterd.reconcile.state.health import CheckDetails, Health
from rosterd.releases.canary import Rollback
from rosterd.releases.standing import Progress
from rosterd.services.canaries import stand_ins, with_main_host
from rosterd.services.declared.claims import Claims
from rosterd.services.declared.removals import removed_services
from rosterd.services.routes import Unrouted
from rosterd.services.table import ServiceTable
from rosterd.services.unused_tags import UnusedTags
from rosterd.settings import PolicySettings, ServiceSettings, TlsSettings
from rosterd.settings.schema import PendingRestart, effective_check
from rosterd.system.mounts import StaleMount
from rosterd.weights.effective import Weights
from rosterd_node.hosts.listing import TARGET
from rosterd_node.shared.endpoints import port_of


def min_serving(service: ServiceSettings) -> int:
    """Return how many servers of a service should take requests: without one only a canary loses none."""
    return service.min_servers if service.canary_of else max(1, service.min_servers)


@dataclass(frozen=True, slots=True)
class Report:
    """The state of the loop at `now`. Times are monotonic seconds, and None means not known yet.

    `agent_error` and `proxy_error` are empty while that side responds; `agent_since` and `proxy_since` say since when
    it has or has not. `desired`, `on_disk` and `runs` are the three generations that agree once all has converged.
    `view` is the policy's input besides the table. `health` outlives reloads. `revision_error` says why the newest edit
    is not applied, `action_error` why the active revision is not. `time_of_day` is Unix time, for certificates.
    """

    version: str
    pid: int
    now: float
    started_at: float
    complete: bool
    table: Table
    decision: Decision | None
    view: PolicyInput | None
    weights: Mapping[str, Weights]
    """The effective weights in each service with `prefer`, `panic_ratio`, `slow_start_s` or `error_limit`."""
    planned: Planned
    template_servers: frozenset[ServerKey]
    refused: Mapping[Action, str]
    desired: Generation | None
    on_disk: Generation | None
    running: Running | None
    runs: Generation | None
    health: Mapping[ServerKey, Health]
    check_details: CheckDetails
    health_score: int
    own_address: Address | None
    encrypted: bool | None
    limits: PolicySettings
    agent_since: float
    agent_error: str
    proxy_since: float
    proxy_error: str
    revision_error: str
    action_error: str
    config_file_pending: bool
    departed: Mapping[ServerKey, float]
    penalties: Penalties
    services: tuple[ServiceSettings, ...]
    listeners: Listeners
    keeps_counters: bool
    """Whether HAProxy's counters outlive a reload."""
    certificates: tuple[CertificateFile, ...]
    time_of_day: float
    check_interval_factors: Mapping[str, int]
    reloads: int
    reloads_failed: int
    last_reload: LastReload | None
    tls: TlsSettings = field(default_factory=TlsSettings)
    facts: Mapping[str, BackendFacts] = field(default_factory=dict)
    acme: Schedule | None = None
    unrouted: Unrouted = "not_found"
    uses_routes: bool = True
    """False if the template's own rules choose the backend of a request."""
    rollbacks: Mapping[str, Rollback] = field(default_factory=dict)
    deploys: tuple[Progress, ...] = ()
    set_aside: Collection[ServerKey] = ()
    """The servers that a deploy keeps out of the traffic, whatever the decision says."""
    claims: Claims | None = None
    """What the declared services own; None if the settings allow none."""
    in_maintenance: frozenset[str] = frozenset()
    """The services that `rosterd maint --service` has closed."""
    service_table: ServiceTable = field(default_factory=ServiceTable)
    """Where `services` come from, with the errors of their sources."""
    unused_tags: UnusedTags = field(default_factory=dict)
    host_problems: tuple[HostProblem, ...] = ()
    missing_nodes: tuple[MissingNode, ...] = ()
    kept_balancers: tuple[Balancer, ...] | None = None
    """The absent balancers that the template still gets; None if it names no balancers."""
    node_entries: tuple[NodeEntry, ...] = ()
    entry_names: Mapping[str, str] = field(default_factory=dict)
    """The names of their nodes, by digest."""
    manual_notes: Mapping[ServerKey, StoredState] = field(default_factory=dict)
    """The manual states of members that have no server at present."""
    away: Mapping[ServerKey, AwayLine] = field(default_factory=dict)
    """Those of them whose lines HAProxy still has."""
    returned_notes: Mapping[ServerKey, StoredState] = field(default_factory=dict)
    """The manual states that have outlasted a return of their members."""
    overloaded: Collection[ServerKey] = ()
    """The servers that time out, and go on responding to the requests that they have."""
    full_disks: tuple[str, ...] = ()
    """The balancer's folders that are on a full disk."""
    pending_restart: PendingRestart = field(default_factory=PendingRestart)
    server_options: Mapping[ServerKey, Sequence[str]] = field(default_factory=dict)
    """The options in the desired line of each member's server."""
    checked_by_keepalived: Endpoint | None = None
    live_edit: str | None = None
    """The copy of someone's edit of the generated file, while HAProxy runs that."""
    stale_mounts: tuple[StaleMount, ...] = ()
    new_harms: tuple[NamedHarm, ...] = ()
    paused_frontends: frozenset[str] = frozenset()
    slow_to_rise: Container[ServerKey] = ()
    paused_containers: tuple[str, ...] = ()
    own_name: str = ""
    """The Serf name of the local agent; empty until it has responded."""
    settings_digest: str = ""
    changed_files: tuple[ChangedFile, ...] = ()
    run_time_entries: tuple[RunTimeCount, ...] = ()
    are_entries_sent: bool = True
    requested_reloads: RequestedReloads = field(default_factory=RequestedReloads)
    blocked_udp: BlockedUdp | None = None
    message_error: str = ""
    """Why a message of `[notify]` waits, without any URL."""
    watches_all: bool = False
    other_certificates: tuple[CertificateFile, ...] = ()
    """The certificates that the template's own lines load; empty without `watches_all`."""

    def age_s(self, since: float) -> float:
        """Return the time since a moment, to the millisecond; negative for one to come."""
        return round(self.now - since, 3)

    def facts_of(self, service: ServiceSettings) -> BackendFacts:
        """Return what HAProxy does in a service; what its settings say, if the report has no facts about it."""
        if (facts := self.facts.get(service.name)) is not None:
            return facts
        check = effective_check(with_main_host(service, self.services), 0.0)
        return assumed_facts(service.with_keys({"check": check}))

    def check_interval_s(self, service: ServiceSettings) -> float:
        """Return the interval between two health checks of a server that is up."""
        return self.facts_of(service).check.interval_s * self.check_interval_factors.get(service.name, 1)

    def why_down(self, service: str, server: RunningServer) -> str:
        if (service, server.name) in self.overloaded:
            return OVERLOADED
        if server.check_off and server.checked and server.state is AdminState.READY:
            return f"its check is off; to turn it on, send `enable health {service}/{server.name}` to HAProxy's socket"
        if server.rising and (service, server.name) in self.slow_to_rise:
            command = f"set server {service}/{server.name} health up"
            return f"its `rise` checks take long; to bring it back now, send `{command}` to HAProxy's socket"
        return self.check_details.why_down(service, server, self.application_port(server))

    def application_port(self, server: RunningServer) -> int | None:
        """Return the port on which a server's application has to listen. A Docker host forwards another one to it."""
        entry = self.table.entry_of(server.name)
        member = entry.subject if entry else None
        if not isinstance(member, Member) or not member.is_listed:
            return server.port
        if server.port != member.port:  # the host does not tell where its further ports lead
            return None
        return port_of(member.tags.get(TARGET, "").rpartition(":")[2])

    @property
    def removed(self) -> Collection[str]:
        """The declared services whose containers were stopped on purpose."""
        return removed_services(self.table, self.claims or {})

    @property
    def decided(self) -> Decision:
        return self.decision or NO_DECISION

    @property
    def members_age_s(self) -> float:
        """The age of the member list; 0 while the agent responds."""
        return self.now - self.agent_since if self.agent_error else 0.0

    @property
    def admits_anyone(self) -> bool:
        """Whether everything that reaches the gossip port can become a member and serve from any address."""
        return self.encrypted is False and not self.limits.networks

    @property
    def is_stale(self) -> bool:
        """Whether the agent has been silent for longer than `stale_after_s`."""
        return bool(self.agent_error) and self.members_age_s >= self.limits.stale_after_s

    @property
    def not_ready(self) -> tuple[str, ...]:
        """Why the balancer is not ready; empty if it is.

        A briefly silent agent is no reason: traffic still flows, and withdrawing balancers would cause a second
        outage.
        """
        agent_counts = self.is_stale or not self.complete
        reasons = (
            "" if self.complete else "no complete state has been applied yet",
            "" if self.are_entries_sent else "HAProxy has not got the stored run-time entries yet",
            self.agent_error if agent_counts else "",
            self.proxy_error,
        )
        return tuple(reason for reason in reasons if reason)

    @property
    def ready(self) -> bool:
        return not self.not_ready

    @property
    def serving(self) -> Mapping[str, int]:
        """The number of servers of each service that take new requests; empty while HAProxy does not answer."""
        if self.running is None:
            return {}
        backends = self.running.backends
        return {
            service.name: sum(server.serves for server in backends.get(service.name, {}).values())
            for service in self.services
        }

    @property
    def not_serving(self) -> tuple[str, ...]:
        """Services whose requests no server takes; empty while HAProxy does not answer.

        A canary's servers count for its main service. A canary is judged alone: that is how to wait for it.
        """
        if self.running is None:
            return ()
        backends = self.running.backends
        others = stand_ins(self.services)
        up = {each.name for each in self.services if any(one.serves for one in backends.get(each.name, {}).values())}
        return tuple(
            each.name
            for each in self.services
            if each.name not in up and (each.canary_of or others.get(each.name) not in up)
        )
