"""The settings: one TOML file and environment variables, validated into frozen, typed values.

- `ROSTERD_SECTION__KEY` overrides the file; a section is given as JSON, and a list as JSON or with commas.
- A secret may be in a file of its own (`auth_key_file` for `auth_key`), and is never shown.
- Unknown keys are rejected. Durations are seconds, and their names say so.
- A relative path is relative to the daemon's working directory.

`sections` has the keys, apart from those of services, which `rosterd.services` has; `schema` has the whole and what
depends on several keys; `load` reads them, and `wording` has the errors.
"""

from rosterd.services.doubts import doubtful_values
from rosterd.services.spec import CheckSettings, ServiceSettings
from rosterd.settings.load import (
    ignored_variables,
    load,
    load_admin,
    load_hosts,
    load_notify,
    load_proxy,
    load_serf,
    old_names,
    with_assignment,
)
from rosterd.settings.schema import (
    NEEDS_RESTART,
    Settings,
    changed_keys,
    earlier_stops,
    keep_what_needs_restart,
    max_hard_stop_s,
    needs_restart,
    removed_services,
)
from rosterd.settings.sections import (
    AdminSettings,
    LogSettings,
    PolicySettings,
    ProxySettings,
    ReloadSettings,
    SerfSettings,
    TlsSettings,
)
from rosterd.values import bind_endpoints, split_host_port
from rosterd_node.shared.route_syntax import WILDCARD

__all__ = [
    "NEEDS_RESTART",
    "WILDCARD",
    "AdminSettings",
    "CheckSettings",
    "LogSettings",
    "PolicySettings",
    "ProxySettings",
    "ReloadSettings",
    "SerfSettings",
    "ServiceSettings",
    "Settings",
    "TlsSettings",
    "bind_endpoints",
    "changed_keys",
    "doubtful_values",
    "earlier_stops",
    "ignored_variables",
    "keep_what_needs_restart",
    "load",
    "load_admin",
    "load_hosts",
    "load_notify",
    "load_proxy",
    "load_serf",
    "max_hard_stop_s",
    "needs_restart",
    "old_names",
    "removed_services",
    "split_host_port",
    "with_assignment",
]
