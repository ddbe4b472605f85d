"""Where things are on a machine that follows the file system hierarchy, unless the settings say otherwise.

Vocabulary: what an operator writes, what the daemon keeps, and what is gone with the next boot.
"""

from collections.abc import Mapping
from pathlib import Path

ETC = Path("/etc/rosterd")
STATE = Path("/var/lib/rosterd")
RUN = Path("/run/rosterd")

KEYRING = Path("/var/lib/rosterd-node/keyring")
"""Where the agent of the package rosterd-node keeps the keys of the gossip."""

UNIT_DROP_IN = "etc/systemd/system/haproxy.service.d/rosterd.conf"
PACKAGED_DROP_IN = "usr/share/rosterd/haproxy.service.conf"
"""`rosterd init` copies this file to the one above. Both are relative to the machine's root."""

SETTINGS_FILE = ETC / "rosterd.toml"

ENV_PREFIX = "ROSTERD_"
"""Precedes the names of the variables that are settings."""

DEFAULT_PREFIX = "DEFAULT_"
"""Before such a name, it gives a value that the files override. An image sets its values in this way."""

SETTINGS_VARIABLE = f"{ENV_PREFIX}SETTINGS"
"""Names the settings file, for commands."""

OVERRIDES_VARIABLE = f"{ENV_PREFIX}OVERRIDES"
"""Names optional files whose keys replace those of the settings file. These two variables are no keys."""

LOCAL_SETTINGS = Path("/etc/rosterd/local/rosterd.toml")
OPEN_PROJECTS = LOCAL_SETTINGS.with_name("open-projects.toml")
"""`rosterctl setup` writes it after the loss of a balancer. It counts whichever release has created the container."""

HOST_MAP_SUFFIX = ".hosts"
"""What the name of the map of host names has behind that of HAProxy's configuration file."""

SERVER_STATE_SUFFIX = ".server-state"
"""What the name of HAProxy's server state file has behind that of its configuration file."""

COUNTERS_SUFFIX = ".counters"
"""What the name of HAProxy's statistics file has behind that of its configuration file."""

ENTRIES_SUFFIX = ".entries"
ENTRIES_SCRIPT_SUFFIX = ".entries.lua"
"""The run-time entries for the worker of one reload, and the script that sets them."""

TLS_SUFFIX = ".tls"
"""What the name of the directory of HAProxy's certificates has behind that of the configuration file."""

CERTIFICATES = "sites"
DEFAULT_CERTIFICATE = "default.pem"
"""In that directory: the folder of all certificates, and the one for clients that request none of their names."""

ACME_MAP = "acme.map"
"""In that directory: the names that have a certificate, and the thumbprint of the ACME account."""

UNIX_PREFIX = "unix:"
"""Prefix of an address that is the path of a socket."""

ADMIN_LISTEN = "127.0.0.1:9780"
"""Where the admin interface listens."""


def override_files(environ: Mapping[str, str]) -> tuple[Path, ...]:
    """Return the override files, whether or not they exist; a later one wins."""
    files = [Path(name.strip()) for name in environ.get(OVERRIDES_VARIABLE, "").split(":") if name.strip()]
    if LOCAL_SETTINGS in files and OPEN_PROJECTS not in files:
        files.append(OPEN_PROJECTS)
    return tuple(files)
