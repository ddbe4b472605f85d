"""Anonymizes a recording so that it still replays to the same decisions. Pure.

- Names keep their order, since ties are decided by name. A name that does not parse is replaced by one that does not.
- Addresses keep their first half, and stay in the same networks within it: the policy looks at networks.
- Tags that no service matches, and that mean nothing to rosterd, are left out.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache
from hashlib import blake2b
from ipaddress import ip_address
from typing import Any

from rosterd.members.validation import NAME, RESERVED_NAMES, denial_reason
from rosterd.model import Address
from rosterd.recording.frames import Frame, Json
from rosterd.settings import ServiceSettings
from rosterd.settings.servers import static_name

MEANINGFUL_TAGS = frozenset({"node", "port", "weight", "state"})


def anonymized(frames: Sequence[Frame], key: bytes) -> list[Frame]:
    """Return the frames with other names and addresses; `key` is secret, and makes each recording different."""
    static = sorted({static_name(each) for service in _settings_in(frames) for each in service.static_servers})
    names = {**_renamed(_names(frames), "node"), **{name: f"static-{n}:1" for n, name in enumerate(static, 1)}}
    services = _renamed(_services(frames), "service")
    tags = MEANINGFUL_TAGS.union(*(service.match for service in _settings_in(frames)))

    @cache
    def address(text: str) -> str:
        return str(_moved(ip_address(text), key))

    words = _Anonymizer(names, services, address, tags)
    return [words.frame(frame) for frame in frames]


class _Anonymizer:
    """Replaces names and addresses; each section of a frame has a rule for its keys, and one for its values."""

    def __init__(
        self, names: Mapping[str, str], services: Mapping[str, str], address: Callable[[str], str], tags: frozenset[str]
    ) -> None:
        self._names = names
        self._services = services
        self._address = address
        self._tags = tags
        self._keys: Mapping[str, Callable[[str], str]] = {
            **dict.fromkeys(("members", "damped", "strictly_damped"), self._name),
            **dict.fromkeys(("facts", "settings"), str),
            "tracked": self._service,
            "history": self._place,
        }
        self._values: Mapping[str, Callable[[Json], Json]] = {
            "members": self._entry,
            "served": self._line,
            "decided": self._line,
            "history": lambda uses: [[self._name(name), until] for name, until in uses],
            "tracked": self._service,
            "why": lambda text: " ".join(map(self._word, text.split())),
            "own_addresses": lambda addresses: sorted(map(self._address, addresses)),
            "own_binds": lambda binds: sorted(map(self._bind, binds)),
            "services": lambda services: [self._settings(service) for service in services],
        }

    def frame(self, frame: Frame) -> Frame:
        return {
            **frame,
            "set": {
                section: {self._key(section, key): self._value(section, key, value) for key, value in values.items()}
                for section, values in frame["set"].items()
            },
            "gone": {section: [self._key(section, key) for key in keys] for section, keys in frame["gone"].items()},
        }

    def _key(self, section: str, key: str) -> str:
        return self._keys.get(section, self._server)(key)

    def _value(self, section: str, key: str, value: Json) -> Json:
        """Facts and settings have a rule by their key."""
        rule = self._values.get(key if section in {"facts", "settings"} else section)
        return value if rule is None else rule(value)

    def _name(self, name: str) -> str:
        return self._names.get(name, name)

    def _service(self, name: str) -> str:
        return self._services.get(name, name)

    def _server(self, key: str) -> str:
        service, _, name = key.partition("/")
        return f"{self._service(service)}/{self._name(name)}"

    def _place(self, key: str) -> str:
        service, bind = key.split("/", 1)
        return f"{self._service(service)}/{self._bind(bind)}"

    def _bind(self, text: str) -> str:
        address, _, port = text.partition("/")
        return f"{self._address(address)}/{port}"

    def _line(self, line: Json) -> Json:
        return [line[0], self._address(line[1]), *line[2:5]]

    def _settings(self, service: Json) -> Json:
        if static := ServiceSettings.model_validate(service).static_servers:
            service = {**service, "static_servers": [self._name(static_name(each)) for each in static]}
        service = {key: value for key, value in service.items() if key != "server_tls"}
        names = {key: self._service(service[key]) for key in ("name", "canary_of") if service.get(key)}
        return {**service, **names, "hosts": [], "paths": [], "strip_path": False, "tags": {}, "spill_priority": []}

    def _entry(self, row: Json) -> Json:
        if (record := row["record"]) is None:
            return row
        tags = {
            self._tag(key): value for key, value in record["tags"].items() if key in self._tags or self._tag(key) != key
        }
        if "node" in tags:
            tags["node"] = self._name(tags["node"])
        raw = bytes.fromhex(record["address"])
        moved = ip_address(self._address(str(ip_address(raw)))).packed if len(raw) in (4, 16) else raw
        return {**row, "record": {**record, "name": self._name(record["name"]), "address": moved.hex(), "tags": tags}}

    def _tag(self, key: str) -> str:
        """Return the name of a tag, which may end with that of a service."""
        kind, _, service = key.partition(".")
        return f"{kind}.{self._service(service)}" if kind in MEANINGFUL_TAGS and service in self._services else key

    def _word(self, word: str) -> str:
        """Replace a name or an address within a reason."""
        try:
            return self._address(word)
        except ValueError:
            return self._name(word)


def _moved(address: Address, key: bytes) -> Address:
    """Map an address to another one, preserving the length of common prefixes."""
    if address.is_unspecified:
        return address
    size, number = address.max_prefixlen, int(address)
    result = number >> size // 2
    for place in range(size // 2 - 1, -1, -1):
        prefix = (number >> (place + 1)).to_bytes(16, "big")
        flip = blake2b(bytes([size, place]) + prefix, key=key, digest_size=1).digest()[0] & 1
        result = result << 1 | ((number >> place & 1) ^ flip)
    moved = type(address)(result)
    # Single addresses that may not serve, such as that of a metadata service, have to stay what they are.
    return moved if bool(denial_reason(moved)) is bool(denial_reason(address)) else address


def _renamed(names: Iterable[str], word: str) -> dict[str, str]:
    ordered = sorted(set(names) - RESERVED_NAMES - {""})
    width = len(str(len(ordered)))
    return {
        name: f"{word}{' ' if not NAME.fullmatch(name) else '-'}{number:0{width}}"
        for number, name in enumerate(ordered, 1)
    }


def _names(frames: Iterable[Frame]) -> Iterable[str]:
    for frame in frames:
        members = frame["set"].get("members", {})
        yield from members
        for row in members.values():
            if record := row["record"]:
                yield from (record["name"], record["tags"].get("node", ""))
        for section in ("served", "decided", "why", "template_servers"):
            yield from (key.partition("/")[2] for key in frame["set"].get(section, {}))
        for uses in frame["set"].get("history", {}).values():
            yield from (name for name, _ in uses)


def _services(frames: Iterable[Frame]) -> Iterable[str]:
    for frame in frames:
        yield from (service["name"] for service in frame["set"].get("settings", {}).get("services", ()))


def _settings_in(frames: Iterable[Frame]) -> Iterable[ServiceSettings]:
    services: Iterable[Any] = (
        service for frame in frames for service in frame["set"].get("settings", {}).get("services", ())
    )
    return map(ServiceSettings.model_validate, services)
