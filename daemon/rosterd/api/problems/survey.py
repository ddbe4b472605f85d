"""The problems of a whole balancer, with the state in which they were found."""

from collections.abc import Sequence
from typing import NamedTuple

from rosterd.api import schema
from rosterd.api.overview import Overview
from rosterd.api.problems.kinds import Problem


class Survey(NamedTuple):
    overview: Overview
    status: schema.Facts
    """It lists only the servers that may have a problem."""
    problems: Sequence[Problem]
