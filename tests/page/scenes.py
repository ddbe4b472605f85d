"""Statuses and events for the stage, in the daemon's own format."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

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
        "state": "ready",
        "up": True,
        "kept": "",
        "manual_state": None,
        "out_by_agent": None,
        "out_by_tracked": None,
        "out_by_check": None,
        "sessions": 7,
        "queue": 0,
        "rate_per_s": 40,
        "errors": 0,
        "check": "L7OK",
        "health_age_s": 65,
        **fields,
    }


def service(name: str, *servers: Json, **fields: object) -> Json:
    """Return a service of these servers."""
    figures = {"sessions": 7, "queue": 0, "rate_per_s": 40, "errors": 0}
    routing = {
        "bind": ":80",
        "hosts": [f"{name}.example.org"],
        "is_default": False,
        "match": {"role": name},
        "balance": "roundrobin",
    }
    return {"name": name, "routing": routing, "servers": list(servers), "leaving": [], **figures, **fields}


def balancers() -> Json:
    """Return `/v1/balancers` of two balancers that differ, and one that does not answer."""
    state = {"ready": True, "version": "0.1.0", "haproxy": "3.0.1", "members": 7, "serving_for_s": 12.0}
    rows = [
        {"servers_digest": "af09", "answers": True, **state},
        {"servers_digest": "b7e4", "answers": True, **state},
        {"servers_digest": None, "answers": False, **dict.fromkeys(state)},
    ]
    text = "lb-2 differs from lb-1 in the servers of web, for 12 s"
    return {
        "agree": False,
        "differences": [{"balancers": ["lb-2"], "text": text, "for_s": 12.0}],
        "balancers": [
            {"name": f"lb-{number}", "address": f"10.0.1.{number}", "is_self": number == 1, **row}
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
    nodes: dict[str, Any] = {
        **{name: value for name, value in status["services"][0].items() if name != "states"},  # a server is added
        "leaving": [{"name": "web-0", "leaving_for_s": 3.5, "sessions": 2, "finishing": False}],
    }
    return {
        **status,
        "guard": "more than half of nodes failed at once",
        "services": [{**nodes, "servers": [*nodes["servers"], manual]}],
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
