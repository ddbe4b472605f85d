"""Deploys on simulated sites: seeded requests go through the real counting and the real verdict.

`python -m tests.unit.releases.simulated_site 1000` prints the false rollbacks in so many good deploys of each site.
"""

import random
import re
import sys
from collections import Counter
from typing import NamedTuple

from rosterd.model.counters import Sample
from rosterd.releases.evidence import Evidence
from rosterd.releases.routes import ID, LOOP
from rosterd.releases.switch import Switch
from rosterd.releases.verdict import MAX_WATCH_S, Verdict, judge

NEW, OLD = 1, 2
HANG = None
FALLS_BACK = {LOOP, 400, 404, *range(500, 600)}
METHODS = {"GET": "GET::00", "POST": "POST::10", "SCAN": "POST::00", "UPGRADE": "GET:1:10"}
PAGES = ("GET /", "GET /cart", "GET /about", "GET /item/{}")


def visitors(rate, requests=PAGES):
    """A client returns what it asks in one second."""

    def client(rng, _):
        chances = int(3 + 2 * rate)
        asked = (rng.choice(requests) for _ in range(chances) if rng.random() < rate / chances)
        return [each.format(rng.randrange(1000)) for each in asked]

    return client


def shoppers(rate):
    return visitors(rate, (*PAGES, "POST /order"))


def browsers(rate):
    return lambda rng, _: ["GET /", *(f"GET /api/part{n}" for n in range(15))] * (rng.random() < rate)


def poller(request, every_s):
    return lambda _, second: [request] * (second % every_s == 0)


def once(*requests):
    return lambda _, second: requests * (second == 3)


def crawler(request):
    return lambda rng, _: [request.format(n) for n in range(rng.randint(5, 40))] if rng.random() < 0.03 else []


def version(statuses=None, errors=0.0):
    """Return an application with these statuses by pattern, and random errors."""
    patterns = {"SCAN": 403, r"\w+ /broken": 500, r"\w+ /missing": 404, **(statuses or {}), "UPGRADE ": 101, "": 200}
    compiled = [(re.compile(pattern), each) for pattern, each in patterns.items()]

    def status(rng, request):
        return 500 if rng.random() < errors else next(each for pattern, each in compiled if pattern.match(request))

    return status


class Result(NamedTuple):
    is_undone: bool
    seconds: int
    verdict: Verdict


GOOD = version()


def watch(clients, new, old=GOOD, *, seed=0, history_s=300, outages=0.0, **options):  # noqa: C901
    """`outages` is the share of seconds in which all versions fail. `options` are those of the `Switch`."""
    rng, evidence, switch = random.Random(seed), Evidence(), Switch("", "", "", "", **options)  # noqa: S311  seeded
    down = version(errors=1)

    def traffic(second, server, app):
        """Yield what HAProxy counts of each request."""
        first, fallback = (down, down) if rng.random() < outages else (app, old)
        for request in [each for client in clients for each in client(rng, second)]:
            method, path = request.split()
            route, status = f"{METHODS[method]}:{ID.sub('/*', path)}", first(rng, request)
            keys = [f"sent/{route}"] * (server == NEW)
            if status is HANG:
                yield Sample(0, 0), Counter(keys)
                continue
            if server == NEW and method == "GET" and status in FALLS_BACK and switch.falls_back:
                keys += f"retried/{NEW}/{status}", f"answered/{OLD}/{fallback(rng, request)}/3/{NEW}/{status}/{route}"
            else:
                keys.append(f"answered/{server}/{status}/3/0/0/{route}")
            yield Sample(1, int(status >= 500), int(400 <= status < 500)), Counter(keys)

    for second in range(-history_s, 0):
        for sample, keys in traffic(second, OLD, old) if evidence.baseline.total < 300 else ():
            evidence.note_old(sample, keys, {OLD})
    evidence.usual = evidence.usual.after(evidence.baseline, history_s)
    for second in range(1, int(MAX_WATCH_S) + 1):
        for sample, keys in traffic(second, NEW, new):
            evidence.note_new(sample, keys, {NEW}, second)
            if sample.errors and judge(evidence, switch, second).why_worse:
                break
        verdict = judge(evidence, switch, second)
        if verdict.why_worse or second >= verdict.watch_length_s(None):
            return Result(bool(verdict.why_worse), second, verdict)
    raise AssertionError


BOTS = (poller("GET /broken", 5), *map(crawler, ("GET /missing{}", "GET /broken{}", "GET /post{}", "SCAN /order")))
SITES = {
    "idle, with bots": (BOTS, 0.0, {}),
    "quiet": ([shoppers(0.2)], 0.05, {}),
    "quiet, with bots": ([shoppers(0.2), *BOTS], 0.05, {}),
    "bursts of pages, with bots": ([browsers(0.05), *BOTS], 0.01, {}),
    "steady, with bots": ([shoppers(2), *BOTS], 0.05, {}),
    "steady, without history": ([shoppers(2), *BOTS], 0.05, {"history_s": 0}),
    "steady, without fallback": ([shoppers(2), *BOTS], 0.05, {"falls_back": False}),
    "short outages of a database": ([shoppers(5)], 0.0, {"outages": 0.01}),
    "busy": ([shoppers(100), *BOTS], 0.05, {}),
    "busy, without history": ([shoppers(100)], 0.05, {"history_s": 0}),
}


def false_rollbacks(site, seeds):
    clients, errors, options = SITES[site]
    app = version(errors=errors)
    results = (watch(clients, app, app, seed=seed, **options) for seed in range(seeds))
    return [each.verdict.why_worse for each in results if each.is_undone]


if __name__ == "__main__":
    for name in SITES:
        reasons = false_rollbacks(name, int(sys.argv[1]))
        sys.stdout.write(f"{name}: {len(reasons)} {reasons[:3]}\n")
