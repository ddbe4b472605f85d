"""The keys of a service, each declared once: its type, its description, and the marks of `keys`."""

import re
from collections.abc import Mapping, Sequence
from itertools import product
from typing import Annotated, ClassVar, Literal, Self

from pydantic import AfterValidator, BeforeValidator, Field, ValidationInfo, field_validator, model_validator

from rosterd.services import logins
from rosterd.services import rules as rule_keys
from rosterd.services.keys import HONOURED, PUBLIC, READABLE, SINGULAR, TAG, TAG_SECONDS, TAG_SWITCH, honoured
from rosterd.services.servers import (
    AckTimeout,
    ServerProtocol,
    ServerTimeout,
    ServerTls,
    StaticServers,
    Sticky,
    StickyName,
    TunnelTimeout,
)
from rosterd.values import (
    Bind,
    Countable,
    HostName,
    Port,
    PositiveSeconds,
    Seconds,
    Section,
    TagName,
    TagPattern,
    Word,
    unless_stored,
)
from rosterd_node.shared.route_syntax import (
    MAX_PATH_PREFIX,
    check_host_length,
    check_path,
    one_literal_prefix,
    path_prefix,
)
from rosterd_node.shared.tags import VALUE, plain_name

ANY_VALUE = VALUE.pattern
"""The values of the tag `prefer`, unless `tags` has another expression for it."""


DEFAULT_SPILL_BELOW = 0.7

SHARE_SETTINGS = "prefer, panic_ratio, slow_start_s or error_limit"
"""The keys that change servers at run time by themselves."""


def _empty_is_none(value: object) -> object:
    return None if value == "" else value


Preference = Annotated[
    TagName | None,
    BeforeValidator(_empty_is_none),
    Field(
        description="A tag, such as zone. The servers with the same value of it as the agent of this balancer take all "
        "traffic while enough of them answer (`spill_below`)"
    ),
]


_NEEDS_PREFER = 'has a meaning only with prefer: name the tag of the zones there, as in prefer = "zone"'


def _ask_for_a_preference(value: float, info: ValidationInfo) -> float:
    if info.data.get("prefer", "") is None and value != DEFAULT_SPILL_BELOW:
        raise ValueError(_NEEDS_PREFER)
    return value


def _ask_for_zones(value: tuple[str, ...], info: ValidationInfo) -> tuple[str, ...]:
    if value and info.data.get("prefer", "") is None:
        raise ValueError(_NEEDS_PREFER)
    if twice := sorted({zone for zone in value if value.count(zone) > 1}):
        raise ValueError(f"names {', '.join(twice)} more than once")
    return value


SpillBelow = Annotated[
    float,
    Field(
        gt=0,
        le=1,
        description="When the preferred servers that answer have less than this part of the weight of all preferred "
        "servers, the other servers get a part of the traffic. Only with `prefer`",
    ),
    AfterValidator(_ask_for_a_preference),
]


def _one_zone(zone: str) -> str:
    if not re.fullmatch(ANY_VALUE, zone):
        raise ValueError(f"{zone[:80]!r} is not one zone: write 1 to 64 letters, digits, '.', '_', ':', '/' and '-'")
    return zone


SpillPriority = Annotated[
    tuple[Annotated[Word, unless_stored(_one_zone)], ...],
    Field(
        description="The order in which other zones get the traffic that the balancer's own zone cannot take, such as "
        '["eu-2", "us-1"]; zones that are not named come last. Empty orders them by the round-trip times that Serf '
        "measures. Only with `prefer`"
    ),
    AfterValidator(_ask_for_zones),
]


PanicRatio = Annotated[
    float,
    Field(
        ge=0,
        le=1,
        description="When less than this part of the servers pass their health checks, such as 0.5, the checks are "
        "ignored (panic mode): all servers take traffic, unless they accept no connection or have never passed a "
        "check. 0 disables this",
    ),
]


