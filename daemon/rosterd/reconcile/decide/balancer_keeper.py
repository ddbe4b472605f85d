"""Keeps the balancers for the template up to date, and stores them. `members/known_balancers.py` has the rules."""

from dataclasses import asdict, replace
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Final

import structlog

from rosterd.config.rollout import EditRollout
from rosterd.members.known_balancers import Agent, KnownBalancers, updated
from rosterd.members.validation import NAME
from rosterd.model import Balancer
from rosterd.reconcile.state.haproxy import HAProxyState
from rosterd.reconcile.state.membership import Membership
from rosterd.system.state_writer import StateWriters
from rosterd.system.stored_json import StoredJson

log = structlog.get_logger(__name__)

FILE: Final = "balancers.json"

MAX_STORED: Final = 256
"""Bounds each list of the file, since any member can call itself a balancer."""


class BalancersFile:
    def __init__(self, state_dir: Path, writers: StateWriters) -> None:
        self._file = StoredJson(state_dir / FILE, _balancers_in)
        self._writer = writers.add(self._file.path, self._write, self._log_file_error)

    def read(self) -> KnownBalancers:
        return self._writer.load(self._file.read, KnownBalancers())

    def save_soon(self, known: KnownBalancers) -> None:
        """Begin to write the balancers if they have changed."""
        self._writer.save_soon(known)

    def _write(self, known: KnownBalancers) -> None:
        self._file.write(
            {
                "this": _row(known.this) if known.this else None,
                "alive": [_row(each) for each in known.alive[:MAX_STORED]],
                "kept": [_row(each) for each in known.kept],
                "failed": sorted(known.failed)[:MAX_STORED],
            }
        )

    def _log_file_error(self, error: Exception) -> None:
        effect = "a restart of rosterd takes absent balancers out of the template"
        log.warning("balancers.backup_failed", error=f"{self._file.path}: {error}", effect=effect)


class BalancerKeeper:
    """Writes `Membership.known_balancers`. It keeps none while the template does not name them."""

    def __init__(
        self, file: BalancersFile, haproxy: HAProxyState, membership: Membership, rollout: EditRollout
    ) -> None:
        self._file = file
        self._haproxy = haproxy
        self._membership = membership
        self._rollout = rollout
        membership.known_balancers = file.read()

    @property
    def absent(self) -> tuple[Balancer, ...] | None:
        """The balancers that are kept; None if the template names none."""
        return self._membership.known_balancers.absent if self._is_needed else None

    def update(self) -> None:
        """Bring the balancers up to date with the member table."""
        self._set(self._next() if self._is_needed else KnownBalancers())

    def forget(self, name: str) -> bool:
        """Drop the absent balancer of this name, and return whether there was one."""
        before = self._membership.known_balancers
        self._set(before.without(name))
        return self._membership.known_balancers != before

    @property
    def _is_needed(self) -> bool:
        return self._rollout.newest.may_name_balancers or self._rollout.last_good_or_candidate.may_name_balancers

    def _next(self) -> KnownBalancers:
        membership = self._membership
        known = membership.known_balancers
        agent = membership.agent_name
        if agent is None:
            # A HAProxy that has yet to start may be in a new container, and could not bind the stored address.
            return known if self._haproxy.running else replace(known, this=None)
        own = membership.table.entries.get(agent)
        return updated(known, membership.balancers.entries.values(), membership.table, own)

    def _set(self, known: KnownBalancers) -> None:
        self._membership.known_balancers = known
        self._file.save_soon(known)


def _row(agent: Agent) -> dict[str, object]:
    return asdict(agent) | {"address": str(agent.address)}


def _balancers_in(stored: Any) -> KnownBalancers:  # noqa: ANN401  any JSON value
    return KnownBalancers(
        this=_agent_in(stored["this"]) if stored["this"] else None,
        alive=tuple(map(_agent_in, stored["alive"])),
        kept=tuple(map(_agent_in, stored["kept"])),
        failed=frozenset(map(str, stored["failed"])),
    )


def _agent_in(row: Any) -> Agent:  # noqa: ANN401  any JSON value
    """Decode an agent. Its name and address go into the configuration, so they are validated again."""
    address = row["address"]
    if "%" in address or not all(map(NAME.fullmatch, row["node"].split("@", 1))):
        raise ValueError("a balancer's name or address is not valid")
    return Agent(row["node"], str(row["member"]), ip_address(address), int(row["gossip_port"]))
