"""`python -m rosterd.cli.stable_addresses` prints the value that the daemon will use, for a container's start."""

import os
import sys
from pathlib import Path

from rosterd.config.editing.good_overrides import first_settings
from rosterd.paths import SETTINGS_FILE, SETTINGS_VARIABLE

if __name__ == "__main__":
    file = Path(os.environ.get(SETTINGS_VARIABLE) or SETTINGS_FILE)
    sys.stdout.write(str(first_settings(file if file.exists() else None).newest.policy.stable_addresses))
