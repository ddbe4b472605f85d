"""Reads the commands that a balancer's message advises. Pure.

A balancer sends text, and does not know how the user has chosen the project. Without the user's -p, its advice about a
preview would act on production.
"""

import re
import shlex
from typing import Final

from rosterd_ctl.hints import PROJECT_COMMANDS, rosterctl

_ADVISED: Final = re.compile(r"`rosterctl ([^`]+)`")


def with_user_options(message: str) -> str:
    """Return a balancer's message with each command for the project written as rosterctl would advise it."""
    return _ADVISED.sub(_format_advised, message)


def _format_advised(advised: re.Match[str]) -> str:
    try:
        arguments = shlex.split(advised[1])
    except ValueError:  # a quotation is not closed, so it is no command
        return advised[0]
    if not arguments or arguments[0] not in PROJECT_COMMANDS:
        return advised[0]
    return str(rosterctl(*arguments))
