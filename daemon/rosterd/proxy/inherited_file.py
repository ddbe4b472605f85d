"""Tells whether the configuration file that a starting daemon finds is rosterd's own work."""

from pathlib import Path

from rosterd.proxy.config_text.notice import has_notice, is_intact
from rosterd.proxy.runtime_api.worker import MARK
from rosterd_node.shared.stored_servers import UNCONFIRMED


def is_own_work(content: str, folder: Path) -> bool:
    """Return whether rosterd has written this content of a file in `folder`, as far as the content can tell."""
    if not has_notice(content):
        return MARK in content  # releases up to 0.11.0 write the description, but no notice
    if f"{MARK}{UNCONFIRMED}" in content:
        return True  # the start of a container has disabled the servers
    return is_intact(content) or is_intact(_with_packaged_scripts(content, folder))


def _with_packaged_scripts(content: str, folder: Path) -> str:
    """Undo what the removal of the Debian package does: it has the file load copies of the Lua scripts."""
    for script in Path(__file__).parent.glob("*.lua"):
        content = content.replace(str(folder / script.name), str(script))
    return content
