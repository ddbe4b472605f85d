"""The released name of `rosterd_node.command`."""

import sys

from rosterd_node.command import main

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
