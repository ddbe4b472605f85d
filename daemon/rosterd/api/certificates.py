"""Moved to `status` and `problems`."""

from rosterd.api.problems import SOON_S
from rosterd.api.status import day_of, first_to_expire

__all__ = ["SOON_S", "day_of", "first_to_expire"]
