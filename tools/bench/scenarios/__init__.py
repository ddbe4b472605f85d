"""The scenarios, in the order of their runs. Those with goals come first."""

from tools.bench.scenarios import (
    agents,
    burst,
    check,
    churn,
    containers,
    crash,
    deploy,
    idle,
    lists,
    live,
    many_lists,
    membership,
    operations,
    own_file,
    plan,
    scale,
    services,
    site,
    startup,
    template,
    throughput,
    turns,
    wave,
)
from tools.bench.scenarios.scenario import Scenario

SCENARIOS: tuple[Scenario, ...] = (
    startup.SCENARIO,
    deploy.SCENARIO,
    plan.SCENARIO,
    template.SCENARIO,
    *scale.SCENARIOS,
    idle.SCENARIO,
    wave.SCENARIO,
    burst.SCENARIO,
    *services.SCENARIOS,
    own_file.SCENARIO,
    lists.SCENARIO,
    many_lists.SCENARIO,
    *throughput.SCENARIOS,
    containers.SCENARIO,
    site.SCENARIO,
    operations.SCENARIO,
    membership.SCENARIO,
    churn.SCENARIO,
    crash.SCENARIO,
    live.SCENARIO,
    *check.SCENARIOS,
    agents.SCENARIO,
    turns.SCENARIO,
)

ON_REQUEST = ("check", "agents", "turns", "rosterd_reload", "static")
"""Scenarios and contenders that run only when they are named. They test rosterd or the method, and compare no peer."""
