"""The text of a failed check or reload for the log and the API, which must not repeat what HAProxy quotes."""

from rosterd.errors import ConfigRefused, ProxyError, ReloadFailed, ReloadUnproven
from rosterd.proxy.config_text.without_values import RefusedFile, refusal_without_values, with_origins
from rosterd.proxy.reload import lacks_reason


def failure_for_log(error: ProxyError, file: RefusedFile | None = None) -> str:
    """`file` is the configuration that has failed."""
    if error.for_log:
        return with_origins(error.for_log, file) if file else error.for_log
    is_of_haproxy = isinstance(error, ConfigRefused | ReloadFailed) and not isinstance(error, ReloadUnproven)
    if is_of_haproxy and not lacks_reason(error):
        return refusal_without_values(str(error), file)
    return str(error)
