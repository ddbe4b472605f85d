"""Validation of members: the one place where untrusted text becomes a type.

Any program that reaches the gossip port chooses names, tags, addresses and ports freely, so no other module uses a
field of a `MemberRecord` before `parse_member` has validated it.

- Characters are on an allowlist: none has a special meaning to HAProxy, a shell or a terminal.
- Each field is matched as a whole, in ASCII, with a maximum length. Whitespace around a tag's name or value and the
  case of a state are ignored; nothing else is repaired: a member is valid or quarantined.
- A tag such as `port.metrics=9100/tcp` may belong to another program. It counts only if `metrics` is a service.
- Text that is only shown is escaped by `escaping.py`.
"""

import re
from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from typing import Final, Protocol

from rosterd.escaping import SHOWN_LENGTH, printable, shown_name
from rosterd.model import Address, AdminState, Member, MemberRecord, Quarantined, ServiceTags, Status
from rosterd.model.server import NO_TAGS
from rosterd_node.shared.endpoints import HIGHEST_PORT
from rosterd_node.shared.sites import implied_tags
from rosterd_node.shared.tags import PORT_COUNT, REGISTRAR, VALUE, VALUE_RULE, canonical, expected, is_unhealthy

# --- addresses ---------------------------------------------------------------------------------------------------

# An IPv6 address can embed an IPv4 address, to which a translator or tunnel then delivers. So every rule about
# addresses uses `effective_address`, never the notation. The denylist applies whatever the settings say.

_COMPATIBLE: Final = IPv6Network("::/96")
_NAT64: Final = IPv6Network("64:ff9b::/96")
_TRANSLATED: Final = IPv6Network("::ffff:0:0:0/96")

_NO_SINGLE_MACHINE: Final = tuple(map(IPv4Network, ("0.0.0.0/8", "192.0.0.0/24", "224.0.0.0/4", "240.0.0.0/4")))
"""This network, protocol assignments (192.0.0.192 has a cloud's metadata), multicast, reserved with broadcast."""

_NO_SINGLE_MACHINE_V6: Final = tuple(map(IPv6Network, ("::/128", "64:ff9b:1::/48", "ff00::/8")))
"""Unspecified, NAT64 by local rules (the IPv4 address in it cannot be known), multicast."""

_CLOUD_SERVICES: Final = frozenset({IPv4Address("100.100.100.200"), IPv4Address("168.63.129.16")})
_CLOUD_SERVICES_V6: Final = (IPv6Network("fd00:ec2::/32"), IPv6Network("fd20:ce::/32"))
"""Addresses at which clouds serve metadata, secrets included, to their machines; most clouds use link-local."""


def effective_address(address: Address) -> Address:
    """Return the IPv4 address that an IPv6 address contains in a standard form; else the address itself."""
    if isinstance(address, IPv4Address):
        return address
    inner = address.ipv4_mapped or address.sixtofour
    if inner is not None:
        return inner
    if address.teredo is not None:
        return address.teredo[1]
    embeds = any(address in network for network in (_COMPATIBLE, _NAT64, _TRANSLATED))
    if embeds and int(address) > 1:  # :: and ::1 are IPv6's own
        return IPv4Address(int(address) & 0xFFFFFFFF)
    return address


def denial_reason(address: Address) -> str:
    """Return why no server may have this address, as the rest of a sentence about it; empty if one may."""
    target = effective_address(address)
    via = "" if target == address else f"leads to {target}, which "
    if target.is_link_local:
        # An IPv6 one would need an interface. At an IPv4 one, clouds serve the secrets of their machines.
        return f"{via}is link-local"
    if isinstance(target, IPv4Address):
        is_machine = not any(target in each for each in _NO_SINGLE_MACHINE)
        is_cloud = target in _CLOUD_SERVICES
    else:
        is_machine = not any(target in each for each in _NO_SINGLE_MACHINE_V6)
        is_cloud = any(target in each for each in _CLOUD_SERVICES_V6)
    if not is_machine:
        return f"{via}is multicast, reserved or unspecified"
    return f"{via}is a cloud metadata service" if is_cloud else ""


# --- records -----------------------------------------------------------------------------------------------------

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,127}", re.ASCII)

RESERVED_NAMES = frozenset({"FRONTEND", "BACKEND"})
"""Names of HAProxy's own rows in its statistics."""


SERVICE_PREFIXES = ("port.", f"{PORT_COUNT}.", "weight.", "state.")
"""Prefixes of the tags for one service, whose name follows."""


class _InvalidField(Exception):
    """A field does not parse; the text is the reason."""


def parse_status(raw: bytes) -> Status | None:
    """Return the status for Serf's word; None for a word without a meaning here (Serf's own `none` included)."""
    try:
        status = Status(raw.decode("ascii"))
    except ValueError:  # of the status or of its bytes
        return None
    return None if status is Status.UNSEEN else status


