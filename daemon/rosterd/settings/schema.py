"""The settings as a whole: rules between sections, derived values, and the comparison of two versions."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Annotated, Final, Self

from pydantic import AfterValidator, BaseModel, Field, PrivateAttr, WrapValidator, model_validator

from rosterd.model import Endpoint
from rosterd.model.memo import once_for_each
from rosterd.services.canaries import InheritsTlsNames, with_main_host
from rosterd.services.declared.blocks import Blocks, DeclaredService
from rosterd.services.routes import route_problems
from rosterd.services.servers import GRPC_CHECK_PATH
from rosterd.services.spec import (
    LIVENESS_STATUS,
    OVERDUE_S,
    PATH_STATUS,
    SHARE_SETTINGS,
    CheckSettings,
    ServiceSettings,
)
from rosterd.settings.acme import AcmeSettings, tls_beside_acme
from rosterd.settings.hosts import HostsSettings
from rosterd.settings.named_rules import (
    RuleSets,
    auth_server_problems,
    blocks_with_named_rules,
    samples_of_sets,
    with_named_rules,
)
from rosterd.settings.notify import NotifySettings
from rosterd.settings.overrides import Overrides
from rosterd.settings.sections import (
    AdminSettings,
    LogSettings,
    PolicySettings,
    ProxySettings,
    ReloadSettings,
    SerfSettings,
    TlsSettings,
)
from rosterd.values import FewServices, Section, bind_endpoints

_Service = Annotated[ServiceSettings, AfterValidator(with_named_rules)]


class Settings(Section):  # noqa: PLW1641  pydantic adds the hash of a frozen model
    """All sections of the settings file."""

    serf: SerfSettings = SerfSettings()
    hosts: HostsSettings = HostsSettings()
    proxy: ProxySettings = ProxySettings()
    acme: AcmeSettings = AcmeSettings()
    tls: Annotated[TlsSettings, WrapValidator(tls_beside_acme)] = Field(TlsSettings(), validate_default=True)
    reload: ReloadSettings = ReloadSettings()
    policy: PolicySettings = PolicySettings()
    admin: AdminSettings = AdminSettings()
    log: LogSettings = LogSettings()
    notify: NotifySettings = NotifySettings()
    rules: RuleSets = Field({})  # above the keys whose validators read it
    services: Annotated[tuple[_Service, ...], InheritsTlsNames, FewServices] = (ServiceSettings(name="nodes"),)
    declared: Annotated[Blocks, AfterValidator(blocks_with_named_rules)] = ()
    _overrides: Overrides = PrivateAttr(Overrides())

    def __eq__(self, other: object) -> bool:
        """Writing or removing one of a few keys is an edit, even if it has its default."""
        return isinstance(other, Settings) and super().__eq__(other) and self._written == other._written

    @property
    def _written(self) -> tuple[bool, ...]:
        """Whether each key is written that acts by that: it cuts HTTP requests too, or claims the tag `port`."""
        ports = ("port" in each.model_fields_set for each in self.services)
        return "drain_timeout_s" in self.proxy.model_fields_set, *ports

    @property
    def samples(self) -> tuple[DeclaredService, ...]:
        """A service for each block of `declared`, and then one for each rule set that members can select."""
        of_blocks = tuple(block.sample(number) for number, block in enumerate(self.declared))
        return (*of_blocks, *samples_of_sets(self.rules)) if of_blocks and self.rules else of_blocks

    @property
    def trial_services(self) -> tuple[ServiceSettings, ...]:
        """The services with which settings and template are tried, so that no declaration has to be."""
        return (*self.services, *self.samples)

    @property
    def overrides(self) -> Overrides:
        """The override files that these settings were read from."""
        return self._overrides

    def read_from(self, overrides: Overrides) -> Self:
        made = self.model_copy()
        made._overrides = overrides  # noqa: SLF001  of the same class
        return made

    def daemon_binds(self) -> tuple[Endpoint, ...]:
        """Return the endpoints on which the daemon itself listens; 0.0.0.0 and :: stand for all of its addresses."""
        return tuple(bind_endpoints(f"{self.proxy.runtime_bind or ''},{self.admin.listen}"))

    def _binds(self) -> Iterator[tuple[str, str]]:
        """Yield the keys of all listening addresses of HAProxy and the daemon, with their values."""
        yield "proxy.http_bind", self.proxy.http_bind
        yield "tls.bind", self.tls.bind if self.tls.is_on else ""
        yield "proxy.stats_bind", self.proxy.stats_bind
        yield "proxy.runtime_bind", self.proxy.runtime_bind or ""
        yield "admin.listen", self.admin.listen
        for number, service in enumerate(self.services):
            yield f"services[{number}].bind", service.bind or ""

    @model_validator(mode="wrap")
    @classmethod
    def _need_no_service_beside_blocks(cls, given: object, validate: Callable[[object], Self]) -> Self:
        if not isinstance(given, Mapping) or not given.get("declared") or "services" in given:
            return validate(given)
        settings = validate({**given, "services": ()})
        settings.model_fields_set.discard("services")  # for `config/editing/harmful_edits`
        return settings

    @model_validator(mode="after")
    def _check(self) -> Self:
        between = (f"services: {problem}" for problem in self._problems_between_services())
        problems = [*between, *route_problems(self.services), *self._problems_of_blocks(), *self._shared_ports()]
        problems += auth_server_problems(self.rules, self.services, self.declared)
        if problems:
            raise ValueError("; ".join(problems))
        return self

    def _problems_of_blocks(self) -> Iterator[str]:
        if twice := _repeated(host for block in self.declared for host in set(block.hosts)):
            yield f"declared: {', '.join(twice)} is in two blocks: remove it from one"
        if self.declared and self.reload.on_text == "warn":
            yield 'declared: a new service needs a reload, which reload.on_text = "warn" forbids: remove that key'

    def _problems_between_services(self) -> Iterator[str]:
        if not (services := self.trial_services):
            yield "there is none: add a section [[services]] or [[declared]], or leave the key out"
        if twice := _repeated(service.name for service in services):
            yield f"the name {', '.join(twice)} is given twice: rename one"
        for each in self.services:
            if each.restore_prefix and not each.strip_path:
                yield f"{each.name} has restore_prefix, but removes no prefix: add strip_path = true, or leave it out"
        for each in (each for each in services if each.wait_for_server_s):
            if (self.proxy.retries if each.retries is None else each.retries) == 0:
                yield f"{each.name} has wait_for_server_s, which needs a retry when a server stops: raise retries"
        for each in services:
            tls = each.server_tls
            if (
                tls
                and tls.sni == "host"
                and tls.verify
                and not (tls.ca_file or with_main_host(each, self.services).hosts)
            ):
                yield f'{each.name} has sni = "host", so clients would choose the name to verify: set hosts, or ca_file'
        if self.proxy.apply_mode == "reload" and (live := [each.name for each in services if each.is_adjusted]):
            yield f"{', '.join(live)} has {SHARE_SETTINGS}: they need proxy.apply_mode to be runtime"

    def _shared_ports(self) -> Iterator[str]:
        """Yield a problem for each port of two keys: HAProxy would bind both, and clients reach either by chance."""
        owners: dict[Endpoint, str] = {}
        for key, text in self._binds():
            others: dict[str, int] = {}
            for at in bind_endpoints(text):
                others.setdefault(owners.setdefault(at, key), at[1])
            yield from (
                f"{key}: port {port} is {other}'s: choose another one" for other, port in others.items() if other != key
            )


def _repeated(words: Iterable[str]) -> list[str]:
    return sorted(word for word, times in Counter(words).items() if times > 1)


REPLAYS: Final = 1
"""HAProxy has one budget for failed connections and for replays, and a replay can crash the next server too."""

RETRIES_BEFORE_WAIT: Final = 3
"""A deploy may stop several servers at once, and a request waits only after it has found all of them down."""

RECONNECTS: Final = 30
"""A failed connection harms no server. Three take a server out, so ten servers may fail at once."""

TCP_TIMEOUT_S: Final = 1.0
"""A wrong response to a TCP check fails only by the timeout: HAProxy waits for more."""


def effective_service(
    service: ServiceSettings, proxy: ProxySettings, services: Iterable[ServiceSettings] = ()
) -> ServiceSettings:
    """Return the service with a value for each key that it inherits or derives, a canary from one of `services`."""
    return _effective(with_main_host(service, services), proxy, service.hosts)


@once_for_each
def _effective(service: ServiceSettings, proxy: ProxySettings, own_hosts: tuple[str, ...]) -> ServiceSettings:
    retry_on = "none" if service.mode == "tcp" else service.retry_on or proxy.retry_on
    inherited = effective_retries(proxy, retry_on, RETRIES_BEFORE_WAIT if service.wait_for_server_s else REPLAYS)
    retries = inherited if service.retries is None else service.retries
    values = {"check": effective_check(service, proxy.server_timeout_s), "hosts": own_hosts}
    return service.model_copy(update={"retry_on": retry_on, "retries": retries, **values})


def effective_retries(proxy: ProxySettings, retry_on: str, replays: int = REPLAYS) -> int:
    """Return the retries of a service that sets none."""
    if proxy.retries is not None:
        return proxy.retries
    return RECONNECTS if retry_on == "none" else replays


def effective_check(service: ServiceSettings, server_timeout_s: float) -> CheckSettings:
    """Return the service's check with a value for each key that is derived."""
    check = service.check
    names = sorted(service.hosts, key=lambda name: "*" in name)
    # A wildcard is the last choice, with `www` for its `*`.
    # A configured path that passes without a Host header might not pass with one that is made up.
    host = check.host or (names[0].lower().replace("*", "www") if names else None if check.path else "localhost")
    is_grpc = service.protocol == "h2" and not check.path and "method" not in check.model_fields_set
    may_take_long = service.mode == "http" and check.type == "request" and check.timeout_s is None
    values = {
        "method": "POST" if is_grpc else check.method,
        "path": GRPC_CHECK_PATH if is_grpc else check.path or "/",
        "host": host or ("localhost" if service.protocol == "h2" else None),
        "status": check.status or (PATH_STATUS if check.path else LIVENESS_STATUS),
        "timeout_s": check.timeout_s or (TCP_TIMEOUT_S if service.mode == "tcp" else server_timeout_s),
        "overdue_s": (OVERDUE_S if may_take_long else 0.0) if check.overdue_s is None else check.overdue_s,
    }
    return check.model_copy(update=values)


