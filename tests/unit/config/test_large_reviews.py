"""The review of a file grows with the file, also if each of its backends has warnings."""

import sys

import pytest

from rosterd.config.review.old_lines import client_ports_by_backend
from rosterd.config.review.repeated_writes import repeated_writes
from rosterd.config.review.stick_tables import emptied_tables
from rosterd.proxy.config_text.origins import Origins
from rosterd.proxy.config_text.proxies import proxies_in

BACKEND = """\
backend b{0}
    retry-on all-retryable-errors
    stick-table type ip size 10
    stick on src
    server {1} 192.0.2.1:80{0}
"""


def file_of(backends, server="web"):
    rules = "".join(f"    acl h{n} hdr(host) h{n}\n    use_backend b{n} if h{n}\n" for n in range(backends))
    sections = "".join(BACKEND.format(n, server) for n in range(backends))
    return f"defaults\n    mode http\nfrontend f\n    bind :80\n{rules}{sections}"


def origins(backends):
    index = Origins({"t.j2": file_of(backends, "{{ server.name }}")})
    return list(filter(None, (index.of(line) for line in file_of(backends).splitlines() if "server" in line)))


REVIEWS = {
    "origins": origins,
    "writes": lambda backends: list(repeated_writes(proxies_in(file_of(backends)), meant=())),
    "tables": lambda backends: list(emptied_tables(proxies_in(file_of(backends)), "", joins_reload=True)),
    "ports": lambda backends: list(filter(None, client_ports_by_backend(proxies_in(file_of(backends))).values())),
}


def steps_of(review, backends):
    """Count the lines of Python that run, which a busy machine does not change."""
    steps = 0

    def count(*_):
        nonlocal steps
        steps += 1
        return count

    before = sys.gettrace()
    sys.settrace(count)
    try:
        found = review(backends)
    finally:
        sys.settrace(before)
    assert len(found) >= backends
    return steps


@pytest.mark.parametrize("review", REVIEWS.values(), ids=REVIEWS)
def test_four_times_the_backends_take_four_times_the_steps(review):
    assert steps_of(review, 400) < 4.5 * steps_of(review, 100)
