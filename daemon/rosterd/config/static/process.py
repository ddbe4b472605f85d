"""Names what HAProxy's process has got from rosterd's unit or container: its user, its group and its variables."""

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise

from rosterd.proxy.config_text.environment import variables_in
from rosterd.proxy.config_text.lines import ConfigLine, config_lines

_SET_BY_HAPROXY = re.compile(r"HAPROXY_(\w+_LOG_FMT|LOCALPEER|CFGFILES|MWORKER|CLI|MASTER_CLI|STARTUP_VERSION|BRANCH)")
_EXPANDED = re.compile(r"""\\.|'[^']*'|("(?:\\.|[^"\\])*"|\$\{[^}]*\})""")
"""In the group, a part of a word in which `$` begins a variable. Elsewhere it may be in a password's hash."""


def process_warnings(text: str) -> Iterator[str]:
    lines = list(config_lines(text))
    in_global = {line.words[0] for line in lines if line.section.keyword == "global"}
    if in_global.isdisjoint({"user", "uid"}):
        group = "\n    group haproxy" if in_global.isdisjoint({"group", "gid"}) else ""
        yield f"without a `user` line, a HAProxy that root starts stays root. Add to `global`:\n    user haproxy{group}"
    for line in lines:
        for keyword, name in pairwise(line.words):
            if keyword in ("user", "group") and name == "rosterd" and line.section.keyword != "userlist":
                yield f"`{keyword} rosterd` names an account of rosterd's: write `{keyword} haproxy`"
    if names := sorted(_outer_variables(lines)):
        yield f"the file reads the variables {', '.join(names)}: give the plain HAProxy their present values"


def _outer_variables(lines: Sequence[ConfigLine]) -> set[str]:
    """Return the variables that the lines read, and that neither they nor HAProxy set."""
    read = set[str]()
    own = set[str]()
    for line in lines:
        written = " ".join(line.written)
        read |= variables_in(" ".join(_EXPANDED.findall(written))) - own
        if line.words[0] in (".if", ".elif"):
            read |= set(re.findall(r"defined\((\w+)\)", written)) - own
        if line.words[0] == "setenv":
            own.update(line.words[1:2])
    return {name for name in read if not _SET_BY_HAPROXY.fullmatch(name)}
