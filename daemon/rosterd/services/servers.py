"""The keys of a service that say how HAProxy reaches its servers. Each becomes a few words of the template.

A validator sees only the keys that precede its own in `ServiceSettings`.
"""

from collections import Counter
from ipaddress import ip_address
from pathlib import Path
from typing import Annotated, Final, Literal

from pydantic import AfterValidator, BeforeValidator, Field, ValidationInfo

from rosterd.services.keys import InTag, honoured
from rosterd.values import PathWord, PlainHostName, PositiveSeconds, Section, split_host_port
from rosterd_node.shared.tags import plain_name

GRPC_CHECK_PATH: Final = "/grpc.health.v1.Health/Check"
"""A gRPC server may reset or ignore a GET, but responds to any call, even one that it does not implement."""

MAX_STATIC_SERVERS: Final = 1_000


def _is_tcp(info: ValidationInfo) -> bool:
    return info.data.get("mode") == "tcp"


def _known_protocol(protocol: object) -> object:
    if protocol not in ("h1", "h2"):
        raise ValueError('write "h1" for HTTP/1.1, or "h2" for HTTP/2 and gRPC')
    return protocol


def _fit_protocol(protocol: str, info: ValidationInfo) -> str:
    if protocol == "h2" and _is_tcp(info):
        raise ValueError("is for mode http, which balances each call: leave out mode and bind")
    return protocol


ServerProtocol = Annotated[
    Literal["h1", "h2"],
    Field(description="HTTP version of the servers: HTTP/1.1, or HTTP/2 as for gRPC. Only with mode http"),
    BeforeValidator(_known_protocol),
    AfterValidator(_fit_protocol),
]


def _fit_sticky(sticky: str | None, info: ValidationInfo) -> str | None:
    if sticky == "cookie" and _is_tcp(info):
        raise ValueError('a TCP service has no cookies: write "source"')
    if sticky == "source" and (balance := info.data.get("balance", "roundrobin")) != "roundrobin":
        raise ValueError(f'"source" chooses the server itself, so balance = "{balance}" has no effect: remove one')
    return sticky


Sticky = Annotated[
    Literal["cookie", "source"] | None,
    Field(description="Keep each client on one server, by a cookie that HAProxy sets or by a hash of its address"),
    AfterValidator(_fit_sticky),
]


def _fit_cookie_name(name: str | None, info: ValidationInfo) -> str | None:
    if name and info.data.get("sticky", "cookie") != "cookie":
        raise ValueError('is for sticky = "cookie": set that, or leave this key out')
    return name


StickyName = Annotated[
    Annotated[str, AfterValidator(plain_name)] | None,
    Field(
        description="Stands for the service's name in the name and the value of its sticky cookie. When you rename a "
        "service, set it to the former name, and clients keep their servers"
    ),
    AfterValidator(_fit_cookie_name),
]


def _absolute(path: Path) -> Path:
    if not path.is_absolute():
        raise ValueError(f"'{path}' is relative, and HAProxy has its own working directory: begin it with /")
    return path


_PemFile = Annotated[PathWord, AfterValidator(_absolute)]


class ServerTlsSettings(Section):
    """TLS between HAProxy and a service's servers, for requests and health checks."""

    ca_file: _PemFile | None = Field(
        None, description="PEM file of the CAs that issue the servers' certificates; the default is the system's CAs"
    )
    name: PlainHostName | None = Field(
        None,
        description="Name that is sent as SNI, and that the servers' certificates must have. Without it, any "
        "certificate from `ca_file` passes; without both, it is the first name of `hosts` that is no wildcard",
    )
    sni: Annotated[Literal["name", "host"], honoured(".sni")] = Field(
        "name",
        description="Send `name` as SNI; or the host of each request, which the certificate must then have, for "
        "servers with several sites. Health checks always send `name`",
    )
    certificate_file: _PemFile | None = Field(
        None, description="PEM file with the client certificate that HAProxy presents, and its key"
    )
    verify: bool = Field(True, description="If false, any certificate passes: encrypted, but not authenticated")


def _switch(value: object) -> object:
    if isinstance(value, bool):
        return {} if value else None
    return value


