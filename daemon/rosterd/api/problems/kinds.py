"""The table of the kinds of problem. The order of the rows is their rank: the first that applies gives the headline."""

from dataclasses import KW_ONLY, dataclass, replace
from enum import IntEnum
from typing import Final, Literal

from rosterd_node.shared import advice

HELP_PAGE: Final = "docs/guide/troubleshooting.md"
"""The daemon serves it as `/help.html`."""


class Severity(IntEnum):
    """The values are the exit codes of `status --check`."""

    OK = 0
    WARNING = 1
    CRITICAL = 2

    @property
    def word(self) -> Literal["ok", "warning", "critical"]:
        words: Final = ("ok", "warning", "critical")
        return words[self]


@dataclass(frozen=True, slots=True)
class Kind:
    """A row of the table. A kind whose severity or headline varies has several rows with one `word`."""

    word: str
    severity: Severity
    section: str
    """Its anchor in `HELP_PAGE`."""
    command: advice.Command | None = None
    """It shows more of the cause than the problem's text does, or ends the problem."""
    _: KW_ONLY
    health: tuple[str, ...] = ()
    """The headline that says whether clients are served: for one subject, and then for several if that differs."""
    sync: str = ""
    """The headline that says whether HAProxy runs the desired state."""
    is_minor: bool = False
    """It is listed among the notes, although it fails the check."""
    awaits_checks: bool = False
    """It does not count for the verdict while first health checks are pending, as when servers are replaced."""
    is_reminder: bool = False
    """It is sent as a message once, although it does not fail the check."""
    quotes_configuration: bool = False
    """Its text may have a line of the configuration, and so a secret."""

    @property
    def is_urgent(self) -> bool:
        return self.severity > Severity.OK and not self.is_minor


@dataclass(frozen=True, slots=True)
class Problem:
    """One line about a problem. Its text has no running figures, because screen readers announce each change."""

    kind: Kind
    subject: str
    """A service, host, container, node or file; empty for the balancer itself."""
    text: str
    _: KW_ONLY
    node: str = ""
    """The argument of the kind's command, if that is not the subject."""
    for_s: float | None = None
    """Its remaining time, if known."""
    detail: str = ""
    """What the kind's headline or `public_text` needs beside the subject."""
    names: tuple[str, ...] = ()
    """The servers or members that have it, as far as the status lists them."""
    is_listed: bool = True
    """False if screens need no line for it, since the headline or the table of services says it."""

    @property
    def key(self) -> tuple[str, str]:
        """Its identity while it lasts. Several lines may share it, such as those of a service's failed servers."""
        return self.kind.word, self.subject

    @property
    def severity(self) -> Severity:
        return self.kind.severity

    @property
    def fails_check(self) -> bool:
        return self.severity > Severity.OK

    @property
    def public_text(self) -> str:
        """What may be sent to another system."""
        return (self.subject or self.detail) if self.kind.quotes_configuration else self.text

    @property
    def command(self) -> advice.Command | None:
        command = self.kind.command
        node = self.node or self.subject
        if command is None or "NODE" not in command.words:
            return command
        _, verb, _ = command.words
        return advice.rosterd(verb, node) if node else advice.STATUS

    @property
    def remedy(self) -> str:
        see = f"see {HELP_PAGE}#{self.kind.section}"
        return f"run `{self.command}`; {see}" if self.command else see


_OK, _WARNING, _CRITICAL = Severity
_EXPLAIN = advice.rosterd("explain", "NODE")
_EVENTS = advice.EVENTS
_KEYGEN = advice.Command(("serf", "keygen"), (), advice.Place.BALANCER)

# fmt: off
# --- whether clients are served ---------------------------------------------------------------------------------
HAPROXY = Kind("HAProxy", _CRITICAL, "haproxy-is-lost", advice.journal("haproxy"),
    health=("HAProxy unreachable",), sync="not ready")
PAUSED = Kind("frontend paused", _CRITICAL, "a-frontend-is-paused", advice.journal("haproxy"),
    health=("frontend {subject} is paused", "{count} frontends are paused"))
NOT_SERVING = Kind("not serving", _CRITICAL, "a-service-does-not-serve", _EXPLAIN,
    health=("service {subject} is down", "{count} services are down"))
OVERLOADED = replace(NOT_SERVING,
    health=("service {subject} is probably overloaded", "{count} services are probably overloaded"))
BACKEND_DOWN = Kind("backend down", _CRITICAL, "a-backend-is-down",
    health=("backend {subject} is down", "{count} backends are down"))
NO_AUTH_SERVER = replace(NOT_SERVING,
    health=("{subject}: no auth server", "{count} services: no auth server"))
