"""The JSON of the admin API and of `--json`: every field with its type and meaning.

Programs rely on these names: within `/v1`, fields are added but never changed or removed. Durations are in seconds and
their names end in `_s`; an age counts from the time of the response. `python -m tools.generated_docs` makes
`/v1/openapi.json` from this module.
"""

from collections.abc import Mapping
from functools import cache
from typing import Annotated, Any, Final, Literal, TypedDict, final, get_args, get_type_hints, is_typeddict

VOLATILE: Final = "volatile"
"""Marks a field that changes by itself all the time, such as an age or a traffic figure; the ETag leaves it out."""


class Reachability(TypedDict):
    """What the daemon knows of the connection to the agent or to HAProxy."""

    reachable: bool
    """True if it is reachable."""
    state_age_s: Annotated[float, VOLATILE]
    """Seconds since `reachable` last changed."""
    error: str
    """Why it is unreachable; empty while it is reachable."""


class OldSession(TypedDict):
    """A request, or a connection of a TCP service, that an old worker still serves."""

    client: str
    """Address and port of the client."""
    service: str
    """Name of the service."""
    server: str
    """Name of the server; empty while the session has none."""
    age_s: Annotated[int, VOLATILE]
    """Seconds since the session began."""


class OldWorker(TypedDict):
    """A worker that was replaced by a reload and still finishes its connections."""

    pid: int
    """Process id of the worker."""
    old_for_s: Annotated[float, VOLATILE]
    """Seconds since the daemon first saw it as an old worker."""
    connections: Annotated[int | None, VOLATILE]
    """Client connections that are open, idle ones included; null if the worker does not respond."""
    sessions: Annotated[int | None, VOLATILE]
    """Requests and connections of TCP services in progress; null if the worker does not respond."""
    oldest_sessions: Annotated[list[OldSession], VOLATILE]
    """At most 10 of them, the oldest first."""


class Proxy(Reachability):
    """HAProxy. A value that is not known while HAProxy is unreachable is null."""

    version: str | None
    """Version of HAProxy."""
    pid: int | None
    """Process id of the worker that serves."""
    structure: str | None
    """Digest of the settings and the template that HAProxy runs; empty if its configuration is not from rosterd."""
    servers_digest: str | None
    """Digest of the servers that HAProxy runs; equal on two balancers that serve the same."""
    keeps_counters: bool
    """True if its counters, such as `errors` of servers, outlive a reload; if false, they begin at zero after each."""
    old_workers: list[OldWorker] | None
    """Workers that were replaced by a reload and still finish their connections, the oldest first; null if the master
    is unreachable."""


class Applied(TypedDict):
    """The last whole folder that `rosterd apply` has installed on a balancer."""

    digest: str
    """Equal for folders with the same files. Of a private file it covers only the name."""
    at: str
    """Time of the installation (UTC)."""
    by: str
    """The user that ran the command."""


class Balancer(TypedDict):
    """One balancer of the cluster, as it describes itself."""

    name: str
    """Serf name of its agent."""
    address: str
    """Address of its agent."""
    is_self: bool
    """True for the balancer that serves this request."""
    answers: bool
    """True if its daemon has responded; if not, the fields below are null."""
    ready: bool | None
    """True if it is ready to take requests, see /readyz."""
    version: str | None
    """Version of rosterd."""
    haproxy: str | None
    """Version of HAProxy; null while that is unreachable."""
    members: int | None
    """Number of members that are alive, as it sees them."""
    servers_digest: str | None
    """Digest of the servers that its HAProxy runs: equal on balancers that serve the same ones."""
    rules_digest: str | None
    """Equal on balancers whose services have the same rules; null while it starts."""
    settings_digest: str | None
    """Equal on balancers of one version with the same timeouts, retries, checks and the like."""
    serving_for_s: Annotated[float | None, VOLATILE]
    """Seconds since these servers last changed."""
    acme_thumbprint: str | None
    """Digest of its ACME account key; null without ACME."""
    applied: Applied | None
    """Null if `rosterd apply` has recorded no folder."""


class Difference(TypedDict):
    """A difference between balancers."""

    balancers: list[str]
    """Serf names of the balancers that differ from the largest group of equal ones, or of one that is unreachable."""
    text: str
    """The difference in words."""
    for_s: Annotated[float | None, VOLATILE]
    """Seconds for which they have served different servers; null if the difference is not in known servers."""


class RuleDifference(TypedDict):
    """Balancers whose services have other rules, such as `allow` or a password, than those of the largest group."""

    balancers: list[str]
    """Their Serf names."""
    services: list[str]
    """The services whose rules differ; at most 100, and empty if the balancers have not named them in time."""
    text: str
    """The difference in words."""


class KeptBalancer(TypedDict):
    """A balancer that has left or failed, and that stays in the template's variable `balancers`."""

    name: str
    """Name of its node, which `rosterd forget` takes."""
    address: str
    """Last address of its agent."""


class Balancers(TypedDict):
    """All balancers of the cluster: members with the tag role=balancer that are alive or have failed."""

    agree: bool
    """True if all of them respond, have the same servers and rules, and none has rejected an edit."""
    differences: list[Difference]
    """How they differ; empty if they agree."""
    balancers: list[Balancer]
    """The balancers, ordered by name."""
    kept: list[KeptBalancer]
    """The absent balancers that this one's template still gets; at most 16."""


class Certificate(TypedDict):
    """A file in the folder of certificates for HTTPS, and the certificate that HAProxy has for it."""

    file: str
    """Name of the file; if the folder itself cannot be used, its path."""
    names: list[str]
    """Host names of the certificate, at most 20; empty if HAProxy has no certificate for the file."""
    expires_at: str | None
    """Time at which the certificate expires (UTC); null if HAProxy has no certificate for the file."""
    expires_in_s: Annotated[float | None, VOLATILE]
    """Seconds until then, negative for an expired certificate."""
    error: str
    """Why the file cannot be used; empty if it is in use."""


