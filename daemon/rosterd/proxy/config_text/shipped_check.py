"""Whether HAProxy's health check of a server is exactly the one that `proxy/own_check.py` makes. Pure.

The rendered lines are compared with those that the shipped template writes for the service's settings. Any other line
about checks, and any other option of the server, may change what passes. The answer is then no.
"""

from collections.abc import Iterator
from typing import Final

from rosterd.model import Options, ParsedConfig
from rosterd.model.plan import CHECK_HOST
from rosterd.services.route_map import PROBE
from rosterd.services.servers import ServerTlsSettings
from rosterd.settings import ServiceSettings
from rosterd_node.shared.server_keywords import without

_WITHOUT_EFFECT: Final = frozenset(
    {
        "inter",
        "fastinter",
        "downinter",
        "rise",
        "fall",
        "observe",
        "error-limit",
        "on-error",
        "maxconn",
        "tcp-ut",
        "guid",
    }
)
"""The shipped options, each with one value, that have no effect on the result of a single check."""

_ONLY_FOR_CLIENTS: Final = "ssl-default-bind-"
_GLOBAL_TLS: Final = ("ssl-", "ca-base", "crt-base", "issuers-chain-path")


class ShippedChecks:
    """Answers for one configuration, and remembers the answers: the servers of a service are mostly alike."""

    def __init__(self, config: ParsedConfig, hosts_file: str, *, has_declared: bool) -> None:
        self._config = config
        self._hosts_file = hosts_file
        self._has_declared = has_declared
        self._answers: dict[tuple[str, Options], bool] = {}
        self._has_global_tls: bool | None = None

    def applies_to(self, service: ServiceSettings, server: str) -> bool:
        """Return whether the server has the shipped check; `service` has its effective values."""
        options = self._config.options.get((service.name, server))
        if options is None or self._has_check_of_deploy(service.name, server):
            return False
        key = service.name, options
        if key not in self._answers:
            self._answers[key] = self._has_shipped_lines(service) and _are_shipped_options(options, service)
        return self._answers[key]

    def _has_check_of_deploy(self, service: str, server: str) -> bool:
        """During a deploy, the map may give a new server another path, host name or scheme than its service has."""
        hosts = self._config.hosts
        return any(f"{server}{PROBE}{part}/{service}" in hosts for part in ("", ":HOST", ":PROTO"))

    def _has_shipped_lines(self, service: ServiceSettings) -> bool:
        proxy = self._config.proxies[service.name]
        if proxy.conditional or (service.server_tls and self._changes_tls_globally()):
            return False
        lines = _tcp_lines(service) if service.mode == "tcp" else self._http_lines(service)
        return proxy.check_lines == ("mode http", *lines, f"timeout check {shipped_timeout(service)}")

    def _changes_tls_globally(self) -> bool:
        if self._has_global_tls is None:
            lines = (line for section, line in self._config.frame if section == "global")
            self._has_global_tls = any(
                line.startswith(_GLOBAL_TLS) and not line.startswith(_ONLY_FOR_CLIENTS) for line in lines
            )
        return self._has_global_tls

    def _http_lines(self, service: ServiceSettings) -> Iterator[str]:
        check = service.check
        path = self._hosts_file
        if check.type != "request":
            return
        yield "option httpchk"
        if service.server_tls:
            yield "http-check connect default"
        host_of_service = f'be_name,concat({CHECK_HOST}),map_str("{path}",localhost)'
        if self._has_declared:
            host_of_server = f'srv_name,concat({PROBE}:HOST/,check.service),map_str("{path}"),ltrim(/)'
            yield "http-check set-var(check.service) be_name"
            yield f"http-check set-var(check.host) '{host_of_service}'"
            yield f"http-check set-var(check.host) '{host_of_server}'"
            uri = f"""uri-lf '%[srv_name,concat({PROBE}/,check.service),map_str("{path}","{check.path}")]'"""
            host = "%[var(check.host)]"
            usual = "/https" if check.https else "/"
            scheme = f"""'%[srv_name,concat({PROBE}:PROTO/,check.service),map_str("{path}",{usual}),ltrim(/)]'"""
        else:
            uri = f"uri {check.path}"
            host = f"'%[{host_of_service}]'"
            scheme = "https" if check.https else ""
        forwarded = f" hdr X-Forwarded-Proto {scheme}" if scheme else ""
        version = f" ver HTTP/1.1 hdr Host {host}" if check.host else ""
        grpc = " hdr content-type application/grpc hdr te trailers" if str(check.method) == "POST" else ""
        yield f"http-check send meth {check.method} {uri}{version} hdr User-Agent rosterd-health-check{forwarded}{grpc}"
        yield f"http-check expect status {check.status}"


def shipped_timeout(service: ServiceSettings) -> str:
    """Return the value of `timeout check` as the shipped template writes it; `service` has its effective values."""
    return f"{round((service.check.timeout_s or 0) * 1000)}ms"


def _tcp_lines(service: ServiceSettings) -> Iterator[str]:
    check = service.check
    yield "mode tcp"
    if check.send or check.expect:
        yield "option tcp-check"
    if check.send:
        yield f"tcp-check send-binary {check.send.encode().hex()}"
    if check.expect:
        yield f"tcp-check expect binary {check.expect.encode().hex()}"


def _are_shipped_options(options: Options, service: ServiceSettings) -> bool:
    return " ".join(without(_WITHOUT_EFFECT, options)) == " ".join(_shipped_options(service))


def _shipped_options(service: ServiceSettings) -> Iterator[str]:
    yield "check"
    if service.check.port:
        yield f"port {service.check.port}"
    if service.protocol == "h2" and service.server_tls:
        yield "alpn h2 check-alpn h2 ws h1"
    elif service.protocol == "h2":
        yield "proto h2 check-proto h2" if service.check.type == "request" else "proto h2"
    if service.server_tls:
        yield from _tls_options(service.server_tls)


def _tls_options(tls: ServerTlsSettings) -> Iterator[str]:
    yield "ssl check-ssl"
    if tls.sni == "host":
        yield "sni req.hdr(host),host_only,rtrim(.),lower no-ssl-reuse"
    else:
        yield f"sni str({tls.name})" if tls.name else "sni var(txn.no_sni)"
    if tls.name:
        yield f"check-sni {tls.name} verifyhost {tls.name}"
    yield f"verify required ca-file {tls.ca_file or '@system-ca'}" if tls.verify else "verify none"
    if tls.certificate_file:
        yield f"crt {tls.certificate_file}"
