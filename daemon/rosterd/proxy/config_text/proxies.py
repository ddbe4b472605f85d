"""The frontends and backends of a configuration, each with the lines that it inherits from `defaults`."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from rosterd.proxy.config_text.inheritance import with_inherited
from rosterd.proxy.config_text.lines import ConfigLine, ConfigSection, SectionText
from rosterd_node.shared.server_keywords import is_on, value_of


@dataclass(frozen=True, slots=True)
class Proxy:
    """A `frontend`, `backend` or `listen` section. The inherited lines come first."""

    head: ConfigSection
    lines: tuple[ConfigLine, ...]
    _by_start: dict[int, dict[tuple[str, ...], list[ConfigLine]]] = field(
        default_factory=dict, init=False, compare=False, repr=False
    )
    """The lines by their first word, or words. A frontend may have thousands of rules, and of searches."""

    @property
    def name(self) -> str:
        return self.head.name

    @property
    def title(self) -> str:
        return f"{self.head.keyword} {self.head.name}"

    @property
    def is_http(self) -> bool:
        return self.value("mode") == "http"

    @property
    def has_any_server(self) -> bool:
        """False for a section that only answers by itself, such as `listen stats`."""
        return any(line.words[0] in ("server", "server-template", "dispatch") for line in self.lines)

    def all(self, *start: str) -> list[ConfigLine]:
        """Return the lines that begin with these words."""
        if (index := self._by_start.get(len(start))) is None:
            index = self._by_start[len(start)] = {}
            for line in self.lines:
                index.setdefault(tuple(line.words[: len(start)]), []).append(line)
        return list(index.get(start, ()))

    def last(self, keyword: str) -> ConfigLine | None:
        """Return the line with this keyword that applies."""
        return next(reversed(self.all(keyword)), None)

    def value(self, keyword: str) -> str:
        """Return the arguments of that line; empty if there is none."""
        line = self.last(keyword)
        return " ".join(line.words[1:]) if line else ""

    def options_of(self, server: ConfigLine) -> list[str]:
        """Return the options of a `server` line, after those of the `default-server` lines above it."""
        above = (line for line in self.all("default-server") if line.number < server.number)
        return [*(word for line in above for word in line.words[1:]), *_from_address(server)[1:]]

    def value_of(self, server: ConfigLine, option: str) -> str:
        """Return the value of a server's option; empty if it has none."""
        return value_of(option, self.options_of(server))

    def has_flag(self, server: ConfigLine, flag: str) -> bool:
        """Return whether a server has this option, and no later `no-` form of it."""
        return is_on(flag, self.options_of(server))

    @staticmethod
    def address_of(server: ConfigLine) -> str:
        return "".join(_from_address(server)[:1])


def _from_address(server: ConfigLine) -> Sequence[str]:
    """Return the address of a `server` or `server-template` line, and its options."""
    return server.words[3 if server.words[0] == "server-template" else 2 :]


def proxies_in(text: str) -> list[Proxy]:
    """Return the proxies of a configuration, without the internal ones of the shipped fragments."""
    proxies = []
    no_lines: tuple[ConfigLine, ...] = ()
    for number, section, inherited in with_inherited(text, no_lines, _with_lines):
        head = section.head
        if (head.has_servers or head.keyword == "frontend") and not head.name.startswith("rosterd:"):
            proxies.append(Proxy(head, _with_lines(inherited, section, number)))
    return proxies


def _with_lines(inherited: tuple[ConfigLine, ...], section: SectionText, first: int) -> tuple[ConfigLine, ...]:
    return (*inherited, *section.lines(first))
