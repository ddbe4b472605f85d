"""Keeps a plan from deleting a server while its health check negotiates a protocol by ALPN. Pure.

Some versions of HAProxy crash on such a deletion. No check begins in maintenance, so the deletion waits until the
server is there and its last check has ended. A probe is checked in maintenance too, so such a server gets none. Nor
is it deleted to restart a check that hangs.
"""

from dataclasses import dataclass, replace

from rosterd.model import (
    Action,
    AddProbe,
    AdminState,
    Nothing,
    Options,
    Plan,
    RemoveServer,
    Running,
    ServerKey,
    Wait,
)
from rosterd.proxy.runtime_api.master import crashes_on_deletion_in_check, version_of
from rosterd.reconcile.plan.running_config import RunningConfig
from rosterd_node.shared.server_keywords import is_any_on

LAST_CHECK = "the end of its last check"

_WITH_ALPN = frozenset({"check-alpn", "alpn"})
"""A check inherits `alpn` in the newer builds of a branch. Distributions backport, so the patch level does not tell."""


@dataclass(frozen=True, slots=True)
class AlpnChecks:
    """The rule for one worker. `config` is what that worker runs."""

    running: Running
    config: RunningConfig

    def restartable(self, lost: frozenset[ServerKey]) -> frozenset[ServerKey]:
        """Return those servers with a lost check that may be deleted and added again."""
        return frozenset(key for key in lost if not (self._may_crash and self._uses_alpn(key)))

    def guarded(self, plan: Plan) -> Plan:
        """Return the plan without the probes of such servers, and with a wait for each deletion that is too early."""
        if isinstance(plan, Nothing) or not self._may_crash:
            return plan
        actions: list[Action] = []
        waits = list(plan.waits)
        for action in plan.actions:
            key = action.service, action.name
            if isinstance(action, RemoveServer) and self._uses_alpn(key) and not self._has_ended_checks(key):
                waits.append(Wait(*key, LAST_CHECK))
            elif not (isinstance(action, AddProbe) and self._has_alpn(action.service, action.options)):
                actions.append(action)
        return replace(plan, actions=tuple(actions), waits=tuple(waits))

    @property
    def _may_crash(self) -> bool:
        return crashes_on_deletion_in_check(version_of(self.running.version))

    def _uses_alpn(self, key: ServerKey) -> bool:
        """Return whether the server's check may use ALPN, which is assumed if its options are unknown."""
        options = self.config.options.get(key)
        return options is None or self._has_alpn(key[0], options)

    def _has_alpn(self, service: str, options: Options) -> bool:
        """Return whether these options, or a check rule of the backend, switch ALPN on."""
        proxy = self.config.contents.proxies.get(service) if self.config.contents else None
        is_in_rule = proxy is not None and any(" alpn " in line for line in proxy.check_lines)
        return is_in_rule or is_any_on(_WITH_ALPN, options)

    def _has_ended_checks(self, key: ServerKey) -> bool:
        service, name = key
        checking = self.running.checking
        is_in_maintenance = self.running.backends[service][name].state is AdminState.MAINT
        return is_in_maintenance and checking is not None and name not in checking.get(service, ())