def max_hard_stop_s(proxy: ProxySettings, services: Iterable[ServiceSettings]) -> float:
    """Return how long an old worker may live: HAProxy has one limit for all services (`hard-stop-after`)."""
    return max((proxy.hard_stop_after_s, *(_stop_s(proxy, each) for each in services)))


def earlier_stops(proxy: ProxySettings, services: Iterable[ServiceSettings]) -> Mapping[str, float]:
    """Return the time of each service whose requests the daemon closes before their old worker ends."""
    services = tuple(services)
    longest = max_hard_stop_s(proxy, services)
    stops = {each.name: _stop_s(proxy, each) for each in services}
    return {service: stop for service, stop in stops.items() if stop < longest}


def _stop_s(proxy: ProxySettings, service: ServiceSettings) -> float:
    return (service.hard_stop_after_s or proxy.hard_stop_after_s) + service.wait_for_server_s


# A change of these keys takes effect at the next start; that of any other key is applied at once.
NEEDS_RESTART = frozenset(
    {
        "serf",
        "hosts",
        "admin",
        "log",
        "proxy.binary",
        "proxy.config_file",
        "proxy.template_file",
        "proxy.state_dir",
        "proxy.master_socket",
        "proxy.runtime_bind",
        "proxy.runtime_socket",
        "proxy.socket_timeout_s",
        "proxy.validate_timeout_s",
        "proxy.reload_timeout_s",
    }
)


