"""Makes a template's output a file for a plain HAProxy, for `rosterd render --static`. Pure.

`daemon_lines` removes or refuses what needs the daemon, `folders` moves paths out of rosterd's folders, `servers` keeps
states and shares, and `process` names what the unit or the container has provided.
"""

from typing import NamedTuple


class Edited(NamedTuple):
    """A configuration after one step, and what its operator has to know of that step."""

    text: str
    warnings: list[str]
