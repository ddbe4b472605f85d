"""Where HAProxy accepts TCP connections, by the rendered file. Pure.

A `bind` line is unknown under `.if`, with a variable or a host name in its address, or in another network. While any
line is unknown, the binds of the settings count too, after those of the file. A line that has a variable only before
its port still tells where a service's clients connect.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from rosterd.model import Endpoint
from rosterd.proxy.config_text.inheritance import with_inherited
from rosterd.proxy.config_text.lines import ConfigLine, SectionText
from rosterd.proxy.config_text.proxies import Proxy
from rosterd.proxy.config_text.start_requirements import (
    ELSEWHERE,
    at_any_address,
    read_needs,
    socket_path,
    without_prefix,
)
from rosterd.settings import ServiceSettings, Settings, bind_endpoints

_ABSTRACT: Final = ("abns@", "abnsz@")


@dataclass(frozen=True, slots=True)
class Bind:
    """One address of a `bind` line, as it is written, with an endpoint for each of its ports."""

    address: str
    endpoints: tuple[Endpoint, ...]
    is_http: bool = True
    has_tls: bool = False
    backends: frozenset[str] = frozenset()
    """The backends that its section names."""
    computes_backend: bool = False
    """True if a rule such as `use_backend %[var(txn.service)]` may choose any backend."""
    has_address: bool = True
    """False if a variable stands for its address. The endpoints then have the wildcard."""

    @property
    def port(self) -> int:
        return self.endpoints[0][1]

    @property
    def has_backend(self) -> bool:
        return bool(self.backends) or self.computes_backend


@dataclass(frozen=True, slots=True)
class Binds:
    """The binds of one source, with an index for thousands of services."""

    all: tuple[Bind, ...] = ()
    _by_backend: Mapping[str, Sequence[Bind]] = field(default_factory=dict, compare=False, repr=False)
    _computing: tuple[Bind, ...] = field(default=(), compare=False, repr=False)

    @classmethod
    def of(cls, binds: Iterable[Bind]) -> Binds:
        binds = tuple(binds)
        by_backend: dict[str, list[Bind]] = {}
        for bind in binds:
            for name in bind.backends:
                by_backend.setdefault(name, []).append(bind)
        return cls(binds, by_backend, tuple(each for each in binds if each.computes_backend))

    def of_service(self, service: ServiceSettings) -> tuple[Bind, ...]:
        named = self._by_backend.get(service.name, ())
        computing = (each for each in self._computing if each.is_http == (service.mode == "http"))
        return (*named, *(each for each in computing if each not in named))


@dataclass(frozen=True, slots=True)
class Listeners:
    """`assumed` are the binds of the settings; it is empty if the file tells all."""

    known: Binds = Binds()
    assumed: Binds = Binds()
    others: frozenset[Endpoint] = frozenset()
    """Where HAProxy listens outside of its frontends, as for `stats socket` and `peers`."""
    without_address: Binds = Binds()
    """The binds of which only the port is known."""
    has_all_ports: bool = False

    @classmethod
    def of(cls, text: str, settings: Settings) -> Listeners:
        found = list(_binds_in(text))
        known = Binds.of(each for each in found if each and each.has_address)
        without_address = Binds.of(each for each in found if each and not each.has_address)
        assumed = Binds.of(binds_of_settings(settings)) if len(known.all) < len(found) else Binds()
        everywhere = (at for each in read_needs(text).listeners if each.transport == "tcp" for at in each.endpoints)
        return cls(known, assumed, frozenset(everywhere), without_address, has_all_ports=None not in found)

    @property
    def is_complete(self) -> bool:
        return not self.assumed.all

    @property
    def endpoints(self) -> frozenset[Endpoint]:
        """All endpoints that HAProxy may have."""
        return self.others.union(*(each.endpoints for each in (*self.known.all, *self.assumed.all)))

    def of_service(self, service: ServiceSettings) -> tuple[Bind, ...]:
        """Return the binds whose clients may reach a service."""
        in_file = (*self.known.of_service(service), *self.without_address.of_service(service))
        return in_file if in_file or self.has_all_ports else self.assumed.of_service(service)

    def lacks(self, endpoint: Endpoint) -> bool:
        """Return whether it is certain that HAProxy refuses a connection to this endpoint of the machine."""
        address, port = endpoint
        at_port = (own for own, its_port in self.endpoints if its_port == port)
        covers = (own == address or (own.is_unspecified and own.version >= address.version) for own in at_port)
        return self.is_complete and not any(covers)


def binds_of_settings(settings: Settings) -> Iterator[Bind]:
    """Yield the binds that the shipped template would have."""
    yield from _each_address(settings.proxy.http_bind, Bind("", (), computes_backend=True))
    if settings.tls.is_on:
        yield from _each_address(settings.tls.bind, Bind("", (), has_tls=True, computes_backend=True))
    for service in settings.services:
        yield from _each_address(service.bind or "", Bind("", (), is_http=False, backends=frozenset({service.name})))
    yield from _each_address(settings.proxy.stats_bind, Bind("", ()))


def _each_address(addresses: str, like: Bind) -> Iterator[Bind]:
    for address in addresses.split(","):
        if endpoints := tuple(bind_endpoints(address)):
            yield replace(like, address=address, endpoints=endpoints)


def _binds_in(text: str) -> Iterator[Bind | None]:
    """Yield each TCP address of the frontends, or None for one that is unknown."""
    no_lines: tuple[ConfigLine, ...] = ()
    for number, section, inherited in with_inherited(text, no_lines, _with_lines):
        if section.head.keyword in ("frontend", "listen"):
            yield from binds_of(Proxy(section.head, _with_lines(inherited, section, number)))


def _with_lines(inherited: tuple[ConfigLine, ...], section: SectionText, first: int) -> tuple[ConfigLine, ...]:
    return (*inherited, *section.lines(first))


def binds_of(proxy: Proxy) -> Iterator[Bind | None]:
    """Yield each TCP address of a section, or None for one that is unknown."""
    rules = (*proxy.all("use_backend"), *proxy.all("default_backend")[-1:])
    backends = frozenset(name for rule in rules for name in rule.words[1:2])
    if proxy.head.has_servers:
        backends |= {proxy.name}
    computes_backend = any("%[" in name or "$" in name for name in backends)
    for line in proxy.all("bind"):
        options = line.words[2:]
        for address in "".join(line.words[1:2]).split(","):
            bare, transport = without_prefix(address)
            if transport == "udp" or socket_path(address) or address.startswith(_ABSTRACT):
                continue
            has_address = "$" not in bare
            endpoints = tuple(bind_endpoints(bare)) if has_address else at_any_address(bare)
            if endpoints and not line.is_conditional and ELSEWHERE.isdisjoint(options):
                has_tls = "ssl" in options
                yield Bind(address, endpoints, proxy.is_http, has_tls, backends, computes_backend, has_address)
            else:
                yield None
