"""Changes the restart policy of a container, which may be crashing at that moment."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any, Final

from docker.errors import APIError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from docker import APIClient

RETRY_DELAYS_S: Final = (0.1, 0.2, 0.5, 1.0, 2.0)


def set_restart_policy(api: APIClient, container: str, policy: Mapping[str, Any]) -> None:
    """Give a container a restart policy, such as `{"Name": "no"}`. Raises APIError.

    Docker fails between the end of a container's process and its own notice of that. The words depend on the runtime
    and on the moment, so any error of the server is tried again.
    """
    delays_s = list(RETRY_DELAYS_S)
    while True:
        try:
            api.update_container(container, restart_policy=policy)  # type: ignore[arg-type]  # the stubs lack policies
        except APIError as error:
            if not error.is_server_error() or not delays_s:
                raise
            time.sleep(delays_s.pop(0))
        else:
            return
