"""`python -m tests.prefetch`: brings what `make apps`, `make browser` and `make matrix` would fetch.

These are the stock applications, oauth2-proxy, and other versions of HAProxy and Serf. What cannot be had is named; the
suite that needs it tries again.
"""

import sys
from collections.abc import Callable, Iterator
from functools import partial
from subprocess import SubprocessError

from testbed.programs.fetch import fetch
from testbed.programs.packages import FetchFailedError
from testbed.programs.versions import PROGRAMS
from tests.apps import applications
from tests.page import oauth2_proxy


def fetches() -> Iterator[tuple[str, Callable[[], object]]]:
    """Yield what is to be brought, each with its name."""
    yield "applications", applications.install
    yield "oauth2-proxy", oauth2_proxy.install
    for program in PROGRAMS.values():
        for version in program.versions:
            yield f"{program.name} {version}", partial(fetch, program, version)


def main() -> None:
    """Bring one after the other."""
    for name, bring in fetches():
        try:
            bring()
        except (FetchFailedError, OSError, SubprocessError) as error:
            sys.stdout.write(f"prefetch: {name}: {error}\n")
        else:
            sys.stdout.write(f"prefetch: {name}\n")


if __name__ == "__main__":
    main()
