"""What is wrong with a balancer, decided once for the status, the page, the metrics, the log and the messages.

`kinds` is the table. Five modules of detectors find its problems in a status, and `verdict` derives the headlines and
the exit code from them. A new problem is a row, a `yield` in a detector, a section of the troubleshooting page,
and a rule in `notify/endings.py`.

The results are plain text; the caller escapes them.
"""

from rosterd.api.problems.balancer import OPEN_GOSSIP
from rosterd.api.problems.certificates import SOON_S

__all__ = ["OPEN_GOSSIP", "SOON_S"]
