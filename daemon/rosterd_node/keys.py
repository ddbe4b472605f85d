"""Makes the keys that all nodes of a cluster share, each once, and ends.

    python -m rosterd_node.keys
    python -m rosterd_node.keys replace < KEYRING

`replace` reads the gossip key in use from Serf's keyring, because nodes that start later need it.

It runs in a container of its own, the only one that can write the volume of the keys: a node reads them, and cannot put
others in their place. Exit codes: 0 the keys are there, 2 they cannot be written, or the keyring has none.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

from rosterd_node.agent_settings import keys_of
from rosterd_node.container import EXIT_CANNOT, SHARED_KEYS, make_key, replace_key


def main() -> None:
    """Create the missing keys that the environment names, or replace the gossip key."""
    try:
        if sys.argv[1:] == ["replace"]:
            replace_key(Path(os.environ["SERF_ENCRYPT_KEY_FILE"]), keys_of(sys.stdin.read())[0])
            return
        for variable in SHARED_KEYS:
            if os.environ.get(variable):
                make_key(Path(os.environ[variable]))
    except (OSError, ValueError) as error:
        sys.stderr.write(f"keys: {error}\n")
        sys.exit(EXIT_CANNOT)


if __name__ == "__main__":
    main()
