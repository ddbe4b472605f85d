"""How long the steps of a deploy wait."""

from typing import Final

REHEARSAL_S: Final = 130.0
"""Time for three attempts on each version, at a page that hangs."""
PAGE_LOAD_S: Final = 2.0
"""A version answers for its files at least this long after its last page."""

SETTLE_S: Final = 15.0
END_S: Final = 5.0
PAUSE_S: Final = 5.0
"""While new requests are held, running ones get this long to end. A WebSocket never would."""
BRIEF_S: Final = 1.0
"""A shorter wait is not worth a message."""
