"""Time for which several balancers serve different servers after a change.

Run it by `python -m tools.bench.convergence [NUMBER...]`. Each balancer has a real agent, a daemon and a HAProxy. The
weight of a web node changes repeatedly. The time is measured from the command that changes it until the last balancer's
HAProxy has it, according to the daemons' logs.
"""

import statistics
import sys
import tempfile
import time
from contextlib import ExitStack
from datetime import datetime
from pathlib import Path

from testbed.balancer import Balancer, WebNode
from testbed.polling import until

NUMBERS = (2, 5, 20)
CHANGES = 20


def main(numbers: tuple[int, ...]) -> int:
    """Print a row for each number of balancers."""
    sys.stdout.write("| balancers | median | slowest |\n|---|---|---|\n")
    for number in numbers:
        with ExitStack() as stack:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="c-", dir="/tmp")))
            balancers, web = started(number, directory, stack)
            times = [changed(balancers, web, weight) for weight in range(1, CHANGES + 1)]
        sys.stdout.write(f"| {number} | {statistics.median(times):.2f} s | {max(times):.2f} s |\n")
        sys.stdout.flush()
    return 0


def started(number: int, directory: Path, stack: ExitStack) -> tuple[list[Balancer], WebNode]:
    """Start balancers in one cluster, with a web node that all of them serve."""
    balancers = []
    for index in range(number):
        (directory / str(index)).mkdir()
        balancer = stack.enter_context(Balancer(directory / str(index)))
        balancer.start()
        balancers.append(balancer)
    for other in balancers[1:]:
        other.agent.command("join", balancers[0].agent.gossip)
    web = balancers[0].add_web()
    for balancer in balancers:
        balancer.wait_served(web)
    return balancers, web


def changed(balancers: list[Balancer], web: WebNode, weight: int) -> float:
    """Change the node's weight, and return the seconds until the last balancer has it."""
    marks = [balancer.daemon.mark() for balancer in balancers]
    begin = time.time()
    web.agent.set_tags(weight=str(weight))
    events = [one.daemon.wait_event("servers.changed", mark) for one, mark in zip(balancers, marks, strict=True)]
    until(lambda: len(digests(balancers)) == 1, "equal digests")
    return max(datetime.fromisoformat(event["time"]).timestamp() for event in events) - begin


def digests(balancers: list[Balancer]) -> set[str]:
    """Return the digests of the balancers' servers."""
    return {str(balancer.daemon.status()["haproxy"]["servers_digest"]) for balancer in balancers}


if __name__ == "__main__":
    sys.exit(main(tuple(map(int, sys.argv[1:])) or NUMBERS))
