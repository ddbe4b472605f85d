"""The features, algorithms and events, and the cases that cover all pairs of them.

To add a setting, add a row to `FEATURES`. Each feature has a node of its own, so that any two can be combined.
"""

import os
import random
import signal
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from itertools import combinations, product
from typing import NamedTuple

from tests.pairs.cluster import HOST, PREFIX, SERVER_NAME, ZONES

SICK, STARTING, OPERATED, REMOTE = 0, 1, 2, 4
"""The nodes by their part. The rest stays as it is."""

ALGORITHMS = ("roundrobin", "leastconn", "random", "first")
RAMP_S = 6000
"""So long that a server stays at its first step."""


@dataclass(frozen=True)
class Feature:
    """Settings of a service, how to make them take effect, and what that effect is."""

    settings: Mapping[str, object] = field(default_factory=dict)
    provoke: Callable = lambda _cluster: None
    """Brings the feature into effect. It is called again after the event, and must then leave the effect alone."""
    reasons: Mapping[int, str] = field(default_factory=dict)
    """The `weight_reason` of nodes in the status."""
    parts: Mapping[int, float] = field(default_factory=dict)
    """The part of a normal share that nodes get."""
    algorithms: tuple[str, ...] = ALGORITHMS[:3]
    excludes: tuple[str, ...] = ()


def _fail_requests(cluster):
    cluster.nodes[SICK].fault = "500"


def _fail_checks(cluster):
    for node in cluster.nodes:
        node.passes_checks = False


def _start_slowly(cluster):
    """Make one server cold, once; the others are warm because they served before the setting."""
    if cluster.service.get("slow_start_s") == RAMP_S:
        return
    node = cluster.nodes[STARTING]
    cluster.configure(slow_start_s=RAMP_S)
    cluster.until(lambda: "slow_start" not in cluster.reasons().values(), "warm servers")
    for state in ("drain", "ready"):
        node.agent.set_tags(state=state)
        is_ready = state == "ready"  # with cookies, a drain is shown as maintenance
        cluster.until(lambda is_ready=is_ready: (cluster.rows()[node.label]["state"] == "ready") is is_ready, state)
        cluster.balancer.wait_converged()


FEATURES = {
    # In the order in which they are provoked. The reason of a later one wins.
    "slow_start": Feature({}, _start_slowly, {STARTING: "slow_start"}, {STARTING: 0.1}),
    "panic": Feature(
        {"panic_ratio": 1.0},
        _fail_checks,
        dict.fromkeys(range(len(ZONES)), "panic_mode"),
        {STARTING: 1.0},  # panic mode ends a slow start
        ALGORITHMS,
    ),
    "zones": Feature({"prefer": "zone", "spill_below": 0.2}, reasons={REMOTE: "other_zone"}, parts={REMOTE: 0.0}),
    "ejection": Feature({"error_limit": 0.2}, _fail_requests, {SICK: "ejected"}, {SICK: 0.0}),
    "waiting": Feature({"wait_for_server_s": 5}, algorithms=ALGORITHMS),
    "cookie": Feature({"sticky": "cookie"}, algorithms=ALGORITHMS),
    "source": Feature({"sticky": "source"}, algorithms=ALGORITHMS[:1], excludes=("cookie",)),
    "tls": Feature({"server_tls": {"name": SERVER_NAME}}, algorithms=ALGORITHMS),
    "h2": Feature({"protocol": "h2"}, algorithms=ALGORITHMS),
    "timeouts": Feature({"server_timeout_s": 90, "tunnel_timeout_s": 90}, algorithms=ALGORITHMS),
    # The cluster adds what these need: a server that is down, a default service, a canary without a server.
    "static": Feature({"static_servers": True}, algorithms=ALGORITHMS),
    "paths": Feature({"paths": [PREFIX], "strip_path": True}, algorithms=ALGORITHMS),
    "canary": Feature({"canary_percent": 50}, algorithms=ALGORITHMS),
    "declared": Feature({"hosts": [HOST]}, algorithms=ALGORITHMS, excludes=("static", "canary")),
}


# --- events -----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Event:
    """Something that happens under traffic."""

    happen: Callable
    loses_requests: Callable = lambda _features: False
    parts: Mapping[int, float] = field(default_factory=dict)


def _reload(cluster):
    mark = cluster.daemon.mark()
    cluster.balancer.write_settings({"proxy": {"client_timeout_s": 51}})
    cluster.daemon.wait_event("proxy.reloaded", mark)
    cluster.balancer.settings["proxy"]["client_timeout_s"] = 51


def _end_slow_start(cluster):
    if "slow_start_s" in cluster.service:
        cluster.configure(slow_start_s=1)
        cluster.until(lambda: "slow_start" not in cluster.reasons().values(), "the end of all slow starts")


