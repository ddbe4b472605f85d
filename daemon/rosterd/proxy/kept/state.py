"""The one owner of what a reload keeps: `read_before` asks the old worker, and `restore_after` tells the new one.

| what | how it reaches the new worker | `--from-files` | where |
|---|---|---|---|
| health, and the last addresses of host names | the server state file | keeps it | `servers` |
| manual states of static servers | the server state file | keeps them | `servers` |
| a static server's weight | the server state file | drops it | `servers` |
| a static server's address and port | the configuration file, for this reload alone | drops them | `servers` |
| what an edit of its line has ended | the same ways, if that edit is undone | drops it | `undone_edits` |
| the tables of `stick` rules | HAProxy's `peers`, in neither step | keeps them | `config_text/kept_tables` |
| their marks, such as `gpc0` | with the table, until a rule that writes them is edited | drops them | `tables` |
| their clients of a static server | with the table, until that server is deleted | keeps them | `tables` |
| the run-time entries of lists and maps | a Lua script, for this reload alone | drops them | `lists/run_time_entries` |
| counters | `stats-file` | keeps them | `counters` |

A member's state is in its line: see `reconcile/manual`. The replacement of a container has `takeover` instead.

What cannot be kept is logged, and the reload goes ahead: a configuration that never takes effect is worse than a server
that has to fail its check again. Only an address that cannot be written fails the reload, as any text would.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from dataclasses import dataclass

from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.kept.counters import kept_counters
from rosterd.proxy.kept.name_lookups import NameLookups
from rosterd.proxy.kept.reload_facts import ReloadFacts
from rosterd.proxy.kept.servers import LastState, ReloadContext, kept_servers
from rosterd.proxy.kept.tables import Ending, end_after, kept_tables
from rosterd.proxy.kept.undone_edits import EndedByEdits
from rosterd.proxy.lists.run_time_entries import GiveEntries, RunTimeEntries
from rosterd.proxy.lists.uses import with_edited_rules
from rosterd.proxy.reload import Master, ReloadProof
from rosterd.proxy.runtime_api.master import Processes


@dataclass(frozen=True, slots=True)
class Kept:
    """What `read_before` has found in the old worker."""

    servers: LastState
    tables: Ending
    give_entries: GiveEntries | None


class KeptState:
    """Serves one reload at a time."""

    def __init__(self, master: Master, file: ConfigFile, clock: Callable[[], float]) -> None:
        self._entries: RunTimeEntries | None = None
        self.lookups = NameLookups()
        self._master = master
        self._file = file
        self._clock = clock
        self._ended: EndedByEdits = {}

    def include(self, entries: RunTimeEntries) -> None:
        """Keep run-time entries too. The loop builds their owner, since that needs the runtime socket."""
        self._entries = entries

    @asynccontextmanager
    async def read_before(
        self, processes: Processes, running_text: str, text: str, facts: ReloadFacts
    ) -> AsyncIterator[Kept]:
        """Prepare the reload from `running_text` to the installed `text`, which the caller makes within the block.

        The end of the block removes what was written for that reload, also if it has failed.
        """
        context = ReloadContext(running_text, facts, self.lookups, self._ended, self._clock())
        reading: AbstractAsyncContextManager[GiveEntries | None] = nullcontext()
        if self._entries is not None and processes.workers:
            ended = with_edited_rules(running_text, text) if facts.is_edit else ()  # an ACL may list the members
            reading = self._entries.over_reload(processes.workers[0].pid, text, ended, from_files=facts.from_files)
        async with (
            kept_servers(self._master, self._file, processes, text, context) as servers,
            kept_counters(self._master, self._file, processes, text),
            reading as give_entries,
            # Last, since it may put a server in maintenance, which is no manual state to keep.
            kept_tables(self._master, processes, running_text, text, facts) as tables,
        ):
            yield Kept(servers, tables, give_entries)

    async def restore_after(self, kept: Kept, proof: ReloadProof) -> None:
        """Give the proven worker what it could not read at its start. Call this within the block of `read_before`."""
        self._ended = kept.servers.ended
        if kept.give_entries is not None:
            await kept.give_entries(proof.worker_pid)
        await end_after(self._master, kept.tables, proof.worker_pid)
