"""The scenarios, in the order of their runs. Those with goals come first."""

from tests.bench.scenarios import (
    agents,
    burst,
    check,
    churn,
    containers,
    crash,
    live,
    membership,
    scale,
    services,
    site,
    template,
    throughput,
)
from tests.bench.scenarios.scenario import Scenario

SCENARIOS: tuple[Scenario, ...] = (
    site.SCENARIO,
    *services.SCENARIOS,
    *scale.SCENARIOS,
    *check.SCENARIOS,
    *throughput.SCENARIOS,
    *containers.SCENARIOS,
    membership.SCENARIO,
    churn.SCENARIO,
    crash.SCENARIO,
    burst.SCENARIO,
    template.SCENARIO,
    live.SCENARIO,
    agents.SCENARIO,
)
