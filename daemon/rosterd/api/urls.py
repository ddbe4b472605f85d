"""The URLs at which clients reach a service."""

from collections.abc import Sequence
from typing import Final

from rosterd.config.listeners import Bind
from rosterd.report import Report
from rosterd.settings import ServiceSettings

MAX_URLS: Final = 20
ANY_HOST: Final = "*"


def urls_of(report: Report, service: ServiceSettings, *, is_default: bool) -> list[str]:
    binds = report.listeners.of_service(service)
    if not binds:
        return []
    if service.mode == "tcp" or not any(each.is_http for each in binds):
        return [f"tcp://{ANY_HOST}:{binds[0].port}"]
    if not (service.hosts or service.paths or is_default):
        return []
    origins = [_origin(report, binds, host) for host in service.hosts[:MAX_URLS] or [ANY_HOST]]
    return [origin + path for origin in origins for path in service.paths or ["/"]][:MAX_URLS]


def _origin(report: Report, binds: Sequence[Bind], host: str) -> str:
    plain = [each.port for each in binds if each.is_http and not each.has_tls]
    secure = [each.port for each in binds if each.is_http and each.has_tls]
    if secure and (not plain or _has_https(report, host)):
        return f"https://{host}:{report.tls.public_port or secure[0]}".removesuffix(":443")
    return f"http://{host}:{plain[0]}".removesuffix(":80")


def _has_https(report: Report, host: str) -> bool:
    if report.acme:
        return report.acme.has_certificate(host) or bool(report.tls.client_ca_file)
    return report.tls.is_on and any(file.expires_at for file in report.certificates)