SlowStart = Annotated[
    Seconds,
    Field(
        description="Time in which the traffic of a server grows from a tenth of its share to all of it, when the "
        "server is new, or comes back from a drain, from maintenance or from being down. 0 disables this"
    ),
]


def _refuse_without_responses(error_limit: float, info: ValidationInfo) -> float:
    if error_limit and info.data.get("mode") == "tcp":
        raise ValueError("is for mode http: HAProxy sees no errors in other protocols")
    return error_limit


ErrorLimit = Annotated[
    float,
    Field(
        ge=0,
        le=1,
        description="When at least this part of a server's requests, such as 0.2, and at least 5 of them get a 5xx "
        "response or none, and its peers clearly do better, the server gets next to no traffic for 10 s. The time "
        "doubles, up to 300 s, each time that this happens again soon. 0 disables this",
    ),
    AfterValidator(_refuse_without_responses),
]

DEFAULT_DEGRADED_RATIO = 0.05

DegradedRatio = Annotated[
    float,
    Field(
        ge=0,
        lt=1,
        description="The service is reported as degraded while clearly more than this part of its requests, and at "
        "least 5 of them in a minute, get a 5xx response. Its traffic is not affected. 0 disables this",
    ),
    AfterValidator(
        lambda ratio, info: ratio if ratio == DEFAULT_DEGRADED_RATIO else _refuse_without_responses(ratio, info)
    ),
]

MaxEjectedRatio = Annotated[
    float,
    Field(
        gt=0,
        le=1,
        description="Maximum part of the servers that are out at the same time because of `error_limit`; at least one "
        "server, but never all",
    ),
]


def _with_preferred(tags: Mapping[str, str], info: ValidationInfo) -> Mapping[str, str]:
    """Return the tags of the servers with the one by which they are preferred."""
    prefer = info.data.get("prefer")
    return tags if prefer is None else {prefer: ANY_VALUE, **tags}


Tags = Annotated[Mapping[TagName, TagPattern], AfterValidator(_with_preferred)]


def _literal(text: str) -> str:
    """Return a name or value of `match` without surrounding whitespace, as members' tags are read."""
    if "*" in text:
        raise ValueError(f"{text[:80]!r} has a wildcard, but tags are compared as they are: write one exact value")
    return text.strip()


MatchText = Annotated[str, unless_stored(_literal)]


def _refuse_without_weights(balance: str, info: ValidationInfo) -> str:
    needed_by = [key for key in ("prefer", "slow_start_s", "error_limit") if info.data.get(key)]
    if balance == "first" and needed_by:
        raise ValueError(f"first ignores the weights of servers, which {needed_by[0]} needs: choose another one")
    return balance


HeedsWeights = AfterValidator(_refuse_without_weights)
"""The algorithm heeds the weights of servers, where a setting lowers these."""


ACME_BACKEND = "acme-challenge"
"""The backend of the shipped template that leads to `tls.acme_challenge`."""


MAX_CHECK_TEXT = 250
"""Maximum length of a check's text, in characters."""


LIVENESS_STATUS = "200-499"
PATH_STATUS = "200-399"

OVERDUE_S = 4.0


def _status_list(value: object) -> object:
    """Accept a number, a list, or a text with blanks, and return the form that HAProxy reads."""
    parts = value if isinstance(value, list | tuple) else str(value).split(",")
    ranges = ["".join(str(part).lower().split()) for part in parts]
    ranges = [f"{each[0]}00-{each[0]}99" if re.fullmatch(r"[2-5]xx", each) else each for each in ranges]
    for each in ranges or [""]:
        found = re.fullmatch(r"([2-5][0-9][0-9])(?:-([2-5][0-9][0-9]))?", each)
        if found is None or found[1] > (found[2] or found[1]):
            raise ValueError(f"{each!r} is not a status from 200 to 599 or a range: write, for example, 200-299,401")
    return ",".join(ranges)


def _check_host(host: str) -> str:
    check_host_length(host.partition(":")[0])
    if not re.fullmatch(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,252}(:[0-9]{1,5})?", host):
        raise ValueError(f"{host[:80]!r} is not a host name: write it without scheme and path, as in shop.example.org")
    return host


