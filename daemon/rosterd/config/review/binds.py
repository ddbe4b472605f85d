"""Finds what disagrees with the `bind` lines of the rendered file: a key of the settings, or keepalived. Pure."""

from collections.abc import Iterator

from rosterd.config.listeners import Listeners
from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.model import Endpoint
from rosterd.settings import Settings, bind_endpoints
from rosterd_node.shared.endpoints import join_endpoint


def contradicted_binds(settings: Settings, listeners: Listeners) -> Iterator[Finding]:
    """Yield a note for each given key with an address at which the file does not listen."""
    if not listeners.is_complete:
        return
    endpoints = listeners.endpoints
    for key, binds in _given_binds(settings):
        if not endpoints.issuperset(bind_endpoints(binds)):
            fact = f"{key} is {binds}, but the template has no such `bind` line, so the key has no effect"
            yield Finding(Kind.CONTRADICTED_SETTING, fact, "remove the key, or use it in the template", place=key)


def _given_binds(settings: Settings) -> Iterator[tuple[str, str]]:
    for key in ("http_bind", "stats_bind"):
        if key in settings.proxy.model_fields_set:
            yield f"proxy.{key}", getattr(settings.proxy, key)
    if settings.tls.is_on and "bind" in settings.tls.model_fields_set:
        yield "tls.bind", settings.tls.bind
    for number, service in enumerate(settings.services):
        yield f"services[{number}].bind", service.bind or ""


def closed_check_port(checked: Endpoint | None, listeners: Listeners, template: str) -> Iterator[Finding]:
    """Yield a warning if HAProxy would not listen where keepalived checks it."""
    if checked is not None and listeners.lacks(checked):
        endpoint = join_endpoint(str(checked[0]), checked[1])
        cause = f"no `bind` line listens at {endpoint}, where keepalived checks HAProxy"
        fact = f"{cause}, so this balancer gives up the shared address"
        remedy = "keep that line, or run `rosterd init` with --vip again after the edit"
        yield Finding(Kind.CLOSED_CHECK_PORT, fact, remedy, place=template)