class Certificates(TypedDict):
    """The certificates for HTTPS."""

    total: int
    """Number of files."""
    valid: int
    """Number of those for which HAProxy has a certificate that has not expired."""
    files: list[Certificate]
    """At most 100 of them: those with an error first, then those that expire first."""


class OtherCertificate(TypedDict):
    """A certificate that a line of a custom template loads."""

    file: str
    """Its name in HAProxy."""
    expires_at: str | None
    """Time at which the certificate expires (UTC); null if that is not known."""
    expires_in_s: Annotated[float | None, VOLATILE]
    """Seconds until then, negative for an expired certificate."""
    error: str
    """Why that time is not known; else empty."""


class OtherBackend(TypedDict):
    """A backend of a custom template that has servers, and is no service."""

    name: str
    """Name of the backend."""
    down: bool
    """True if a server has failed, and no other one takes requests."""
    serving: int
    """Number of servers that take new requests, backup servers included."""
    failed: list[str]
    """The servers that are down although nobody has taken them out; at most 20."""
    down_reason: str
    """Why the first of them is down; empty if none is."""


class AcmeName(TypedDict):
    """A host name, and its automatic certificate."""

    name: str
    """The name."""
    state: Literal["overdue", "failed", "pending", "skipped", "valid", "file"]
    """`overdue`: under a sixth of the lifetime is left. `skipped`: never ordered. `file`: `tls.certificates` has it."""
    reason: str
    """Why the last attempt failed, or why the name waits or is skipped; else empty."""
    remedy: str
    """The likely cause and what to do, from the balancer's own check of the name or the CA's error; else empty."""
    budget: str
    """The budget for which the next attempt waits; else empty."""
    services: list[str]
    """The services that need this certificate."""
    expires_at: str | None
    """Time at which the automatic certificate that HAProxy has expires (UTC); null without one."""
    next_attempt_at: str | None
    """Time of the next order or renewal (UTC); null if none is planned."""


class Acme(TypedDict):
    """The automatic certificates."""

    directory: str
    """URL of the CA's directory."""
    thumbprint: str | None
    """Digest of the account key, which must be equal on all balancers behind one address; null if not known."""
    error: str
    """Why the account key or the stored files cannot be used; else empty."""
    states: dict[str, int]
    """Number of names in each state."""
    served: int
    """Number of names for which HAProxy has an automatic certificate that has not expired."""
    clock_offset_s: int
    """Seconds by which this machine's clock is ahead of the CA's, rounded to minutes; 0 up to five minutes."""
    names: list[AcmeName]
    """At most 100 names, in the order of the states above."""


class Displaced(TypedDict):
    """A server that does not serve, because another server has its address and port."""

    service: str
    """Name of the service."""
    server: str
    """Name of the server."""
    by: str
    """Name of the server that has the address and port."""
    reason: str
    """The conflict in words, with its likely cause if that is known."""


class Barred(TypedDict):
    """A server that may not serve because of its address, port or name, or because it tracks an absent server."""

    service: str
    """Name of the service."""
    server: str
    """Name of the server."""
    reason: str
    """Why the server may not serve."""


class Full(TypedDict):
    """A service that more members match than it may have servers."""

    service: str
    """Name of the service."""
    max_servers: int
    """Maximum number of servers, from the settings."""
    left_out: int
    """Number of members that match the service and do not serve because of the maximum."""
    names: list[str]
    """Serf names of these members, at most 20."""


class Damped(TypedDict):
    """A server that waits to serve, or keeps its old line, because its member joins, leaves or changes too often."""

    service: str
    """Name of the service."""
    server: str
    """Name of the server."""
    for_s: Annotated[float, VOLATILE]
    """Seconds that it still waits if its member does not change again."""


class Quarantined(TypedDict):
    """A member with an invalid name, address or tag."""

    name: str
    """Name of the member, with unprintable characters escaped."""
    address: str | None
    """Address of the member; null if it is invalid."""
    reason: str
    """The invalid field, and why."""


class HostProblem(TypedDict):
    """A problem of a Docker host, or a labelled container that the host refuses."""

    host: str
    """The name of the host."""
    container: str
    """The name of the container; empty if the problem concerns the whole host."""
    reason: str
    """The cause and the remedy."""


class AwayServer(TypedDict):
    """The line that HAProxy keeps for a member that is away with a manual state, so that `enable server` works."""

    id: int
    """Id of the server in HAProxy."""
    port: int
    """Port of the server."""
    weight: int
    """Weight that the server has once it is enabled."""
    state: Literal["drain", "maint"]
    """`drain` only until a drained server has finished its requests."""
    for_s: Annotated[float, VOLATILE]
    """Seconds until the line is removed if nothing changes."""


class ManualNote(TypedDict):
    """The manual state of a member that has no server at present. It applies again to the same Serf name."""

    service: str
    """Name of the service."""
    server: str
    """Name of the server: the member's Serf name, with the port if it has a range."""
    node: str
    """Display name: the tag `node`, or else the Serf name."""
    alive: bool
    """True if the member is alive, and lacks this server for another reason, such as its tags."""
    address: str
    """Address at which the member has to return."""
    in_haproxy: AwayServer | None
    """The line that HAProxy still has; null if it has none."""
    state: Literal["drain", "maint"]
    """State that an operator has set."""


class NodeEntry(TypedDict):
    """A state or a weight that the balancers keep for a node that cannot set its own tag."""

    node: str | None
    """Name of the node; null if this balancer has never seen it."""
    target: str
    """What commands take to end it: NODE, NODE/SERVICE, or an id if one of these names is not known."""
    tag: str
    """The tag as which it acts, such as `state` or `weight.shop`."""
    value: str
    """The value of that tag."""
    user: str
    """Who has run the command. A long name may be cut."""
    at: str
    """When that was, in UTC, to the minute."""