MAX_ROUTES = 100_000
"""Maximum of the hosts of one service times its paths."""


PathPrefix = Annotated[
    str, Field(max_length=MAX_PATH_PREFIX), unless_stored(one_literal_prefix), AfterValidator(path_prefix)
]


class CheckSettings(Section):
    """The health check of a service's servers: an HTTP request; or a TCP connection, with optional text to exchange."""

    type: Annotated[Literal["request", "connect"], HONOURED, TAG] = Field(
        "request",
        description="Send a request; or only connect, for an application that has no path that always responds. Only "
        "with mode http",
    )
    method: Literal["HEAD", "GET", "OPTIONS"] = Field("GET", description="Method of the request; only with mode http")
    path: Annotated[str, AfterValidator(check_path)] | None = Field(
        None,
        description="Path of the request; only with mode http. Without it, the check requests / and only asks whether "
        "the application is alive",
    )
    host: Annotated[Annotated[str, AfterValidator(_check_host)] | None, HONOURED] = Field(
        None,
        description="Host header of the request; only with mode http. The default is the first name of `hosts`. "
        "Without any, a check with a `path` is HTTP/1.0 without the header, and one without sends localhost",
    )
    https: Annotated[bool, HONOURED, TAG_SWITCH] = Field(
        default=False,
        description="Send `X-Forwarded-Proto: https`, for an application that would redirect the check to HTTPS. It "
        "does not turn on TLS, as `server_tls` does. Only with mode http",
    )
    status: Annotated[Annotated[str, BeforeValidator(_status_list), Field(max_length=200)] | None, HONOURED] = Field(
        None,
        description=f"Statuses that pass, such as 200-299,401; only with mode http. The default is {PATH_STATUS} with "
        f"a `path`, and {LIVENESS_STATUS} without",
    )
    port: Annotated[Port | None, HONOURED] = Field(
        None, description="Port to check; the default is the port that gets the traffic"
    )
    send: str = Field(
        "",
        max_length=MAX_CHECK_TEXT,
        description="Text to send once the connection is established, such as PING\\r\\n; only with mode tcp",
    )
    expect: str = Field(
        "",
        max_length=MAX_CHECK_TEXT,
        description="Text that the answer must contain; empty requires no answer. Only with mode tcp",
    )
    interval_s: PositiveSeconds = Field(2.0, description="Interval between two checks of a server that is up")
    fast_interval_s: PositiveSeconds = Field(0.1, description="Interval while a server is going up or down")
    down_interval_s: PositiveSeconds = Field(0.25, description="Interval between two checks of a server that is down")
    timeout_s: PositiveSeconds | None = Field(
        None,
        description="Timeout of the response once the server has accepted the connection. The default is the time that "
        "a client's request gets, `proxy.server_timeout_s`, so that a busy server stays up; with mode tcp it is 1",
    )
    overdue_s: Seconds | None = Field(
        None,
        description="A server whose check has had no response for this long gets no requests while other servers "
        f"respond to theirs promptly; 0 turns it off. The default is {OVERDUE_S:g}, or 0 if `timeout_s` is set. Only "
        "with mode http",
    )
    rise: int = Field(2, ge=1, le=100, description="Number of successful checks in a row that bring a server up")
    fall: int = Field(3, ge=1, le=100, description="Number of failed checks in a row that take a server down")


OF_REQUEST = ("method", "path", "host", "https", "status", "overdue_s")

_FOREIGN_TO_CHECK = {"http": ("send", "expect"), "tcp": ("type", *OF_REQUEST)}
"""Which keys of a check have no meaning in a mode."""

_FOREIGN_TO_CANARY = ("hosts", "paths", "wait_for_server_s", "panic_ratio")
"""With the last two, HAProxy counts a server as usable although none is healthy."""


SourceName = Literal["settings", "declared"]


