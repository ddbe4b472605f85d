"""The values that a template can read: settings, services and routes, with the names that templates use.

Pure, and fast to import: the rendering process imports this module instead of the settings.
"""

import io
import pickle
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from hashlib import blake2b
from operator import attrgetter
from types import SimpleNamespace
from typing import Any, Final, NamedTuple, TypeAlias
from weakref import WeakValueDictionary

from rosterd.model import Balancer, Server
from rosterd.model.memo import once_for_each
from rosterd.model.watched_file import WatchedFile

_FILE_KEYS: Final = ("basic_auth_file", "maintenance_file")
_FIELDS: Final = tuple(map(attrgetter, ("name", "id", "port", "weight", "state", "tags", "node_tag", "is_zeroed")))


class ProxyView(SimpleNamespace):
    """The section `proxy` of the settings, with its keys as attributes."""


class TlsView(SimpleNamespace):
    """The section `tls` of the settings, with its keys as attributes.

    `folder` and `default_file` are HAProxy's copies of the certificates, which rosterd renews at run time.
    """


class ServerTlsView(SimpleNamespace):
    """The table `server_tls` of a service, with its keys as attributes."""


class ForwardAuthView(SimpleNamespace):
    """The table `forward_auth` of a service, with its keys as attributes."""


class CheckView(SimpleNamespace):
    """The health check of a service, with its keys as attributes."""


class ServiceView(SimpleNamespace):
    """A service: the keys that `services/spec` marks for templates, and what is declared here."""

    name: str
    source: str
    check: CheckView
    tags: tuple[str, ...]
    """The names of the tags that each server has."""
    static_ids: Mapping[str, int]
    defaults: str
    """Names a `defaults` section for the services with the same balance, retries and kind of check."""
    rules: str | None
    """Names the lines in the frontend that it shares with the services that have the same rules."""
    has_access_rules: bool
    header_bytes: int
    has_canary: bool
    main_waits: bool
    """True if the service has `wait_for_server_s`; for a canary, if its main service has."""
    servers: tuple[Server, ...]


def changed(service: ServiceView, **values: object) -> ServiceView:
    return ServiceView(**{**vars(service), **values})


Columns: TypeAlias = tuple[list[Any], ...]
"""The values of many servers, a list for each field; an address is its type and its number."""


def _columns_of(servers: Sequence[Server]) -> Columns:
    """Return the values of servers as columns, which are pickled in a tenth of the usual time."""
    addresses = [each.address for each in servers]
    return (*(list(map(field, servers)) for field in _FIELDS), list(map(type, addresses)), list(map(int, addresses)))


def _servers_of(columns: Columns) -> tuple[Server, ...]:
    names, ids, ports, weights, states, tags, nodes, zeroed, kinds, numbers = columns
    addresses = (kind(number) for kind, number in zip(kinds, numbers, strict=True))
    return tuple(map(Server, names, ids, addresses, ports, weights, states, tags, nodes, zeroed))


def _files_of(service: ServiceView) -> dict[str, WatchedFile]:
    return {key: file for key in _FILE_KEYS if (file := getattr(service, key, None))}


@once_for_each
def _file_digest(file: WatchedFile) -> bytes:
    return blake2b(pickle.dumps(file, pickle.HIGHEST_PROTOCOL), digest_size=16).digest()


def packed(service: ServiceView) -> bytes:
    """Return a service with digests in place of its files, which may be large and shared by many services."""
    digests = {key: _file_digest(file) for key, file in _files_of(service).items()}
    values = {**vars(service), **digests, "servers": ()}
    return pickle.dumps((values, _columns_of(service.servers)), pickle.HIGHEST_PROTOCOL)


_packed_once = once_for_each(packed)

UNPACKED: Final = WeakValueDictionary[bytes, ServiceView]()
"""The services that the rendering process still has, by digest: one that it is sent again is the same object."""


def _unpacked(data: bytes, files: Mapping[str, WatchedFile]) -> ServiceView:
    digest = blake2b(data, digest_size=16).digest()
    if (service := UNPACKED.get(digest)) is None:
        values, columns = pickle.loads(data)  # noqa: S301  the bytes come from the parent
        shared = {sys.intern(key): value for key, value in values.items()}  # else the keys are half of its memory
        service = UNPACKED[digest] = ServiceView(**{**shared, **files, "servers": _servers_of(columns)})
    return service


class _Pickler(pickle.Pickler):
    """Pickles each service on its own, so that an unchanged one costs neither side more than a copy of its bytes."""

    def reducer_override(self, value: object) -> Any:  # noqa: ANN401  Python's signature
        if type(value) is not ServiceView:
            return NotImplemented
        return _unpacked, (_packed_once(value), _files_of(value))


def pickled(value: object) -> bytes:
    buffer = io.BytesIO()
    _Pickler(buffer, pickle.HIGHEST_PROTOCOL).dump(value)
    return buffer.getvalue()


@dataclass(frozen=True, slots=True)
class Route:
    """Host names of one service. If `is_suffix` is true, they are the ends of names, such as `.example.org`."""

    service: str
    hosts: tuple[str, ...]
    is_suffix: bool


@dataclass(frozen=True, slots=True)
class Variables:
    """The variables of a template.

    `wildcard_labels` are the numbers of labels that a wildcard may have behind `*.`, the largest first. `balancer` is
    this one, `balancers` are the others.
    """

    structure: str
    proxy: ProxyView
    tls: TlsView | None
    """None if HAProxy serves no HTTPS."""
    services: tuple[ServiceView, ...]
    default_service: str | None
    """The service of requests that match no route; None if they get 404."""
    routes: tuple[Route, ...]
    wildcard_labels: tuple[int, ...]
    balancer: Balancer
    balancers: tuple[Balancer, ...]
    dns_servers: tuple[str, ...] = ()
    """The static servers whose names HAProxy's resolvers can follow."""
    has_declared: bool = False
    """True if members may declare services."""


PLACEHOLDER: Final = "rosterd:servers"
"""The name in the `server` line that stands for all servers of a service.

The line goes on with the service, and with a comment that is the same as long as the same servers get the same lines.
It is empty where that is not known.
"""


class Loops(NamedTuple):
    """What to render of a separable template. `nonempty` are the services that have servers.

    `changed` are services with only the servers whose lines are wanted; the sections of all others are skipped. With
    None, the frame is wanted instead.
    """

    nonempty: frozenset[str]
    changed: tuple[ServiceView, ...] | None = None


class Separated(NamedTuple):
    """The text around the server lines, and the lines; neither counts if there is an `obstacle` to separating them."""

    obstacle: str
    frame: str
    lines: str


NAMES_IN_TEMPLATE = {
    "ProxyView": "proxy",
    "TlsView": "tls",
    "ServiceView": "service",
    "CheckView": "check",
    "ServerTlsView": "server_tls",
    "ForwardAuthView": "forward_auth",
    "Server": "server",
}
"""The names of these classes in templates, for error messages."""
