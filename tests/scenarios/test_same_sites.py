"""After any history of sites, requests reach the same services as through a fresh HAProxy on the rendered file.

Members join, leave, fail and change their claims, and an operator edits, forgets and restarts, in a seeded order. The
judge is a second HAProxy, since rosterd's own model of the routes would share a mistake with the planner.
"""

import http.client
import random
import re
import signal
from contextlib import closing
from dataclasses import replace

import pytest

from rosterd.proxy.runtime_api.servers_state import SHOW_SERVERS, parse_servers_state
from testbed.haproxy_process import HAProxyProcess
from testbed.polling import until
from tests.support.fake_cluster import balancer_of, cluster, member, web_servers

SEEDS_IN_CI = (1, 2)
SEEDS = range(1, 41)
STEPS = 30
MEMBERS = 5

NAMES = ("a.test", "b.test", "c.apps.test")
PATTERNS = (*NAMES, "*.apps.test", "*.test")
PATHS = ("/api", "/api/v2", "/")
REQUESTED_NAMES = (*NAMES, "x.apps.test", "x.test", "x.org")
REQUESTED_PATHS = ("/", "/api/x", "/api/v2/x", "/API/x")
ROLES = ("shop", "blog", "api")
ELSEWHERE = "10.0.0.0/8"
"""A service that allows only this network refuses the test's requests."""

ECHO = """{% extends "rosterd:shipped" %}{% block frontend %}
    http-after-response set-header service %[be_name]
{% endblock %}"""
SETTINGS = {
    "proxy": {"last_server_grace_s": 0, "deploy_fallback": False},  # a second HAProxy cannot bind their sockets
    "policy": {"flap_limit": 0, "hold_s": 0, "max_hold_s": 0},
    "reload": {"file_debounce_s": 0.05, "min_interval_s": 0.05},
    "services": [{"name": "nodes", "hosts": ["own.org"]}],
    "declared": [{"hosts": list(NAMES)}, {"hosts": ["*"]}],
}


def some(chance, values):
    return chance.sample(values, chance.choice((1, 1, 2)))


def rarely(chance, ratio, **keys):
    return keys if chance.random() < ratio else {}


def random_claim(chance):
    hosts = some(chance, chance.choice((NAMES, NAMES, PATTERNS)))
    paths = {"paths": ",".join(some(chance, PATHS)), **rarely(chance, 0.4, strip_path="true")}
    return {
        **rarely(chance, 0.95, hosts=",".join(hosts)),
        **rarely(chance, 0.3, **paths),
        **rarely(chance, 0.15, redirect_from=chance.choice(NAMES)),
        **rarely(chance, 0.1, allow=ELSEWHERE),
        **rarely(chance, 0.7, env="production"),
    }


def random_blocks(chance):
    patterns = chance.sample(PATTERNS, chance.randint(2, len(PATTERNS)))
    cut = chance.randint(1, len(patterns))
    first = {"hosts": patterns[:cut], **rarely(chance, 0.3, match={"env": "production"})}
    second = {"hosts": [*patterns[cut:], "*"], **rarely(chance, 0.1, allow=[ELSEWHERE])}
    return [first, second]


def random_services(chance):
    keys = {
        "hosts": ["own.org", *rarely(chance, 0.5, **{chance.choice(PATTERNS): None})],
        **rarely(chance, 0.3, paths=some(chance, PATHS), strip_path=chance.random() < 0.5),
        **rarely(chance, 0.2, redirect_from=[chance.choice(NAMES)]),
        **rarely(chance, 0.1, maintenance=True),
    }
    return [{"name": "nodes", **keys}]


