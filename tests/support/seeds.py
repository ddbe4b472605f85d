"""How many seeds a randomised unit test tries. Such a test has the mark `seeded`, which `make test-all` selects."""

from hypothesis import settings


def seeds(count):
    """Return a tenth of the seeds as a rule, and all with `--hypothesis-profile ci`, as for hypothesis's own tests."""
    if settings.get_current_profile_name() == "unit":
        return range(count // 10)
    return range(count)
