"""Finds server lines with which a service's requests go to other servers than they did without members."""

from collections.abc import Iterable, Iterator

from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.config.review.servers import active, fixed, members, name_of
from rosterd.proxy.config_text.lines import ConfigLine
from rosterd.proxy.config_text.proxies import Proxy
from rosterd.services.servers import static_name
from rosterd.settings import ServiceSettings
from rosterd.weights.effective import full_weight
from rosterd_node.shared.server_keywords import keywords_of

_HAPROXYS_WEIGHT = "1"
_CHECK_OPTIONS = frozenset(
    {"httpchk", "smtpchk", "ssl-hello-chk"}
    | {f"{name}-check" for name in ("tcp", "external", "ldap", "mysql", "pgsql", "redis", "spop")}
)


def unequal_weights(proxy: Proxy, service: ServiceSettings) -> Iterator[Finding]:
    """Yield a finding if a member would get more requests than each server of the template, or fewer than each."""
    weights = {}
    of_settings = set(map(static_name, service.static_servers))
    for line in active(proxy, fixed(proxy)):
        weight = proxy.value_of(line, "weight") or _HAPROXYS_WEIGHT
        follows_settings = name_of(line) in of_settings and weight == str(service.weight)
        if weight.isdecimal() and not follows_settings:
            weights[name_of(line)] = int(weight)
    if not weights or not active(proxy, members(proxy)) or proxy.value("balance") == "first":
        return
    if min(weights.values()) <= full_weight(service) <= max(weights.values()):
        return
    theirs = ", ".join(f"{name} has {weight}" for name, weight in weights.items())
    remedy = f"`weight {full_weight(service)}` on those lines"
    if service.has_own_weights:
        remedy += f", since `{service.weighted_by}` scales up the weights of members alone"
    else:
        remedy = f"`weight = {max(weights.values())}` in the settings of this service, or {remedy}"
    yield Finding(
        Kind.UNEQUAL_WEIGHTS,
        f"in {proxy.title}, {_members_weight(service)}, but {theirs}",
        f"for equal shares, write {remedy}",
        proxy.head.heading,
        harm=_unmeant_weight(service),
    )


def unequal_static_weights(services: Iterable[ServiceSettings]) -> Iterator[Finding]:
    """Yield a warning for each service whose members would get more requests than its `static_servers`."""
    for number, service in enumerate(services):
        if service.static_servers and service.match and full_weight(service) != service.weight:
            yield Finding(
                Kind.UNEQUAL_WEIGHTS,
                f"with `{service.weighted_by}`, {_members_weight(service)}, but a static server has {service.weight}",
                f"for equal shares, write `weight = {full_weight(service)}`",
                place=f"services[{number}].weight",
                harm=_unmeant_weight(service),
            )


def _unmeant_weight(service: ServiceSettings) -> str:
    return "" if "weight" in service.model_fields_set else f"weight of {service.name}"


def _members_weight(service: ServiceSettings) -> str:
    where = " in this balancer's zone" if service.prefer else ""
    return f"each member{where} has weight {full_weight(service)}"


def second_writer(proxy: Proxy) -> Iterator[Finding]:
    """Yield a finding if a member would serve beside the one active server of a TCP section with backups."""
    serving = active(proxy, fixed(proxy))
    has_backups = any(proxy.has_flag(line, "backup") for line in proxy.all("server"))
    if not proxy.is_http and has_backups and len(serving) == 1 and active(proxy, members(proxy)):
        yield Finding(
            Kind.SECOND_WRITER,
            f"in {proxy.title}, a member would serve beside {name_of(serving[0])}, the only active server so far",
            "to keep one writer, write `backup` on the line of every member",
            proxy.head.heading,
        )


def unchecked_members(proxy: Proxy) -> Iterator[Finding]:
    """Yield a warning if no member gets a health check, and a note if the section describes one all the same."""
    lines = members(proxy)
    if not lines or any(_may_be_checked(proxy, line) for line in lines):
        return
    fact = f"the loop of {proxy.title} lacks `check`, so a member gets requests also while its application is down"
    if proxy.has_flag(lines[0], "agent-check"):
        fact += ". An agent check does not notice a dead machine"
    remedy = "write `check` after `{{ server.line }}`"
    if not proxy.is_http:
        remedy += ". MySQL and MariaDB also need `option mysql-check user NAME`, or they block the balancer"
    yield Finding(Kind.NO_HEALTH_CHECK, fact, remedy, proxy.head.heading)
    if described := [name_of(line) for line in proxy.all("option") if name_of(line) in _CHECK_OPTIONS]:
        fact = f"`option {described[-1]}` has no effect on the members of {proxy.title}"
        yield Finding(Kind.UNCHECKED_MEMBERS, fact, "write `check` on the line in its loop", proxy.head.heading)


def _may_be_checked(proxy: Proxy, server: ConfigLine) -> bool:
    has_variable = any("$" in keyword for keyword in keywords_of(proxy.options_of(server)))
    return has_variable or proxy.has_flag(server, "check") or bool(proxy.value_of(server, "track"))


def fixed_choices(proxy: Proxy) -> Iterator[Finding]:
    """Yield a finding for each `use-server` that names a server which a member may replace, or has replaced."""
    replaceable = active(proxy, fixed(proxy))
    lasting = {name_of(line) for line in proxy.all("server") if line not in replaceable}
    for rule in proxy.all("use-server"):
        if name_of(rule) not in lasting and "%" not in name_of(rule):
            yield Finding(
                Kind.FIXED_USE_SERVER,
                f"HAProxy refuses `use-server {name_of(rule)}` whenever {proxy.title} lacks that server",
                "if a member takes its place, write the rule in the loop, with `{{ server.name }}`",
                rule.text,
            )
