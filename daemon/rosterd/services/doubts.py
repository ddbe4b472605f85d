"""Values that are valid as they are written, but were probably meant otherwise. Pure."""

import re
from collections.abc import Iterable, Iterator

from rosterd.services.spec import ServiceSettings
from rosterd_node.shared.route_syntax import unresolvable


def doubtful_values(services: Iterable[ServiceSettings], grace_s: float = 0.0) -> Iterator[str]:
    """Yield a warning for each, with its key and the remedy. `grace_s` is `proxy.last_server_grace_s`."""
    for number, service in enumerate(services):
        for tag, value in service.match.items():
            if re.search(r"[,|]|^\^|\$$", value):
                yield (
                    f"services[{number}].match.{tag}: {value!r} is one literal value, not a list or a pattern: to "
                    "match members with different values, give them a tag in common"
                )
        for key, names in (("hosts", service.hosts), ("redirect_from", service.redirect_from)):
            yield from (f"services[{number}].{key}: {problem}" for problem in map(unresolvable, names) if problem)
        if "max_ejected_ratio" in service.model_fields_set and not service.error_limit:
            yield f"services[{number}].max_ejected_ratio: has no effect without error_limit: set that, or leave it out"
        if "max_waiting" in service.model_fields_set and not (service.wait_for_server_s or grace_s):
            yield (
                f"services[{number}].max_waiting: has no effect, since no request waits for this service: set its "
                "wait_for_server_s, or leave it out"
            )
        for key, text in (("send", service.check.send), ("expect", service.check.expect)):
            if re.search(r"\\(r|n|x[0-9A-Fa-f]{2})", text) and text.isprintable():
                yield (
                    f"services[{number}].check.{key}: has a literal backslash: for a line break or another control "
                    r'character, use double quotes and one backslash, as in "PING\r\n" or "\u0000"'
                )