TOO_FEW = Kind("too few up", _CRITICAL, "too-few-or-too-many-servers-are-up", _EXPLAIN,
    health=("{subject}: too few servers up", "{count} services: too few servers up"))
TOO_MANY = Kind("too many up", _CRITICAL, "too-few-or-too-many-servers-are-up", _EXPLAIN,
    health=("{subject}: too many servers up", "{count} services: too many servers up"))
FEWER_THAN_EXPECTED = replace(TOO_FEW, severity=_WARNING)
DEGRADED = Kind("degraded", _WARNING, "a-service-is-degraded", _EVENTS,
    health=("service {subject} is degraded: {detail} 5xx", "{count} services are degraded"))
CHECKS_IGNORED = Kind("panic mode", _WARNING, "checks-are-ignored", _EVENTS, is_minor=True,
    health=("{subject}: panic mode", "{count} services: panic mode"))
ONLY_STATIC = Kind("fallback", _WARNING, "a-service-does-not-serve", _EXPLAIN, is_minor=True,
    health=("{subject}: only static servers up", "{count} services: only static servers up"))
ONLY_CANARY = replace(ONLY_STATIC,
    health=("{subject}: only its canary up", "{count} services: only their canaries up"))
ROLLED_BACK = Kind("rolled back", _WARNING, "a-canary-is-rolled-back", _EVENTS, is_minor=True,
    health=("canary {subject} rolled back", "{count} canaries rolled back"))
DISK_FULL = Kind("disk full", _WARNING, "the-disk-is-full",
    health=("the disk is full",))
CLOSED_CHECK_PORT = Kind("shared address", _WARNING, "keepalived-checks-a-closed-port",
    health=("cannot hold the shared address",))
HOST = Kind("host", _WARNING, "a-host-has-a-problem",
    health=("host {subject} has a problem", "{count} hosts have problems"))
REFUSED = Kind("refused", _WARNING, "a-container-is-refused",
    health=("1 container refused", "{count} containers refused"))
CRASHING = Kind("crashing", _WARNING, "a-container-keeps-crashing",
    health=("{detail} keeps crashing", "{count} containers keep crashing"))
DECLARATION = Kind("declaration", _WARNING, "a-declaration-is-refused", _EXPLAIN,
    health=("1 declaration refused", "{count} declarations refused"))
NO_CERTIFICATE = Kind("certificate", _WARNING, "a-certificate-is-rejected-or-expires",
    health=("HTTPS has no valid certificate",))
EXPIRED = replace(NO_CERTIFICATE,
    health=("certificate {subject} has expired", "{count} certificates have expired"))
EXPIRING = replace(NO_CERTIFICATE,
    health=("certificate {subject} expires soon", "{count} certificates expire soon"))
DOWN = Kind("down", _WARNING, "a-server-is-down", _EXPLAIN, is_minor=True, awaits_checks=True,
    health=("{detail} down",))
REMOVED = Kind("removed", _WARNING, "a-site-was-removed", advice.rosterd("forget", "NODE"), is_minor=True,
    awaits_checks=True, health=("service {subject} removed", "{count} services removed"))
MISSING = Kind("missing", _WARNING, "a-node-is-missing", _EXPLAIN, is_minor=True,
    health=("{subject} is missing", "{count} nodes are missing"))
MISSING_BUT_SERVING = replace(MISSING,
    health=("{subject} is missing, but still serves", "{count} nodes are missing, but still serve"))
NO_GOSSIP = Kind("isolation guard", _WARNING, "the-guard-is-engaged", advice.MEMBERS,
    health=("no gossip with {detail}",))

# --- whether changes are applied --------------------------------------------------------------------------------
NOT_READY = Kind("not ready", _CRITICAL, "rosterd-is-not-ready", _EVENTS,
    sync="not ready")
AGENT_LONG_LOST = Kind("Serf agent", _CRITICAL, "the-agent-is-lost", advice.journal("rosterd-agent"),
    sync="not ready")
ACTION_FAILED = Kind("apply failed", _CRITICAL, "a-change-cannot-be-applied", _EVENTS,
    sync="not in sync", quotes_configuration=True)
REPLACING = Kind("unfinished replacement", _WARNING, "a-replacement-is-unfinished",
    sync="replacement unfinished")
EDIT_REJECTED = Kind("edit rejected", _WARNING, "an-edit-is-rejected", advice.rosterd("check"),
    sync="edit rejected", quotes_configuration=True)
FILE_REJECTED = Kind("file rejected", _WARNING, "a-file-is-rejected",
    sync="file rejected", quotes_configuration=True)
