"""What an operator can ask of the loop, by a signal or a Serf query. The next pass acts on it."""

from collections.abc import Collection
from dataclasses import dataclass

from rosterd.reconcile.apply.file_reloads import FileReloads
from rosterd.reconcile.decide.balancer_keeper import BalancerKeeper
from rosterd.reconcile.decide.catalog import Catalog
from rosterd.reconcile.decide.guard import Guard
from rosterd.reconcile.features import Certificates
from rosterd.reconcile.manual.states import ManualStates
from rosterd.reconcile.observe.edit_reader import EditReader
from rosterd.reconcile.verdicts.verdicts import Verdicts
from rosterd.reconcile.wakeup import Wakeup


@dataclass(frozen=True, kw_only=True)
class Commands:
    edit_reader: EditReader
    certificates: Certificates
    file_reloads: FileReloads
    verdicts: Verdicts
    manual: ManualStates
    guard: Guard
    catalog: Catalog
    balancers: BalancerKeeper
    wakeup: Wakeup

    def reread(self) -> None:
        """Read settings and template again, even rejected ones: what they lacked may exist now."""
        self.edit_reader.request_reread()
        self.certificates.retry()
        self.wakeup.wake("file")

    def request_reload(self, *, is_forced: bool, from_files: bool = False) -> None:
        self.file_reloads.request(is_forced=is_forced, from_files=from_files)
        self.verdicts.on_edit()
        self.wakeup.wake("operator")

    def override_guard(self) -> None:
        self.guard.override()
        self.wakeup.wake("operator")

    def end_stored_states(self, name: str, services: Collection[str] = ()) -> bool:
        """End the manual states of a member or node that is away. Return whether it had any."""
        had_states = self.manual.end_stored(name, services)
        self.wakeup.wake("operator")
        return had_states

    def forget_machine(self, name: str) -> bool:
        """Remove the servers and the manual states of a machine that is away. Return whether it had any."""
        had_servers = self.guard.forget_machine(name, self.manual.enabled)
        had_states = self.end_stored_states(name)
        return had_servers or had_states

    def forget_balancer(self, name: str) -> bool:
        """Take an absent balancer out of the template's variable. Return whether it was there."""
        return self.balancers.forget(name)

    def forget_service(self, name: str) -> str:
        """Give up the routes of a declared service without members. Return "forgotten", "in use" or "unknown"."""
        result = self.catalog.forget(name)
        if result == "in use":
            self.guard.forget_dead_servers(name)  # if these are all that it has, the next request succeeds
        return result
