"""The signals by which `rosterd reload` reaches the daemon. Only its own user and root may send them."""

import signal
from typing import Final

RELOAD: Final = int(signal.SIGUSR2)
RELOAD_IF_CHANGED: Final = int(signal.SIGRTMIN)
RELOAD_FROM_FILES: Final = int(signal.SIGRTMIN) + 1
