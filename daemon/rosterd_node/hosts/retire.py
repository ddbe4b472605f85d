"""`python -m rosterd_node.hosts.retire ID...`, in the agent's container: adds to the host's retired containers."""

from __future__ import annotations

import os
import sys

from rosterd_node.hosts import agent_client, config
from rosterd_node.shared import advice


def main() -> int:
    try:
        os.setuid(config.VOLUME.stat().st_uid)  # `docker exec` runs as a root that may not open the agent's socket
        agent_client.retire(sys.argv[1:])
    except OSError as error:
        sys.stderr.write(f"{error}: see `{advice.AGENT_LOG}`\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