class StillOut(TypedDict):
    """A machine whose manual state has outlasted its return by an hour."""

    node: str
    """Display name: the tag `node`, or else the Serf name."""
    services: list[str]
    """The services in which it has such a state."""
    returned_at: str
    """When it returned, in UTC."""


class SilentNodes(TypedDict):
    """The machines that gossip reports as failed, although they pass their health checks and take requests."""

    nodes: list[str]
    """The names of the nodes or Docker hosts; at most 20."""
    nodes_total: int
    """The number of these machines."""
    ports: list[int]
    """The gossip ports of both sides."""


class MissingNode(TypedDict):
    """A machine that failed without leaving, and is neither back nor replaced."""

    node: str
    """The name of the node or Docker host."""
    address: str
    """Its last address."""
    since: str
    """When it failed, in UTC."""
    refuses: bool
    """Whether its gossip port takes connections while a join fails, as with another gossip key."""
    warning: bool
    """Whether it makes the status a warning; see `serf.missing_warning_s`."""
    serves: bool
    """Whether it still passes a health check and takes requests."""


class StaleMount(TypedDict):
    """A mounted file that is no longer the one at the path on the host."""

    file: str
    """Its path as the daemon sees it."""
    renamed_to: str
    """Name that it now has on the host, such as that of an editor's backup; empty if it is deleted there."""


class NewFinding(TypedDict):
    """A finding for which `rosterd check` would have refused an edit that is applied."""

    id: str
    """Its id, such as `unequal-weights`."""
    place: str
    """The file and line, or the key of the settings, of one finding with this id."""
    total: int
    """Number of findings with this id."""
    warning: bool
    """True in the first hour after that edit; then it no longer fails `status --check`."""


class ChangedFile(TypedDict):
    """A file that the configuration reads, and whose present content HAProxy lacks."""

    file: str
    """The file, as the configuration names it."""
    rejected: bool
    """Whether HAProxy cannot use the file. If false, the file waits to be applied."""
    reason: str
    """HAProxy's error, or what the reload waits for."""
    due_in_s: float | None
    """Time until the reload; null if that is not known."""


class RunTimeEntries(TypedDict):
    """A list or a map whose entries in HAProxy differ from its file, or that is too large to tell."""

    file: str
    """The file, as the configuration names it."""
    count: int | None
    """Entries that a tool or a rule has added, changed or deleted, counted within the last minute. Null for a list of
    more than 200,000 entries, of which a reload keeps none."""


class RequestedReloads(TypedDict):
    """The requests of `rosterd reload` since the daemon's start."""

    received: int
    """Number of requests."""
    answered: int
    """Number of requests that have an outcome."""
    outcome: str
    """The last outcome: `reloaded`, `unchanged` or `failed`; empty before the first."""
    error: str
    """Why the last outcome is `failed`; empty otherwise."""
    obstacle: str
    """What a request without an outcome waits for."""


class Reloads(TypedDict):
    """The two fields of the status by which a command waits for a reload."""

    pid: int
    """Process id of the daemon."""
    requested_reloads: RequestedReloads


class Crashing(TypedDict):
    """A container that has crashed at least three times, and has not run steadily for ten minutes since."""

    host: str
    """The name of its Docker host."""
    container: str
    """The name of the container."""
    crashes: int
    """Its crashes since it last ran steadily."""
    reason: str
    """The same in words, with the command that shows its log."""


class DeclarationError(TypedDict):
    """What some members declare, and do not get."""

    service: str
    """The service; for a declaration, that is their tag `role`."""
    members: list[str]
    """Their names; at most 20."""
    reason: str
    """The cause and the remedy."""
    not_admitted: bool
    """True if `declared.match` keeps them out, which is only a note."""


class UnusedTag(TypedDict):
    """A tag that has no effect, although it has the name of a setting or nearly that of another tag."""

    tag: str
    """Its name."""
    members: list[str]
    """The names of the members that have it; at most 20."""
    members_total: int
    """The number of these members."""
    reason: str
    """The cause and the remedy."""


class StrayState(TypedDict):
    """A member that is drained or in maintenance in a service that this balancer does not have, as after a rename."""

    name: str
    """Serf name of the member."""
    node: str
    """Display name: the tag `node`, or else the Serf name."""
    tags: list[str]
    """The tags that have no effect, such as `state.shop=drain`."""


class UnmatchedMember(TypedDict):
    """A member that is alive and serves nowhere, because no service matches its tags."""

    name: str
    """Serf name of the member."""
    node: str
    """Display name: the tag `node`, or else the Serf name."""
    address: str
    """Address of the member."""
    tags: dict[str, str]
    """Its values of the tags that `services.match` names."""


class Unmatched(TypedDict):
    """Members that no service matches, without the balancers."""

    total: int
    """Number of these members."""
    members: list[UnmatchedMember]
    """The first 20 of them, ordered by name."""


class Stage(TypedDict):
    """One stage between a node and its traffic."""

    stage: str
    """Name of the stage, such as `gossip`, `tags` or `check`; for a service, name of one of its members."""
    service: str
    """Name of the service that the stage is about; empty for a stage that concerns all."""
    holds: bool
    """True if the stage lets the node through."""
    text: str
    """What the stage found."""
    setting: str
    """Key of the setting that decided; empty if none did."""
    remedy: str
    """What to do; empty if the stage holds or nothing has to be done."""


class Explanation(TypedDict):
    """Why a node gets traffic, or does not."""

    node: str
    """Name that was asked for."""
    what_if: str
    """Setting and value that the response assumes, such as `policy.hold_s=10`; empty for the current settings."""
    name: str | None
    """Serf name of the node; null if no member has the name."""
    reaches: list[str]
    """For a URL, the services whose servers get its requests now; otherwise empty."""
    gets_traffic: bool
    """True if at least one service sends it new requests, or would with the setting in `what_if`; for a service, if at
    least `min_servers` of its members get traffic."""
    reason: str
    """The first stage that does not hold, with its remedy; empty if all hold. A node may get traffic all the same."""
    stages: list[Stage]
    """All stages, in the order of the data flow; for a service, its members, at most 300, those without traffic
    first."""


