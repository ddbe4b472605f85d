"""Removes the lines that serve only the daemon, and finds those that cannot work without it."""

import re
from collections.abc import Iterator

from rosterd.config.static import Edited
from rosterd.proxy.config_text.lines import ConfigLine, config_lines
from rosterd.proxy.config_text.state_file import INIT_ADDR, reads_server_state
from rosterd.proxy.runtime_api.worker import MARK
from rosterd.settings import ProxySettings

_INIT_ADDR_WITH_DEFAULT = re.compile(rf"\$\{{{INIT_ADDR}-([^}}]*)\}}")


def needs_of_daemon(text: str, proxy: ProxySettings) -> Iterator[str]:
    """Yield each reason why the configuration cannot work without rosterd, with its remedy."""
    reasons = {
        proxy.hosts_file: "it routes by the map that the daemon writes: write `use_backend` rules instead",
        proxy.wait_script: "requests wait for a server by rosterd's Lua script: remove the lines that use it",
        proxy.auth_script: "`forward_auth` is rosterd's Lua script: protect those sites in another way",
        proxy.tls_dir: "the daemon supplies its certificates: name your own after `crt`, and remove [tls] and [acme]",
    }
    without_comments = "\n".join(" ".join(line.words) for line in config_lines(text))
    return (reason for path, reason in reasons.items() if str(path) in without_comments)


def without_daemon_lines(text: str, proxy: ProxySettings) -> Edited:
    """Remove what a template has written for the daemon. A socket stays, since scripts may use it too."""
    has_daemons_state = reads_server_state(text, str(proxy.server_state_file))
    removed = set()
    warnings = []
    for line in config_lines(text):
        loads_state = line.words[0] == "load-server-state-from-file" and "global" in line.words
        if _is_for_daemon(line, proxy) or (loads_state and has_daemons_state):
            removed.add(line.number)
    if proxy.runtime_bind:
        warnings.append(f"the runtime API at {proxy.runtime_bind} ends with the daemon: add a `stats socket` line")
    kept = (line for number, line in enumerate(text.split("\n"), 1) if number not in removed)
    return Edited(_INIT_ADDR_WITH_DEFAULT.sub(r"\1", "\n".join(kept)), warnings)


def _is_for_daemon(line: ConfigLine, proxy: ProxySettings) -> bool:
    match line.words:
        case ["description", description]:
            return description.startswith(MARK)
        case ["server-state-file" | "stats-file", path]:
            return path in (str(proxy.server_state_file), str(proxy.counters_file))
    return False
