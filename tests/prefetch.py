"""`python -m tests.prefetch`: brings what `make apps`, `browser`, `matrix`, `fresh` and `machines` would fetch.

The applications' packages, other versions of HAProxy and Serf, and root file systems of Debian: for `make fresh` those
of the releases in the arguments, or all. What cannot be had is named; the suite that needs it tries again.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from functools import partial
from subprocess import SubprocessError

from testbed.programs.fetch import fetch
from testbed.programs.packages import FetchFailedError
from testbed.programs.versions import PROGRAMS
from tests.apps import applications
from tests.machines.cluster import PACKAGES
from tests.machines.conftest import CHOSEN
from tests.machines.host import FOLDER as MACHINES
from tests.machines.host import obstacle
from tests.page import oauth2_proxy
from tools.fresh.__main__ import FOLDER as FRESH
from tools.fresh.options import Options
from tools.fresh.roots import RootFailedError, Roots


def fetches() -> Iterator[tuple[str, Callable[[], object]]]:
    """Yield what is to be brought, each with its name."""
    yield "the packages of the applications", applications.install
    yield "oauth2-proxy", oauth2_proxy.install
    for program in PROGRAMS.values():
        for version in program.versions:
            yield f"{program.name} {version}", partial(fetch, program, version)
    for distro in Options.read({"DISTROS": " ".join(sys.argv[1:])}).distros:
        yield f"Debian {distro.name}", partial(Roots(FRESH / "roots").make, distro)
    for distro in () if obstacle() else CHOSEN:
        yield f"a machine with Debian {distro.name}", partial(Roots(MACHINES, PACKAGES).make, distro)


def main() -> None:
    """Bring one after the other."""
    for name, bring in fetches():
        try:
            bring()
        except (FetchFailedError, RootFailedError, SubprocessError) as error:
            sys.stdout.write(f"prefetch: {name}: {error}\n")
        else:
            sys.stdout.write(f"prefetch: {name}\n")


if __name__ == "__main__":
    main()