class History:
    """A balancer's members and settings. Each step returns what it did, once the daemon has seen that."""

    def __init__(self, fake, balancer, servers, chance):
        self.fake, self.balancer, self.chance = fake, balancer, chance
        self.servers = {f"m{number}": server for number, server in enumerate(servers)}
        self.alive, self.steps = {}, []

    def take_step(self):
        weights = {self.edit: 3, self.forget: 1, self.close_or_open: 1, self.restart: 1}
        if len(self.alive) < len(self.servers):
            weights[self.join] = 12 if len(self.alive) < 2 else 3
        if self.alive:
            weights |= {self.change_claim: 12, self.change_role: 1, self.depart: 2}
        (step,) = self.chance.choices(list(weights), list(weights.values()))
        self.steps.append(f"{step.__name__}: {step()}")

    def join(self):
        name = self.chance.choice(sorted(self.servers.keys() - self.alive.keys()))
        return self._declare(name, role=self.chance.choice(ROLES), **random_claim(self.chance))

    def change_claim(self):
        name = self.chance.choice(sorted(self.alive))
        return self._declare(name, role=self.alive[name].tags["role"], **random_claim(self.chance))

    def change_role(self):
        name = self.chance.choice(sorted(self.alive))
        return self._declare(name, **{**self.alive[name].tags, "role": self.chance.choice(ROLES)})

    def depart(self):
        gone = self.alive.pop(self.chance.choice(sorted(self.alive)))
        return self._announce(replace(gone, status=self.chance.choice(("left", "failed"))))

    def edit(self):
        """Change blocks or services; both after an edit that is rejected, which would hold up all later ones."""
        daemon, mark = self.balancer.daemon, self.balancer.daemon.mark()
        edit = {"declared": random_blocks(self.chance), "services": random_services(self.chance)}
        key = self.chance.choice(sorted(edit))
        is_rejected = bool(daemon.status()["blueprint"]["error"])
        before = self.balancer.settings
        self.balancer.settings = before | (edit if is_rejected else {key: edit[key]})
        self.balancer.write_settings()
        if self.balancer.settings != before and not is_rejected:  # the same error is logged only once
            events = "config.candidate_loaded", "config.candidate_rejected"
            self.balancer.until(lambda: any(daemon.events(each, mark) for each in events), "the edit to be read")
        return {each: self.balancer.settings[each] for each in edit}

    def forget(self):
        return self._command("forget", self.chance.choice(ROLES))

    def close_or_open(self):
        return self._command(self.chance.choice(("maint", "ready")), "--service", self.chance.choice(ROLES))

    def restart(self):
        """Kill the daemon just after a change, at which it may have done any part of its work."""
        change = self.change_claim() if self.alive else self.join()
        self.balancer.daemon.end(signal.SIGKILL)
        self.balancer.daemon.start()
        self.balancer.wait_ready()
        return change

    def _command(self, *arguments):
        self.balancer.daemon.command(*arguments)
        return " ".join(arguments)

    def _declare(self, name, **tags):
        self.alive[name] = member(name, self.servers[name], **tags)
        return self._announce(self.alive[name])

    def _announce(self, changed):
        def is_seen():
            row = self.balancer.daemon.member(changed.name)
            if changed.status != "alive":
                return row.get("status") != "alive"
            return (row.get("status"), row.get("tags")) == ("alive", changed.tags)

        self.fake.do(self.fake.agent.put, changed)
        self.balancer.until(is_seen, f"the daemon to see {changed}")
        return f"{changed.name} {changed.status} {changed.tags}"


def routing_of(haproxy, built):
    """Return what becomes of each request; also the servers and the map, of which some show in no response."""
    found = {}
    with closing(http.client.HTTPConnection(haproxy.address, haproxy.port, timeout=30)) as connection:
        for name in ("own.org", *REQUESTED_NAMES):
            for path in REQUESTED_PATHS:
                connection.request("GET", path, headers={"Host": name})
                response = connection.getresponse()
                forwarded = response.read().partition(b"\r\n")[0]
                headers = response.getheader("service"), response.getheader("location")
                found[name + path] = response.status, *headers, forwarded
    for service, servers in parse_servers_state(haproxy.ask(SHOW_SERVERS)).items():
        found |= {f"server {service}/{name}": each.serves for name, each in servers.items()}
    for line in haproxy.ask(f"show map {built.config}.hosts").strip().splitlines():
        _, key, value = line.split(" ", 2)
        found.setdefault(f"entry {key}", []).append(value)
    return found


def fresh_routing(built, directory):
    fresh = HAProxyProcess(directory)
    text = built.config.read_text().replace(str(built.runtime_socket), str(fresh.runtime_socket))
    text = text.replace(f"{built.address}:{built.port}", f"{fresh.address}:{fresh.port}")
    fresh.config.write_text(re.sub(rf"bind {re.escape(built.address)}:", f"bind {fresh.address}:", text))
    try:
        fresh.start()
        return routing_of(fresh, built)
    finally:
        fresh.stop()


def same_routing(balancer, directory, steps):
    """Return the routing once both agree. The daemon may still take a step, such as the removal of a server."""
    differences = {}

    def agreed():
        if not balancer.is_converged():
            return None
        built, fresh = routing_of(balancer.haproxy, balancer.haproxy), fresh_routing(balancer.haproxy, directory)
        differences.clear()
        differences.update({key: (built.get(key), fresh.get(key)) for key in built | fresh})
        return built if built == fresh else None

    def details():
        lines = (f"{key}: {built}, but fresh {fresh}" for key, (built, fresh) in differences.items() if built != fresh)
        return "\n".join((*steps, *lines, balancer.daemon.tail()))

    return until(agreed, "the balancer to converge, and to route like a fresh HAProxy", details=details)


@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=() if seed in SEEDS_IN_CI else pytest.mark.release) for seed in SEEDS]
)
def test_history_of_sites_routes_like_its_file(seed, tmp_path):
    directory = tmp_path / "fresh"
    directory.mkdir()
    with cluster() as fake, web_servers(MEMBERS) as servers, balancer_of(fake, tmp_path, SETTINGS, ECHO) as balancer:
        history = History(fake, balancer, servers, random.Random(seed))  # noqa: S311  a seeded test
        routings_by_worker = {}
        for _ in range(STEPS):
            history.take_step()
            routing = same_routing(balancer, directory, history.steps)
            routings_by_worker.setdefault(balancer.known_worker, set()).add(repr(sorted(routing.items())))
        # A reload makes any two equal.
        assert any(len(routings) > 1 for routings in routings_by_worker.values()), history.steps
