"""The section `proxy` of the settings."""

from __future__ import annotations

from hashlib import blake2b
from pathlib import Path
from typing import Literal

from pydantic import Field, ValidationInfo, field_validator

from rosterd.paths import COUNTERS_SUFFIX, ETC, HOST_MAP_SUFFIX, RUN, SERVER_STATE_SUFFIX, STATE, TLS_SUFFIX
from rosterd.settings.base import Section
from rosterd.settings.policy_settings import Networks
from rosterd.settings.values import Chroot, FilePath, LoopbackBind, PathWord, PositiveSeconds, Seconds, SocketPath, Word


class ProxySettings(Section):
    """HAProxy: its program, files and sockets, and the values that the template uses."""

    @field_validator(
        "runtime_bind",
        "syslog_socket",
        "error_503_file",
        "maxconn",
        "user",
        "group",
        "chroot",
        mode="before",
    )
    @classmethod
    def _empty_is_none(cls, value: object) -> object:
        return None if value == "" else value

    binary: str = Field("haproxy", min_length=1, description="The haproxy program, as a name or a path")
    config_file: FilePath = Field(
        STATE / "haproxy.cfg", description="The configuration file that rosterd writes for HAProxy"
    )
    template_file: FilePath = Field(ETC / "haproxy.cfg.j2", description="The template of the configuration file")
    state_dir: Path = Field(
        STATE, description="The directory of the last known good configuration and template, and of the flight recorder"
    )
    master_socket: FilePath = Field(RUN / "master.sock", description="HAProxy's master socket (-S)")
    runtime_socket: SocketPath = Field(RUN / "haproxy.sock", description="HAProxy's runtime socket")
    user: Word | None = Field(None, description="The user that HAProxy switches to when root starts it")
    group: Word | None = Field(None, description="The group that HAProxy switches to; it also owns the runtime socket")
    chroot: Chroot | None = Field(
        None,
        description="The empty directory that confines HAProxy's worker when root starts HAProxy, or auto (from "
        "HAProxy 3.4 on). The worker then looks for syslog_socket inside it; without the socket there, the access log "
        "is lost",
    )
    http_bind: Word = Field(":80", description="Addresses that accept traffic, [address]:port, separated by commas")
    stats_bind: Word = Field(":1936", description="Address of HAProxy's statistics page (path /)")
    runtime_bind: LoopbackBind | None = Field(
        None,
        description="HAProxy's runtime API over TCP, such as 127.0.0.1:9999, on loopback only; empty turns it off. "
        "Every user and program of this machine that connects to it controls HAProxy, without a password. rosterd "
        "listens on it, relays lines to runtime_socket, and closes a connection that starts like HTTP, as that of a "
        "web page does",
    )
    syslog_socket: SocketPath | None = Field(
        Path("/dev/log"), description="Socket that receives the access log; empty turns the access log off"
    )
    error_503_file: PathWord | None = Field(
        None,
        description="A file with the response that clients get while a service has no server: a complete HTTP message, "
        "with status line and headers",
    )
    maxconn: int | None = Field(None, ge=1, description="Maximum number of connections; if empty, HAProxy computes it")
    retry_on: Literal["safe", "all", "none"] = Field(
        "safe",
        description="Which requests HAProxy retries on another server after the first one failed: those with a safe "
        "method, all (a POST may run twice), or none. A connection that fails is always retried on another server",
    )
    retries: int | None = Field(
        None,
        ge=0,
        le=100,
        description="Maximum number of retries of a request, each on another server. The default is 1, so that a "
        "request that crashes its server reaches two of them. It is 30 where only failed connections are retried: with "
        'mode tcp, or `retry_on = "none"`',
    )
    trusted_proxies: Networks | None = Field(
        None,
        description="Networks of the proxies in front of this balancer, such as a CDN. Their forwarding headers "
        "(X-Forwarded-*, X-Real-IP, Forwarded) are kept, and those of all other clients replaced. Without this key, "
        "every client's X-Forwarded-For reaches the application, and X-Forwarded-Proto is always replaced",
    )
    accept_proxy_protocol: bool = Field(
        False,
        description="Expect the PROXY protocol (version 1 or 2) from `trusted_proxies` on the HTTP and HTTPS ports",
    )
    connect_timeout_s: PositiveSeconds = Field(
        4.0, description="Timeout of a connection to a server; the default outlasts two lost SYN packets"
    )
    client_timeout_s: PositiveSeconds = Field(60.0, description="Timeout of a client that sends or accepts nothing")
    server_timeout_s: PositiveSeconds = Field(60.0, description="Timeout of a server that sends or accepts nothing")
    keep_alive_timeout_s: PositiveSeconds = Field(10.0, description="Timeout of an idle client connection")
    hard_stop_after_s: PositiveSeconds = Field(
        30.0,
        description="Time that the requests of a service have to finish after a reload, unless the service has its own "
        "`services.hard_stop_after_s`. The longest of these times is HAProxy's `hard-stop-after`",
    )
    keep_counters: bool = Field(
        False,
        description="Keep HAProxy's counters of requests, errors and bytes over reloads, for HAProxy 3.0 and newer; an "
        "older one rejects the configuration. If false, they begin at zero after each reload",
    )
    stderr_file: FilePath | None = Field(
        None,
        description="File in which HAProxy's supervisor stores HAProxy's standard error. rosterd reads the reason of "
        "a failed reload from it when HAProxy does not return one (2.6, or an HAProxy that exited). An HAProxy that "
        "was started with -q writes nothing to it",
    )
    apply_mode: Literal["runtime", "reload"] = Field(
        "runtime",
        description="How rosterd applies changes of servers: over HAProxy's runtime socket, or by reloads alone",
    )
    drain_timeout_s: Seconds = Field(
        30.0, description="Time that a leaving server has to finish its requests; then HAProxy closes their connections"
    )
    health_check_spread_s: PositiveSeconds = Field(
        0.002,
        description="Period over which HAProxy spreads the first health checks of new servers. A longer one avoids a "
        "burst when HAProxy starts with thousands of servers; a new server waits up to this long for its traffic",
    )
    max_checks_per_s: int = Field(
        250,
        ge=1,
        description="Maximum number of health checks a second, for all servers that are up together. If there would be "
        "more, `check.interval_s` and `check.down_interval_s` of the services with the most checks are multiplied by "
        "2, 4, 8 and so on",
    )
    socket_timeout_s: PositiveSeconds = Field(2.0, description="Timeout of one command on a socket of HAProxy")
    validate_timeout_s: PositiveSeconds = Field(20.0, description="Timeout of `haproxy -c`")
    reload_timeout_s: PositiveSeconds = Field(
        20.0, description="Timeout of a reload, including the proof that HAProxy runs the new configuration"
    )
    observe_interval_s: PositiveSeconds = Field(
        1.0,
        description="Interval at which rosterd reads the state that HAProxy runs; up to 5 s where the answer takes "
        "long, as with thousands of servers",
    )

    @field_validator("accept_proxy_protocol")
    @classmethod
    def _need_proxies(cls, accepts: bool, info: ValidationInfo) -> bool:  # noqa: FBT001  pydantic's signature
        if accepts and not info.data.get("trusted_proxies", True):
            raise ValueError("needs the networks that may send it: list them in proxy.trusted_proxies")
        return accepts

    @property
    def server_state_file(self) -> Path:
        """The file from which HAProxy takes the health of its servers at a reload, beside the configuration file."""
        return self._beside_config_file(SERVER_STATE_SUFFIX)

    @property
    def hosts_file(self) -> Path:
        """The map from host names to services, beside the configuration file."""
        return self._beside_config_file(HOST_MAP_SUFFIX)

    @property
    def counters_file(self) -> Path:
        """The file from which HAProxy takes its counters at a reload, beside the configuration file."""
        return self._beside_config_file(COUNTERS_SUFFIX)

    @property
    def tls_dir(self) -> Path:
        """The directory of the certificates that HAProxy reads, beside the configuration file."""
        return self._beside_config_file(TLS_SUFFIX)

    @property
    def wait_script(self) -> Path:
        """The Lua action by which a request waits for a server."""
        return Path(__file__).parents[1] / "proxy" / "wait.lua"

    @property
    def wait_socket(self) -> str:
        """The prefix of the abstract sockets behind which requests wait, unique to this balancer."""
        return f"abns@rosterd-{blake2b(bytes(self.runtime_socket), digest_size=8).hexdigest()}"

    def _beside_config_file(self, suffix: str) -> Path:
        target = self.config_file.resolve()  # the target of a link, in whose directory the daemon may write
        return target.with_name(f"{target.name}{suffix}")