class TaggedService(Protocol):
    """What validation needs of `ServiceSettings`."""

    @property
    def name(self) -> str:
        """Name of the service."""

    @property
    def tags(self) -> Mapping[str, str]:
        """The regular expression for each tag that the template may use."""

    def matches(self, tags: Mapping[str, str]) -> bool:
        """Return whether a member with these tags serves in the service."""


@dataclass(frozen=True, slots=True)
class TagRules:
    """The part of the settings that validation depends on: all service names, and the services with tag patterns."""

    names: frozenset[str] = frozenset()
    tagged: tuple[TaggedService, ...] = ()

    @classmethod
    def of(cls, services: Iterable[TaggedService]) -> TagRules:
        services = tuple(services)
        return cls(frozenset([each.name for each in services]), tuple([each for each in services if each.tags]))

    def validate_alike(self, other: TagRules, record: MemberRecord) -> bool:
        """Return whether a record is sure to parse the same under both rules."""
        return self.tagged == other.tagged and not may_have_service_tags(record)


NO_RULES = TagRules()


def may_have_service_tags(record: MemberRecord) -> bool:
    """Return whether a member may have a tag such as `port.NAME`: only then do the names of services matter.

    This runs for every member after an edit of the services, so it only looks for a dot in the names of the tags.
    """
    return b"." in b"".join(record.tags)


def stripped_tags(tags: Mapping[bytes, bytes]) -> dict[bytes, bytes]:
    """Return tags without surrounding whitespace. `state` wins over `state `: it is the one that commands set."""
    return {key.strip(): value.strip() for key, value in tags.items() if key == key.strip() or key.strip() not in tags}


def with_implied_tags(tags: dict[bytes, bytes]) -> dict[bytes, bytes]:
    """Return the tags with those that the member's further sites stand for."""
    if b"hosts" not in tags and b"paths" not in tags:
        return tags
    implied = implied_tags({key.decode("latin-1"): value.decode("latin-1") for key, value in tags.items()})
    return {key.encode("latin-1"): value.encode("latin-1") for key, value in implied.items()} | tags


def parse_member(record: MemberRecord, rules: TagRules = NO_RULES) -> Member | Quarantined:
    """Return the member of a record, or a `Quarantined` with the field that does not parse and the reason."""
    raw = with_implied_tags(stripped_tags(record.tags))
    tags = {printable(key): printable(value) for key, value in raw.items()}
    if record.is_listed or REGISTRAR in tags:  # a container has no ranges: a host's next port is another container's
        raw = {key: value for key, value in raw.items() if key.partition(b".")[0] != PORT_COUNT.encode()}
    try:
        for service in rules.tagged:
            if service.matches(tags):
                _check_tags(raw, service)
        name = _name("name", record.name)
        return Member(
            name=name,
            node=_node(record, raw[b"node"]) if b"node" in raw else name,
            address=_address(record.address),
            role=tags.get("role"),
            port=_number(raw, "port"),
            weight=_number(raw, "weight"),
            state=_with_health(_state(raw, "state"), tags),
            tags=tags,
            service_tags=_service_tags(raw, _services_in(tags), rules.names),
            is_listed=record.is_listed,
            port_count=_port_count(raw, ""),
        )
    except _InvalidField as error:
        return Quarantined(
            shown_name(record.name),
            str(error),
            _address_or_none(record.address),
            valid_node(record),
            _valid_states(raw, _services_in(tags)),
        )


def template_tags(tags: Mapping[str, str], patterns: Mapping[str, str]) -> Mapping[str, str]:
    """Return the tags that a template may use; a value that is not valid is empty, as for a member without the tag."""
    if not patterns:
        return NO_TAGS
    return {tag: value if _fits(value := tags.get(tag, ""), pattern) else "" for tag, pattern in patterns.items()}


def _check_tags(tags: Mapping[bytes, bytes], service: TaggedService) -> None:
    """Raise _InvalidField for a tag that the service gives to the template, if its value does not fit."""
    for tag, pattern in service.tags.items():
        raw = tags.get(tag.encode())
        if raw is None:
            continue
        value = raw.decode("ascii", "replace")
        if _fits(value, pattern):
            continue
        if not VALUE.fullmatch(value):
            raise _InvalidField(
                f"tag {tag} {_shown(raw)} must be {VALUE_RULE}, since "
                f"services.tags of {service.name} gives it to the template"
            )
        raise _InvalidField(f"tag {tag} {_shown(raw)} does not match {pattern}, from services.tags of {service.name}")