def _fit_server_tls(tls: ServerTlsSettings | None, info: ValidationInfo) -> ServerTlsSettings | None:
    if tls and tls.ca_file and not tls.verify:
        raise ValueError("ca_file has no effect with verify = false: remove one")
    if tls is None or tls.name or tls.ca_file or not tls.verify or "hosts" not in info.data:
        return tls
    # A public CA issues certificates to anyone, so only the name identifies a server.
    name = next((host for host in info.data["hosts"] if "*" not in host), None)
    if name is None:
        raise ValueError(
            'nothing identifies the servers: write { name = "app.example.org" } with the name in their certificates, '
            'or { ca_file = "/etc/rosterd/ca.pem" } with your own CA'
        )
    return tls.model_copy(update={"name": name})


def _unverified(text: str) -> object:
    """A member cannot name a CA's file, and without one HAProxy may refuse the whole configuration."""
    if text.lower() != "unverified":
        raise ValueError("write unverified; to verify certificates, set server_tls in the [[declared]] block instead")
    return {"verify": False}


ServerTls = Annotated[
    ServerTlsSettings | None,
    Field(description="Connect to the servers with TLS: `true`, or a table with the keys of `[services.server_tls]`"),
    BeforeValidator(_switch),
    AfterValidator(_fit_server_tls),
    InTag(_unverified, is_final=True),
]


def _static_server(text: str) -> str:
    """Return the endpoint in its canonical form, which is one word."""
    remedy = 'write HOST:PORT, such as "10.0.0.5:8080", "[fd00::5]:8080" or "app.internal:8080"'
    try:
        host, port = split_host_port(text)
        if ":" not in host and not host.replace(".", "").isdecimal():
            return f"{host.lower()}:{port}"
        address = ip_address(host)
    except ValueError:
        raise ValueError(f"{text[:80]!r} is not the address of a server: {remedy}") from None
    # HAProxy takes 0.0.0.0 for the address that the client connected to, which is its own. A scope may be any text.
    if address.is_unspecified or "%" in host:
        raise ValueError(f"{text[:80]!r} is not the address of a server: {remedy}")
    return f"[{address}]:{port}" if address.version == 6 else f"{address}:{port}"


def static_name(endpoint: str) -> str:
    """Return the name that the shipped template gives a static server. HAProxy allows no brackets in it."""
    return endpoint.replace("[", "").replace("]", "")


def static_host(endpoint: str) -> str | None:
    """Return the host name of a static server; None if it has an address."""
    host = endpoint.rpartition(":")[0]
    return None if host.startswith("[") or host.replace(".", "").isdecimal() else host


def _each_once(endpoints: tuple[str, ...]) -> tuple[str, ...]:
    if twice := [endpoint for endpoint, times in Counter(endpoints).items() if times > 1]:
        raise ValueError(f"{', '.join(twice)} is given twice: remove one")
    return endpoints


StaticServers = Annotated[
    tuple[Annotated[str, Field(max_length=260), AfterValidator(_static_server)], ...],
    Field(
        max_length=MAX_STATIC_SERVERS,
        description="Servers without a Serf agent, each as HOST:PORT. A name follows DNS, and keeps its last "
        "address while it does not resolve. With this key, members serve only if `match` is given too",
    ),
    AfterValidator(_each_once),
]


def _fit_server_timeout(seconds: float | None, info: ValidationInfo) -> float | None:
    if seconds and _is_tcp(info):
        raise ValueError("is for mode http: the idle connections of a TCP service end after tunnel_timeout_s")
    return seconds


ServerTimeout = Annotated[
    PositiveSeconds | None,
    Field(
        description="Timeout of a server that sends or accepts nothing, as in long polls and server-sent events; the "
        "default is `proxy.server_timeout_s`. Only with mode http"
    ),
    AfterValidator(_fit_server_timeout),
]

AckTimeout = Annotated[
    Annotated[float, Field(ge=1, le=3600)] | None,
    Field(
        description="Give up a connection to a server whose machine acknowledges nothing for this long, such as 3, and "
        "retry its request as `retry_on` allows. This also cuts an upload that the server reads slowly or with "
        "pauses, and each new server needs a reload"
    ),
]

TunnelTimeout = Annotated[
    PositiveSeconds | None,
    Field(description="Timeout of an idle WebSocket, or an idle connection of a TCP service; the default is an hour"),
]
