"""The rules for the text of a template, and the lines that break them.

Pure. The template is rendered without servers and with samples of every kind, and these rules apply to the texts:

- Each service has a `backend` or `listen` section of its name, and in it one server line for each of its members and no
  other.
- A server line has the member's name, address and port, `id` and `weight`; weight 0 for a drain, `disabled` for
  maintenance. These values are compared with HAProxy: a line with other values would cause reloads without end.
- A line of the template for the runtime socket has `level admin`.
- With certificates in the settings, HAProxy serves HTTPS with them.
- The servers of a service with `prefer`, `slow_start_s` or `error_limit` have no agent check: both set weights.
- With `proxy.keep_counters`, HAProxy reads the file with its counters.
- Text that cannot be checked (lines between `.if` and `.endif`, words with `$`) counts as correct.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address, ip_address
from itertools import compress, pairwise, repeat
from typing import NamedTuple

from rosterd.config.templates.template import Template
from rosterd.config.templates.template_variables import WITHOUT_TLS, Trial
from rosterd.model import AdminState, Backend, Server
from rosterd.model.memo import once_for_each
from rosterd.paths import ACME_MAP
from rosterd.proxy.config_text.parser import ParsedSection, Section, sections_of
from rosterd.proxy.runtime_api.responses import Recent
from rosterd.settings import ProxySettings, ServiceSettings, TlsSettings
from rosterd_node.shared.server_keywords import is_disabled, values_of

MAX_RULES_SHOWN = 10

_QUOTE = re.compile(r" \(line \d+ of the text with sample servers: ")

_KINDS: tuple[tuple[str, IPv4Address | IPv6Address, int, AdminState], ...] = (
    ("ready", IPv4Address("192.0.2.11"), 37, AdminState.READY),
    ("ipv6", IPv6Address("2001:db8::11"), 211, AdminState.READY),
    ("drained-by-hand", IPv4Address("192.0.2.12"), 53, AdminState.DRAIN),
    ("drained-by-tag", IPv4Address("192.0.2.13"), 0, AdminState.DRAIN),
    ("off-by-hand", IPv4Address("192.0.2.14"), 59, AdminState.MAINT),
    ("off-by-tag", IPv4Address("192.0.2.15"), 0, AdminState.MAINT),
)
"""A sample server for every form of a server line. No two samples have the same weight, apart from 0."""


@dataclass(frozen=True, slots=True)
class BrokenRule:
    """A line that breaks a rule, or, with line number 0, a missing line."""

    what: str
    remedy: str
    line: int = 0
    text: str = ""

    @property
    def key(self) -> str:
        """Identifies the rule: a line that breaks it with several samples is reported once."""
        return self.remedy if self.line else f"{self.what}: {self.remedy}"


@dataclass(frozen=True, slots=True)
class _Line:
    number: int
    text: str
    words: tuple[str, ...]
    is_conditional: bool

    @property
    def name(self) -> str:
        return self.words[1]

    @property
    def endpoint(self) -> tuple[IPv4Address | IPv6Address, int] | None:
        host, _, port = self.words[2].rpartition("@")[2].rpartition(":")
        try:
            return ip_address(host.removeprefix("[").removesuffix("]")), int(port)
        except ValueError:
            return None

    @property
    def options(self) -> Sequence[str]:
        return self.words[3:]

    @property
    def is_disabled(self) -> bool:
        """True if the server starts in maintenance.

        The other words are left out: a sample lacks its tags, so `maxconn {{ tag }}` would take `disabled` as its
        value. `rosterd check` only warns of that, since the template works while each member has the tag.
        """
        return is_disabled([word for word in self.options if word in ("disabled", "enabled")])


@dataclass(slots=True)
class _Text:
    """The lines of a text to which the rules apply."""

    servers: list[_Line] = field(default_factory=list)
    sockets: list[_Line] = field(default_factory=list)


def rule_samples(services: Iterable[ServiceSettings]) -> tuple[Backend, ...]:
    """Return the sample servers of each service, with which the text for the rules is rendered."""
    return tuple(map(_with_samples, services))


@once_for_each
def _with_samples(service: ServiceSettings) -> Backend:
    return Backend(service.name, tuple(_samples(service.name)))


def broken_rules(
    template: Template,
    trial: Trial,
    proxy: ProxySettings,
    services: Iterable[ServiceSettings],
    tls: TlsSettings = WITHOUT_TLS,
) -> tuple[str, ...]:
    services = tuple(services)
    sections = list(sections_of(trial.judged))
    found = [*_of_socket(_read(each for each in sections if each[1].written.head.keyword == "global"), proxy)]
    found += _of_services(services, sections, trial.empty_sections)
    if tls.is_on and any(service.mode == "http" for service in services):
        found += _of_certificates(trial.judged, proxy, tls)
    if proxy.keep_counters:
        found += _of_counters(trial.judged, proxy)
    sentences: dict[tuple[str, str], str] = {}
    origins = template.origins()
    for each in found:
        place = origins.place_of(each.text)
        sentences.setdefault((each.key, place), _sentence(each, place))
    return (*_trailing_whitespace(template), *sentences.values())[:MAX_RULES_SHOWN] if sentences else ()


def _trailing_whitespace(template: Template) -> Iterator[str]:
    """Yield the invisible cause of many broken rules: Jinja drops a line break only directly after a tag."""
    for label, source in ((template.label, template.source), *((part.label, part.source) for part in template.parts)):
        if found := re.search(r"(?m)(?<![+-])%\}[ \t]+$", source):
            line = source.count("\n", 0, found.start()) + 1
            yield f"{label}:{line}: spaces after a tag add a line break to the output: remove trailing whitespace"


def _samples(service: str) -> Iterator[Server]:
    """Yield servers that differ from those of other services, and stay the same when these come and go."""
    for number, (kind, address, weight, state) in enumerate(_KINDS, 1):
        name = f"sample-{service}-{kind}"
        yield Server(name=name, id=1000 + number, address=address, port=20000 + number, weight=weight, state=state)


# --- the rules --------------------------------------------------------------------------------------------------


def _of_socket(text: _Text, proxy: ProxySettings) -> Iterator[BrokenRule]:
    remedy = "write `stats socket {{ proxy.runtime_socket }} mode 660 level admin expose-fd listeners`"
    ours = [line for line in text.sockets if line.words[2].removeprefix("unix@") == str(proxy.runtime_socket)]
    for line in ours:
        if ("level", "admin") not in pairwise(line.options):
            yield BrokenRule("the runtime socket lacks `level admin`", remedy, line.number, line.text)


def _of_certificates(text: str, proxy: ProxySettings, tls: TlsSettings) -> Iterator[BrokenRule]:
    if tls.acme and not re.search(r"(?m)^\s*http-request return .*THUMBPRINT", text):
        what = "acme.enabled is set, and no line answers the CA's challenges"
        yield BrokenRule(what, 'write `{% include "rosterd:acme" %}` before the other rules of the frontend')
    if str(proxy.tls_dir) not in text.replace(str(proxy.tls_dir / ACME_MAP), ""):
        what = f"{'acme.enabled' if tls.acme else 'tls.certificates'} is set, and no line serves HTTPS with them"
        remedy = "write `bind {{ tls.bind }} ssl crt {{ tls.default_file }} crt {{ tls.folder }}` into the frontend"
        yield BrokenRule(what, remedy)


def _of_counters(text: str, proxy: ProxySettings) -> Iterator[BrokenRule]:
    if str(proxy.counters_file) not in text:
        what = "proxy.keep_counters is set, and section global does not name the file with the counters"
        yield BrokenRule(
            what, 'write `stats-file "{{ proxy.counters_file }}"` there, and a `guid` for each proxy and server'
        )


class _Service(NamedTuple):
    """All that the rules for a service look at, but the numbers of its lines.

    `static` are the names of its servers in the text without members. `weighted_by` is the key by which rosterd sets
    their weights, if it does.
    """

    name: str
    sections: tuple[Section, ...]
    static: frozenset[str]
    weighted_by: str


def _of_services(
    services: Sequence[ServiceSettings], sections: Iterable[tuple[int, Section]], empty: Iterable[ParsedSection]
) -> Iterator[BrokenRule]:
    numbered: defaultdict[str, list[tuple[int, Section]]] = defaultdict(list)
    for number, section in sections:
        if section.written.head.has_servers:
            numbered[section.written.head.name].append((number, section))
    static: defaultdict[str, set[str]] = defaultdict(set)
    for service, name in (key for each in empty for key in each.static):
        static[service].add(name)
    subjects = [
        _Service(
            each.name, tuple(own for _, own in numbered[each.name]), frozenset(static[each.name]), each.weighted_by
        )
        for each in services
    ]
    for subject in compress(subjects, list(_BREAKS_RULES.results(subjects))):
        yield from _of_service(subject, (number for number, _ in numbered[subject.name]))


def _of_service(service: _Service, first_lines: Iterable[int]) -> Iterator[BrokenRule]:
    if not service.sections:
        remedy = f"write `backend {{{{ service.name }}}}` in a loop over the services, or else `backend {service.name}`"
        yield BrokenRule(f"service {service.name} has no section", remedy)
        return
    lines = _read(zip(first_lines, service.sections, strict=False)).servers
    servers = tuple(_samples(service.name))
    yield from _of_names(service.name, servers, lines, service.static)
    of_members = [(line, server) for server in servers for line in lines if line.name == server.name]
    yield from _of_lines(of_members)
    for line in lines if service.weighted_by else ():
        if "agent-check" in line.options:  # by words, as in `is_disabled`
            has = f"service {service.name} has `{service.weighted_by}` in the settings"
            remedy = "leave one of the two out: each sets the weights"
            yield BrokenRule(f"{has}, and its servers have an agent check", remedy, line.number, line.text)


_BREAKS_RULES = Recent[_Service, bool](lambda service: any(_of_service(service, repeat(1))))
"""After an edit, only the services whose text has changed are read."""


def _of_names(
    service: str, servers: Iterable[Server], lines: list[_Line], own: Collection[str]
) -> Iterator[BrokenRule]:
    """Yield the servers without a line, or with several; `own` are the names in the text without members."""
    names = {server.name for server in servers}
    missing = [server for server in servers if all(line.name != server.name for line in lines)]
    strange = [line for line in lines if line.name not in names and line.name not in own and "$" not in line.name]
    for line in strange if missing else ():
        yield BrokenRule(
            "a server line that depends on servers has the name of none",
            "write one line for each of `service.servers`, which begins with `{{ server.line }}`",
            line.number,
            line.text,
        )
    if missing and not strange and not any("$" in line.name for line in lines):
        what = f"a server has no line (state {missing[0].state.value}, address {missing[0].address})"
        loop = f'{{% for server in services["{service}"].servers %}}'
        remedy = f"write `{{{{ server.line }}}}` in the loop `{loop}`, whatever the server's state and address"
        yield BrokenRule(what, remedy)
    for server in servers:
        found = [line for line in lines if line.name == server.name and not line.is_conditional]
        for line in found[1:]:
            remedy = "write one for each server"
            yield BrokenRule("a server has a second line", remedy, line.number, line.text)


def _of_lines(of_members: Sequence[tuple[_Line, Server]]) -> Iterator[BrokenRule]:
    """Yield the rules that the members' lines break; only one if a line without `server.line` breaks several."""
    found = [rule for line, server in of_members for rule in _of_line(line, server)]
    by_hand = [line for line, _ in of_members if not {"id", "weight"} <= set(line.options)]
    if by_hand and len({rule.remedy for rule in found}) > 1:
        what = "a hand-written server line lacks some of the member's id, weight, state and address"
        remedy = "write `{{ server.line }}` in place of `server`, the name and the address, and keep the other options"
        yield BrokenRule(what, remedy, by_hand[0].number, by_hand[0].text)
    else:
        yield from found