def _fits(value: str, pattern: str) -> bool:
    """Return whether a value is safe in HAProxy's configuration, whatever the pattern allows, and matches it."""
    return VALUE.fullmatch(value) is not None and re.fullmatch(pattern, value, re.ASCII) is not None


def _shown(raw: bytes) -> str:
    text = printable(raw[:SHOWN_LENGTH])
    return f"'{text}'" if len(raw) <= SHOWN_LENGTH else f"'{text}' and {len(raw) - SHOWN_LENGTH} bytes more"


def _name(field: str, raw: bytes) -> str:
    text = raw.decode("ascii", "replace")
    if not NAME.fullmatch(text):
        raise _InvalidField(
            f"{field} {_shown(raw)} must be 1 to 128 letters, digits, '.', '_' or '-', and start with a letter or digit"
        )
    if text in RESERVED_NAMES:
        raise _InvalidField(f"{field} {_shown(raw)} is reserved by HAProxy")
    return text


def _node(record: MemberRecord, raw: bytes) -> str:
    """Parse the tag `node`. Only a container from a host's list may be called CONTAINER@HOST."""
    parts = raw.split(b"@", 1) if record.is_listed else [raw]
    return "@".join(_name("tag node", part) for part in parts)


def valid_node(record: MemberRecord) -> str:
    """Return the tag `node`; empty if the member has none that is valid."""
    try:
        return _node(record, stripped_tags(record.tags).get(b"node", b""))
    except _InvalidField:
        return ""


def _valid_states(tags: Mapping[bytes, bytes], services: Iterable[str]) -> Mapping[str, AdminState]:
    """Return the states of a quarantined member that do parse, by service; the empty name is the whole member."""
    state_tags = {"": "state"} | {service: f"state.{service}" for service in services}
    found = {}
    for service, tag in state_tags.items():
        try:
            found[service] = _state(tags, tag)
        except _InvalidField:
            continue
    return found


def _address(raw: bytes) -> Address:
    if len(raw) == 4:
        address: Address = IPv4Address(raw)
    elif len(raw) == 16:
        v6 = IPv6Address(raw)
        address = v6.ipv4_mapped or v6
    else:
        raise _InvalidField(f"address has {len(raw)} bytes, neither 4 nor 16")
    if reason := denial_reason(address):
        raise _InvalidField(f"address {address} {reason}")
    return address


def _address_or_none(raw: bytes) -> Address | None:
    try:
        return _address(raw)
    except _InvalidField:
        return None


def _services_in(tags: Iterable[str]) -> frozenset[str]:
    """Return the services for which there are tags; no service has a name that does not parse."""
    names = (tag.partition(".")[2] for tag in tags if tag.startswith(SERVICE_PREFIXES))
    return frozenset(name for name in names if NAME.fullmatch(name))


def _service_tags(
    tags: Mapping[bytes, bytes], suffixes: Iterable[str], services: Container[str]
) -> dict[str, ServiceTags]:
    found = {}
    for name in suffixes:
        try:
            found[name] = ServiceTags(
                _number(tags, f"port.{name}"),
                _number(tags, f"weight.{name}"),
                _state(tags, f"state.{name}"),
                _port_count(tags, f".{name}"),
            )
        except _InvalidField:
            if name in services:  # otherwise the tag belongs to another program
                raise
    return found


def _port_count(tags: Mapping[bytes, bytes], suffix: str) -> int | None:
    count = _number(tags, PORT_COUNT + suffix)
    if count is None:
        return None
    first = _number(tags, f"port{suffix}") or _number(tags, "port")
    if first is not None and first + count - 1 > HIGHEST_PORT:
        raise _InvalidField(f"tag {PORT_COUNT}{suffix} '{count}' leads from port {first} beyond {HIGHEST_PORT}")
    return count


def _number(tags: Mapping[bytes, bytes], tag: str) -> int | None:
    value = _canonical(tags, tag)
    return None if value is None else int(value)


def _state(tags: Mapping[bytes, bytes], tag: str) -> AdminState:
    value = _canonical(tags, tag)
    return AdminState.READY if value is None else AdminState(value)


def _with_health(state: AdminState, tags: Mapping[str, str]) -> AdminState:
    """Return `drain` for a ready container that Docker calls unhealthy, so that it serves only as a last resort."""
    return AdminState.DRAIN if state is AdminState.READY and is_unhealthy(tags) else state


def _canonical(tags: Mapping[bytes, bytes], tag: str) -> str | None:
    """Return a port, weight or state; None if the member has no such tag."""
    raw = tags.get(tag.encode())
    if raw is None:
        return None
    value = canonical(tag, raw.decode("ascii", "replace"))
    if value is None:
        raise _InvalidField(f"tag {tag} {_shown(raw)} is not {expected(tag)}")
    return value