STALE_MOUNT = Kind("stale mount", _WARNING, "a-mount-is-stale",
    sync="stale mount")
HAND_EDIT = Kind("hand edit", _WARNING, "the-generated-file-was-edited", advice.rosterd("reload"),
    sync="not in sync")
FUTILE_RELOAD = Kind("futile reload", _WARNING, "a-reload-has-no-effect", advice.rosterd("plan"),
    sync="not in sync", quotes_configuration=True)

# --- warnings without a headline --------------------------------------------------------------------------------
NOT_APPLIED = Kind("not applied", _WARNING, "a-change-cannot-be-applied", advice.rosterd("plan"),
    quotes_configuration=True)
# fmt: on
AGENT = replace(AGENT_LONG_LOST, severity=_WARNING, sync="")
GUARD = replace(NO_GOSSIP, health=())
GUARD_OVERRIDDEN = Kind("guard overridden", _WARNING, "the-guard-is-engaged", advice.MEMBERS)
UDP_BLOCKED = Kind("UDP blocked", _WARNING, "udp-is-blocked")
RULES_DIFFER = Kind("rules differ", _WARNING, "balancers-differ", advice.rosterd("balancers"))
NONE_CHECKED = replace(NOT_SERVING, severity=_WARNING, health=())
UNFINISHED = Kind("unfinished deploy", _WARNING, "a-deploy-is-unfinished", _EVENTS)
CERTIFICATE = replace(NO_CERTIFICATE, health=())
ACME = Kind("ACME", _WARNING, "an-automatic-certificate-is-missing", advice.rosterd("acme", "retry"))
SAME_COOKIE = Kind("same cookie", _WARNING, "two-machines-have-one-cookie", advice.MEMBERS)
RPC_KEY = Kind("RPC key", _WARNING, "an-edit-waits-for-a-restart")
NEW_FINDING = Kind("new finding", _WARNING, "an-edit-has-a-new-finding", advice.rosterd("check"))
MESSAGE_WAITS = Kind("message waits", _WARNING, "a-message-waits", advice.rosterd("notify", "--test"))

# --- notes, which do not fail the check -------------------------------------------------------------------------
CERTIFICATE_NOTE = replace(CERTIFICATE, severity=_OK)
ACME_NOTE = replace(ACME, severity=_OK)
LONG_MISSING = replace(MISSING, severity=_OK, health=())
LASTING_FINDING = replace(NEW_FINDING, severity=_OK, is_reminder=True)
CANARY_DOWN = replace(ONLY_STATIC, severity=_OK, health=())
ALONE = Kind("alone", _OK, "the-balancer-is-alone", advice.MEMBERS)
OPEN = Kind("open gossip", _OK, "gossip-is-open", _KEYGEN)
AWAITS_RESTART = Kind("restart needed", _OK, "an-edit-waits-for-a-restart")
FILE_WAITS = Kind("file waits", _OK, "a-file-waits", advice.rosterd("reload"))
EJECTED = Kind("ejected", _OK, "a-server-is-ejected", _EXPLAIN)
SPILLED = Kind("spillover", _OK, "a-zone-spills-over", _EXPLAIN)
KEPT = Kind("kept", _OK, "a-server-is-kept", _EXPLAIN)
MANUAL_STATE = Kind("manual override", _OK, "a-servers-state-was-set-manually", _EXPLAIN)
STILL_OUT = Kind("still out", _OK, "a-servers-state-was-set-manually", _EXPLAIN, is_reminder=True)
NODE_ENTRY = Kind("set for a node", _OK, "the-balancers-keep-a-nodes-state")
NO_TAGS = Kind("no tags", _OK, "a-member-has-no-tags", _EXPLAIN)
NOT_ADMITTED = Kind("not admitted", _OK, "a-declaration-is-refused", _EXPLAIN)
DISPLACED = Kind("displaced", _OK, "a-server-is-displaced", _EXPLAIN)
BARRED = Kind("barred", _OK, "a-server-is-barred", _EXPLAIN)
FULL = Kind("full", _OK, "a-service-is-full", _EXPLAIN)
DAMPED = Kind("damped", _OK, "a-server-is-damped", _EXPLAIN)
QUARANTINED = Kind("quarantined", _OK, "a-member-is-quarantined", _EXPLAIN)
UNUSED_TAG = Kind("unused tag", _OK, "a-declaration-is-refused", _EXPLAIN)
STRAY_STATE = Kind("state ignored", _OK, "a-drain-or-ready-command-fails", _EXPLAIN)

KINDS: Final = tuple(row for row in globals().values() if isinstance(row, Kind))
"""All rows above, by rank."""