class File(TypedDict):
    """The configuration file that HAProxy starts from."""

    in_sync: bool
    """True if the file has the desired configuration; otherwise rosterd is about to write it."""


class Generation(TypedDict):
    """Digests of a configuration at one of three places."""

    structure: str
    """Digest of the settings and the template."""
    servers_digest: str
    """Digest of the servers."""
    age_s: Annotated[float, VOLATILE]
    """Seconds since the digests last changed."""


class Generations(TypedDict):
    """Digests of the desired state, the file and the running HAProxy; they are equal when nothing is left to do."""

    desired: Generation | None
    """The desired state; null before the first decision."""
    file: Generation | None
    """What the configuration file says; null while that is not known."""
    running: Generation | None
    """What HAProxy runs; null while HAProxy has not been seen."""


class Blueprint(TypedDict):
    """The settings and the template."""

    structure: str
    """Digest of the applied settings and template; empty before the first decision."""
    error: str
    """Why the newest edit is not applied; empty if it is."""


class LastReload(TypedDict):
    """The last reload that was attempted."""

    age_s: Annotated[float, VOLATILE]
    """Seconds since the reload."""
    reasons: list[str]
    """Reasons for the reload."""
    error: str
    """Why the reload failed; empty if HAProxy was seen to run the new configuration."""


class Refused(TypedDict):
    """Commands that the running worker rejected on its runtime socket."""

    commands: list[str]
    """The commands, one per line."""
    error: str
    """HAProxy's response."""


class Alive(TypedDict):
    """The daemon is alive."""

    alive: Literal[True]
    """True in every response."""


class Ready(TypedDict):
    """Whether the balancer is ready."""

    ready: bool
    """True if a complete state is applied, the member table is not stale, and HAProxy is reachable; with `service`,
    only if that service also has a server that serves."""
    reasons: list[str]
    """Why the balancer is not ready; empty if it is."""
    not_serving: list[str]
    """Services without a server that serves, their own or their canary's, whatever service was asked for; empty while
    HAProxy is unreachable."""


class Page(TypedDict):
    """Which part of the rows a response has."""

    total: int
    """Number of rows that the request selects, on this page and all others."""
    next: str | None
    """Value of the parameter `after` for the next page; null on the last one."""


class Member(TypedDict):
    """A row of the member table."""

    name: str
    """Serf name of the member, with unprintable characters escaped."""
    node: str
    """Display name: the tag `node`, or else the Serf name."""
    address: str | None
    """Address of the member; null if it is not known, because the member is quarantined or was inherited from
    HAProxy."""
    role: str | None
    """The tag `role`; null if there is none."""
    status: Literal["alive", "leaving", "left", "failed", "unseen"]
    """Status in Serf; `unseen` for a member that Serf no longer lists although its server serves."""
    status_age_s: Annotated[float, VOLATILE]
    """Seconds in this status."""
    departures: Annotated[float, VOLATILE]
    """Points for flap damping: 1 for each departure, 0.05 for another change of weight or state; they halve every
    `policy.flap_half_life_s`."""
    quarantined: str
    """Why the member is quarantined; empty if it is valid."""
    tags: dict[str, str]
    """All tags; empty for a quarantined member."""


class Members(TypedDict):
    """The member table."""

    members: list[Member]
    """Members, ordered by name; only those that the request selects."""
    page: Page
    """Which part of the members is listed."""
    format: int
    """Version of this document as a file for `rosterd render --members`; a file without the field has version 1."""


class NodeState(TypedDict):
    """Result for one node."""

    node: str
    """Display name: the tag `node`, or else the Serf name."""
    name: str
    """Serf name of the node."""
    services: list[str]
    """Services in which alone the state was requested; empty for the whole node."""
    done: bool
    """True if the member table shows the state."""
    after_s: float | None
    """Seconds until the member table showed the state; null if it showed it before, or does not show it."""
    problem: str
    """Why the node does not have the state; empty if it has."""


class States(TypedDict):
    """What `rosterd drain`, `maint` and `ready` print as JSON."""

    state: Literal["ready", "drain", "maint"]
    """State that was requested."""
    nodes: list[NodeState]
    """Nodes in the order in which they were given."""


class Reason(TypedDict):
    """A reason for a reload of HAProxy."""

    kind: str
    """Kind of the reason, one of a fixed set of words."""
    detail: str
    """What differs."""


# `for` is a word of Python.
Wait = TypedDict("Wait", {"service": str, "server": str, "for": str})
Wait.__doc__ = "What the next action on a server waits for."


class Line(TypedDict):
    """A line that differs between the running and the desired configuration."""

    change: Literal["added", "removed"]
    """`added` if only the desired configuration has the line, `removed` if only the running one has it."""
    section: str
    """Section that contains the line, such as `backend shop`."""
    line: str
    """The line; `server a, b … backup` stands for the server lines of a and b."""


class Plan(TypedDict):
    """The next step towards the desired state."""

    action: Literal["nothing", "runtime", "reload", "unknown"]
    """Kind of the step; `unknown` while HAProxy has not been seen."""
    reasons: list[Reason]
    """Why a reload is due."""
    commands: list[str]
    """Commands for HAProxy's runtime socket."""
    waits: list[Wait]
    """What the step after that waits for."""
    lines: list[Line]
    """Lines of the configuration that differ, at most 100."""
    lines_total: int
    """Number of lines that differ."""
    left: list[Reason]
    """Differences that the plan does not remove: text with `reload.on_text = "warn"`, servers that the template leaves
    out, and what a reload with this configuration has not changed."""
    survived: list[Reason]
    """Those of `left` that were there again right after their own reload, and whose next reload therefore waits."""


