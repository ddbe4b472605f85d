"""Anonymizes a recording so that it still replays to the same decisions. Pure.

The result is built from what this module lists, so any other setting, tag, section or reason is left out.

- Names keep their order, since ties are decided by name. A name that does not parse is replaced by one that does not.
- Addresses keep their first half, and stay in the same networks: the policy looks at networks.
- Tags that a service matches or gives to the template get other names and values, which compare as before.
- Server ids are numbered anew: they are hashes of names and addresses, which could be guessed.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache
from hashlib import blake2b
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Final

from rosterd.escaping import printable
from rosterd.hold_reasons import REASONS
from rosterd.members.table import BALANCER_ROLE
from rosterd.members.validation import (
    NAME,
    RESERVED_NAMES,
    denial_reason,
    effective_address,
    parse_status,
    stripped_tags,
    template_tags,
    with_implied_tags,
)
from rosterd.model import Address, AdminState
from rosterd.recording.frames import Frame, Json
from rosterd.services.declared.blocks import DivisibleService
from rosterd.services.keys import PUBLIC, marked
from rosterd.services.servers import static_name
from rosterd.settings import PolicySettings
from rosterd.values import STORED
from rosterd_node.hosts.listing import HOST, RETIRED
from rosterd_node.shared.sites import names_in
from rosterd_node.shared.tags import HEALTH, NUMBER, PORT_COUNT, REGISTRAR, is_unhealthy

HARMLESS_OF_SERVICE: Final = marked(DivisibleService, PUBLIC)

_HARMLESS_OF_POLICY: Final = (bool, int, float)
"""Types of values: nearly every key of the policy decides."""

_HARMLESS_FACTS: Final = ("health_score", "agent_answers", "guard_overridden", "knows_answered")
_HARMLESS_VALUES: Final = frozenset({"", BALANCER_ROLE, "backend"})
_STATES: Final = frozenset(state.value for state in AdminState)

_ADDRESS = r"(?P<address>[0-9a-f.:]+)(?:, which leads to (?P<target>[0-9.]+),)?"
_HARMLESS_REASONS: Final = tuple(
    re.compile(words)
    for words in (
        f"damped|kept: (?:{'|'.join(REASONS)})",
        r"(?P<name>\S+) has its port",
        "what it declares is refused",
        "the template has a server of its own by this name: rename one of the two(?:, or delete its line)?",
        r"the template has it track (?P<server>\S+), which is not served",
        rf"{_ADDRESS} port \d+ is the balancer's own",
        rf"{_ADDRESS} is this machine's own address: policy\.own_ports does not name port \d+",
        rf"address {_ADDRESS} (?:is loopback, which policy\.networks does not name|is in none of policy\.networks)",
    )
)
"""The recorded reasons, with a group for each part that is replaced."""

_Rule = Callable[[Json], Json]


def anonymized(frames: Sequence[Frame], key: bytes) -> list[Frame]:
    """Return the frames with other names and addresses; `key` is secret, and makes each recording different."""
    services = [each for frame in frames for each in _services_in(frame) or ()]
    anonymizer = _Anonymizer(services, key)
    for frame in frames:  # names can be numbered in their order only when all are known
        anonymizer.frame(frame)
    anonymizer.number_names()
    return [anonymizer.frame(frame) for frame in frames]


def _services_in(frame: Frame) -> list[DivisibleService] | None:
    found = frame["set"].get("settings", {}).get("services")
    return found and [DivisibleService.model_validate(each, context=STORED) for each in found]


class _Anonymizer:
    """Replaces names and addresses; each section of a frame has a rule for its keys, and one for its values."""

    def __init__(self, services: Sequence[DivisibleService], key: bytes) -> None:
        self._key = key
        self._address: Callable[[str], str] = cache(lambda text: str(_moved(ip_address(text), key)))
        self._aliases: defaultdict[str, dict[str, str]] = defaultdict(dict)
        self._ids: dict[int, int] = {}
        self._service_names = {name for each in services for name in (each.name, each.declared_as)}
        self._strangers = {names for each in services for names in each.strangers}
        self._matched = {"role"}.union(*(each.match for each in services))
        self._patterns = sorted({pair for each in services for pair in each.tags.items()})
        static = sorted({static_name(server) for each in services for server in each.static_servers})
        self._static = {name: f"static-{number}:1" for number, name in enumerate(static, 1)}
        self._current: Mapping[str, DivisibleService] = {}

    def number_names(self) -> None:
        """Give each name that has occurred its alias."""
        for word, aliases in self._aliases.items():
            width = len(str(len(aliases)))
            for number, name in enumerate(sorted(aliases), 1):
                aliases[name] = f"{word}{'-' if word != 'node' or NAME.fullmatch(name) else ' '}{number:0{width}}"

    def frame(self, frame: Frame) -> Frame:
        if services := _services_in(frame):
            self._current = {each.name: each for each in services}
        new = {name: dict(self._section(name, values)) for name, values in frame["set"].items()}
        gone = {name: list(map(rules[0], keys)) for name, keys in frame["gone"].items() if (rules := self._rules(name))}
        outer = {key: frame[key] for key in ("at", "time", "is_whole")}
        return {**outer, "set": {name: values for name, values in new.items() if values}, "gone": gone}

    def _section(self, name: str, values: Mapping[str, Json]) -> Iterator[tuple[str, Json]]:
        if name in {"facts", "settings"}:
            by_key: Mapping[str, _Rule] = {
                **dict.fromkeys(_HARMLESS_FACTS, _same),
                "own_addresses": lambda addresses: sorted(map(self._address, addresses)),
                "own_binds": lambda binds: sorted(map(self._bind, binds)),
                "policy": self._policy,
                "declared": lambda names: list(map(self._service, names)),
                "services": lambda _: list(map(self._settings, self._current.values())),
            }
            yield from ((key, by_key[key](value)) for key, value in values.items() if key in by_key)
        elif name in {"served", "decided"}:
            yield from ((self._server(key), self._line(key, line)) for key, line in values.items())
        elif rules := self._rules(name):
            yield from ((rules[0](key), rules[1](value)) for key, value in values.items())

    def _rules(self, section: str) -> tuple[_Rule, _Rule] | None:
        rules: Mapping[str, tuple[_Rule, _Rule]] = {
            **dict.fromkeys(("damped", "strictly_damped"), (self._name, _same)),
            **dict.fromkeys(
                ("answering", "answered", "by_hand", "refused", "served", "decided"), (self._server, _same)
            ),
            **dict.fromkeys(("forgotten", "written_off", "down_since", "enabled"), (self._server, _same)),
            **dict.fromkeys(("long_out", "unreachable", "zeroed"), (self._server, _same)),
            "members": (self._name, self._entry),
            "template_servers": (self._server, self._id),
            "serving_static": (self._server, lambda endpoint: endpoint and [self._address(endpoint[0]), endpoint[1]]),
            "tracked": (self._service, self._service),
            "history": (self._place, lambda uses: [[self._name(name), until] for name, until in uses]),
            "was_dead": (self._place, lambda names: list(map(self._name, names))),
            "why": (self._server, self._reason),
        }
        return rules.get(section)

    def _alias(self, word: str, text: str) -> str:
        return self._aliases[word].setdefault(text, "")

    def _name(self, name: str) -> str:
        if of_range := re.fullmatch(r"([^:]+)(:[0-9]{1,5})", name):
            return self._name(of_range[1]) + of_range[2]
        return name if name in RESERVED_NAMES or not name else self._alias("node", name)

    def _service(self, name: str) -> str:
        return self._alias("service", name)

    def _server(self, key: str) -> str:
        service, _, name = key.partition("/")
        return f"{self._service(service)}/{self._static.get(name) or self._name(name)}"

    def _place(self, key: str) -> str:
        service, bind = key.split("/", 1)
        return f"{self._service(service)}/{self._bind(bind)}"

    def _bind(self, text: str) -> str:
        address, _, port = text.partition("/")
        return f"{self._address(address)}/{port}"

    def _id(self, number: int | None) -> int | None:
        return number and self._ids.setdefault(number, len(self._ids) + 1)

    def _line(self, key: str, line: Json) -> Json:
        number, address, port, weight, state, *rest = line
        service = self._current.get(key.partition("/")[0])
        tags = {
            self._template_tag(tag, service.tags[tag]): value and self._alias("value", value)
            for tag, value in (rest[0] if rest else {}).items()
            if service and tag in service.tags
        }
        return [self._id(number), self._address(address), port, weight, state, *([tags] if tags else [])]

    def _reason(self, reason: str) -> str:
        found = next(filter(None, (words.fullmatch(reason) for words in _HARMLESS_REASONS)), None)
        if found is None:
            return "not shown"
        rules = {"name": self._name, "server": self._server, "address": self._address, "target": self._address}
        for group, text in reversed(found.groupdict().items()):
            if text:
                reason = reason[: found.start(group)] + rules[group](text) + reason[found.end(group) :]
        return reason

    def _policy(self, given: Json) -> Json:
        policy = PolicySettings.model_validate(given, context=STORED)
        networks = []
        for network in policy.networks:
            move = _moved if network.num_addresses == 1 else _shuffled
            networks.append(str(ip_network((move(network[0], self._key), network.prefixlen), strict=False)))
        numbers = {key: value for key, value in policy if key in given and isinstance(value, _HARMLESS_OF_POLICY)}
        return {"networks": networks, "own_ports": list(policy.own_ports), **numbers}

    def _settings(self, service: DivisibleService) -> Json:
        return {
            "name": self._service(service.name),
            "canary_of": service.canary_of and self._service(service.canary_of),
            "static_servers": [self._static[static_name(each)] for each in service.static_servers],
            "match": dict(self._tag(tag, value) for tag, value in service.match.items()),
            "tags": {self._template_tag(*pair): "value-[0-9]+" for pair in service.tags.items()},
            **service.model_dump(mode="json", include=set(HARMLESS_OF_SERVICE)),
            **self._division(service),
            **self._block_tags(service),
        }

    def _block_tags(self, service: DivisibleService) -> Json:
        tags = [self._tag(tag, service.match[tag])[0] for tag in service.block_tags]
        return {"block_tags": tags} if tags else {}

    def _division(self, service: DivisibleService) -> Json:
        if not service.strangers:
            return {}
        strangers = [names_in(self._names(each)) for each in service.strangers]
        return {"part_of": service.part_of and self._service(service.part_of), "strangers": strangers}

    def _names(self, names: str) -> dict[str, str]:
        """Return one tag in place of all hosts and paths of a member."""
        return {"hosts": self._alias("value", names)} if names else {}

    def _entry(self, row: Json) -> Json:
        kept = {key: row[key] for key in ("status", "since", "unfit_since")}
        if (record := row["record"]) is None:
            return {**kept, "record": None}
        raw = bytes.fromhex(record["address"])
        address = _moved(ip_address(raw), self._key).packed if len(raw) in (4, 16) else bytes(len(raw))
        status = record["status"] if parse_status(record["status"].encode("latin-1")) else "none"
        tags = self._tags(record["tags"])
        if record["port"] == 0 and HOST in record["tags"]:  # a host's container, for which the policy has other rules
            parts = record["tags"].get("node", record["name"]).split("@", 1)
            tags |= {"node": "@".join(map(self._name, parts)), HOST: self._name(record["tags"][HOST])}
        hidden = {"name": self._name(record["name"]), "address": address.hex(), "tags": tags}
        return {**kept, "record": {**hidden, "port": record["port"], "status": status}}

    def _tags(self, recorded: Mapping[str, str]) -> dict[str, str]:
        raw = stripped_tags({tag.encode("latin-1"): value.encode("latin-1") for tag, value in recorded.items()})
        tags = {printable(tag): printable(value) for tag, value in with_implied_tags(raw).items()}
        kept = dict(self._tag(tag, value) for tag, value in tags.items() if tag in self._matched or self._kind(tag))
        if self._strangers:
            kept |= self._names(names_in(tags))
        if REGISTRAR in tags and any(tag.startswith(PORT_COUNT) for tag in kept):
            kept[REGISTRAR] = "true"  # so that the count stays without effect
        if RETIRED in tags:
            kept[RETIRED] = "true"
        if is_unhealthy(tags):
            kept[HEALTH] = tags[HEALTH]
        for tag, pattern in self._patterns:
            if tag in tags:
                value = template_tags(tags, {tag: pattern})[tag]
                kept[self._template_tag(tag, pattern)] = self._alias("value", value) if value else "invalid"
        return kept

    def _kind(self, tag: str) -> str:
        """Return what a tag means to rosterd, also if it is for one service; empty if it means nothing."""
        kind, dot, service = tag.partition(".")
        is_known = kind in {"port", PORT_COUNT, "weight", "state"} and (not dot or service in self._service_names)
        return kind if is_known or tag == "node" else ""

    def _tag(self, tag: str, value: str) -> tuple[str, str]:
        """Return a tag of a member or of `match`. A value that was invalid still is."""
        kind = self._kind(tag)
        if kind == "node":
            return tag, self._name(value)
        if not kind:
            name = tag if tag == "role" else self._alias("tag", tag)
            return name, value if value in _HARMLESS_VALUES else self._alias("value", value)
        name = tag if tag == kind else f"{kind}.{self._service(tag.partition('.')[2])}"
        is_valid = value.lower() in _STATES if kind == "state" else NUMBER.fullmatch(value)
        return name, value if is_valid else self._alias("value", value)

    def _template_tag(self, tag: str, pattern: str) -> str:
        """A tag gets a name for each of its patterns, since a value may fit only some."""
        return self._alias("template-tag", f"{tag} {pattern}")


def _same(value: Json) -> Json:
    return value


def _moved(address: Address, key: bytes) -> Address:
    """Return another address to which the same rules apply."""
    target = effective_address(address)
    if isinstance(address, IPv6Address) and isinstance(target, IPv4Address):
        # The IPv4 address inside moves as it does elsewhere.
        change = int(target) ^ int(_moved(target, key))
        if address.sixtofour:
            return IPv6Address(int(_shuffled(address, key)) ^ change << 80)
        return IPv6Address(int(address) ^ change)
    moved = _shuffled(address, key)
    # Single addresses with a meaning, such as ::1 or that of a metadata service, have to stay what they are.
    is_alike = bool(denial_reason(moved)) is bool(denial_reason(address)) and moved.is_loopback is address.is_loopback
    return moved if is_alike and not address.is_unspecified else address


def _shuffled(address: Address, key: bytes) -> Address:
    """Map the second half of an address to another one, preserving the length of common prefixes."""
    size = address.max_prefixlen
    number = int(address)
    result = number >> size // 2
    for place in range(size // 2 - 1, -1, -1):
        prefix = (number >> (place + 1)).to_bytes(16, "big")
        flip = blake2b(bytes([size, place]) + prefix, key=key, digest_size=1).digest()[0] & 1
        result = result << 1 | ((number >> place & 1) ^ flip)
    return type(address)(result)
