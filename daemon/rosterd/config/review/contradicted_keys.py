"""Finds the keys of a service that the rendered file overrules."""

from collections.abc import Iterator

from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.model.backend_facts import BackendFacts
from rosterd.proxy.config_text.proxies import Proxy
from rosterd.settings import ServiceSettings


def contradicted_keys(
    proxy: Proxy, service: ServiceSettings, assumed: BackendFacts, facts: BackendFacts
) -> Iterator[Finding]:
    """Yield a finding for each key that is given, and of which the file has another value.

    `service` has the keys as they are given, and `assumed` the facts that the shipped template would make of them.
    """
    given = {*service.model_fields_set, *(f"check.{key}" for key in service.check.model_fields_set)}
    if service.sticky == "source":  # that key has always replaced the algorithm
        given.discard("balance")
    values = _values(facts)
    meant = _values(assumed)
    for key in sorted(given.intersection(values)):
        if values[key] != meant[key]:
            yield Finding(
                Kind.CONTRADICTED_SETTING,
                f"the settings have `{key}` = {meant[key]} for {service.name}, but {proxy.title} has {values[key]}",
                "remove the key: the file decides",
                proxy.head.heading,
            )


def _values(facts: BackendFacts) -> dict[str, str]:
    """Return the facts by the keys that describe them."""
    check = facts.check
    method, _, path = check.name.partition(" ") if check.is_http else (f"a {check.name}", "", f"a {check.name}")
    return {
        "mode": facts.mode,
        "balance": facts.balance or "roundrobin",
        "server_maxconn": str(facts.maxconn or "none"),
        "check.type": "request" if check.is_http else "connect",
        "check.method": method,
        "check.path": path,
        "check.port": str(check.port or "none"),
        "check.host": check.host or "none",
        "check.status": check.expects or "none",
        "check.interval_s": f"{check.interval_s:g} s",
        "check.fast_interval_s": f"{check.fast_interval_s:g} s",
        "check.fall": str(check.fall),
        "check.timeout_s": f"{check.timeout_s:g} s" if check.timeout_s else "none",
    }


def static_weights(proxy: Proxy, service: ServiceSettings, facts: BackendFacts) -> Iterator[Finding]:
    """Yield a finding for each key that would change weights which the algorithm does not let change."""
    if facts.takes_weights:
        return
    is_hash = facts.balance != "static-rr"
    remedy = "add `hash-type consistent`, which moves the clients once" if is_hash else "write `balance roundrobin`"
    for key in ("prefer", "slow_start_s", "error_limit"):
        if getattr(service, key):
            yield Finding(
                Kind.STATIC_WEIGHTS,
                f"`{key}` has no effect in {proxy.title}, since `balance {facts.balance}` takes no weights at run time",
                f"remove the key, or {remedy}",
                proxy.head.heading,
            )
