"""The text of a failed check or reload for the log and the API, which must not repeat what HAProxy quotes."""

from __future__ import annotations

from rosterd.errors import ConfigRefused, ProxyError, ReloadFailed, ReloadUnproven
from rosterd.proxy.config_text.without_values import places_in, refusal_without_values
from rosterd.proxy.reload import lacks_reason


def failure_for_log(error: ProxyError, path: str = "", text: str = "", template: str = "") -> str:
    """`text` is the configuration that has failed, `path` its file, and `template` its source."""
    if error.for_log:
        return "\n".join((error.for_log, *places_in(error.for_log, path, text, template)))
    is_of_haproxy = isinstance(error, ConfigRefused | ReloadFailed) and not isinstance(error, ReloadUnproven)
    if is_of_haproxy and not lacks_reason(error):
        return refusal_without_values(str(error), path, text, template)
    return str(error)
