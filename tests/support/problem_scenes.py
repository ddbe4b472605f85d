"""A status for each kind of problem, as changes to that of a quiet balancer. They can be combined."""

from functools import cache
from typing import NamedTuple

from tests.page.scenes import Json, quiet, server, service, static_server
from tests.support.answers import judged

DAY_S = 86400
UP, DOWN = server("up-1"), server("down-1", up=False, check="L4CON", down_reason="connection refused")
STATIC = static_server("sorry")


def site(name: str, *servers: Json, canary_of: str | None = None, **fields: object) -> Json:
    serving = sum(bool(row["up"]) and row["state"] == "ready" for row in servers)
    found = service(name, *servers, **{"serving": serving, "min_servers": 1, **fields})
    return {"services": [{**found, "routing": {**found["routing"], "canary_of": canary_of}}]}


def certificate(days: int, error: str = "") -> Json:
    row = {"file": f"in{days}.pem", "expires_at": "2027-01-28T00:00:00Z", "expires_in_s": days * DAY_S, "error": error}
    return {"certificates": {"total": 1, "valid": int(days > 0), "files": [row]}}


def own_certificate(days: int) -> Json:
    return {"other_certificates": [{**certificate(days)["certificates"]["files"][0], "file": "own.pem"}]}


def backend(serving: int, *failed: str) -> Json:
    row = {"name": "legacy", "serving": serving, "failed": list(failed), "down_reason": "connection refused"}
    return {"other_backends": [{**row, "down": bool(failed) and not serving}]}


def acme(state: str, **fields: object) -> Json:
    row = {"name": f"{state}.test", "state": state, "reason": "", "expires_at": None, "next_attempt_at": None}
    row |= {"remedy": "", "budget": "", "services": []}
    known = {"directory": "https://ca.test", "error": "", "states": {}, "served": 0, "clock_offset_s": 0}
    return {"acme": {**known, "names": [row], **fields}}


def missing(node: str, *, warning: bool) -> Json:
    row = {"node": node, "address": "10.0.0.9", "since": "2027-01-01T00:00:00Z", "refuses": not warning}
    return {"missing_nodes": [{**row, "warning": warning, "serves": False}]}


def silent(*nodes: str, guard: str = "") -> Json:
    """Return the scene in which these missing nodes still serve."""
    rows = [{**missing(node, warning=True)["missing_nodes"][0], "serves": True} for node in nodes]
    found = {"nodes": list(nodes), "nodes_total": len(nodes), "ports": [7946]}
    return {"missing_nodes": rows, "silent_nodes": found, "guard": guard}


ROLLBACK = {"errors": 9, "requests": 10, "main_errors": 0, "main_requests": 90}
QUOTED = "line 3: password hunter2"
"""A line of the configuration in an error."""

