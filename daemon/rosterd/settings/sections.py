"""All sections of the settings together, and what must fit between them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Annotated, Self

from pydantic import model_validator

from rosterd.model import Endpoint
from rosterd.settings.admin_settings import AdminSettings, LogSettings
from rosterd.settings.base import Section
from rosterd.settings.policy_settings import PolicySettings
from rosterd.settings.proxy_settings import ProxySettings
from rosterd.settings.reload_settings import ReloadSettings
from rosterd.settings.serf_settings import SerfSettings
from rosterd.settings.service_settings import ServiceSettings
from rosterd.settings.shares import SHARE_SETTINGS
from rosterd.settings.tls_settings import TlsSettings
from rosterd.settings.values import FewServices, bind_endpoints


class Settings(Section):
    """Everything."""

    serf: SerfSettings = SerfSettings()
    proxy: ProxySettings = ProxySettings()
    tls: TlsSettings = TlsSettings()
    reload: ReloadSettings = ReloadSettings()
    policy: PolicySettings = PolicySettings()
    admin: AdminSettings = AdminSettings()
    log: LogSettings = LogSettings()
    services: Annotated[tuple[ServiceSettings, ...], FewServices] = (ServiceSettings(name="nodes"),)

    @property
    def client_binds(self) -> str:
        """The addresses that accept the clients of HTTP services, separated by commas."""
        return f"{self.proxy.http_bind},{self.tls.bind}" if self.tls.is_on else self.proxy.http_bind

    def binds(self) -> tuple[Endpoint, ...]:
        """Return the endpoints on which the balancer listens; 0.0.0.0 and :: stand for all of its addresses."""
        return tuple(endpoint for _, text in self._binds() for endpoint in bind_endpoints(text))

    def _binds(self) -> Iterator[tuple[str, str]]:
        """Yield the keys of all listening addresses of HAProxy and the daemon, with their values."""
        yield "proxy.http_bind", self.proxy.http_bind
        yield "tls.bind", self.tls.bind if self.tls.is_on else ""
        yield "proxy.stats_bind", self.proxy.stats_bind
        yield "proxy.runtime_bind", self.proxy.runtime_bind or ""
        yield "admin.listen", self.admin.listen
        for number, service in enumerate(self.services):
            yield f"services[{number}].bind", service.bind or ""

    @model_validator(mode="after")
    def _check(self) -> Self:
        problems = (*(f"services: {problem}" for problem in self._problems_between_services()), *self._shared_ports())
        if problems:
            raise ValueError("; ".join(problems))
        return self

    def _problems_between_services(self) -> Iterator[str]:
        if not self.services:
            yield "there is none"
        if twice := _repeated(service.name for service in self.services):
            yield f"the name {', '.join(twice)} is given twice"
        if shared := _repeated(host.lower() for service in self.services for host in service.hosts):
            yield f"the host {', '.join(shared)} is given twice"
        over_http = [service for service in self.services if service.mode == "http"]
        if unreachable := [service.name for service in over_http[1:] if not service.hosts]:
            yield f"{', '.join(unreachable)} has no hosts, and only the first HTTP service may have none"
        for each in (each for each in self.services if each.wait_for_server_s):
            if (self.proxy.retries if each.retries is None else each.retries) == 0:
                yield f"{each.name} has wait_for_server_s, which needs a retry when a server stops: raise retries"
        if self.proxy.apply_mode == "reload" and (live := [each.name for each in self.services if each.is_adjusted]):
            yield f"{', '.join(live)} has {SHARE_SETTINGS}: they need proxy.apply_mode to be runtime"

    def _shared_ports(self) -> Iterator[str]:
        """Yield a problem for each port of two keys: HAProxy would bind both, and clients reach either by chance."""
        owners: dict[Endpoint, str] = {}
        for key, text in self._binds():
            others: dict[str, int] = {}
            for at in bind_endpoints(text):
                others.setdefault(owners.setdefault(at, key), at[1])
            yield from (f"{key}: port {port} is {other}'s" for other, port in others.items() if other != key)


def _repeated(words: Iterable[str]) -> list[str]:
    return sorted(word for word, times in Counter(words).items() if times > 1)