def changed_keys(old: Settings, new: Settings) -> tuple[str, ...]:
    """Return the keys whose values differ, as `section.key`; `services` counts as one key."""
    keys: list[str] = []
    for section in Settings.model_fields:
        before = getattr(old, section)
        after = getattr(new, section)
        if not isinstance(before, BaseModel):
            keys += [section] if before != after else []
            continue
        keys += [f"{section}.{key}" for key in type(before).model_fields if getattr(before, key) != getattr(after, key)]
    return tuple(keys)


def sharing_unchanged(old: Settings, new: Settings) -> Settings:
    """Return the new settings with the old objects of unchanged services: what is derived from those is known."""
    known = {service.name: service for service in old.services}
    services = tuple(_old_if_same(known.get(each.name), each) for each in new.services)
    shared = new.model_copy()
    vars(shared).update(services=services, proxy=_old_if_same(old.proxy, new.proxy))  # they do not count as given
    return shared


def _old_if_same[S: Section](old: S | None, new: S) -> S:
    """`==` overlooks the order of a table, and whether a key was given with its default."""
    if old is not None and old == new and _as_given(old) == _as_given(new):
        return old
    return new


@once_for_each
def _as_given(section: Section) -> str:
    return repr(section.model_dump(exclude_unset=True))  # JSON would refuse a path that is not UTF-8


def removed_services(old: Settings, new: Settings) -> tuple[str, ...]:
    """Return the names of the services that only the old settings have."""
    kept = {service.name for service in new.services}
    return tuple(service.name for service in old.services if service.name not in kept)


def needs_restart(key: str) -> bool:
    return key in NEEDS_RESTART or key.partition(".")[0] in NEEDS_RESTART


@dataclass(frozen=True, slots=True)
class PendingRestart:
    """What an edit changes only at the daemon's next start."""

    keys: tuple[str, ...] = ()
    drops_rpc_key: bool = False
    """True if it removes or changes the RPC key in use."""

    @classmethod
    def of(cls, running: Settings, edited: Settings) -> PendingRestart:
        keys = tuple(filter(needs_restart, changed_keys(running, edited)))
        return cls(keys, drops_rpc_key=running.serf.auth_key not in (None, edited.serf.auth_key))


def keep_what_needs_restart(old: Settings, new: Settings) -> Settings:
    """Return the new settings, with the old values of the keys that need a restart."""
    sections: dict[str, object] = {}
    for key in changed_keys(old, new):
        section, _, name = key.partition(".")
        if not needs_restart(key):
            continue
        current = sections.get(section, getattr(new, section))
        assert isinstance(current, BaseModel)  # noqa: S101  only sections have keys that need a restart
        sections[section] = current.model_copy(update={name: getattr(getattr(old, section), name)})
    return new.model_copy(update=sections)
