"""What the rules of docs/reference/access.md do with a URL, in the order of the template. Pure."""

from collections.abc import Iterator
from ipaddress import IPv6Address
from typing import NamedTuple

from rosterd.model import Address
from rosterd.report import Report
from rosterd.services.logins import is_below
from rosterd.services.resolved_paths import ANYWHERE, is_ambiguous, resolved
from rosterd.services.routes import Router
from rosterd.settings import ServiceSettings
from rosterd_node.shared import advice


class Effect(NamedTuple):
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
) -> Iterator[Effect]:
    """Yield a verdict for each rule of the service that a request is routed to."""
    router = Router(report.services, report.unrouted, report.service_table.fences)
    if is_ambiguous(report.services, router, host, path, service.name):
        yield Effect("paths", "400: a server might read the path as a protected one", "write it as `paths` has it")
    elif service.forward_auth and resolved(path) == ANYWHERE:
        text = "400: the auth server and the application might read the path differently"
        yield Effect("forward_auth", text, "write it without `..`, `%%` or a leading `//`")
    if service.rules:
        yield Effect("rules", f"the rules include those of {', '.join(f'[rules.{name}]' for name in service.rules)}")
    yield from _access(report, service, client)
    yield from _logins(report, service, path)
    if service.restore_prefix and service.strip_path:
        is_bare = path in service.paths and path != "/"
        yield Effect("restore_prefix", f"301 to {path}/" if is_bare else "Location gets the prefix back")
    yield from _rewrites(service)


def maintenance(report: Report, service: ServiceSettings) -> Iterator[Effect]:
    if service.maintenance:
        yield Effect("maintenance", "503: in maintenance by the settings", "remove `maintenance = true`")
    elif service.name in report.in_maintenance:
        yield Effect(
            "maintenance", "503: in maintenance", f"run `{advice.rosterd('ready', '--service', service.name)}`"
        )


def missing_auth_server(report: Report, service: ServiceSettings) -> Iterator[Effect]:
    auth = service.forward_auth
    if auth is None:
        return
    if all(each.name != auth.service for each in report.services):
        remedy = "start the auth server, or correct forward_auth.service"
        yield Effect("forward_auth", f"503: no member declares the service {auth.service}", remedy)
    elif auth.service in report.not_serving:
        text = f"503: its auth server {auth.service} has no healthy server"
        yield Effect("forward_auth", text, f"`{advice.rosterd('explain', auth.service)}` says why")


def _access(report: Report, service: ServiceSettings, client: Address | None) -> Iterator[Effect]:
    if service.allow:
        networks = ", ".join(map(str, service.allow))
        address = (client.ipv4_mapped or client) if isinstance(client, IPv6Address) else client
        if address is None:
            bypass = "unless they reach a server's own or published port"
            yield Effect("allow", f"403 for clients outside {networks}, {bypass}; try one with --client")
        elif network := next((each for each in service.allow if address in each), None):
            yield Effect("allow", f"{address} is in {network}")
        else:
            yield Effect("allow", f"403: {address} is in none of {networks}", "add its network to `allow`")
    yield from maintenance(report, service)
    if service.rate_limit_per_s:
        yield Effect("rate_limit_per_s", f"429 above {service.rate_limit_per_s:g} requests/s from one client")


def _logins(report: Report, service: ServiceSettings, path: str) -> Iterator[Effect]:
    exempt = next((prefix for prefix in service.auth_exempt_paths if _stays_below(path, prefix)), None)
    if exempt:
        yield Effect("auth_exempt_paths", f"{exempt} needs no password and no login")
    elif service.auth_exempt_methods:
        yield Effect("auth_exempt_methods", f"no password and no login for {', '.join(service.auth_exempt_methods)}")

    file = service.basic_auth_file
    if file and not exempt:
        if file.users:
            yield Effect("basic_auth_file", f"401 without the password of a user in {file.path}")
        else:
            yield Effect(
                "basic_auth_file",
                f"401: {file.path} has no usable user",
                f"add one with `{advice.passwd(str(file.path))}`",
            )

    auth = service.forward_auth
    if auth is None:
        return
    is_login_path = auth.prefix is not None and _stays_below(path, auth.prefix)
    if exempt and not is_login_path:
        return
    if missing := list(missing_auth_server(report, service)):
        yield from missing
    elif is_login_path:
        yield Effect("forward_auth", f"{auth.prefix} leads to {auth.service} instead, without a login")
    else:
        identity = f", and sets {', '.join(auth.headers)}" if auth.headers else ""
        yield Effect("forward_auth", f"{auth.service} decides at {auth.path}{identity}; 503 if it fails")


def _stays_below(path: str, prefix: str) -> bool:
    return is_below(path, prefix) and resolved(path) != ANYWHERE


def _rewrites(service: ServiceSettings) -> Iterator[Effect]:
    """Values are left out: they may be secrets."""
    for key, headers in ("request_headers", service.request_headers), ("response_headers", service.response_headers):
        if headers:
            yield Effect(key, ", ".join(f"{'sets' if value else 'removes'} {name}" for name, value in headers.items()))
    if service.compress:
        yield Effect("compress", "text is compressed with gzip")
