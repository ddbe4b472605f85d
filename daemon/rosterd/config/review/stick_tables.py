"""Finds the stick rules whose table a reload empties, since rosterd cannot give it peers, and peers that are open.

A table for a rate limit has no such rule.
"""

import re
from collections.abc import Iterator, Sequence

from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.config.review.servers import name_of
from rosterd.proxy.config_text.kept_tables import PEERS, table_of
from rosterd.proxy.config_text.lines import section_texts
from rosterd.proxy.config_text.proxies import Proxy

_LOCAL_PEER = (
    "`localpeer local` in `global`, and below that a section `peers reload` with the lines "
    "`bind {{ proxy.runtime_socket }}.peers mode 600` and `server local`"
)
_WITHOUT_CHROOT = "if the file has `chroot`, remove that, and rosterd keeps the table"


def emptied_tables(proxies: Sequence[Proxy], peers: str, *, joins_reload: bool) -> Iterator[Finding]:
    """Yield a finding for each such table of a section. `peers` names the file's section of peers, if any."""
    kind = Kind.JOIN_EMPTIES_TABLE if joins_reload else Kind.RELOAD_EMPTIES_TABLE
    reload = "a reload, which a join or a leave can cause," if joins_reload else "a reload, as after an edit,"
    without_peers = _tables_without_peers(proxies)
    awaiting_writer = _tables_awaiting_writer(proxies)
    for proxy in proxies:
        rules = {table_of(rule): rule for rule in proxy.all("stick")}
        for table, rule in rules.items():
            has_peers = table not in without_peers
            if _has_only_backups(proxy) and not (has_peers and table in awaiting_writer):
                fact = (
                    f"in {proxy.title}, {reload} can lose the server that `stick` has chosen, so the first `backup` "
                    "line gets new connections, and a database has two writers"
                )
                yield Finding(kind, fact, _lines_for_one_writer(proxy, peers), rule.text)
            elif not has_peers:
                fact = f"in {proxy.title}, {reload} empties the table of `stick`, so clients move to other servers"
                yield Finding(kind, fact, _lines_for_peers(table, peers), rule.text)


def open_peers(text: str) -> Iterator[Finding]:
    """Yield a finding for each abstract socket of a section `peers`: it has no mode, and peers have no login."""
    for number, section in section_texts(text):
        if section.head.keyword != "peers":
            continue
        for line in section.lines(number):
            if any(word.startswith(("abns@", "abnsz@")) for word in line.words):
                fact = f"any local user can read and write the tables of `peers {section.head.name}` by this socket"
                remedy = "write `bind {{ proxy.runtime_socket }}.peers mode 600` and `server local` in its place"
                yield Finding(Kind.OPEN_PEERS, fact, remedy, line.text)


def _tables_without_peers(proxies: Sequence[Proxy]) -> set[str]:
    """A table that no proxy defines is in a section `peers`, or HAProxy refuses the file."""
    return {proxy.name for proxy in proxies if any("peers" not in line.words for line in proxy.all("stick-table"))}


def _has_only_backups(proxy: Proxy) -> bool:
    """Return whether one `backup` server at a time takes all connections."""
    servers = [*proxy.all("server"), *proxy.all("server-template")]
    are_backups = bool(servers) and all(proxy.has_flag(line, "backup") for line in servers)
    return are_backups and "allbackups" not in map(name_of, proxy.all("option"))


def _tables_awaiting_writer(proxies: Sequence[Proxy]) -> set[str]:
    """Return the tables whose entry an old worker keeps, and for which connections to a new worker wait."""
    tracked, awaited = set[str](), set[str]()
    for proxy in proxies:
        for line in proxy.all("tcp-request"):
            text = " ".join(line.words)
            if " track-sc" in text:
                tracked.update((proxy.name, *line.words))
            awaited.update(re.findall(r"table_server_id\(([^()]*)\)", text))
    return tracked & awaited


def _lines_for_peers(table: str, peers: str) -> str:
    remedy = f"add `peers {peers or 'reload'}` to the `stick-table` line of {table}"
    return remedy if peers else f"{_WITHOUT_CHROOT}; otherwise {remedy}, with {_LOCAL_PEER}"


def _lines_for_one_writer(proxy: Proxy, peers: str) -> str:
    """Return the lines of examples/database, which says why each is needed."""
    accept = f"tcp-request content accept if {{ int(1),table_server_id({proxy.name}) gt 0 }}"
    track = f"tcp-request connection track-sc0 int(1) table {proxy.name}"
    with_peers = "" if peers == PEERS else f" peers {peers or 'reload'}"
    of_backend = [
        f"stick-table type integer size 10 srvkey addr{with_peers}",
        "stick on int(1)",
        "tcp-request inspect-delay 5s",
        accept,
        "tcp-request content reject if { stopping }",
        "tcp-request content accept if { date,sub(proc.started) gt 6 } || WAIT_END",
    ]
    places = ["`set-var proc.started date` in `global`"]
    if not peers:
        places.append(f"no `chroot`, {_LOCAL_PEER}")
    if proxy.head.keyword == "listen":
        of_backend.insert(0, track)
    else:
        places.append(f"in its frontend {_quoted([track, 'tcp-request inspect-delay 500ms', f'{accept} || WAIT_END'])}")
    places.append(f"and in place of its `stick-table` and `stick` lines {_quoted(of_backend)}")
    return f"a new worker gets the table a moment too late; as in examples/database, write {'; '.join(places)}"


def _quoted(lines: Sequence[str]) -> str:
    return ", ".join(f"`{line}`" for line in lines)
