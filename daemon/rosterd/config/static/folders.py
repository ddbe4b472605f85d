"""Moves the paths of a configuration from rosterd's folders, which may go with the package or container, to HAProxy's.

With the old paths, the file would pass `haproxy -c`, and fail at the first start without rosterd.
"""

import re
from pathlib import Path
from typing import Final

from rosterd.config.static import Edited
from rosterd.paths import ETC, LOCAL_SETTINGS, RUN, STATE
from rosterd.proxy.config_text.lines import ConfigLine, config_lines

CONFIG_FILE: Final = Path("/etc/haproxy/haproxy.cfg")

_SYSLOG: Final = "/dev/log"
_SUCCESSORS: Final = {
    str(LOCAL_SETTINGS.parent): "/etc/haproxy",
    str(ETC): "/etc/haproxy",
    "/usr/share/rosterd": "/etc/haproxy",
    str(STATE): "/var/lib/haproxy",
    str(RUN): "/run/haproxy",
    f"/var{RUN}": "/run/haproxy",
    "/run/node/syslog.sock": _SYSLOG,
    "/run/node": "/run/haproxy",
}
"""The first match applies. /run/node is the image's."""

_IN_PATH: Final = r"""[^\s"',;)}#]"""
_PATH: Final = re.compile(
    rf"(?<![\w./}}])(?P<folder>{'|'.join(map(re.escape, _SUCCESSORS))})(?P<rest>/{_IN_PATH}*|(?!{_IN_PATH}))"
)


def successor(path: str) -> str:
    """Return where a path is without rosterd; the path itself if it is outside rosterd's folders."""
    return _PATH.sub(lambda found: _SUCCESSORS[found["folder"]] + found["rest"], path)


def copy_advice(path: str) -> str:
    return f"copy {path} to {successor(path)}, where the new file expects it"


def with_plain_paths(text: str) -> Edited:
    """Replace each path in rosterd's folders, and say what has to be at the new one."""
    lines = text.split("\n")
    warnings = []
    for line in config_lines(text):
        paths = [found[0] for word in line.words for found in _PATH.finditer(word)]
        if paths:
            lines[line.number - 1] = successor(line.text)
            warnings += [_advice(path, line) for path in paths]
    return Edited("\n".join(lines), warnings)


def _advice(path: str, line: ConfigLine) -> str:
    new = successor(path)
    if new == _SYSLOG:
        return f"the log goes to {new} in place of {path}: in a container, write `stdout` there"
    if path in _socket_or_pidfile(line):
        return f"{path} becomes {new}: see that {Path(new).parent} exists at each boot, and adapt whatever uses it"
    if line.words[0] == "lua-prepend-path":
        return copy_advice(path.replace("?", "*"))
    return copy_advice(path)


def _socket_or_pidfile(line: ConfigLine) -> str:
    """Return the word of a line that names something which a process creates; empty if there is none."""
    match line.words:
        case ["stats", "socket", address, *_] | ["server" | "peer", _, address, *_]:
            return address
        case ["bind" | "log" | "pidfile", address, *_] | ["unix-bind", "prefix", address, *_]:
            return address
    return ""
