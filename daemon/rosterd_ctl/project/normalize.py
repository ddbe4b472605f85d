"""One spelling for what versions of Compose print differently, or cannot read back. Pure."""

import re
from copy import deepcopy

from rosterd_ctl.project.model import Document


def normalized(definition: Document) -> Document:
    """Return a service's keys as every supported version reads them, whichever has printed them."""
    keys = deepcopy(definition)
    _normalize_limits(keys)
    for port in keys.get("ports", ()):
        port.setdefault("mode", "ingress")
        port.setdefault("protocol", "tcp")
    if "devices" in keys:
        keys["devices"] = [_device(device) for device in keys["devices"]]
    if "extra_hosts" in keys:
        entries = [re.split(r"[=:]", entry, maxsplit=1) for entry in keys["extra_hosts"]]
        keys["extra_hosts"] = [":".join(entry) for entry in sorted(entries)]
    keys["environment"] = {name: value for name, value in keys.get("environment", {}).items() if value is not None}
    return keys


def _normalize_limits(keys: Document) -> None:
    for limit in keys.get("ulimits", {}).values():
        if isinstance(limit, dict):
            limit.setdefault("soft", 0)
            limit.setdefault("hard", 0)
    for limits in keys.get("blkio_config", {}).values():
        if isinstance(limits, list):
            limits[:] = [{key.lower(): value for key, value in limit.items()} for limit in limits]
    for resources in keys.get("deploy", {}).get("resources", {}).values():
        if "cpus" in resources:
            resources["cpus"] = str(float(resources["cpus"]))
    if keys.get("memswap_limit") == "-1":
        keys["memswap_limit"] = -1


def _device(device: str | Document) -> str | Document:
    if isinstance(device, str):
        parts = device.split(":")
    else:
        parts = [device.get(key, "") for key in ("source", "target", "permissions")]
    if not all(parts) or ":" in "".join(parts):
        return device
    if parts[2:] == ["rwm"]:
        parts.pop()
    return parts[0] if len(set(parts)) == 1 else ":".join(parts)
