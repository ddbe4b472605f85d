"""The settings: one TOML file and environment variables, validated into frozen, typed values.

- `ROSTERD_SECTION__KEY` overrides the file; a section is given as JSON, and a list as JSON or with commas.
- A secret may be in a file of its own (`auth_key_file` for `auth_key`), and is never shown.
- Unknown keys are rejected. Durations are seconds, and their names say so.
- A relative path is relative to the daemon's working directory.

`values` has the value types; `sections`, `services` and `servers` the keys; `routes` the routing table; `schema`
the whole and what depends on several keys; `load` reads them; `wording` has the errors, and `doubts` the warnings.
"""

from rosterd.settings.doubts import doubtful_values
from rosterd.settings.load import ignored_variables, load, load_admin, old_names, with_assignment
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
from rosterd.settings.services import CheckSettings, ServiceSettings
from rosterd.settings.values import WILDCARD, bind_endpoints, split_host_port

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
    "max_hard_stop_s",
    "needs_restart",
    "old_names",
    "removed_services",
    "split_host_port",
    "with_assignment",
]
