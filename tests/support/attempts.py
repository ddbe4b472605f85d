"""Attempts to install or reload, with blueprints to try and a clock that the test moves."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from pathlib import Path

from rosterd.config.revision import ConfigRevision
from rosterd.config.rollout import Rollout
from rosterd.errors import ProxyError
from rosterd.model import Reason, ReasonKind, Reload
from rosterd.policy import PolicyInput
from rosterd.reconcile.attempts import Attempts
from rosterd.reconcile.planning.outcome import Outcome
from rosterd.settings import Settings
from rosterd.telemetry.metrics import Metrics
from tests.support.members import record, table_of
from tests.support.rendering import blueprint_of, compile_template, outcome_of

SOURCE = """\
global
description rosterd:{{ structure }}
{% for service in services %}backend {{ service.name }}
{% for server in service.servers %}server {{ server.name }} {{ server.address }}:{{ server.port }}
{% endfor %}{% endfor %}
"""
SETTINGS = Settings.model_validate({"reload": {"backoff_first_s": 2.0, "backoff_max_s": 5.0}})
GOOD = blueprint_of(SETTINGS, compile_template(SOURCE, "t.j2"))
CANDIDATE = blueprint_of(SETTINGS, compile_template(SOURCE + "# edited\n", "t.j2"))
OTHER = blueprint_of(SETTINGS, compile_template(SOURCE + "# edited again\n", "t.j2"))
RELOAD = Reload((Reason(ReasonKind.STRUCTURE, "template or settings"),))
KEPT = Path("/var/lib/rosterd/rejected.cfg")


def outcome(blueprint: ConfigRevision, *members: str) -> Outcome:
    """Return the desired state by this blueprint with these members."""
    table = table_of(*(record(name, f"10.0.0.{number}") for number, name in enumerate(members or ("web-1",), 1)))
    return outcome_of(table, blueprint, PolicyInput(served={}, answering={}, health_score=0), 0)


@dataclass
class Tried:
    """Attempts beside the rollout and the clock that they work with."""

    rollout: Rollout
    now: float = 100.0
    rejected_texts: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        """Build the attempts."""
        self.attempts = Attempts(
            rollout=self.rollout,
            config_file=Path("/etc/haproxy/haproxy.cfg"),
            keep_rejected=self._keep,
            clock=lambda: self.now,
            jitter=lambda: 0.0,
            metrics=Metrics(),
        )

    def run(self, wanted: Outcome, error: ProxyError | None, plan: Reload | None = RELOAD) -> str | None:
        """Make one attempt that ends with this error; without one it returns a result."""

        async def action() -> str:
            if error is not None:
                raise error
            return "done"

        return asyncio.run(self.attempts.run(wanted, action(), plan))

    async def _keep(self, text: str) -> Path | None:
        self.rejected_texts.append(text)
        return KEPT
