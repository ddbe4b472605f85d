"""A service and its canary as one: which takes the other's requests, and what the canary inherits. Pure."""

from collections.abc import Iterable, Mapping

from pydantic import BeforeValidator

from rosterd.services.spec import ServiceSettings


def stand_ins(services: Iterable[ServiceSettings]) -> Mapping[str, str]:
    """Return, by service, the one that takes its requests while it has no server. A canary at 0 % takes none."""
    found = {}
    for each in services:
        if each.canary_of:
            found[each.name] = each.canary_of
            if each.canary_percent:
                found[each.canary_of] = each.name
    return found


def with_main_host(service: ServiceSettings, services: Iterable[ServiceSettings]) -> ServiceSettings:
    """Return a canary with its main service's `compress`, and what decides the Host header of its check."""
    main = next((each for each in services if each.name == service.canary_of), None) if service.canary_of else None
    if main is None:
        return service
    check = service.check.model_copy(update={"host": service.check.host or main.check.host})
    return service.model_copy(update={"hosts": main.hosts, "check": check, "compress": main.compress})


def _with_tls_names(services: object) -> object:
    if not isinstance(services, list | tuple):
        return services
    mains = {str(each.get("name")): each for each in services if isinstance(each, Mapping)}
    return [_with_tls_name(each, mains) if isinstance(each, Mapping) else each for each in services]


def _with_tls_name(service: Mapping[str, object], mains: Mapping[str, Mapping[str, object]]) -> object:
    tls = {} if service.get("server_tls") is True else service.get("server_tls")
    main = mains.get(str(service["canary_of"])) if service.get("canary_of") else None
    if main is None or not isinstance(tls, Mapping) or tls.get("name") or tls.get("ca_file"):
        return service
    main_tls = main.get("server_tls")
    hosts = main.get("hosts")
    names = [main_tls.get("name") if isinstance(main_tls, Mapping) else None]
    names += hosts if isinstance(hosts, list | tuple) else ()
    name = next((each for each in names if isinstance(each, str) and "*" not in each), None)
    return {**service, "server_tls": {**tls, "name": name}} if name and tls.get("verify", True) else service


InheritsTlsNames = BeforeValidator(_with_tls_names)
"""A canary has no `hosts` from which `server_tls` could take its name, so it gets that of its main service."""
