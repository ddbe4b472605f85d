"""The settings: one TOML file, each key also as an environment variable; all mistakes are reported at once.

Rules:

- `ROSTERD_SECTION__KEY` overrides the file; a list or table is given as JSON (`ROSTERD_SERVICES='[{"name": …}]'`).
- A secret may stand in a file of its own instead: `auth_key_file` for `auth_key`. It is never shown.
- Frozen, typed, unknown keys refused. Durations are seconds and say so in their name.
- `load` raises one `SettingsError` that lists every mistake, each with its key and its file or variable.
- A relative path is relative to the working directory of the daemon.

The parts: `values` (the kinds of value), a module for each section with its keys, such as `proxy_settings`, `sections`
(all of them together), `mistakes` (the text of errors), `load` (file and environment, old names of keys), `changes`
(old settings beside new ones).
"""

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