SCENES: dict[str, Json] = {
    "quiet": {},
    "pending": site("new", UP, server("new-1", up=None)),
    "maintenance": site("closed", UP, maintenance=True),
    "drained": site("drained", UP, server("old-1", state="drain")),
    "applying": {"plan": {"action": "reload"}},
    "disk full": {"full_disks": ["/run", "/var"]},
    "agent lost": {"agent": {"reachable": False, "error": "no agent"}},
    "agent stale": {"agent": {"reachable": False, "error": "no agent"}, "ready": False},
    "haproxy lost": {"haproxy": {"reachable": False, "error": "no socket"}, "ready": False},
    "not ready": {"ready": False},
    "guard": {"guard": "most failed"},
    "guard overridden": {"guard_overridden": "most failed"},
    "edit rejected": {"blueprint": {"error": f"haproxy.cfg.j2:3: wrong\n{QUOTED}"}},
    "apply failed": {"action_error": QUOTED},
    "not applied": {"plan": {"left": [{"kind": "text", "detail": QUOTED}]}},
    "rules differ": {"rule_differences": [{"balancers": ["lb-2"], "services": ["shop"], "text": "lb-2 differs"}]},
    "open gossip": {"agent": {"admits_anyone": True}},
    "file rejected": {"changed_files": [{"file": "a.map", "rejected": True, "reason": QUOTED, "due_in_s": None}]},
    "file waits": {"changed_files": [{"file": "b.map", "rejected": False, "reason": "too soon.", "due_in_s": 9.0}]},
    "unfinished replacement": {"paused_containers": ["3f2a9c0d1b7e"]},
    "frontend paused": {"paused_frontends": ["www"]},
    "closed check port": {"closed_check_port": "127.0.0.1:80"},
    "same cookie": {"same_cookies": [{"service": "shop", "members": ["web1", "web1-a3f2"], "members_total": 2}]},
    "restart needed": {"awaits_restart": ["log.level"]},
    "RPC key": {"awaits_restart": ["serf.auth_key"], "restart_drops_rpc_key": True},
    "stale mount": {"stale_mounts": [{"file": "/etc/haproxy.cfg.j2", "renamed_to": "haproxy.cfg.j2~"}]},
    "new finding": {"new_findings": [{"id": "lost-log", "place": "a.j2:3", "total": 1, "warning": True}]},
    "lasting finding": {"new_findings": [{"id": "unequal-weights", "place": "a.j2:9", "total": 9, "warning": False}]},
    "hand edit": {"live_edit": "/var/lib/rosterd/haproxy.cfg.edited"},
    "futile reload": {"plan": {key: [{"kind": "structure", "detail": QUOTED}] for key in ("left", "survived")}},
    "host": {"host_problems": [{"host": "web1", "container": "", "reason": "no room"}]},
    "other host": {"host_problems": [{"host": "web2", "container": "", "reason": "no registrar"}]},
    "refused": {"host_problems": [{"host": "web1", "container": "app-1", "reason": "no port"}]},
    "crashing": {"crashing": [{"host": "web1", "container": "app-2", "crashes": 3, "reason": "app-2 has crashed"}]},
    "missing": missing("web3", warning=True),
    "long missing": missing("web4", warning=False),
    "acme failed": acme("failed"),
    "acme overdue": acme("overdue"),
    "acme broken": acme("valid", error="no key"),
    "acme clock": acme("valid", clock_offset_s=600),
    "certificate expires": certificate(13),
    "certificate expires soon": certificate(2),
    "certificate expired": certificate(-1),
    "certificate damaged": certificate(60, "is damaged"),
    "no healthy server": site("shop", DOWN),
    "no servers": site("empty"),
    "no members": site("vacant", forgotten_in_s=60.0),
    "no weight": site("weightless", UP, serving=0),
    "only leaving": site(
        "leaving", leaving=[{"name": "old-2", "leaving_for_s": 3.0, "sessions": 1, "finishing": False}]
    ),
    "only unchecked": site("unchecked", server("new-2", up=None), serving=1),
    "no auth server": site("wiki", UP, missing_auth_server="login"),
    "too few": site("pair", UP, min_servers=2),
    "removed": site("blog", removed=True),
    "degraded": site("api", UP, degraded={"limit": 0.05, "requests": 100, "error_ratio": 0.4}),
    "panic": site("panic", UP, checks_ignored=2),
    "only static": site("sorry", template_servers=[STATIC], serving=1),
    "only canary": site("main", canary={"name": "next", "percent": 5.0, "serving": 1}),
    "canary down": site("beta", DOWN, canary_of="nodes"),
    "rolled back": site("gamma", UP, canary_of="nodes", rollback=ROLLBACK),
    "ejected": site("eject", UP, ejected=[{"server": "up-1", "error_ratio": 0.3, "for_s": 9.0}]),
    "spillover": site("far", UP, zone={"name": "a", "serving_ratio": 0.5, "spilled_ratio": 0.3, "priorities": []}),
    "unfinished": {"deploys": [{"name": "shop/app", "services": [], "phase": "kept", "abandoned": True}]},
    "down": site("web", UP, DOWN),
    "many down": site("big", UP, *({**DOWN, "name": f"down-{number}"} for number in range(5))),
    "kept": site("held", server("held-1", kept="failed", kept_for_s=30.0)),
    "manual": site("manual", UP, server("set-1", state="drain", manual_state="drain")),
    "displaced": {
        "displaced": [{"service": "nodes", "server": "a", "by": "b", "reason": "b has the same address and port"}]
    },
    "not admitted": {"declaration_errors": [{"service": "a", "members": ["e"], "reason": "env", "not_admitted": True}]},
    "declaration": {
        "declaration_errors": [
            {"service": "blog", "members": ["c", "d"], "reason": "host is taken", "not_admitted": False}
        ]
    },
    "unused tag": {"unused_tags": [{"tag": "prot", "members": ["e"], "members_total": 1, "reason": "prot is unused"}]},
    "barred": {"barred": [{"service": "nodes", "server": "f", "reason": "on loopback"}]},
    "full": {"full": [{"service": "nodes", "max_servers": 2, "left_out": 4}]},
    "damped": {"damped": [{"service": "nodes", "server": "g", "for_s": 40.0}]},
    "quarantined": {"quarantined": [{"name": "h", "address": "10.0.0.8", "reason": "bad port"}]},
    "stray state": {"stray_states": [{"name": "i-1", "node": "i", "tags": ["state.old=drain"]}]},
    "two primaries": site("split", UP, server("up-2"), DOWN, expected_up=1),
    "fewer than expected": site("replicas", UP, DOWN, expected_up=2),
    "message waits": {"message_error": "receiver 1: connection refused"},
    "udp": {"blocked_udp": {"members": ["web1", "web2"], "members_total": 2, "ports": [7946]}},
    "backend down": backend(0, "old1"),
    "own certificate expires": own_certificate(1),
    "own certificate expired": own_certificate(-1),
    "alone": {**site("lost"), "agent": {"alone": True}},
    "overloaded": site("busy", DOWN, overloaded=True),
    "missing but serving": silent("web5"),
    "no gossip": silent("web6", "web7", guard="most failed"),
    "set for a node": {
        "node_entries": [
            {
                "node": "web8",
                "target": "web8",
                "tag": "state",
                "value": "drain",
                "user": "ann",
                "at": "2027-01-08T22:00:00Z",
            }
        ]
    },
    "still out": {"still_out": [{"node": "web8", "services": ["nodes"], "returned_at": "2027-01-01T00:00:00Z"}]},
    "no tags": {"untagged": ["web9"]},
}


class Shown(NamedTuple):
    kind: str
    text: str
    urgent: bool = False
    for_s: float | None = None


def shown_in(status: Json) -> tuple[Shown, ...]:
    """Return the problems that screens list."""
    listed = (each for each in judged(status)["problems"] if each["listed"])
    return tuple(Shown(*(each[field] for field in Shown._fields)) for each in listed)


def status_with(*changes: Json) -> Json:
    status = _quiet()
    for change in changes:
        status = _merged(status, change)
    return status


@cache
def _quiet() -> Json:
    return _merged({**quiet(), "certificates": {"total": 0, "valid": 0, "files": []}}, {"plan": {"action": "nothing"}})


def _merged(old, new):
    if isinstance(old, dict):
        return old | {key: _merged(old.get(key), value) for key, value in new.items()}
    return old + new if isinstance(old, list) else new