class DryRun(Plan):
    """What the present files would change."""

    refused: str
    """Why HAProxy rejects the configuration, by `haproxy -c`; empty if HAProxy accepts it, or if no reload is due."""
    diff: list[str]
    """Unified diff from the running configuration to the desired one; empty while the former is not known."""
    certificates: list[str]
    """Files of certificates for HTTPS that differ from what HAProxy has, each behind `add`, `replace` or `remove`."""


class Traffic(TypedDict):
    """Figures that HAProxy counts, read for this request; null where they are not known."""

    sessions: Annotated[int | None, VOLATILE]
    """Requests in progress."""
    queue: Annotated[int | None, VOLATILE]
    """Requests that wait for a connection."""
    rate_per_s: Annotated[int | None, VOLATILE]
    """New requests in the last second."""
    errors: Annotated[int | None, VOLATILE]
    """Failed connections and responses since the last reload, including requests that succeeded on another server. With
    `proxy.keep_counters`, since HAProxy started."""


WeightReason = Literal["", "deploy", "ejected", "other_zone", "panic_mode", "slow_start", "spillover"]


@final
class Server(Traffic):
    """A server in the desired state."""

    name: str
    """Name of the server: the member's Serf name."""
    id: int
    """HAProxy's id of the server; it is the same after a restart."""
    address: str
    """Address that the server listens on."""
    port: int
    """Port that the server listens on."""
    weight: int
    """Weight from 0 to 256; 0 for a server that its tag takes out."""
    running_weight: int | None
    """Weight in HAProxy. It differs from `weight` with `prefer`, `slow_start_s` and `error_limit`, and may be 0 for a
    server that is ejected or in another zone. Null while HAProxy does not have the server."""
    weight_reason: WeightReason
    """Why the server does not simply get its share by `weight`: the first of these that applies. Empty if none does."""
    state: Literal["ready", "drain", "maint"]
    """State that the member's tag or an operator has set."""
    up: bool | None
    """True if the health check passes, as HAProxy sees it; null while that is not known, as before the first one."""
    kept: str
    """Why the server is kept although its member is not alive, or its tag drains it; empty if neither holds."""
    kept_for_s: Annotated[float | None, VOLATILE]
    """Seconds until a kept server is removed if nothing changes; null if no time ends that, but another server that
    is healthy, or the end of the isolation guard."""
    manual_state: Literal["drain", "maint"] | None
    """State that an operator has set on HAProxy itself; null for none."""
    out_by_agent: Literal["drain", "maint"] | None
    """State that the server's own agent (`agent-check`) has set; null for none."""
    out_by_tracked: Literal["drain", "maint"] | None
    """State of the server that this one tracks (`track`); null for none."""
    out_by_check: Literal["drain"] | None
    """State that the health check has set, by a 404 with `http-check disable-on-404`; null for none."""
    check: Annotated[str | None, VOLATILE]
    """Result of the last health check, such as L7OK; empty if there is no check."""
    down_reason: str
    """Why the server is down, in words; empty if it is not down."""
    health_age_s: Annotated[int | None, VOLATILE]
    """Seconds since the server came up or went down; a reload does not reset it."""


@final
class Leaving(TypedDict):
    """A server that is being removed."""

    name: str
    """Name of the server."""
    leaving_for_s: Annotated[float, VOLATILE]
    """Seconds since the server ceased to receive new requests."""
    sessions: Annotated[int | None, VOLATILE]
    """Requests that the server still has; null until they are counted."""
    finishing: bool
    """Whether it is past the drain deadline, gets no request of any client, and only finishes those that it has."""


@final
class TemplateServer(Traffic):
    """A static server, from `static_servers` or the template. HAProxy checks it; membership never removes it."""

    name: str
    """Name of the server."""
    address: str | None
    """Address that the server listens on; null for a unix socket, or a name that does not resolve."""
    port: int
    """Port that the server listens on."""
    weight: int
    """Weight from 0 to 256."""
    state: Literal["ready", "drain", "maint"]
    """State in HAProxy."""
    up: bool
    """True if the health check passes, as HAProxy sees it."""
    out_by_check: Literal["drain"] | None
    """State that the health check has set, by a 404 with `http-check disable-on-404`; null for none."""
    check: Annotated[str | None, VOLATILE]
    """Result of the last health check, such as L7OK; empty if there is no check."""
    down_reason: str
    """Why the server is down, such as a host name that does not resolve; empty if it is up or in maintenance."""
    takes_over: bool
    """True if it can take the requests of a drained server: it passes a check, has weight, and is no backup."""


class Ejected(TypedDict):
    """A server that gets next to no traffic, because too many of its responses were errors."""

    server: str
    """Name of the server."""
    error_ratio: float
    """Part of its responses that were errors, 0 to 1."""
    for_s: Annotated[float, VOLATILE]
    """Seconds until it gets its share again."""


class Zone(TypedDict):
    """The zone of this balancer, which a service prefers."""

    name: str
    """Value of the tag `services.prefer` on the balancer's own agent."""
    serving_ratio: float
    """Part of the zone's weight that serves, 0 to 1."""
    spilled_ratio: float
    """Part of the traffic that goes to other zones because too little of this one serves, 0 to 1."""
    priorities: list[list[str]]
    """The other zones, in the order in which they get that part; those of one list share it by weight."""


class SameCookie(TypedDict):
    """Members of which only one gets the clients with their cookie."""

    service: str
    """Name of the service."""
    members: list[str]
    """Serf names of at most 20 of the members."""
    members_total: int
    """Number of the members."""


