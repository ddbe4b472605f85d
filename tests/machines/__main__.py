"""Checks if this host can boot machines: `python -m tests.machines`. Exit codes: 0 it can, 1 it cannot."""

import sys

from tests.machines.host import obstacle


def main() -> int:
    """Print the reason if this host cannot boot machines."""
    found = obstacle()
    if found:
        sys.stdout.write(f"{found}\n")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