class ServiceSettings(Section):
    """One service: which members serve, and how. Its name is that of the HAProxy backend."""

    source: ClassVar[SourceName] = "settings"

    # The order matters: a validator sees only the keys above its own.
    name: Annotated[str, AfterValidator(plain_name), READABLE, SINGULAR] = Field(
        description="Name of the backend: up to 64 letters, digits, `.`, `_` and `-`"
    )
    mode: Annotated[Literal["http", "tcp"], READABLE, SINGULAR] = Field(
        "http", description="Protocol: HTTP, on the port that all HTTP services share; or any other protocol over TCP"
    )
    bind: Annotated[Bind | None, READABLE, SINGULAR] = Field(
        None,
        description="Addresses that accept the clients of a TCP service, [address]:port, separated by commas; "
        "required with mode tcp, unless a custom template has its own `bind` lines",
    )
    static_servers: Annotated[StaticServers, HONOURED, SINGULAR] = ()
    match: Mapping[MatchText, MatchText] = Field(
        {"role": "backend"}, description="Tags that a member must have to serve, each with one exact value"
    )
    prefer: Preference = None
    spill_below: SpillBelow = DEFAULT_SPILL_BELOW
    spill_priority: SpillPriority = ()
    panic_ratio: PanicRatio = 0.0
    slow_start_s: SlowStart = 0.0
    error_limit: ErrorLimit = 0.0
    max_ejected_ratio: MaxEjectedRatio = 0.3
    degraded_ratio: DegradedRatio = DEFAULT_DEGRADED_RATIO
    tags: Tags = Field(
        {},
        validate_default=True,
        description="Tags that templates may use, each with a regular expression for its values, such as "
        '{ zone = "[a-z0-9-]{1,16}" } for `server.tags.zone`. A member with another value is quarantined; without the '
        "tag, the value is empty",
    )
    hosts: Annotated[tuple[HostName, ...], READABLE] = Field(
        (),
        description="Host names of an HTTP service. `*.example.org` matches every name with that end; a full name "
        "takes precedence over wildcards, and a longer wildcard over a shorter one. Requests that match no route go to "
        "the service without `hosts` and `paths`; without one, `proxy.unrouted` decides",
    )
    paths: Annotated[tuple[PathPrefix, ...], honoured(".paths"), SINGULAR] = Field(
        (),
        description="Path prefixes of an HTTP service, on each of its `hosts` or else on any host. `/api` matches /api "
        "and /api/v1, but not /apiary. The most specific host decides first, then the longest prefix",
    )
    strip_path: Annotated[bool, honoured(".strip_path"), SINGULAR] = Field(
        False,
        description="Remove the matching prefix of `paths` from each request, and send it in X-Forwarded-Prefix",
    )
    balance: Annotated[Literal["roundrobin", "leastconn", "first", "random"], HeedsWeights, READABLE] = Field(
        "roundrobin", description="Load-balancing algorithm; only those that accept servers at run time"
    )
    sticky: Annotated[Sticky, HONOURED, PUBLIC] = None
    sticky_name: Annotated[StickyName, HONOURED, SINGULAR] = None
    protocol: Annotated[ServerProtocol, HONOURED] = "h1"
    server_tls: Annotated[ServerTls, HONOURED] = None
    server_timeout_s: Annotated[ServerTimeout, HONOURED, TAG_SECONDS] = None
    tunnel_timeout_s: Annotated[TunnelTimeout, HONOURED] = None
    ack_timeout_s: Annotated[AckTimeout, honoured("tcp-ut")] = None
    server_maxconn: Annotated[Annotated[int, Field(ge=1), Countable] | None, READABLE] = Field(
        None, description="Maximum number of concurrent connections to one server; the rest queue"
    )
    retry_on: Annotated[Literal["safe", "all", "none"] | None, HONOURED] = Field(
        None, description="Which requests are retried on another server; the default is `proxy.retry_on`"
    )
    retries: Annotated[int | None, HONOURED] = Field(
        None,
        ge=0,
        le=100,
        description="Maximum number of retries of a request. The default is `proxy.retries`; if that is not set, "
        "3 with `wait_for_server_s`",
    )
    wait_for_server_s: Annotated[float, honoured("wait_for_server_s")] = Field(
        0.0,
        ge=0,
        le=3600,
        description="Time that a request waits while the service has no usable server, instead of getting 503; with 0, "
        "`proxy.last_server_grace_s` applies. Only with mode http, and an HAProxy with Lua",
    )
    max_waiting: Annotated[int, READABLE] = Field(
        1_000,
        ge=1,
        le=100_000,
        description="Maximum number of requests that wait for a server; further ones get 503",
    )
    hard_stop_after_s: PositiveSeconds | None = Field(
        None,
        description="Time that the service's requests have to finish after a reload or a leave. Set it for long "
        "requests, such as WebSockets and downloads; the default is `proxy.hard_stop_after_s`",
    )
    check: Annotated[CheckSettings, READABLE] = CheckSettings()
    port: Annotated[int, PUBLIC] = Field(
        3000,
        ge=1,
        le=65535,
        description="Port of the servers. A member's tag `port.NAME`, with the name of the service, or else its tag "
        "`port` overrides it. If a member matches several services, the tag `port` counts only in the first of them, "
        "and in those with the same value of this key as the first. It never replaces a written port with that of "
        "another of these services",
    )
    weight: Annotated[int, READABLE, PUBLIC] = Field(
        100,
        ge=0,
        le=256,
        description="Weight of the servers. A member's tag `weight.NAME`, or else its tag `weight`, overrides it",
    )
    min_servers: Annotated[int, PUBLIC] = Field(
        1,
        ge=0,
        le=10_000,
        description="A server whose hold time is over is kept while fewer than this many other servers answer. With 1 "
        "or more, the server of a member that left, or that its tag drains, also keeps its traffic while no other "
        "server answers. The default of a canary is 0",
    )
    max_servers: Annotated[int, PUBLIC] = Field(
        20_000,
        ge=1,
        le=20_000,
        description="Maximum number of servers of the service. A drained or dead server gives way to a ready member, "
        "and `rosterd status` shows how many members are left out. The limit bounds the load of health checks on "
        "HAProxy and the network, however many members join",
    )
    expected_up: Annotated[int | None, SINGULAR] = Field(
        None,
        ge=1,
        le=20_000,
        description="Number of servers that should be up, static ones included, such as 1 where only a database's "
        "primary passes the check. With that many up, the others are no problem for the status and the alerts; fewer "
        "or more are one. It does not change where requests go. By default, all servers should be up",
    )
    may_be_empty: Annotated[bool, TAG_SWITCH] = Field(
        False,
        description="The service may have no members, as one that runs only at night. It is then idle, and no problem "
        "for the status and the alerts. A member that fails its health check still is one",
    )
    canary_of: Annotated[str | None, honoured(".canary_of"), SINGULAR] = Field(
        None,
        min_length=1,
        max_length=64,
        description="Name of the HTTP service of whose requests this one gets `canary_percent`, as long as it has a "
        "healthy server. A canary has no `hosts` or `paths` of its own",
    )
    canary_percent: Annotated[float | None, READABLE, PUBLIC, SINGULAR] = Field(
        None,
        ge=0,
        le=100,
        validate_default=True,
        description="Percentage of the requests of `canary_of` that this service gets, in steps of 0.01; 100 is a "
        "blue/green switch. Required with `canary_of`",
    )
    canary_rollback: Annotated[bool, SINGULAR] = Field(
        False,
        description="Whether a canary that fails more requests than `canary_of` loses its traffic, until its servers "
        "or `canary_percent` change",
    )
    allow: rule_keys.Allow = None
    basic_auth_file: rule_keys.BasicAuthFile = None
    rate_limit_per_s: rule_keys.RateLimit = None
    rate_limit_burst: rule_keys.RateLimitBurst = None
    redirect_from: rule_keys.RedirectFrom = ()
    request_headers: rule_keys.RequestHeaders = Field({})
    response_headers: rule_keys.ResponseHeaders = Field({})
    compress: rule_keys.Compress = False
    maintenance: rule_keys.Maintenance = False
    maintenance_file: rule_keys.MaintenanceFile = None
    forward_auth: logins.ForwardAuth = None
    auth_exempt_paths: logins.AuthExemptPaths = ()
    auth_exempt_methods: logins.AuthExemptMethods = ()
    restore_prefix: rule_keys.RestorePrefix = False
    rules: rule_keys.RuleSetNames = ()

    @property
    def is_adjusted(self) -> bool:
        """True if the shares of servers follow their health, so that they change at run time."""
        return self.has_own_weights or self.panic_ratio > 0

    @property
    def has_own_weights(self) -> bool:
        """True if each balancer has weights of its own, besides those of the members' tags."""
        return self.prefer is not None or self.slow_start_s > 0 or self.error_limit > 0

    @property
    def weighted_by(self) -> str:
        """The first key that gives each balancer weights of its own; empty if there is none."""
        if not self.has_own_weights:
            return ""
        return "prefer" if self.prefer else "slow_start_s" if self.slow_start_s else "error_limit"

    @property
    def needs_server(self) -> bool:
        return not (self.canary_of or self.may_be_empty or self.maintenance)

    @property
    def takes_all_paths(self) -> bool:
        return not self.paths or "/" in self.paths

    @property
    def route_pairs(self) -> Sequence[tuple[str, str]]:
        """Each host with each path. An empty host matches every name."""
        return list(product(self.hosts or ("",), self.paths or ("/",)))

    @property
    def declared_as(self) -> str:
        """The name that the tags of its members have for it."""
        return self.name

    def with_keys(self, values: Mapping[str, object]) -> Self:
        return self.model_copy(update=values)

    def turns_away(self, _tags: Mapping[str, str], /) -> bool:
        """Return whether a member with these tags belongs to another site, and may not even be the last server."""
        return False

    def matches(self, tags: Mapping[str, str]) -> bool:
        """Return whether a member with these tags serves here."""
        return bool(self.match) and all(tags.get(tag) == value for tag, value in self.match.items())

    @model_validator(mode="before")
    @classmethod
    def _let_a_canary_run_empty(cls, given: object) -> object:
        """A canary's last server need not be kept: its requests return to the main service."""
        return {"min_servers": 0, **given} if isinstance(given, dict) and given.get("canary_of") else given

    @model_validator(mode="before")
    @classmethod
    def _match_nothing_beside_static_servers(cls, keys: object) -> object:
        """The default of `match` would send the service's requests to the members of another one."""
        return {"match": {}, **keys} if isinstance(keys, Mapping) and keys.get("static_servers") else keys

    @field_validator("match")
    @classmethod
    def _check_match(cls, match: Mapping[str, str], info: ValidationInfo) -> Mapping[str, str]:
        if not match and info.data.get("static_servers") == ():
            raise ValueError("at least one tag, or every member would serve, this balancer included")
        return match

    @field_validator("name")
    @classmethod
    def _refuse_frontends(cls, name: str) -> str:
        if name in {"traffic", "stats"}:
            raise ValueError(f"{name} is the name of a frontend: choose another one")
        if name == "from":
            raise ValueError("HAProxy reads from as a keyword in place of a name: choose another one")
        if name == ACME_BACKEND:
            raise ValueError(f"{name} is the name of the backend for tls.acme_challenge: choose another one")
        return name

    # Each key has its own validator, so that all mistakes are reported with their keys. Without a valid mode, that is
    # the mistake.

    @field_validator("bind")
    @classmethod
    def _fit_bind(cls, bind: str | None, info: ValidationInfo) -> str | None:
        if info.data.get("mode") == "http" and bind is not None:
            raise ValueError("is for mode tcp; HTTP services share proxy.http_bind, and hosts separates them")
        return bind

    @field_validator("hosts")
    @classmethod
    def _fit_hosts(cls, hosts: tuple[str, ...], info: ValidationInfo) -> tuple[str, ...]:
        if hosts and info.data.get("mode") == "tcp":
            raise ValueError("are for mode http: nothing else says which host is meant")
        return hosts

    @field_validator("paths")
    @classmethod
    def _fit_paths(cls, paths: tuple[str, ...], info: ValidationInfo) -> tuple[str, ...]:
        if paths and info.data.get("mode") == "tcp":
            raise ValueError("are for mode http: leave them out")
        if len(paths) * len(info.data.get("hosts", ())) > MAX_ROUTES:
            raise ValueError(
                f"make more than {MAX_ROUTES:,} routes with these hosts: use wildcards or shorter prefixes"
            )
        return paths

    @field_validator("strip_path")
    @classmethod
    def _fit_strip_path(cls, strips: bool, info: ValidationInfo) -> bool:  # noqa: FBT001  pydantic's signature
        if strips and info.data.get("paths") == ():
            raise ValueError('has no prefix to remove: add one, as in paths = ["/api"]')
        return strips

    @field_validator("expected_up")
    @classmethod
    def _fit_expected_up(cls, expected: int | None, info: ValidationInfo) -> int | None:
        if expected is not None and expected < (least := info.data.get("min_servers", 0)):
            raise ValueError(f"is below min_servers = {least}, so the service could never be healthy: change either")
        return expected

    @field_validator("canary_of")
    @classmethod
    def _fit_canary(cls, main: str | None, info: ValidationInfo) -> str | None:
        if main and info.data.get("mode") == "tcp":
            raise ValueError("is for mode http: leave it out")
        if main and (keys := [key for key in _FOREIGN_TO_CANARY if info.data.get(key)]):
            raise ValueError(
                f"a canary gets its requests from {main!r}, and only while it has a healthy server: "
                f"leave out {' and '.join(keys)}, or set them there"
            )
        return main

    @field_validator("canary_rollback")
    @classmethod
    def _fit_canary_rollback(cls, rolls_back: bool, info: ValidationInfo) -> bool:  # noqa: FBT001
        if rolls_back and info.data.get("canary_of", "") is None:
            raise ValueError("is for a canary: move it to the service that has canary_of")
        return rolls_back

    @field_validator("canary_percent")
    @classmethod
    def _fit_canary_percent(cls, percent: float | None, info: ValidationInfo) -> float | None:
        if percent is None and info.data.get("canary_of"):
            raise ValueError("a canary needs one, such as 5")
        if percent is not None and info.data.get("canary_of", "") is None:
            raise ValueError('is for a canary: name the service whose requests it shares, as in canary_of = "shop"')
        if percent and round(percent, 2) != percent:
            raise ValueError(f"{percent} is finer than steps of 0.01: round it")
        return percent

    @field_validator("wait_for_server_s")
    @classmethod
    def _fit_wait(cls, seconds: float, info: ValidationInfo) -> float:
        if seconds and info.data.get("mode") == "tcp":
            raise ValueError("is for mode http: leave it out")
        return seconds

    @field_validator("check")
    @classmethod
    def _fit_check(cls, check: CheckSettings, info: ValidationInfo) -> CheckSettings:
        mode = str(info.data.get("mode"))
        if unfit := [key for key in _FOREIGN_TO_CHECK.get(mode, ()) if key in check.model_fields_set]:
            raise ValueError(f"a check with mode {mode} has no {' and no '.join(unfit)}: remove it, or change mode")
        if check.overdue_s and check.timeout_s and check.overdue_s >= check.timeout_s:
            raise ValueError("overdue_s has no effect unless it is below timeout_s: lower it, or leave it out")
        if check.type == "connect" and (unfit := [key for key in OF_REQUEST if key in check.model_fields_set]):
            raise ValueError(f'a check with type = "connect" sends no request: leave out {" and ".join(unfit)}')
        return check
