"""The section `policy` of the settings."""

from __future__ import annotations

from ipaddress import IPv4Network, IPv6Network, ip_interface, ip_network
from typing import Annotated, Self

from pydantic import BeforeValidator, Field, model_validator

from rosterd.settings.base import Section
from rosterd.settings.values import Port, PositiveSeconds, Seconds


def _network(value: object) -> IPv4Network | IPv6Network:
    text = str(value).strip()
    try:
        network = ip_network(text, strict=False)
    except ValueError:
        raise ValueError(f"{text[:80]!r} is not an address or a network, such as 10.0.0.5 or 10.0.0.0/8") from None
    if "%" in text:
        raise ValueError(f"{text[:80]!r} has a zone: leave out the % and what follows it")
    if ip_interface(text).ip != network.network_address:
        raise ValueError(f"{text} is ambiguous: write the network, {network}, or the address alone")
    if isinstance(network, IPv6Network) and network.network_address.ipv4_mapped is not None:
        raise ValueError(f"{network} is IPv4 written as IPv6, and matches no address: write it as IPv4")
    return network


Networks = tuple[Annotated[IPv4Network | IPv6Network, BeforeValidator(_network)], ...]


class PolicySettings(Section):
    """Which members may serve, and what happens to the servers of members that are not alive."""

    networks: Networks = Field(
        (), description="Networks of the members that may serve, such as 10.0.0.0/8; empty allows all but loopback"
    )
    own_ports: tuple[Port, ...] = Field(
        (),
        description="Ports on which members may serve at addresses of the balancer's own machine, such as the port of "
        "a web server that runs there. Its other ports are barred, and so are those on which the balancer itself "
        "listens, even if listed here. For loopback addresses, networks decides",
    )
    hold_s: Seconds = Field(
        60.0,
        description="Time that the server of a failed member is kept, even if its health check fails. A server whose "
        "check fails and has never passed is not kept",
    )
    max_hold_s: Seconds = Field(
        600.0, description="Maximum time that the server of a failed member is kept while its health check passes"
    )
    guard_health_score: int = Field(
        3,
        ge=1,
        le=8,
        description="The isolation guard keeps the servers of failed members while the agent's health score, from 0 "
        "(healthy) to 7, is at least this; 8 disables this",
    )
    guard_failed_ratio: float = Field(
        0.5,
        gt=0,
        le=1,
        description="The isolation guard assumes that this balancer is cut off, and keeps the servers of failed "
        "members, if more than this ratio of a service's servers, and at least two of them, are failed or unseen",
    )
    flap_limit: int = Field(
        5,
        ge=0,
        le=1000,
        description="Suppress a member that returns after this many departures (it left, failed, or its tags took it "
        "out of the traffic) within about one half-life; 0 disables damping",
    )
    flap_half_life_s: PositiveSeconds = Field(30.0, description="Half-life of a member's departures")
    quarantine_hold_s: Seconds = Field(
        600.0, description="Time that a server keeps its last valid line when its member no longer parses"
    )
    stale_after_s: Seconds = Field(
        30.0,
        description="Time without an answer of the agent after which this balancer is not ready; all servers stay in "
        "service",
    )

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.max_hold_s < self.hold_s:
            raise ValueError("max_hold_s is less than hold_s")
        return self
