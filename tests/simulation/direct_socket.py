"""The connection between a loop and a simulated HAProxy in the same process."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from rosterd.errors import ProxyUnreachable
from rosterd.proxy.runtime_api.actions import batch, split_replies
from rosterd.proxy.socket import HAProxySocket
from tests.support.haproxy_fake import HAProxyFake, Mood
from tests.support.loop import DEADLINE_S


@dataclass(frozen=True, slots=True)
class DirectSocket(HAProxySocket):
    """Calls the fake HAProxy directly. Real connections would take most of the time of a simulation."""

    haproxy: HAProxyFake

    async def ask(self, line: str) -> str:
        """Return the answer to a line."""
        self._require_answer()
        return self.haproxy.answer(self.path, line)

    async def ask_batch(self, lines: Sequence[str]) -> tuple[str, ...]:
        """Return the reply to each line."""
        self._require_answer()
        return split_replies(self.haproxy.answer(self.path, batch(lines)), len(lines))

    def _require_answer(self) -> None:
        if self.haproxy.mood is Mood.SILENT or not self.path.exists():
            raise ProxyUnreachable(f"{self.path}: it does not exist")


def directly(haproxy: HAProxyFake, path: Path) -> HAProxySocket:
    """Return the direct connection to the fake HAProxy."""
    return DirectSocket(path, DEADLINE_S, haproxy)
