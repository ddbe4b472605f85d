"""Finds out whether HAProxy runs someone else's edit of the generated file.

Such a worker shows the config hash of the unedited file, so only the time of its start tells. No reload is made for it:
the edit may be all that keeps the site up.
"""

from rosterd.errors import ProxyError
from rosterd.model import Running
from rosterd.proxy.config_file import ConfigFile, KeptEdit
from rosterd.proxy.runtime_api.worker import SHOW_EXACT_INFO, start_time
from rosterd.proxy.socket import HAProxySocket


class LiveEdit:
    def __init__(self, file: ConfigFile, runtime: HAProxySocket) -> None:
        self._file = file
        self._runtime = runtime
        self._examined: tuple[str, KeptEdit] | None = None
        self._edited_worker = ""

    async def update(self, running: Running | None) -> None:
        """Ask a worker for its start, once for each edit."""
        edit = self._file.kept_edit
        if running is None or edit is None or self._examined == (running.worker, edit):
            return
        try:
            started_at = start_time(await self._runtime.ask(SHOW_EXACT_INFO))
        except ProxyError:  # the next poll reports it
            return
        self._examined = running.worker, edit
        if started_at is not None and edit.since <= started_at <= edit.until:
            self._edited_worker = running.worker

    def copy_for(self, running: Running | None) -> str | None:
        """Return the path of the copy of the edited file, if this worker has loaded an edit."""
        edit = self._file.kept_edit
        return str(edit.copy) if edit and running and running.worker == self._edited_worker else None
