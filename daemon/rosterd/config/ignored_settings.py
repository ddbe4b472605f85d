"""Settings that only lines of the template can put into effect, and that a custom template lacks. Pure."""

from collections.abc import Container, Iterator

from rosterd.config.templates.template import SHIPPED_PREFIX, Template
from rosterd.model.memo import once_for_each
from rosterd.services.keys import Duty, InTemplate, duties, honoured
from rosterd.services.routes import default_service
from rosterd.settings import ProxySettings, ServiceSettings, Settings

_LOGGING = f"{SHIPPED_PREFIX}logging"
"""This fragment reads keys without putting them into effect."""

_FOR_SHIPPED_FRONTEND = ("trusted_proxies", "last_server_grace_s")
"""An operator with frontends of their own asks for nothing by writing the default of these."""


def ignored_settings(
    template: Template, settings: Settings, duty: Duty = Duty.SHOULD, sticky_sections: Container[str] = ()
) -> Iterator[str]:
    """Yield a sentence for each key with this duty that is set, and that the template does not mention.

    `sticky_sections` keep their clients by lines of their own. There, `sticky` tells rosterd how to drain a server, or
    how to choose its id.
    """
    source = "".join((template.source, *(part.source for part in template.parts if part.name != _LOGGING)))
    unmet = {key: use for key, use in _duties(settings) if use.duty is duty}
    if all(each.name in sticky_sections for each in settings.trial_services if each.sticky):
        unmet.pop("services.sticky", None)
    if not template.uses_routes:
        for key in _FOR_SHIPPED_FRONTEND:
            if getattr(settings.proxy, key) == ProxySettings.model_fields[key].default:
                unmet.pop(f"proxy.{key}", None)
    for key, use in unmet.items():
        if use.word not in source:
            yield f"{template.label}: ignores {key}: copy the lines that use it from the shipped template"


def _duties(settings: Settings) -> Iterator[tuple[str, InTemplate]]:
    services = settings.services
    proxy = settings.proxy
    first = next((each for each in services if each.mode == "http"), None)
    written = proxy.model_fields_set
    has_written_grace = "last_server_grace_s" in written and proxy.last_server_grace_s
    is_first_default = default_service(services, proxy.unrouted if "unrouted" in written else "first_service") is first
    for key, is_set, word in (
        ("proxy.trusted_proxies", "trusted_proxies" in written, "trusted_proxies"),
        ("proxy.accept_proxy_protocol", proxy.accept_proxy_protocol, "accept_proxy_protocol"),
        (
            "proxy.last_server_grace_s",
            has_written_grace,
            "last_server_grace_s",
        ),
        ("proxy.max_header_bytes", proxy.max_header_bytes, "max_header_bytes"),
        ("proxy.max_headers", proxy.max_headers, "max_headers"),
        ("tls.public_port", settings.tls.is_on and settings.tls.public_port, "public_port"),
        ("that the default service is not the first", not is_first_default, "default_service"),
        ("that a name of [[declared]] without a service gets 404", settings.declared, "has_declared"),
    ):
        if is_set:
            yield key, honoured(word)
    for service in settings.trial_services:
        yield from _duties_of(service)


@once_for_each
def _duties_of(service: ServiceSettings) -> list[tuple[str, InTemplate]]:
    return list(duties(service))