def _of_line(line: _Line, server: Server) -> Iterator[BrokenRule]:
    if line.endpoint != server.endpoint and "$" not in line.words[2]:
        what = f"a server line has another address or port than {server.address} port {server.port}"
        remedy = "write `{{ server.address }}:{{ server.port }}`, with IPv6 in brackets"
        yield BrokenRule(what, remedy, line.number, line.text)
    yield from _of_option(line, server, "id", server.id, "{{ server.id }}")
    weight = 0 if server.state is AdminState.DRAIN else server.weight
    yield from _of_option(line, server, "weight", weight, '{{ 0 if server.state.value == "drain" else server.weight }}')
    is_off = line.is_disabled
    if is_off is not (server.state is AdminState.MAINT):
        by = "" if not is_off or "disabled" in line.text.split() else " by its `default-server` line"
        what = f"a server in state {server.state.value} is {'' if is_off else 'not '}`disabled`{by}"
        remedy = 'write `disabled` where `server.state.value == "maint"`, and only there'
        yield BrokenRule(what, remedy, line.number, line.text)


def _of_option(line: _Line, server: Server, option: str, wanted: int, expression: str) -> Iterator[BrokenRule]:
    values = values_of(option, line.options)
    remedy = f"write `{option} {expression}`"
    if not values:
        yield BrokenRule(f"a server line has no `{option}`", remedy, line.number, line.text)
    elif str(wanted) != values[-1] and "$" not in "".join(values):
        what = f"a server line has {option} {values[-1]} instead of {wanted} (state {server.state.value})"
        if values[-2:-1] == [str(wanted)]:  # as behind `server.line`
            remedy = f"remove `{option} {values[-1]}`"
            if option == "weight":
                remedy += ", and set `weight` in the service's settings or as a member's tag"
        yield BrokenRule(what, remedy, line.number, line.text)


def _sentence(rule: BrokenRule, place: str) -> str:
    if not rule.line:
        return f"{place}: {rule.what}: {rule.remedy}"
    quoted = " ".join(rule.text.split())
    return f"{place}: {rule.what}: {rule.remedy} (line {rule.line} of the text with sample servers: {quoted})"


def without_quote(sentence: str) -> str:
    """Return a broken rule without the line that it quotes, whose values may be secrets."""
    return _QUOTE.split(sentence)[0]


# --- reading ----------------------------------------------------------------------------------------------------


def _read(sections: Iterable[tuple[int, Section]]) -> _Text:
    """Read sections, each with the number of its first line."""
    found = _Text()
    for line, proxy in (each for number, section in sections for each in section.lines(number)):
        section = line.section
        words = tuple(line.words)
        if words[0] == "server":
            words = (*words[:3], *proxy.certain_defaults, *words[3:])
        server_or_socket = _Line(line.number, line.text, words, line.is_conditional) if len(words) > 2 else None
        if server_or_socket is None:
            continue
        if words[0] == "server" and section.has_servers:
            found.servers.append(server_or_socket)
        elif words[:2] == ("stats", "socket") and section.keyword == "global":
            found.sockets.append(server_or_socket)
    return found
