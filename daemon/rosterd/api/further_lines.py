"""The further `server` lines that a template writes for a member, such as one for a second port. Pure.

rosterd manages one server of a member in each service. Any other line in a loop leads to the same machine, so a wait
for an idle node has to count it. Such a line has the member's address, and is missing from the text without members.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from rosterd.model import Address, ServerKey, member_of
from rosterd.model.member import ServerUse
from rosterd.proxy.config_text.lines import may_be_named
from rosterd.proxy.config_text.own_servers import OwnServer
from rosterd.proxy.server_use import WorkerUse
from rosterd.report import Report


@dataclass(frozen=True, slots=True)
class FurtherLines:
    """Tells the further lines of one member from the other servers at its address. `names` are its Serf names."""

    report: Report
    names: Collection[str]
    own_servers: Sequence[OwnServer]

    @property
    def address(self) -> Address | None:
        entries = (self.report.table.entries.get(name) for name in self.names)
        return next((each.subject.address for each in entries if each and each.subject), None)

    def __contains__(self, key: ServerKey) -> bool:
        backend, name = key
        is_managed = backend in self.report.decided.lines and self._is_of_member(key)
        is_own = any(each.name == name and may_be_named(each.backend, backend) for each in self.own_servers)
        return not (is_managed or is_own or name.startswith("rosterd:") or self._is_of_neighbour(name))

    def _is_of_member(self, key: ServerKey) -> bool:
        """True for a member's own server. A template's inner loop may name its lines as a range does."""
        entries = self.report.table.entries
        return key[1] in entries or (member_of(key[1]) in entries and key not in self.report.template_servers)

    def _is_of_neighbour(self, line_name: str) -> bool:
        """True if the line is named after another member at the address. Of web1 and web10, the longer name counts."""
        table = self.report.table
        address = self.address
        members = {*self.names, *(table.alive_at.get(address, ()) if address else ())} & table.entries.keys()
        words = ((word, name) for name in members for word in (name, table.entries[name].node))
        named = [(len(word), name) for word, name in words if word in line_name]
        return bool(named) and max(named)[1] not in self.names


def without_further(workers: Iterable[WorkerUse]) -> list[WorkerUse]:
    """Return the workers with the member's managed servers alone."""
    return [replace(each, servers=tuple(one for one in each.servers if not one.is_further)) for each in workers]


def open_lines(workers: Iterable[WorkerUse]) -> Collection[ServerKey]:
    """Return the further lines to which the current worker sends new requests."""
    current = (server for worker in workers if not worker.is_old for server in worker.servers)
    return [(each.service, each.name) for each in current if each.is_further and each.is_open]


def with_further(use: ServerUse, workers: Sequence[WorkerUse]) -> ServerUse:
    """Return the verdicts on a member's managed servers, with its further lines in these workers counted too."""
    sessions = sum(each.sessions for worker in workers for each in worker.servers if each.is_further)
    reasons = filter(None, (use.not_idle, *_reasons(open_lines(workers), sessions)))
    return replace(use, sessions=use.sessions + sessions, not_idle=", ".join(reasons))


def _reasons(lines: Collection[ServerKey], sessions: int) -> Iterator[str]:
    if lines:
        names = " and ".join(f"{backend}/{name}" for backend, name in lines)
        yield f"the template's line {names} still leads to it: disable that server, or make it a service of its own"
    if sessions:
        yield f"{sessions} in progress on further lines of the template"
