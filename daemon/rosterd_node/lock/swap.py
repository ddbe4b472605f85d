"""Replaces containers that must not run beside their successors, and takes that back."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from docker.errors import NotFound

from rosterd_node.lock.restart_policy import set_restart_policy

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from docker import APIClient

DEFAULT_STOP_S = 10


@dataclass(frozen=True, slots=True)
class Swap:
    """An exchange of running containers for created ones. Its fields are part of the lock's wire format.

    `old` has, by the id of each running container, its restart `policy` and `since` when it has run. `new` are ids.
    """

    old: dict[str, dict[str, Any]]
    new: list[str]

    @classmethod
    def of(cls, api: APIClient, old: Iterable[str], new: Iterable[str]) -> Swap:
        """Return the swap of these containers, with what a revert has to know of the old ones. It changes nothing."""
        before = {}
        for container in old:
            inspected = api.inspect_container(container)
            before[inspected["Id"]] = {
                "policy": inspected["HostConfig"]["RestartPolicy"],
                "since": inspected["State"]["StartedAt"],
            }
        return cls(before, list(new))

    def then(self, later: Swap) -> Swap:
        """Return one swap for both. Its revert stops the later one first, and starts it last."""
        return Swap(self.old | later.old, later.new + self.new)

    def stop_old(self, api: APIClient) -> None:
        """Stop the old containers, so that they stay stopped after a reboot too."""
        for container in self.old:
            # With `restart: always`, a reboot would start it beside the new one.
            set_restart_policy(api, container, {"Name": "no"})
            stop(api, container)

    def start_new(self, api: APIClient) -> None:
        for container in self.new:
            api.start(container)

    def remove_new(self, api: APIClient, keep_log: Callable[[str], None] | None = None) -> None:
        for container in self.new:
            remove(api, container, keep_log)

    def revert(self, api: APIClient) -> None:
        """Leave the old containers running, however far the swap or an earlier revert has got."""
        self.remove_new(api)
        self.start_old(api)

    def start_old(self, api: APIClient) -> None:
        """Start the old containers that still exist, with the restart policy that they had."""
        for container, before in self.old.items():
            with contextlib.suppress(NotFound):
                was_started_again = api.inspect_container(container)["State"]["StartedAt"] != before["since"]
                if not was_started_again:
                    stop(api, container)  # it may have got its signal, and be about to end
                set_restart_policy(api, container, before["policy"])
                api.start(container)


def stop(api: APIClient, container: str) -> None:
    """Stop a container within its own grace period, which may be longer than the client's timeout."""
    grace_period_s = api.inspect_container(container)["Config"].get("StopTimeout", DEFAULT_STOP_S)
    api.stop(container, timeout=grace_period_s)


def remove(api: APIClient, container: str, keep_log: Callable[[str], None] | None = None) -> None:
    """Stop and remove a container. Its volumes stay."""
    with contextlib.suppress(NotFound):
        stop(api, container)
        if keep_log:
            keep_log(container)
        api.remove_container(container, force=True)
