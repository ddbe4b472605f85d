"""The shape of `/v1/status`."""

from __future__ import annotations

from typing import Annotated

from typing_extensions import TypedDict

from rosterd.api.schema.certificates import Certificates
from rosterd.api.schema.exclusions import Barred, Damped, Displaced, Full, Quarantined, StrayState, Unmatched
from rosterd.api.schema.generations import Blueprint, File, Generations, LastReload, Refused
from rosterd.api.schema.haproxy import VOLATILE, Proxy, Reachability
from rosterd.api.schema.members import Page
from rosterd.api.schema.plan import Plan
from rosterd.api.schema.services import Service


class Agent(Reachability):
    """The local Serf agent."""

    members_age_s: Annotated[float, VOLATILE]
    """Age of the member table; 0 while the agent answers."""
    stale: bool
    """True if `members_age_s` has reached `policy.stale_after_s`: the balancer is then not ready."""
    health_score: int
    """Health score of the agent, from 0 (healthy) to 7."""
    address: str | None
    """Address of the agent's own member; null while it is not known."""
    encrypted: bool | None
    """True if gossip is encrypted; null while that is not known."""
    admits_anyone: bool
    """True if gossip is not encrypted and `policy.networks` is empty: every process that reaches the gossip port can
    serve."""


class Reading(TypedDict):
    """How the traffic figures were obtained."""

    age_s: Annotated[float | None, VOLATILE]
    """Age of the figures; null if there are none."""
    error: Annotated[str, VOLATILE]
    """Why there are no figures; empty if there are."""


class Status(TypedDict):
    """State of the daemon, the agent, HAProxy and all services."""

    version: str
    """Version of rosterd."""
    pid: int
    """Process id of the daemon."""
    uptime_s: Annotated[float, VOLATILE]
    """Seconds since the daemon started."""
    ready: bool
    """True if a complete state is in force, the member table is not stale, and HAProxy answers."""
    healthy: bool | None
    """True if in each service at least `min_servers` servers take new requests; null while HAProxy does not answer."""
    agent: Agent
    """The local Serf agent."""
    haproxy: Proxy
    """HAProxy."""
    services: list[Service]
    """Services in the order of the settings; empty before the first decision."""
    page: Page
    """Which part of the servers of all services is listed."""
    certificates: Certificates
    """The certificates for HTTPS."""
    traffic: Reading
    """How the traffic figures were obtained."""
    guard: str
    """Why the servers of failed members are kept; empty while the isolation guard is not engaged."""
    guard_overridden: str
    """Why the guard would be engaged if an operator had not overridden it; empty otherwise."""
    displaced: list[Displaced]
    """Servers whose address and port another server has."""
    barred: list[Barred]
    """Servers that may not serve because of their address, port or name, or because they track a server that is
    absent."""
    full: list[Full]
    """Services that more members match than they may have servers."""
    damped: list[Damped]
    """Servers that wait to serve, or whose changes wait, because their members change too often."""
    quarantined: list[Quarantined]
    """Members that do not parse."""
    stray_states: list[StrayState]
    """Members that serve although they have a state for a service, since that does not exist here; at most 20."""
    unmatched: Unmatched
    """Members that are alive and match no service."""
    plan: Plan
    """The next step towards what is wanted."""
    refused: list[Refused]
    """Commands that the running worker rejected; HAProxy is reloaded instead."""
    file: File
    """The configuration file that HAProxy starts from."""
    generations: Generations
    """Digests of what is wanted, of what the file says, and of what HAProxy runs."""
    blueprint: Blueprint
    """The settings and the template."""
    action_error: str
    """Why the wanted configuration could not be applied; empty if it could."""
    reloads: int
    """Number of reloads after which HAProxy was seen to run the new text."""
    reloads_failed: int
    """Number of reloads that failed or had no effect."""
    last_reload: LastReload | None
    """The last reload that was attempted; null before the first."""
