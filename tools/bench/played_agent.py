"""The fake agent of the tests in a thread, for clusters whose real agents would not fit on one machine."""

import asyncio
import threading
from dataclasses import replace
from typing import TYPE_CHECKING, Self

from testbed.serf_fake import FakeAgent, FakeMember

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping


def web_member(address: str, **tags: str) -> FakeMember:
    """Return the web node at this address, with these tags in addition to its role."""
    return FakeMember(web_name(address), address, tags={"role": "backend", **tags})


def web_name(address: str) -> str:
    """Return the name of the web node at this address."""
    return "web" + address.replace(".", "-")


class PlayedAgent:
    """A fake agent with one web node at each address. Changes are visible when their methods return."""

    def __init__(self, addresses: Iterable[str]) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever)
        self._agent = FakeAgent()
        for address in addresses:
            self._agent.members[web_name(address)] = web_member(address)

    @property
    def rpc_address(self) -> tuple[str, int]:
        """The address of its RPC."""
        return self._agent.rpc_address

    def own(self, address: str) -> None:
        """Make the web node at this address the agent's own member, whose tags can be changed over RPC."""
        self._all_at_once(lambda: setattr(self._agent, "own_name", web_name(address)))

    def join(self, *addresses: str, **tags: str) -> None:
        """Add web nodes with these tags at once, or bring them back."""
        self._put([web_member(address, **tags) for address in addresses])

    def leave(self, *addresses: str) -> None:
        """Let web nodes leave."""
        self._set_status(addresses, "left")

    def fail(self, *addresses: str) -> None:
        """Let web nodes fail."""
        self._set_status(addresses, "failed")

    def set_tags(self, address: str, tags: Mapping[str, str]) -> None:
        """Change the tags of a web node, except for its role."""
        self._all_at_once(lambda: self._agent.set_tags(web_name(address), {"role": "backend", **tags}))

    def _set_status(self, addresses: Iterable[str], status: str) -> None:
        self._put([replace(self._agent.members[web_name(address)], status=status) for address in addresses])

    def _put(self, members: Iterable[FakeMember]) -> None:
        def put() -> None:
            for member in members:
                self._agent.put(member)

        self._all_at_once(put)

    def _all_at_once(self, change: Callable[[], object]) -> None:
        async def make() -> None:
            change()

        asyncio.run_coroutine_threadsafe(make(), self._loop).result()

    def __enter__(self) -> Self:
        self._thread.start()
        asyncio.run_coroutine_threadsafe(self._agent.start(), self._loop).result()
        return self

    def __exit__(self, *_: object) -> None:
        asyncio.run_coroutine_threadsafe(self._agent.close(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()
