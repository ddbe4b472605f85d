"""The settings of the simulated balancers, of which each seed uses one set."""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from rosterd.config.revision import ConfigRevision
from rosterd.settings import Settings
from tests.support.rendering import blueprint_of, compile_template

OBSERVE_S: Final = 60.0
"""The interval at which an unchanged HAProxy is observed."""

TEMPLATE: Final = """\
global
    description rosterd:{{ structure }}
    stats socket "$SOCKET_OF_THE_FAKE" level admin
{% for service in services %}
backend {{ service.name }}
    balance {{ service.balance }}
    default-server fastinter {{ (1000 * service.check.fast_interval_s) | int }}ms
{% for server in service.servers %}
    server {{ server.name }} {{ server.address }}:{{ server.port }} id {{ server.id }} weight {{ \
0 if server.state.value == 'drain' else server.weight }} check{{ ' disabled' if server.state.value == 'maint' }}
{% endfor %}
{% endfor %}
"""


@dataclass(frozen=True, eq=False)
class Manner:
    """Settings of the proxy and the service that differ from the defaults."""

    name: str
    proxy: Mapping[str, Any]
    service: Mapping[str, Any]
    is_declared: bool = False
    """True if the members declare the service, each with one of a few hosts."""

    @cached_property
    def settings(self) -> Settings:
        """All settings."""
        proxy = {"observe_interval_s": OBSERVE_S, "drain_timeout_s": 5.0, **self.proxy}
        if self.is_declared:
            return Settings.model_validate({"proxy": proxy, "declared": [{"hosts": ["*.test"], **self.service}]})
        return Settings.model_validate({"proxy": proxy, "services": [{"name": "nodes", **self.service}]})

    @cached_property
    def blueprint(self) -> ConfigRevision:
        """The blueprint of settings and template.

        It is shared by all seeds, because it takes as long as a fifth of a seed.
        """
        return blueprint_of(self.settings, compile_template(TEMPLATE, "haproxy.cfg.j2"))


PLAIN: Final = Manner("by the defaults", {}, {})
SHARING: Final = Manner(
    "with zones, ejection, slow start and panic mode",
    {},
    {"prefer": "zone", "slow_start_s": 20.0, "panic_ratio": 0.5, "error_limit": 0.2, "check": {"fast_interval_s": 5.0}},
)
"""With the default check interval, HAProxy would be read five times a second."""

LEASTCONN: Final = Manner("the same with leastconn", {}, {**SHARING.service, "balance": "leastconn"})
RELOADING: Final = Manner("by reloads alone", {"apply_mode": "reload"}, {})

DECLARED: Final = Manner("with a service that its members declare", {}, {}, is_declared=True)

MANNERS: Final = (PLAIN, SHARING, DECLARED, RELOADING, LEASTCONN)


def manner_of(seed: int) -> Manner:
    """Return the settings of a seed."""
    return MANNERS[seed % len(MANNERS)]
