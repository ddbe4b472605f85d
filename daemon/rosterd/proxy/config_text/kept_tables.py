"""The lines by which an old worker hands its stick tables to the new one. Pure.

- Only the tables of `stick` rules get them. One that only tracks starts empty, and so do rosterd's own: the shipped
  template relies on a reload to forget a removed password.
- The socket is a file for HAProxy's user alone: peers have no login, and a table may hold session cookies.
- The lines are no part of the config hash. They follow from other lines, and a reload just to get them would empty the
  very tables that they are to keep.

Source: HAProxy's configuration manual, "Peers".
"""

import re
from typing import Final

from rosterd.proxy.config_text.lines import ConfigLine, lines_with, section_texts

PEERS: Final = "rosterd:reload"

_TABLE = "stick-table"
_TABLE_WITH_PEERS = f"{_TABLE} peers {PEERS}"
_HEADING = f"\npeers {PEERS}  # by rosterd: at a reload, the old worker hands these tables to the new one\n"
_SECTION = re.compile(rf"{re.escape(_HEADING)}.*\n.*\n")
_STICK_RULE = re.compile(r"\n[ \t]*+stick[ \t]")

_THIS_PEER = '    server "${HAPROXY_LOCALPEER-unset}"\n'
"""HAProxy sets it from `-L`, `localpeer` or the host name. The master of 3.2 lacks it, and warns of an empty word."""

_MAX_PATH_BYTES = 95
"""Linux allows 107, and HAProxy first binds a name with its pid and `.tmp`."""


def with_kept_tables(text: str, runtime_socket: str, *, may_chown: bool = True) -> str:
    """Return the configuration in which the tables of `stick` rules have peers; unchanged if there is an `obstacle`."""
    tables = _tables_of_stick_rules(text) if _STICK_RULE.search(text) else []
    if not tables or peers_section(text) or obstacle(text, runtime_socket, may_chown=may_chown):
        return text
    lines = text.split("\n")
    for table in tables:
        lines[table.number - 1] = table.text.replace(_TABLE, _TABLE_WITH_PEERS, 1)
    # A master that runs as root makes the socket, and a worker that has given up root connects to it.
    owner = "".join(f" {' '.join(line.written[:2])}" for line in _user_lines(text)[:1])
    bind = f"    bind {_socket_beside(runtime_socket)} mode 600{owner}\n"
    return "".join(("\n".join(lines), _HEADING, bind, _THIS_PEER))


def without_kept_tables(text: str) -> str:
    """Return what `with_kept_tables` was given. It takes a single line as well."""
    if PEERS not in text:
        return text
    return _SECTION.sub("", text).replace(_TABLE_WITH_PEERS, _TABLE)


def peers_section(text: str) -> str:
    """Return the name of the first section `peers`; empty if there is none.

    Beside a second one, HAProxy 3.0 loses the tables of the first.
    """
    return next((each.head.name for _, each in section_texts(text) if each.head.keyword == "peers"), "")


def obstacle(text: str, runtime_socket: str, *, may_chown: bool) -> str:
    """Return what keeps the worker from reaching our socket, or the master from making it; empty if nothing does."""
    if _of_global(text, "chroot"):
        return "`chroot`"
    if any("prefix" in line.words for line in _of_global(text, "unix-bind")):
        return "`unix-bind prefix`"
    if any(line.is_conditional for line in _user_lines(text)):
        return "`user` under `.if`"
    if not may_chown and any(line.words[1:2] not in (("root",), ("0",)) for line in _user_lines(text)[:1]):
        return "`user` without CAP_CHOWN and CAP_FOWNER"
    if len(_socket_beside(runtime_socket).encode("utf-8", "surrogateescape")) > _MAX_PATH_BYTES:
        return "so long a proxy.runtime_socket"
    return ""


def table_of(rule: ConfigLine) -> str:
    """Return the name of the table in `stick on PATTERN [table NAME]`."""
    match rule.words:
        case [_, _, _, "table", name, *_]:
            return name
    return rule.section.name


def kept_table_lines(text: str) -> list[ConfigLine]:
    """Return the `stick-table` lines to which rosterd has given its peers."""
    return [line for line in lines_with(text, PEERS) if line.words[0] == _TABLE]


def kept_tables_by_backend(text: str) -> dict[str, set[str]]:
    """Return the kept tables that the `stick` rules of each section use."""
    kept = {line.section.name for line in kept_table_lines(text)}
    tables: dict[str, set[str]] = {}
    for line in lines_with(text, "stick") if kept else ():
        if line.words[0] == "stick" and table_of(line) in kept:
            tables.setdefault(line.section.name, set()).add(table_of(line))
    return tables


def _tables_of_stick_rules(text: str) -> list[ConfigLine]:
    used = {table_of(line) for line in lines_with(text, "stick") if line.words[0] == "stick"}
    tables = (line for line in lines_with(text, _TABLE) if line.written[0] == _TABLE)
    return [line for line in tables if line.section.name in used and not line.section.name.startswith("rosterd:")]


def _socket_beside(runtime_socket: str) -> str:
    return f"{runtime_socket}.peers"


def _user_lines(text: str) -> list[ConfigLine]:
    """HAProxy obeys the first one."""
    return sorted((*_of_global(text, "user"), *_of_global(text, "uid")))


def _of_global(text: str, keyword: str) -> list[ConfigLine]:
    return [line for line in lines_with(text, keyword) if line.words[0] == keyword and line.section.keyword == "global"]
