"""Runs the histories that `LIST_HISTORIES` names, such as `17-17`; by default `1-200`. Exit code 1 if one breaks a law.

The first of those is shortened, and printed with the daemon's log.
"""

import os
import sys
import time
from collections import Counter

from tests.simulation.lists.histories import has_lua_at, history_of, shortened, simulate


def main():
    first, _, last = os.environ.get("LIST_HISTORIES", "1-200").rpartition("-")
    seeds = range(int(first or 1), int(last) + 1)
    began_at, laws, broken = time.monotonic(), Counter(), {}
    for seed in seeds:
        if found := simulate(history_of(seed), has_lua=has_lua_at(seed))[0]:
            broken[seed] = found[0].law
            laws.update({each.law for each in found})
            sys.stdout.write(f"seed {seed} breaks the law {found[0].law!r}: {found[0].text}\n")
    for seed, law in list(broken.items())[:1]:
        steps = shortened(history_of(seed), law, has_lua=has_lua_at(seed))
        story = simulate(steps, has_lua=has_lua_at(seed))[1]
        sys.stdout.write(f"seed {seed}, shortened, with has_lua={has_lua_at(seed)}: {steps}\n{story}\n")
    counts = "".join(f"; {number} break the law {law!r}" for law, number in sorted(laws.items()))
    held = len(seeds) - len(broken)
    sys.stdout.write(
        f"{held} of {len(seeds)} histories of lists hold, in {time.monotonic() - began_at:.0f} s{counts}\n"
    )
    return int(bool(broken))


if __name__ == "__main__":
    sys.exit(main())
