"""Statuses and events for the stage, in the daemon's own format."""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from rosterd.api import schema
from rosterd.api.status import STATES
from rosterd.api.wording import state_of
from testbed.reports import TRAFFIC, at_work
from tests.support.answers import facts_answer

Json = Mapping[str, Any]

HOSTILE = "<img src=x onerror=\"document.title='owned'\"><script>document.title='owned'</script>'\"&amp;{{7*7}}"
"""A name with markup and scripts. The parser refuses such names of members, and the page must show it as plain text."""


def server(name: str, **fields: object) -> Json:
    """Return the row of a server that is up, with these changed fields."""
    return {
        "name": name,
        "id": 1,
        "address": "10.0.0.1",
        "port": 3000,
        "weight": 100,
        "running_weight": None,
        "weight_reason": "",
        "state": "ready",
        "up": True,
        "kept": "",
        "kept_for_s": None,
        "manual_state": None,
        "out_by_agent": None,
        "out_by_tracked": None,
        "out_by_check": None,
        "sessions": 7,
        "queue": 0,
        "rate_per_s": 40,
        "errors": 0,
        "check": "L7OK",
        "down_reason": "",
        "health_age_s": 65,
        **fields,
    }


def static_server(name: str, **fields: object) -> Json:
    """Return the row of a static server that is up, with these changed fields."""
    shared = {key: value for key, value in server(name).items() if key in schema.TemplateServer.__annotations__}
    return {**shared, "takes_over": False, **fields}


def states_of(servers: Iterable[Json]) -> Json:
    return dict.fromkeys(STATES, 0) | Counter(state_of(row)[0] for row in servers)


def service(name: str, *servers: Json, **fields: object) -> Json:
    """Return a service of these servers."""
    figures = {"sessions": 7, "queue": 0, "rate_per_s": 40, "errors": 0}
    routing = {
        "bind": ":80",
        "hosts": [f"{name}.example.org"],
        "paths": [],
        "urls": [],
        "strip_path": False,
        "canary_of": None,
        "canary_percent": None,
        "is_default": False,
        "match": {"role": name},
        "port": 3000,
        "balance": "roundrobin",
        "mode": "http",
        "by_template": False,
    }
    return {
        "name": name,
        "source": "settings",
        "routing": routing,
        "min_servers": 1,
        "check_interval_s": 2.0,
        "check_interval_factor": 1,
        "states": states_of(servers),
        "servers": list(servers),
        **{key: [] for key in ("images", "releases", "ejected", "leaving", "template_servers")},
        **dict.fromkeys(("removed", "overloaded", "idle", "maintenance"), False),
        **dict.fromkeys(("checks_ignored", "waiting"), 0),
        **dict.fromkeys(("forgotten_in_s", "serving", "rollback", "canary", "expected_up", "sticky")),
        **dict.fromkeys(("server_maxconn", "missing_auth_server", "degraded", "zone")),
        **figures,
        **fields,
    }


def balancers() -> Json:
    """Return `/v1/balancers` of two balancers that differ, and one that does not answer."""
    state = {"ready": True, "version": "0.1.0", "haproxy": "3.0.1", "members": 7, "serving_for_s": 12.0}
    rows = [
        {"servers_digest": "af09", "answers": True, **state},
        {"servers_digest": "b7e4", "answers": True, **state},
        {"servers_digest": None, "answers": False, **dict.fromkeys(state)},
    ]
    unknown = dict.fromkeys(("rules_digest", "settings_digest", "acme_thumbprint", "applied"))
    text = "lb-2 differs from lb-1 in the servers of web, for 12 s"
    return {
        "agree": False,
        "differences": [{"balancers": ["lb-2"], "text": text, "for_s": 12.0}],
        "balancers": [
            {"name": f"lb-{number}", "address": f"10.0.1.{number}", "is_self": number == 1, **unknown, **row}
            for number, row in enumerate(rows, 1)
        ],
    }


def quiet(*services: Json) -> Json:
    """Return the status of a balancer without problems, with these services, or else one with two servers."""
    report = replace(at_work(), agent_error="", proxy_error="", action_error="", revision_error="")
    no_problems: dict[str, object] = {"guard": "", "guard_overridden": ""}
    no_problems |= {kind: [] for kind in ("displaced", "barred", "full", "damped", "quarantined")}
    found = services or (service("nodes", server("web-1"), server("web-2", address="10.0.0.2")),)
    return {**facts_answer(report, TRAFFIC), **no_problems, "services": list(found)}


def troubled() -> Json:
    """Return the status of a balancer with every kind of problem."""
    report = replace(
        at_work(),
        agent_error="no agent at 127.0.0.1:7373",
        proxy_error="HAProxy's socket /run/haproxy.sock cannot be reached",
        action_error="the disk is full",
        revision_error="haproxy.cfg.j2:3: 'nonsense' is undefined",
        encrypted=False,
    )
    status = facts_answer(report, TRAFFIC)
    manual = server("web-9", state="drain", manual_state="drain", address="2001:db8::1")
    servers = [*status["services"][0]["servers"], manual]
    nodes = {
        **status["services"][0],
        "states": states_of(servers),
        "servers": servers,
        "leaving": [{"name": "web-0", "leaving_for_s": 3.5, "sessions": 2, "finishing": False}],
    }
    return {
        **status,
        "guard": "more than half of nodes failed at once",
        "services": [nodes],
    }


def event(number: int, name: str, *, trace: str = "", level: str = "info", **fields: object) -> Json:
    """Return an event."""
    time = f"2026-11-25T16:{number // 60 % 60:02}:{number % 60:02}.115128Z"
    envelope = {"id": f"ab12-{number}", "time": time, "level": level, "event": name}
    return {**envelope, **({"trace": trace} if trace else {}), **fields}


def joined(number: int, member: str, trace: str = "") -> Json:
    """Return the event of a member that joins."""
    return event(number, "member.joined", trace=trace, member=member, node=member, detail="10.0.0.1 port 3000")


def changed(number: int, member: str, trace: str = "") -> Json:
    """Return the event of the change that follows a join."""
    return event(
        number,
        "servers.changed",
        trace=trace,
        woken_by=["agent"],
        changes=[f"nodes/{member} added"],
        members=[f"{member} joined"],
        commands=[f"add server nodes/{member} 10.0.0.1:3000 id 17 weight 100", f"enable health nodes/{member}"],
        actions_total=1,
        waits=[f"nodes/{member}: its first check"],
        pid=99,
        wake_to_applied_s=0.0046,
    )