class Routing(TypedDict):
    """Which clients reach a service, and which members serve it."""

    bind: str
    """Addresses that accept its clients, separated by commas."""
    hosts: list[str]
    """Host names that choose the service; empty for a TCP service, which has an address of its own."""
    paths: list[str]
    """Path prefixes that choose the service, on each of `hosts` or else on any host; empty for all paths."""
    urls: list[str]
    """At most 20 URLs that reach the service, with HTTPS once it has a certificate; `*` stands for any host."""
    strip_path: bool
    """True if the matching prefix is removed from each request."""
    canary_of: str | None
    """Service of whose requests this one gets a share; null unless it is a canary."""
    canary_percent: float | None
    """Percentage of these requests that it gets while it has a healthy server; null unless it is a canary."""
    is_default: bool
    """True if the service also gets the requests that match no route."""
    match: dict[str, str]
    """Tags that a member must have to serve."""
    port: int
    """Port of the servers whose members name none."""
    balance: str
    """Load-balancing algorithm, as the rendered configuration has it."""
    mode: str
    """`http` or `tcp`."""
    by_template: bool
    """True if a custom template's own lines lead clients to it. The fields on its route then only repeat settings."""


class ServerStates(TypedDict):
    """Number of the discovered servers of a service in each state, whichever of them the response lists."""

    up: int
    """Servers that are up and take requests."""
    down: int
    """Servers whose health check fails."""
    unknown: int
    """Servers whose health HAProxy has not reported yet."""
    drain: int
    """Servers that get no new requests."""
    maint: int
    """Servers that get no requests and no health checks."""


class Rollback(TypedDict):
    """The requests by which a canary was worse than its main service. It gets none while that has a healthy server."""

    percent: float
    """The configured `services.canary_percent`; `routing` has the one in effect."""
    requests: int
    """Requests of the canary that were judged."""
    errors: int
    """Those among them that got a 5xx response or a broken connection."""
    main_requests: int
    """Requests of the main service that they were compared with."""
    main_errors: int
    """The errors among these."""


DeployPhase = Literal["starting", "ready", "warming", "switched", "kept", "undone", "dropped"]


class Deploy(TypedDict):
    """A run of `rosterd-deploy`. The counts are this balancer's, since the switch."""

    name: str
    """The Compose project and service."""
    owner: str
    """User, machine and process id of the script."""
    services: list[str]
    """The services in which its containers serve."""
    phase: DeployPhase
    """The new version gets requests while `warming`, and all of them once `switched` or `kept`."""
    abandoned: bool
    """True if the script has ended without finishing or undoing it."""
    unvisited: bool
    """True if the site is stopped first, and this balancer has certainly sent no client to its new version."""
    requests: int
    """Requests that count for or against the new version."""
    failed: int
    """Those among them that it has failed."""
    fallbacks: int
    """Reads that the old version has served in its place."""


class Canary(TypedDict):
    """The canary that shares a service's requests, and takes all of them while the service has no server."""

    name: str
    """Name of the canary's service."""
    percent: float
    """Its `services.canary_percent`, above 0."""
    serving: int
    """Number of its servers that take new requests."""


class Degraded(TypedDict):
    """Why a service is degraded although servers take its requests: too many get a 5xx response."""

    limit: float
    """The share of 5xx responses that is exceeded, `services.degraded_ratio`."""
    requests: Annotated[int, VOLATILE]
    """Number of the recent requests that were judged: those of the last 10 to 60 seconds."""
    error_ratio: Annotated[float, VOLATILE]
    """The share of them that got a 5xx response, HAProxy's own included."""


class Service(Traffic):
    """A service."""

    name: str
    """Name of the service and of its backend."""
    source: Literal["settings", "declared"]
    """Whether the settings have it, or members declare it with their tags."""
    forgotten_in_s: Annotated[float | None, VOLATILE]
    """Seconds until a declared service without members is removed; otherwise null."""
    images: list[str]
    """The images of its containers on Docker hosts."""
    releases: list[str]
    """The releases of these containers, if `rosterctl` has deployed them."""
    removed: bool
    """Whether it has no members because its containers on Docker hosts were stopped or removed on request."""
    routing: Routing | None
    """Which clients reach the service, and which members serve it; null while the service is only in an edit that
    HAProxy has not been proven to run yet."""
    serving: int | None
    """Number of servers that take new requests, static ones included; null while HAProxy is unreachable."""
    rollback: Rollback | None
    """Null unless it is a canary that `services.canary_rollback` has rolled back."""
    canary: Canary | None
    """Null without a canary above 0 %, or while HAProxy is unreachable."""
    min_servers: int
    """Number of servers that should take requests, those of `canary` included: `services.min_servers`, at least 1
    unless it is a canary."""
    expected_up: int | None
    """Number of servers that should be up, `services.expected_up`; null if all should be."""
    overloaded: bool
    """True if a server has just timed out on new connections or checks, while it responded to earlier requests."""
    idle: bool
    """True if it has no members, and `services.may_be_empty` allows that."""
    check_interval_s: float | None
    """Interval between two health checks of a server that is up, as the rendered configuration has it. It includes
    `check_interval_factor`. Null like `routing`."""
    check_interval_factor: int
    """Factor of `check.interval_s` and `check.down_interval_s` by which the checks stay within
    `proxy.max_checks_per_s`: 1, 2, 4 and so on."""
    states: ServerStates
    """Number of discovered servers, by state."""
    maintenance: bool
    """Whether all its requests get the maintenance page, by `services.maintenance` or `rosterd maint --service`."""
    sticky: str | None
    """How clients keep their server, `services.sticky`. Null like `routing`."""
    server_maxconn: int | None
    """The `maxconn` of each member's server; null if it has none."""
    missing_auth_server: str | None
    """The name in `forward_auth.service` while no service has it, so that requests get 503; otherwise null."""
    degraded: Degraded | None
    """Null unless too many of its requests get a 5xx response."""
    zone: Zone | None
    """The zone that the service prefers; null without `services.prefer`, or if the balancer's agent lacks that tag."""
    ejected: list[Ejected]
    """Servers that are out because of their errors (`services.error_limit`)."""
    checks_ignored: int
    """Number of servers that take traffic whatever their health checks say, because too few pass (`panic_ratio`)."""
    waiting: Annotated[int, VOLATILE]
    """Number of requests that wait for a server (`services.wait_for_server_s`)."""
    servers: list[Server]
    """Discovered servers, ordered by name; only those that the request selects."""
    leaving: list[Leaving]
    """Servers that are being removed."""
    template_servers: list[TemplateServer]
    """Static servers, as HAProxy runs them; empty while HAProxy is unreachable."""


