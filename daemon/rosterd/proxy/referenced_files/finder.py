"""Finds the files of a configuration that belong to the operator, and not to rosterd."""

import os
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

from rosterd.paths import ENTRIES_SCRIPT_SUFFIX
from rosterd.proxy.referenced_files.references import Reference, references_in, without_copies
from rosterd.proxy.reload import Master
from rosterd.settings import ProxySettings
from rosterd.system.event_loop import in_thread


class ReferenceFinder:
    def __init__(self, proxy: ProxySettings, master: Master) -> None:
        self._config_file = proxy.config_file.absolute()
        scripts = proxy.wait_script, proxy.auth_script, Path(f"{self._config_file}{ENTRIES_SCRIPT_SUFFIX}")
        self._own = frozenset({proxy.hosts_file, proxy.tls_dir, *scripts, Path("/dev")})
        self._master = master
        self._last: tuple[str, Path, Mapping[str, Reference]] | None = None

    async def find(self, text: str) -> Mapping[str, Reference]:
        """Return the operator's files that a configuration refers to, by their names."""
        directory = self._working_directory()
        if self._last is not None and self._last[:2] == (text, directory):
            return self._last[2]
        parse = partial(references_in, without_copies(text), self._config_file, directory, dict(os.environ))
        references = await in_thread(text.count("\n"), parse)
        found = {name: each for name, each in references.items() if not self._is_own(each.path)}
        self._last = text, directory, found
        return found

    def _is_own(self, path: Path) -> bool:
        return path in self._own or not self._own.isdisjoint(path.parents)

    def _working_directory(self) -> Path:
        """Return that of HAProxy; where it is not known, `haproxy -c` runs in the daemon's."""
        context = self._master.process_context()
        with suppress(OSError):
            if context is not None and context.directory is not None:
                return context.directory.readlink()
            return Path.cwd()
        return Path("/")
