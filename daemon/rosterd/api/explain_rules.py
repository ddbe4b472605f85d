"""What the rules of docs/rules.md do with a URL, in the order of the template. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv6Address
from typing import NamedTuple

from rosterd.model import Address
from rosterd.reconcile.report import Report
from rosterd.services.resolved_paths import is_ambiguous
from rosterd.services.routes import Router
from rosterd.settings import ServiceSettings


class Verdict(NamedTuple):
    """What the key `services.KEY` does with the request. With a `remedy`, it refuses it."""

    key: str
    text: str
    remedy: str = ""


def redirect_of(report: Report, host: str, path: str) -> ServiceSettings | None:
    """Return the service to whose first name requests for this one are redirected."""
    if path.startswith("/.well-known/acme-challenge/"):
        return None
    return next((each for each in report.services if host.lower().rstrip(".") in each.redirect_from), None)


def verdicts(
    report: Report, service: ServiceSettings, host: str, path: str, client: Address | None
) -> Iterator[Verdict]:
    """Yield a verdict for each rule of the service that a request is routed to."""
    router = Router(report.services, report.unrouted, report.service_table.fences)
    if is_ambiguous(report.services, router, host, path, service.name):
        yield Verdict("paths", "400: a server might read the path as a protected one", "write it as `paths` has it")
    yield from _access(report, service, client)
    yield from _rewrites(service)


def maintenance(report: Report, service: ServiceSettings) -> Iterator[Verdict]:
    if service.maintenance:
        yield Verdict("maintenance", "503: in maintenance by the settings", "remove `maintenance = true`")
    elif service.name in report.in_maintenance:
        yield Verdict("maintenance", "503: in maintenance", f"run `rosterd ready --service {service.name}`")


def _access(report: Report, service: ServiceSettings, client: Address | None) -> Iterator[Verdict]:
    if service.allow:
        networks = ", ".join(map(str, service.allow))
        address = (client.ipv4_mapped or client) if isinstance(client, IPv6Address) else client
        if address is None:
            yield Verdict("allow", f"403 for clients outside {networks}; try one with --client")
        elif network := next((each for each in service.allow if address in each), None):
            yield Verdict("allow", f"{address} is in {network}")
        else:
            yield Verdict("allow", f"403: {address} is in none of {networks}", "add its network to `allow`")
    yield from maintenance(report, service)
    if service.rate_limit_per_s:
        yield Verdict("rate_limit_per_s", f"429 above {service.rate_limit_per_s:g} requests/s from one client")
    if file := service.basic_auth_file:
        if file.users:
            yield Verdict("basic_auth_file", f"401 without the password of a user in {file.path}")
        else:
            yield Verdict("basic_auth_file", f"401: {file.path} has no usable user", "run `rosterd check`, or add one")


def _rewrites(service: ServiceSettings) -> Iterator[Verdict]:
    """Values are left out: they may be secrets."""
    for key, headers in ("request_headers", service.request_headers), ("response_headers", service.response_headers):
        if headers:
            yield Verdict(key, ", ".join(f"{'sets' if value else 'removes'} {name}" for name, value in headers.items()))
    if service.compress:
        yield Verdict("compress", "text is compressed with gzip")
