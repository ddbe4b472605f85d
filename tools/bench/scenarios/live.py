"""live: the changes in the life of a balancer, one kind after the other, under load.

Certificates are renewed, host names and services are added and removed, a whole zone fails and returns, and servers
change. There are twenty changes a second. Each kind ends when its last change is in force. Half of the requests use
TLS. `calm_p99_s` is measured in the seconds before, without changes.

After that, without load, the time from the written file to the first correct response is measured for a new host name,
a new service and a new certificate.
"""

import time
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from typing import TYPE_CHECKING

from testbed.loopback import free_address
from tools.bench.children import WEB_PORT, Traffic, WebFarm, wait_for_answers
from tools.bench.contenders.envoy import Envoy
from tools.bench.contenders.rosterd import Rosterd, RosterdReload
from tools.bench.edited_balancer import TLS_PORT, ZONE, EditedBalancer, edited_balancer
from tools.bench.edited_envoy import edited_envoy
from tools.bench.figures import Figures, of_requests, quantile, rounded, send_lag, spread
from tools.bench.first_answers import first_answers, host_of
from tools.bench.place import until_weight
from tools.bench.played_agent import web_name
from tools.bench.samples import Outcome
from tools.bench.scenarios.scenario import Bench, Results, Scenario, for_each, log_failures
from tools.bench.waiting import until, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from tools.bench.contenders.contender import Contender
    from tools.bench.samples import Sample

SITES = tuple(f"site{number}" for number in range(20))
"""The names of the certificates."""

_EVERY_S = 0.05
_SERVERS = 4
"""The number of servers in the balancer's own zone, and in another zone."""
_GOSSIP_S = 2.0
"""The delay after which the cluster detects a failed zone. HAProxy's checks are faster."""
_SETTLE_S = 2.0
_WITHIN_S = 15.0


def of_changes(samples: Sequence[Sample], begin: float) -> Figures:
    """Return the figures of the requests due since `begin`, and the 99th percentile of the earlier ones."""
    changed = [sample for sample in samples if sample.due >= begin]
    calm = [sample.latency_s for sample in samples if sample.due < begin and not sample.failed]
    return {
        **of_requests(changed),
        "handshakes_failed": sum(sample.outcome == Outcome.HANDSHAKE for sample in changed),
        **spread(calm, 0.99, prefix="calm_"),
    }


@dataclass
class _Place:
    """The balancer, and the servers of its own zone, which fail and return together."""

    balancer: EditedBalancer
    zone: tuple[str, ...]
    farm: WebFarm

    def open_zone(self) -> None:
        """Start the servers of the zone, and add them to the cluster."""
        for address in self.zone:
            self.farm.open(address)
        self.balancer.cluster.agent.join(*self.zone, zone=ZONE)

    def lose_zone(self) -> None:
        """Stop all servers of the zone at once. The cluster detects it later."""
        self.farm.kill()
        time.sleep(_GOSSIP_S)
        self.balancer.cluster.agent.fail(*self.zone)
        time.sleep(_GOSSIP_S)
        self.farm = WebFarm()


@contextmanager
def _place(bench: Bench, contender_type: type[Contender]) -> Iterator[_Place]:
    with edited_balancer(bench.folder(), _SERVERS, SITES, contender_type) as balancer:
        place = _Place(balancer, tuple(free_address(WEB_PORT) for _ in range(_SERVERS)), WebFarm())
        try:
            place.open_zone()
            yield place
        finally:
            place.farm.close()


def _paced(count: int) -> Iterator[int]:
    """Yield the numbers of changes, each at its time."""
    begin = time.monotonic()
    for number in range(count):
        wait_until(begin + number * _EVERY_S)
        yield number


def _renew(balancer: EditedBalancer, count: int) -> None:
    """Renew the certificates in turn, until the number of renewals is reached."""
    shown: dict[str, bytes] = {}
    for number in _paced(count):
        name = SITES[number % len(SITES)]
        shown[name] = balancer.renew(name)
    for name, certificate in shown.items():
        until(partial(balancer.is_shown, certificate, name), f"the last certificate of {name}")


def _come_and_go(balancer: EditedBalancer, kind: str, count: int) -> None:
    """Add hosts or services one by one, and remove them."""
    given, names = balancer.names[kind], [f"{kind}{number}" for number in range(count)]
    for number in _paced(count):
        given.append(names[number])
        balancer.write_settings()
    until(lambda: all(map(balancer.leads_to_shop, names)), f"each new {kind}")
    for number in _paced(count):
        given.remove(names[number])
        balancer.write_settings()
    until(lambda: not any(map(balancer.leads_to_shop, names)), f"each {kind} to go")