class Agent(Reachability):
    """The local Serf agent."""

    members_age_s: Annotated[float, VOLATILE]
    """Age of the member table; 0 while the agent is reachable."""
    stale: bool
    """True if `members_age_s` has reached `policy.stale_after_s`: the balancer is then not ready."""
    health_score: int
    """Health score of the agent, from 0 (healthy) to 7."""
    address: str | None
    """Address of the agent's own member; null while it is not known."""
    gossip_port: int | None
    """The port on which it gossips; null while that is not known."""
    encrypted: bool | None
    """True if gossip is encrypted; null while that is not known."""
    alone: bool
    """True if the agent is reachable, and lists no member but itself."""
    admits_anyone: bool
    """True if gossip is not encrypted and `policy.networks` is empty: every process that reaches the gossip port can
    serve."""


class Reading(TypedDict):
    """How the traffic figures were obtained."""

    age_s: Annotated[float | None, VOLATILE]
    """Age of the figures; null if there are none."""
    error: Annotated[str, VOLATILE]
    """Why there are no figures; empty if there are."""


class BlockedUdp(TypedDict):
    """The members that gossip reaches by TCP, but not by UDP."""

    members: list[str]
    """Their Serf names; at most 20."""
    members_total: int
    """The number of these members."""
    ports: list[int]
    """The gossip ports of both sides."""


class Problem(TypedDict):
    """Something that is wrong. `kind` and `subject` identify it while it lasts, and several entries may share them."""

    kind: str
    """The word with which `rosterd status` begins its line, such as `disk full`."""
    subject: str
    """The service, host, container, node or file; empty for the balancer itself."""
    severity: Literal["ok", "warning", "critical"]
    """What it makes of `status --check`; `ok` for a note, which does not fail the check."""
    text: str
    """The problem in words."""
    remedy: str
    """What to do: `command` and `help` as a sentence."""
    command: str
    """A command that shows more of the cause, or ends the problem; empty if none does."""
    help: str
    """The anchor of its section in `/help.html`."""
    for_s: Annotated[float | None, VOLATILE]
    """Seconds until it ends by itself; null if that is not known."""
    urgent: bool
    """True if screens put it above the others."""
    listed: bool
    """False if screens give it no line, since the headline or the table of services says it."""


class Headline(TypedDict):
    """One half of the first line of `rosterd status`."""

    text: Annotated[str, VOLATILE]
    """A few words."""
    mood: Literal["bad", "warn", "waiting", "out", "good"]
    """How screens mark it; `out` is out of service on purpose."""


class Verdict(TypedDict):
    """What is wrong with the whole balancer, whichever servers the request selects."""

    severity: Literal["ok", "warning", "critical"]
    """The result of `status --check`: that of the worst problem. `down` and `removed` do not count while a server
    awaits its first health check."""
    health: Headline
    """Whether clients are served."""
    sync: Headline
    """Whether HAProxy runs the desired state."""
    problems: list[Problem]
    """The problems of the whole balancer, the urgent ones first. After 20 of a kind, one entry counts the rest."""


