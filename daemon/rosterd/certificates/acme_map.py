"""The file and HAProxy's memory of the map that `automatic` describes. The file changes first, as the copies do."""

import re
from collections.abc import Mapping
from pathlib import Path

from rosterd.certificates.automatic import THUMBPRINT, Automatic, map_commands, map_entries
from rosterd.certificates.changes import Copies, covers
from rosterd.errors import ProxyGarbled
from rosterd.proxy.config_text.host_map import entries_shown
from rosterd.proxy.socket import HAProxySocket
from rosterd.system.files import Rights, read_regular, replace_file

_IN_FILE = re.compile(rf"(?m)^{THUMBPRINT} ([A-Za-z0-9_-]+)$")


def write_map(path: Path, copies: Copies, offered: Automatic, rights: Rights) -> tuple[str, frozenset[str]]:
    """Write the map; return its thumbprint, and the names that it leaves out. Raises OSError.

    Without a new thumbprint the old one stays, since other balancers rely on this one to answer their challenges.
    A name that is redirected already stays so.
    """
    old = read_regular(path).decode(errors="replace")
    thumbprint = offered.thumbprint or next(iter(_IN_FILE.findall(old)), "")
    redirected = {line.partition(" ")[0] for line in old.splitlines()}
    left_out = frozenset(name for name in offered.not_everywhere if not covers(redirected, name))
    text = "".join(f"{key} {value}\n" for key, value in map_entries(copies, thumbprint, left_out).items())
    if text != old:
        replace_file(path, text.encode(), rights)
    return thumbprint, left_out


async def update_map(socket: HAProxySocket, path: Path, entries: Mapping[str, str]) -> bool:
    """Give HAProxy's map these entries; False if its configuration has no such map. Raises `ProxyError`."""
    reply = await socket.ask(f"show map {path}")
    if reply.startswith("Unknown map"):
        return False
    commands = list(map_commands(str(path), entries_shown(reply) or {}, entries))
    for refusal in filter(str.strip, await socket.ask_batch(commands) if commands else ()):
        raise ProxyGarbled(f"HAProxy has not changed {path}: {refusal.strip()}")
    return True
