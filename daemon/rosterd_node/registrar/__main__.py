"""`python -m rosterd_node.registrar` is the registrar with sidecars. That of a Docker host is `registrar.host`."""

import sys

from rosterd_node.registrar.sidecars.main import main

if __name__ == "__main__":
    sys.exit(main())
