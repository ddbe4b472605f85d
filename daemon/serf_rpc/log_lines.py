"""What the lines of the agent's log tell. They are free text with names of members in it: signs, and never data."""

import re
from typing import Final

ABOUT_MEMBERS: Final = re.compile(r"serf: (?:EventMember|messageLeaveType)")
"""What the lines about members contain. A name can contain it too, and then causes a needless read."""

ABOUT_JOINING: Final = re.compile(r"agent: joining: |serf: Attempting re-join")
"""What a line contains when the agent begins to join other members."""

PLAIN_NAME: Final = re.compile(r"[A-Za-z0-9._-]{1,128}")
TCP_ONLY_PROBE: Final = re.compile(
    rf"[^\[]*\[WARN\] memberlist: Was able to connect to ({PLAIN_NAME.pattern}) (?:but other|over TCP but UDP) probes "
)
"""How the line begins for a probe that only TCP has answered, in older and newer agents."""

_ABOUT_ONE: Final = re.compile(
    rf"serf: (?:EventMember[A-Za-z]+|messageLeaveType): ({PLAIN_NAME.pattern})(?: [0-9a-f.:]+)?"
)


def member_named(line: str) -> str | None:
    """Return the name of the one member that a line of the agent's log is about; None if that is not certain."""
    found = _ABOUT_ONE.fullmatch(line, line.find("serf: "))
    return found[1] if found else None
