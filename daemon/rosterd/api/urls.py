"""The URLs at which clients reach a service."""

from __future__ import annotations

from typing import Final

from rosterd.report import Report
from rosterd.settings import ServiceSettings

MAX_URLS: Final = 20
ANY_HOST: Final = "*"


def urls_of(report: Report, service: ServiceSettings, *, is_default: bool) -> list[str]:
    if service.bind:
        return [f"tcp://{ANY_HOST}:{_first_port(service.bind)}"]
    if not (service.hosts or service.paths or is_default):
        return []
    origins = [_origin(report, host) for host in service.hosts[:MAX_URLS] or [ANY_HOST]]
    return [origin + path for origin in origins for path in service.paths or ["/"]][:MAX_URLS]


def _origin(report: Report, host: str) -> str:
    if _has_https(report, host):
        port = report.tls.public_port or _first_port(report.tls.bind)
        return f"https://{host}:{port}".removesuffix(":443")
    return f"http://{host}:{_first_port(report.http_bind)}".removesuffix(":80")


def _has_https(report: Report, host: str) -> bool:
    if report.acme:
        return report.acme.has_certificate(host) or bool(report.tls.client_ca_file)
    return report.tls.is_on and any(file.expires_at for file in report.certificates)


def _first_port(binds: str) -> str:
    return binds.partition(",")[0].rpartition(":")[2]
