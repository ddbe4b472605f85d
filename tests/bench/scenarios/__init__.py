"""The scenarios, in the order of their runs and of the tables."""

from tests.bench.scenarios import agents, burst, churn, crash, live, membership, scale, services, template, throughput
from tests.bench.scenarios.scenario import Scenario

SCENARIOS: tuple[Scenario, ...] = (
    membership.SCENARIO,
    crash.SCENARIO,
    churn.SCENARIO,
    burst.SCENARIO,
    template.SCENARIO,
    live.SCENARIO,
    throughput.SCENARIO,
    scale.SCENARIO,
    services.SCENARIO,
    agents.SCENARIO,
)
