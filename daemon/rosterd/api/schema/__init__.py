"""The shapes of the answers: every field by its name, kind and meaning.

Programs rely on these names: one may come, none changes or goes within `/v1`. Durations are in seconds and their names
end in `_s`; an age counts from the moment of the answer. The description of the API (`/v1/openapi.json`) is made from
here by `python -m tools.generated_docs`, and what is made of a report is checked against it by mypy.
"""

from rosterd.api.schema.balancers import Balancer, Balancers, Difference
from rosterd.api.schema.certificates import Certificate, Certificates
from rosterd.api.schema.exclusions import (
    Barred,
    Damped,
    Displaced,
    Full,
    Quarantined,
    StrayState,
    Unmatched,
    UnmatchedMember,
)
from rosterd.api.schema.explanation import Explanation, Stage
from rosterd.api.schema.generations import Blueprint, File, Generation, Generations, LastReload, Refused
from rosterd.api.schema.haproxy import VOLATILE, OldSession, OldWorker, Proxy, Reachability
from rosterd.api.schema.health import Alive, Ready
from rosterd.api.schema.members import Member, Members, Page
from rosterd.api.schema.node_states import NodeState, States
from rosterd.api.schema.plan import DryRun, Line, Plan, Reason, Wait
from rosterd.api.schema.servers import Leaving, Server, TemplateServer, Traffic
from rosterd.api.schema.services import Routing, ServerStates, Service
from rosterd.api.schema.shares import Ejected, Zone
from rosterd.api.schema.status import Agent, Reading, Status
from rosterd.api.schema.traffic_history import ServiceTraffic, TrafficChange, TrafficHistory

__all__ = [
    "VOLATILE",
    "Agent",
    "Alive",
    "Balancer",
    "Balancers",
    "Barred",
    "Blueprint",
    "Certificate",
    "Certificates",
    "Damped",
    "Difference",
    "Displaced",
    "DryRun",
    "Ejected",
    "Explanation",
    "File",
    "Full",
    "Generation",
    "Generations",
    "LastReload",
    "Leaving",
    "Line",
    "Member",
    "Members",
    "NodeState",
    "OldSession",
    "OldWorker",
    "Page",
    "Plan",
    "Proxy",
    "Quarantined",
    "Reachability",
    "Reading",
    "Ready",
    "Reason",
    "Refused",
    "Routing",
    "Server",
    "ServerStates",
    "Service",
    "ServiceTraffic",
    "Stage",
    "States",
    "Status",
    "StrayState",
    "TemplateServer",
    "Traffic",
    "TrafficChange",
    "TrafficHistory",
    "Unmatched",
    "UnmatchedMember",
    "Wait",
    "Zone",
]
