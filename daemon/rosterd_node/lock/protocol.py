"""The messages between rosterctl and the warden."""

from typing import Final

HISTORY: Final = "history.json"
LEDGER: Final = "ledger.json"
