"""Reads the three parts with which a failed release ends."""

import re
from typing import NamedTuple

_PART = r"(.+(?:\n {6}.+)*)\n"


class Ending(NamedTuple):
    now: str
    why: str
    next: str


def ending(command):
    found = re.search(rf"^now:  {_PART}why:  {_PART}next: {_PART}.+\n\Z", command.output, re.MULTILINE)
    assert found, command.output
    return Ending(*found.groups())
