"""The RPC key of the agent that `rosterd-node` has set up. It applies if the settings name no key.

An agent without a key refuses every key. So the key is used only on a machine that has joined with `rosterd-node`,
and only for the address of that agent.
"""

import os
from collections.abc import Mapping
from typing import Any, Final

from rosterd.settings.sections import SerfSettings
from rosterd.values import split_host_port
from rosterd_node.member import membership

_USUAL_ADDRESS: Final[str] = SerfSettings.model_fields["rpc_address"].default
_THIS_MACHINE: Final = ("localhost", "127.0.0.1")


def with_package_key(content: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return parsed settings with that key as `serf.auth_key_file`, if it applies."""
    serf = content.get("serf", {})
    if not isinstance(serf, dict) or "auth_key" in serf or "auth_key_file" in serf:
        return content
    if not os.access(membership.RPC_KEY, os.R_OK) or not _is_package_agent(serf.get("rpc_address", _USUAL_ADDRESS)):
        return content
    return {**content, "serf": {**serf, "auth_key_file": str(membership.RPC_KEY)}}


def _is_package_agent(address: object) -> bool:
    try:
        variables = membership.parse_settings(membership.SETTINGS.read_text(encoding="utf-8", errors="replace"))
        its_host, its_port = split_host_port(variables.get("SERF_RPC_ADDRESS") or _USUAL_ADDRESS)
        host, port = split_host_port(str(address))
    except OSError, ValueError, membership.SettingsFileError:
        return False
    return port == its_port and host in (its_host, *_THIS_MACHINE)