def _restart_daemon(cluster, how):
    cluster.daemon.end(how)
    cluster.daemon.start()
    cluster.balancer.wait_ready()
    _end_slow_start(cluster)  # a new daemon has forgotten it, so it is provoked again


def _restart_balancer_agent(cluster):
    agent, mark = cluster.balancer.agent, cluster.daemon.mark()
    for node in cluster.nodes:
        node.agent.pause()  # or their gossip may fill the new agent's table before the daemon has read it
    agent.kill()
    agent.start()
    cluster.daemon.wait_event("member.unseen", mark)
    for node in cluster.nodes:
        node.agent.resume()
    agent.join_now(*(node.agent.gossip for node in cluster.nodes))
    cluster.until(lambda: not any(row["kept"] for row in cluster.rows().values()), "all members to be seen again")


def _restart_node_agents(cluster, how):
    """Restart all agents under new names. They leave in two groups: if all members leave, the service has ended."""
    for group in (cluster.nodes[:2], cluster.nodes[2:]) if how is signal.SIGINT else (cluster.nodes,):
        for node in group:
            node.agent.process.send_signal(how)
        for node in group:
            node.agent.wait()
            cluster.start_agent(node)
        names = {node.name for node in cluster.nodes}
        cluster.until(
            lambda names=names: cluster.balancer.running_names() - set(cluster.static_servers) == names,
            "the servers of the new agents",
        )
        cluster.until(lambda: all(row["up"] for row in cluster.rows().values()), "all servers to be up")
    _end_slow_start(cluster)


def _restart_haproxy(cluster):
    cluster.balancer.wait_converged()
    before = cluster.balancer.known_worker
    cluster.balancer.kill_haproxy()
    cluster.haproxy.start()
    cluster.balancer.wait_other_worker(before)


def _stall_haproxy(cluster):
    worker, mark = cluster.balancer.known_worker, cluster.daemon.mark()
    os.kill(worker, signal.SIGSTOP)
    try:
        cluster.until(lambda: any(cluster.daemon.events(each, mark) for each in ("proxy.lost", "runtime.failed")), "it")
        time.sleep(0.5)
    finally:
        os.kill(worker, signal.SIGCONT)


def _drain(cluster):
    cluster.command("drain", cluster.nodes[OPERATED].label, "--wait", "60")


def _roll(cluster):
    """Roll a node that takes traffic and one that may be on standby."""
    _end_slow_start(cluster)  # a roll waits for it
    is_panic = not cluster.nodes[0].passes_checks
    for node in cluster.nodes[OPERATED], cluster.nodes[REMOTE]:
        wait = "4" if is_panic else "60"
        done = cluster.roll("--match", f"node={node.label}", "--wait", wait)
        assert (done.returncode != 0) is is_panic, f"a node is back only after a check has passed: {done.stderr}"
        if is_panic:
            cluster.command("ready", node.label)
            return


EVENTS = {
    "reload": Event(_reload),
    # A daemon that stops turns the checks on again, and these fail in panic mode.
    "daemon_restart": Event(lambda cluster: _restart_daemon(cluster, signal.SIGTERM), lambda used: "panic" in used),
    "daemon_kill": Event(lambda cluster: _restart_daemon(cluster, signal.SIGKILL)),
    "balancer_agent_restart": Event(_restart_balancer_agent),
    "node_agents_restart": Event(lambda cluster: _restart_node_agents(cluster, signal.SIGINT)),
    "node_agents_kill": Event(lambda cluster: _restart_node_agents(cluster, signal.SIGKILL)),
    "haproxy_restart": Event(_restart_haproxy, lambda _used: True),
    "haproxy_stall": Event(_stall_haproxy),
    "drain": Event(_drain, parts={OPERATED: 0.0}),
    "roll": Event(_roll),
}


# --- cases ------------------------------------------------------------------------------------------------------------


class Case(NamedTuple):
    features: tuple[str, ...]
    algorithm: str
    event: str

    def __str__(self):
        return "-".join(("+".join(self.features), self.algorithm, self.event))

    @property
    def pairs(self):
        return set(combinations((*self.features, self.algorithm, self.event), 2))


def all_cases():
    """Return every case with one or two features."""
    sets = (*combinations(FEATURES, 1), *combinations(FEATURES, 2))
    sets = (each for each in sets if not any(set(FEATURES[name].excludes) & set(each) for name in each))
    cases = (Case(*each) for each in product(sets, ALGORITHMS, EVENTS))
    return [case for case in cases if all(case.algorithm in FEATURES[name].algorithms for name in case.features)]


def covering_cases(seed):
    """Return few cases that have every possible pair; the first ones have the most."""
    cases = all_cases()
    random.Random(seed).shuffle(cases)  # noqa: S311  no secret
    missing, found = set().union(*(case.pairs for case in cases)), []
    while missing:
        found.append(max(cases, key=lambda case: len(case.pairs & missing)))
        missing -= found[-1].pairs
    return found
