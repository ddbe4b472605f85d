"""The rules by which a map chooses a backend. Pure.

HAProxy takes a name that no backend has for no match, so the request goes to `default_backend`.
"""

import re
from collections.abc import Collection, Iterable, Sequence
from typing import Final, NamedTuple

from rosterd.proxy.config_text.proxies import Proxy

_BY_MAP: Final = re.compile(
    r"(?P<prefix>[\w.:-]*)%\[.*,map(?:_(?:str|beg|sub|dir|dom|end|reg|ip|int))?"
    r"""\(["']?(?P<file>[^,)"']+)["']?(?:,["']?(?P<default>[^)"']*)["']?)?\)\](?P<suffix>[\w.:-]*)"""
)


class MapRule(NamedTuple):
    """A name for `use_backend` whose last converter is a map."""

    prefix: str
    file: str
    default: str
    suffix: str


def map_rules(proxies: Iterable[Proxy]) -> list[MapRule]:
    targets = {name for each in proxies for line in each.all("use_backend") for name in line.words[1:2]}
    return [MapRule(*found.groups("")) for found in map(_BY_MAP.fullmatch, sorted(targets)) if found]


def dead_ends(rule: MapRule, values: Iterable[str], proxies: Sequence[Proxy]) -> list[str]:
    """Return the names that these values of the map give, and that no backend has."""
    backends = {each.name for each in proxies if each.head.has_servers}
    return sorted({f"{rule.prefix}{value}{rule.suffix}" for value in values if value} - backends)


def names_any(content: bytes, backends: Collection[str], rules: Iterable[MapRule]) -> bool:
    """Return whether a map has one of these backends as a value. Any map may reach `use_backend` by a variable."""
    parts = {name.removeprefix(rule.prefix).removesuffix(rule.suffix) for rule in rules for name in backends}
    names = (name.encode(errors="surrogateescape") for name in {*backends, *parts})
    values = b"|".join(re.escape(name) for name in names if name in content)
    return bool(values and re.search(rb"(?m)^(?!#)[ \t]*\S+[ \t]+(?:%s)[ \t\r]*$" % values, content))