def _lose_and_restore_the_zone(place: _Place, *loads: Traffic) -> None:
    place.lose_zone()
    back_at = time.monotonic()
    place.open_zone()
    _until_zone_serves(place, back_at, *loads)


def _until_zone_serves(place: _Place, since: float, *loads: Traffic) -> None:
    def serves(address: str) -> bool:  # two even loads can interleave so that a server sees only one of them
        return any((load.last_request(address) or 0.0) > since for load in loads)

    until(lambda: all(map(serves, place.zone)), "the zone to serve")


def _change_servers(balancer: EditedBalancer, count: int) -> None:
    """Let servers join, change their weight, drain and leave."""
    agent, nodes = balancer.cluster.agent, balancer.cluster.new_web_servers(count // 4)
    for change in (
        partial(agent.join, zone=ZONE),
        partial(agent.set_tags, tags={"zone": ZONE, "weight": "50"}),
        partial(agent.set_tags, tags={"zone": ZONE, "state": "drain"}),
        agent.leave,
    ):
        for number in _paced(len(nodes)):
            change(nodes[number])
    until_weight(balancer.cluster.haproxy, web_name(nodes[-1]), None)


def _log_results(bench: Bench, samples: Sequence[Sample], ends: Mapping[str, float]) -> None:
    """Log the duration of each kind of change and the results of its requests."""
    for (_, begin), (kind, end) in pairwise(ends.items()):
        of_kind = [sample for sample in samples if begin <= sample.due < end]
        slowest = quantile([sample.latency_s for sample in of_kind], 0.99)
        bench.log(f"{kind}: {end - begin:.1f} s, p99 {1000 * slowest:.1f} ms")
        log_failures(bench, of_kind)


def _under_load(bench: Bench, place: _Place) -> Figures:
    balancer = place.balancer
    rate = (bench.rate or bench.of(1_000, 200)) / 2
    plain = Traffic((balancer.address, balancer.cluster.haproxy.port), rate)
    secured = Traffic((balancer.address, TLS_PORT), rate, map(host_of, SITES))
    with plain, secured:
        wait_for_answers(plain, _WITHIN_S)
        wait_for_answers(secured, _WITHIN_S)
        _until_zone_serves(place, 0.0, plain, secured)
        calm_from, worker, reloads = time.monotonic(), balancer.worker(), balancer.reloads()
        time.sleep(bench.of(5, 1))
        begin = time.monotonic()
        ends = {"start": calm_from, "no changes": begin}
        for kind, change in {
            "certificates": partial(_renew, balancer, bench.of(100, 5)),
            "hosts": partial(_come_and_go, balancer, "host", bench.of(50, 3)),
            "services": partial(_come_and_go, balancer, "service", bench.of(20, 2)),
            "zone": partial(_lose_and_restore_the_zone, place, plain, secured),
            "servers": partial(_change_servers, balancer, bench.of(200, 8)),
            "afterwards": partial(time.sleep, _SETTLE_S),
        }.items():
            change()
            ends[kind] = time.monotonic()
    samples = [sample for sample in (*plain.samples, *secured.samples) if sample.due >= calm_from]
    _log_results(bench, samples, ends)
    return {
        **of_changes(samples, begin),
        "reloads": balancer.reloads() - reloads,
        "pid_unchanged": balancer.worker() == worker,
        "changes_s": rounded(ends["afterwards"] - begin),
        **send_lag(samples),
    }


def run(bench: Bench, contender_type: type[Contender]) -> Results:
    """Make all changes under load, and then measure their duration.

    The others get only the second part: the load of so many reloads would fill a small machine, and requests would
    then fail in the load generator.
    """
    if contender_type is Envoy:
        with edited_envoy(bench.folder(), SITES) as envoy:
            return {"live": first_answers(bench, envoy)}
    with _place(bench, contender_type) as place:
        under_load = _under_load(bench, place) if contender_type is Rosterd else {}
        return {"live": under_load | first_answers(bench, place.balancer)}


SCENARIO = Scenario(words=("live",), results=("live",), runs=for_each(run, (Rosterd, RosterdReload, Envoy)))
