"""Digests by which balancers compare the rules of their services. Pure.

Every member can read them, and a digest of a secret would let it guess that secret offline. So they have the names of
users and of request headers, and nothing of password hashes and header values. They have no paths of files either,
which may differ between machines. A key that is not set adds nothing, so that later versions give the same digests.
"""

import json
from collections.abc import Mapping
from hashlib import blake2b

from rosterd.model.memo import once_for_each
from rosterd.services.routes import routes_of
from rosterd.services.rules import has_access_rules
from rosterd.services.spec import ServiceSettings


@once_for_each
def digest_of_service(service: ServiceSettings) -> str:
    """Return an empty text for a service without rules."""
    rules: dict[str, object] = {
        "allow": sorted(set(map(str, service.allow or ()))),
        "rate_limit_per_s": service.rate_limit_per_s,
        "rate_limit_burst": service.rate_limit_burst,
        "maintenance": service.maintenance,
        "redirect_from": sorted(service.redirect_from),
        "request_headers": {name.lower(): bool(value) for name, value in service.request_headers.items()},
        "response_headers": {name.lower(): value for name, value in service.response_headers.items()},
        "forward_auth": service.forward_auth and service.forward_auth.model_dump(exclude_defaults=True),
        "auth_exempt_paths": service.auth_exempt_paths,
        "auth_exempt_methods": service.auth_exempt_methods,
        "restore_prefix": service.restore_prefix,
    }
    if service.basic_auth_file is not None:
        rules["basic_auth_file"] = {"users": sorted(name for name, _ in service.basic_auth_file.users)}
    if has_access_rules(service) and service.source == "settings":  # a path that is missing here is open elsewhere
        rules["routes"] = sorted(routes_of(service))
    given = {key: value for key, value in rules.items() if value}
    return digest_of(given) if given else ""


def digest_of(value: Mapping[str, object]) -> str:
    return blake2b(json.dumps(value, sort_keys=True).encode(), digest_size=4).hexdigest()