class Facts(TypedDict):
    """The status without its verdict."""

    version: str
    """Version of rosterd."""
    pid: int
    """Process id of the daemon."""
    uptime_s: Annotated[float, VOLATILE]
    """Seconds since the daemon started."""
    ready: bool
    """True if a complete state is applied, the member table is not stale, and HAProxy is reachable."""
    healthy: bool | None
    """True if in each service at least `min_servers` servers take new requests; null while HAProxy is unreachable."""
    agent: Agent
    """The local Serf agent."""
    haproxy: Proxy
    """HAProxy."""
    services: list[Service]
    """Services in the order of the settings, then the declared ones by name; empty before the first decision."""
    page: Page
    """Which part of the servers of all services is listed."""
    certificates: Certificates
    """The certificates for HTTPS."""
    other_certificates: list[OtherCertificate]
    """The certificates that the template's own lines load; empty unless `proxy.watch_all` is set."""
    other_backends: list[OtherBackend]
    """The backends that are no service; empty unless `proxy.watch_all` is set, and while HAProxy is unreachable."""
    acme: Acme | None
    """The automatic certificates; null unless `acme.enabled` is set."""
    traffic: Reading
    """How the traffic figures were obtained."""
    guard: str
    """Why the servers of failed members are kept; empty while the isolation guard is not engaged."""
    guard_overridden: str
    """Why the guard would be engaged if an operator had not overridden it; empty otherwise."""
    displaced: list[Displaced]
    """Servers whose address and port another server has."""
    barred: list[Barred]
    """Servers that may not serve because of their address, port or name, or because they track a server that is
    absent."""
    full: list[Full]
    """Services that more members match than they may have servers."""
    damped: list[Damped]
    """Servers that wait to serve, or whose changes wait, because their members change too often."""
    quarantined: list[Quarantined]
    """Members with an invalid name, address or tag."""
    declaration_errors: list[DeclarationError]
    """Declarations of members that are refused, wholly or in part; at most 100."""
    host_problems: list[HostProblem]
    """What is wrong on the Docker hosts; at most 100."""
    missing_nodes: list[MissingNode]
    """Machines that have been missing for between a minute and a week, or that refuse to join; at most 64."""
    kept_balancers: list[KeptBalancer] | None
    """The absent balancers that the template still gets; at most 16, and null if it names no balancers."""
    manual_notes: list[ManualNote]
    """Manual states of members that are away; at most 100."""
    node_entries: list[NodeEntry]
    """The states and weights that the balancers keep for nodes."""
    still_out: list[StillOut]
    """Machines whose manual state has outlasted their return by an hour; at most 100."""
    silent_nodes: SilentNodes | None
    """Null unless gossip has lost a machine that still serves."""
    untagged: list[str]
    """The Serf names of members that are alive and have no tag at all; at most 20."""
    crashing: list[Crashing]
    """The sites, workers and databases on Docker hosts that keep crashing; at most 100."""
    full_disks: list[str]
    """The folders of this balancer whose disk has no space or no inodes left."""
    stale_mounts: list[StaleMount]
    """Files that are mounted alone, and that the host has replaced since, so that no edit of them arrives."""
    new_findings: list[NewFinding]
    """Errors of `rosterd check` that edits have brought since the daemon's start, and that remain; one for each id."""
    paused_containers: list[str]
    """The ids of this balancer's other containers that take requests without a daemon, until a replacement ends."""
    deploys: list[Deploy]
    """Deploys that are running, or were left unfinished."""
    rule_differences: list[RuleDifference]
    """How the rules of the balancers differed when they were last compared, which is at least every 10 seconds."""
    unused_tags: list[UnusedTag]
    """Tags without an effect; at most 100. One that asks for a protection is in `declaration_errors` instead."""
    stray_states: list[StrayState]
    """Members that serve although they have a state for a service, since that does not exist here; at most 20."""
    unmatched: Unmatched
    """Members that are alive and match no service."""
    plan: Plan
    """The next step towards the desired state."""
    refused: list[Refused]
    """Commands that the running worker rejected; HAProxy is reloaded instead."""
    file: File
    """The configuration file that HAProxy starts from."""
    generations: Generations
    """Digests of the desired state, of what the file says, and of what HAProxy runs."""
    blueprint: Blueprint
    """The settings and the template."""
    same_cookies: list[SameCookie]
    """Alive members whose servers have one `cookie` in a backend; at most 20 groups."""
    live_edit: str | None
    """If HAProxy has loaded someone's edit of the generated file, the path of rosterd's copy of that."""
    paused_frontends: list[str]
    """The frontends that a reload by rosterd has left paused, and that HAProxy could not resume yet."""
    closed_check_port: str | None
    """The address and port at which keepalived checks HAProxy, if no `bind` line listens there."""
    awaits_restart: list[str]
    """Keys of the settings whose edit applies only when the daemon restarts."""
    restart_drops_rpc_key: bool
    """True if that edit removes or changes the key with which the daemon reaches its Serf agent."""
    action_error: str
    """Why the desired configuration could not be applied; empty if it could."""
    reloads: int
    """Number of reloads after which HAProxy was seen to run the new configuration."""
    reloads_failed: int
    """Number of reloads that failed or had no effect."""
    last_reload: LastReload | None
    """The last reload that was attempted; null before the first."""
    changed_files: list[ChangedFile]
    """Files that wait to be applied, or that HAProxy rejects; empty unless `reload.watch_files` is set."""
    run_time_entries: list[RunTimeEntries]
    """Lists and maps with entries that a reload keeps and a restart drops; empty unless `reload.watch_files` is set."""
    requested_reloads: RequestedReloads
    """What became of `rosterd reload`."""
    blocked_udp: BlockedUdp | None
    """Null unless the UDP packets of gossip are lost."""
    message_error: str
    """Why a message of `[notify]` waits; empty if none does."""


class Status(Facts, Verdict):
    """State of the daemon, the agent, HAProxy and all services."""


class ServiceTraffic(TypedDict):
    """The last hour of one service.

    Each list has one item for each slot, the oldest first; null where it is not known.
    """

    name: str
    """Name of the service."""
    requests: list[int | None]
    """Requests; for a TCP service, connections."""
    client_errors: list[int | None]
    """Responses with 4xx."""
    server_errors: list[int | None]
    """Responses with 5xx, HAProxy's own included."""
    retries: list[int | None]
    """Attempts after the first one of a request."""
    mean_ms: list[int | None]
    """Mean latency of the last 1,024 responses, in milliseconds; null also where there was no response."""
    up: list[int | None]
    """Servers that took requests at the end of the slot."""
    wanted: list[int | None]
    """Discovered servers at that time."""


class TrafficChange(TypedDict):
    """A change of servers or of the configuration."""

    slot: int
    """Place in the lists."""
    event: str
    """Name of its log event."""
    trace: str
    """Id of the change in the log."""


class TrafficHistory(TypedDict):
    """The traffic of the last hour."""

    slot_s: int
    """Length of a slot in seconds."""
    services: list[ServiceTraffic]
    """The services, at most 50."""
    changes: list[TrafficChange]
    """The changes meanwhile, oldest first."""


def without_volatile(answer: Mapping[str, Any], shape: type) -> dict[str, Any]:
    """Return a response of this shape without its volatile fields, at every depth."""
    volatile, nested = _fields(shape)
    return {
        name: _without_volatile(value, nested[name]) if name in nested else value
        for name, value in answer.items()
        if name not in volatile
    }


def _without_volatile(value: Any, shape: type) -> Any:  # noqa: ANN401  a field is an object, a list of them, or null
    if isinstance(value, list):
        return [without_volatile(each, shape) for each in value]
    return None if value is None else without_volatile(value, shape)


@cache
def _fields(shape: type) -> tuple[frozenset[str], Mapping[str, type]]:
    """Return the names of the volatile fields, and the shapes of the fields that hold objects."""
    hints = get_type_hints(shape, include_extras=True)
    volatile = frozenset(name for name, hint in hints.items() if VOLATILE in getattr(hint, "__metadata__", ()))
    objects = {name: _shape_in(hint) for name, hint in hints.items()}
    return volatile, {name: found for name, found in objects.items() if found is not None}


def _shape_in(hint: Any) -> type | None:  # noqa: ANN401  any type that a field may have
    if is_typeddict(hint):
        found: type = hint
        return found
    return next((found for found in map(_shape_in, get_args(hint)) if found is not None), None)
