"""Explanations why a node gets traffic or does not."""

from collections.abc import Mapping
from dataclasses import replace
from ipaddress import ip_address

import pytest

from rosterd.api.explain import explanation
from rosterd.errors import SettingsError
from rosterd.model import AdminState, Running, RunningServer
from rosterd.model.backend_facts import BackendFacts
from rosterd.model.member import MissingNode
from rosterd.model.running import CheckFailure
from rosterd.policy import PolicyInput, decide
from rosterd.report import Report
from rosterd.settings import PolicySettings, ServiceSettings, TlsSettings
from rosterd.weights.effective import Facts, weigh
from rosterd.weights.ejection import Ejection
from testbed.members import record, table_of
from testbed.reports import EARLY, SEEN
from tests.support.explained import EMPTY, LIMITS, NODES, report

WEB = record("web-1")
DOWN = {"up": False, "check_failure": CheckFailure.REFUSED}
UNHEALTHY = {"registrar.health": "unhealthy"}
MANUAL = PolicyInput(served={}, answering={}, health_score=0, manual_states={("nodes", "web-1"): AdminState.MAINT})
FLAPS = PolicyInput(served={}, answering={}, health_score=0, damped_until={"web-1": 140.0})
OTHERS = record("a", "10.0.0.8"), record("b", "10.0.0.9")

REASONS = {
    "unknown": (report(record("other")), "none of the 1 known members has this name: check the name; "),
    "failed": (
        report(record("web-1", status="failed")),
        "failed for 100 s: see that its machine and its Serf agent run",
    ),
    "reaped": (
        replace(report(record("other")), missing_nodes=(MissingNode("web-1", ip_address("10.0.0.2"), 0, False, True),)),
        "web-1 at 10.0.0.2 failed without leaving, and is still missing: see that its machine and its Serf agent run",
    ),
    "left": (report(record("web-1", status="left")), "left for 100 s: start its Serf agent and "),
    "tags": (report(record("web-1", port="x")), "tag port 'x' is not a number from 1 to 65535: correct it on the node"),
    "tags, by the tag node": (
        report(record("web-1-a2b3", node="web-1", port="x")),
        "tag port 'x' is not a number from 1 to 65535: correct it on the node",
    ),
    "service": (
        report(record("web-1", role="shopp")),
        "no service matches its tags: nodes requires role=backend; it has role=shopp: correct the node's tags",
    ),
    "address": (
        report(record("web-1", "192.0.2.1")),
        (
            "address 192.0.2.1 is in none of policy.networks: its agent announces 192.0.2.1: if that is a NAT "
            "address or docker0, set Serf's key `interface` on that machine; otherwise, if the node is yours, add"
        ),
    ),
    "static server": (
        report(WEB, view=replace(EMPTY, template_servers={"nodes": {"web-1": None}})),
        "the template has a server of its own by this name: rename one of the two, or delete its line",
    ),
    "endpoint": (
        report(record("a")._replace(port=7947), WEB),
        "a has the same address and port: give one of the two another port",
    ),
    "damping": (report(*OTHERS, WEB, view=FLAPS), "damped for flapping, for another 40 s: find out why"),
    "room": (report(*OTHERS, WEB), "the service is full (max_servers = 2): raise services.max_servers"),
    "drain": (report(record("web-1", state="drain")), "tagged state=drain: run `rosterd ready web-1`"),
    "unhealthy": (report(record("web-1", **UNHEALTHY)), "Docker calls its container unhealthy: `docker inspect`"),
    "unhealthy and drained": (report(record("web-1", state="drain", **UNHEALTHY)), "tagged state=drain"),
    "manual state": (
        report(WEB, view=MANUAL),
        "manually set to maint in HAProxy: to end the manual state, run `rosterd ready --local web-1`",
    ),
    "weight": (report(record("web-1", weight="0")), "its weight is 0: raise its `weight` tag or services.weight"),
    "HAProxy": (replace(report(WEB), running=None, proxy_error="no socket"), "no socket: start HAProxy, or check"),
    "not added": (report(WEB, runs={"web-1": None}), "not in HAProxy yet: it is about to be added"),
    "first check": (
        report(WEB, runs={"web-1": {"checked": False, "weight": 0}}),
        "waiting for its first health check",
    ),
    "check": (report(WEB, runs={"web-1": DOWN}), "health check failed: TCP check on port 3000: connection refused"),
}


@pytest.mark.parametrize(("found", "reason"), REASONS.values(), ids=REASONS)
def test_reason_is_a_sentence_with_its_remedy(found: Report, reason: str) -> None:
    """It is the reason of the first stage that does not hold."""
    answer = explanation(found, "web-1")
    assert not answer["gets_traffic"]
    assert answer["reason"].startswith(reason)


def test_remedy_is_that_of_the_rule_that_applied():
    stages = {name: explanation(REASONS[name][0], "web-1")["stages"][-1] for name in ("address", "static server")}
    assert {name: (each["stage"], each["setting"]) for name, each in stages.items()} == {
        "address": ("address", "policy.networks"),
        "static server": ("address", ""),
    }


@pytest.mark.parametrize(
    ("state", "facts", "is_named"),
    [
        ("drain", BackendFacts(persistence="use-server"), True),
        ("maint", BackendFacts(persistence="use-server"), False),
        ("maint", BackendFacts(persistence="use-server", ignores_down="option persist"), True),
        ("drain", BackendFacts(), False),
    ],
)
def test_server_that_is_out_is_said_to_keep_its_sticky_clients(state, facts, is_named):
    found = report(record("web-1", "10.0.0.1", state=state), record("web-2", "10.0.0.2"))
    assert ("sticky" in explanation(replace(found, facts={"nodes": facts}), "web-1")["reason"]) is is_named


def test_drain_that_is_maintenance_for_cookies_names_the_nodes_own_tag():
    found = report(record("web-1", "10.0.0.1", state="drain"), record("web-2", "10.0.0.2"))
    (backend,) = found.decision.backends
    servers = replace(backend.servers[0], state=AdminState.MAINT), backend.servers[1]
    found = replace(found, decision=replace(found.decision, backends=(replace(backend, servers=servers),)))
    assert explanation(found, "web-1")["reason"].endswith("tagged state=drain: run `rosterd ready web-1`")


def test_node_that_gets_traffic_has_all_stages() -> None:
    """The node may be given by its tag `node`. An alive member is preferred to one that had the name earlier."""
    found = report(record("shop-1", "10.0.0.2", "failed", node="shop"), record("shop-2", node="shop"))
    answer = explanation(found, "shop")
    assert (answer["name"], answer["gets_traffic"], answer["reason"]) == ("shop-2", True, "")
    assert [stage["stage"] for stage in answer["stages"]] == ["gossip", "tags", "service", "state", "haproxy", "check"]
    assert all(stage["holds"] for stage in answer["stages"])


@pytest.mark.parametrize(
    ("options", "seen", "words"),
    [
        ("check", {}, "passing"),
        ('"${OPTIONS[*]}"', {}, "passing"),
        ("maxconn check", {}, "none: its line has no `check`"),
        ("check no-check", {}, "none"),
        ("agent-check", {}, "none: only its agent"),
        ("agent-check", {"up": False, "out_by_agent": AdminState.DRAIN}, "its agent says drain"),
        ("track main/web-1", {}, "none: it tracks main/web-1"),
        ("track main/web-1", {"up": False}, "it tracks main/web-1"),
        ("check", {"check_off": True}, "turned off"),
        ("check", {"check_failure": CheckFailure.TIMEOUT}, "the last one failed"),
        ("check", {"up": False, "check_failure": CheckFailure.NO_SOCKET}, "closed the connection"),
    ],
)
def test_only_a_check_that_passes_is_called_passing(options, seen, words):
    found = report(WEB, runs={"web-1": seen})
    details = replace(found.check_details, options={("nodes", "web-1"): tuple(options.split())})
    stage = explanation(replace(found, check_details=details), "web-1")["stages"][-1]
    assert (stage["stage"], stage["holds"]) == ("check", seen.get("up", True))
    assert words in stage["text"]


def test_invalid_tag_of_a_node_that_still_serves_is_the_first_reason() -> None:
    """An operator may wonder why a new weight has no effect."""
    before = report(WEB).decision
    assert before is not None
    found = report(record("web-1", weight="1O0"), view=replace(EMPTY, served=before.lines))
    answer = explanation(found, "web-1")
    assert answer["reason"] == (
        "tag weight '1O0' is not a number from 0 to 256 (it still serves with its last valid tags): "
        "correct it on the node with `serf tags -set`"
    )


def with_a_failed_server() -> Report:
    """Return the report of a daemon that served two members, of which one failed 100 s ago."""
    other = OTHERS[0]
    before = report(WEB, other).decision
    assert before is not None
    view = replace(EMPTY, served=before.lines, answering={("nodes", "web-1"): False, ("nodes", "a"): True})
    return report(record("web-1", status="failed"), other, view=view)


@pytest.mark.parametrize(
    ("found", "what_if", "reason"),
    [
        (report(*OTHERS, WEB), "services.max_servers=3", ""),
        (
            report(*OTHERS, WEB),
            "services.max_servers = 1",
            "the service is full (max_servers = 1): raise services.max_servers",
        ),
        (report(record("web-1", "192.0.2.1")), 'policy.networks=["192.0.2.0/24"]', ""),
        (report(WEB), 'policy.networks=["192.0.2.0/24"]', "address 10.0.0.1 is in none of policy.networks"),
        (report(record("web-1", role="shop")), 'services.match={role="shop"}', ""),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_another_value_of_a_setting_decides_again(found: Report, what_if: str, reason: str) -> None:
    """The answer shows what the setting would do to the node."""
    answer = explanation(found, "web-1", what_if)
    assert (answer["what_if"], answer["gets_traffic"]) == (what_if, not reason)
    assert answer["reason"].startswith(reason)


def test_hold_may_be_tried_with_another_length() -> None:
    """The member failed 100 s ago. Its server is removed with the settings in force, and would be kept with others."""
    found = with_a_failed_server()
    kept = explanation(found, "web-1", "policy.hold_s=200")["stages"]
    gone = explanation(found, "web-1", "policy.hold_s=20")["stages"]
    assert "hold" in [stage["stage"] for stage in kept if stage["holds"]]
    assert [stage["text"] for stage in gone if stage["stage"] == "hold"] == ["hold expired: failed for 100 s"]


@pytest.mark.parametrize(
    ("what_if", "error"),
    [
        ("policy.hold=1", "policy.hold: there is no such key"),
        ("policy.hold_s=long", "policy.hold_s: must be a number"),
        ("policy.hold_s", "'policy.hold_s': write policy.KEY=VALUE"),
        ("proxy.maxconn=1", "'proxy.maxconn=1': write policy.KEY=VALUE"),
    ],
)
def test_setting_without_an_effect_on_decisions_is_an_error(what_if: str, error: str) -> None:
    """The message has the key and the remedy."""
    with pytest.raises(SettingsError) as refused:
        explanation(report(WEB), "web-1", what_if)
    assert str(refused.value).startswith(error)


def test_members_without_traffic_are_the_first_stages_of_a_service() -> None:
    """Each has its reason. The service has no problem while enough of its members get traffic."""
    found = report(record("a", "10.0.0.8"), WEB, runs={"web-1": DOWN})
    answer = explanation(found, "nodes")
    assert [(stage["stage"], stage["holds"]) for stage in answer["stages"]] == [("web-1", False), ("a", True)]
    assert answer["stages"][0]["text"].startswith("health check failed")
    assert (answer["gets_traffic"], answer["reason"]) == (True, "")
    assert explanation(found, "nodes", "services.min_servers=2")["reason"] == "1 of its 2 members get traffic"


def test_service_counts_only_its_own_servers() -> None:
    """A node may be drained in one service and serve in another one."""
    grpc = ServiceSettings(name="grpc", port=9000)
    member = record("web-1", **{"state.grpc": "drain"})
    found = report(member)
    decision = decide(table_of(member), (NODES, grpc), EMPTY, LIMITS, 10.0)
    running = {
        each.service: {
            server.name: RunningServer(
                server.name,
                server.id,
                server.address,
                server.port,
                server.weight,
                AdminState.READY,
                up=True,
                checked=True,
            )
            for server in each.servers
        }
        for each in decision.backends
    }
    found = replace(found, services=(NODES, grpc), decision=decision, running=Running("3.0", 7, "digest", running, {}))
    answer = explanation(found, "grpc")
    assert (answer["gets_traffic"], answer["reason"]) == (False, "0 of its 1 members get traffic")
    (stage,) = answer["stages"]
    assert stage["text"] == "tagged state.grpc=drain: run `rosterd ready web-1/grpc`"
    assert explanation(found, "nodes")["gets_traffic"]
    assert explanation(found, "web-1")["gets_traffic"]


def test_stage_of_a_range_in_another_service_names_no_single_port() -> None:
    services = ServiceSettings(name="web", port=80), ServiceSettings(name="grpc", port=9000)
    table = table_of(record("web-1", port="8080", **{"port_count.grpc": "2"}))
    found = replace(report(), table=table, services=services, decision=decide(table, services, EMPTY, LIMITS, 10.0))
    texts = [each["text"] for each in explanation(found, "web-1")["stages"] if each["stage"] == "port"]
    assert texts == ["the port tag applies to web; this service uses port.grpc"]


def test_stage_of_a_service_at_another_port_names_its_tag() -> None:
    """The tag `port` is for the first service."""
    services = ServiceSettings(name="web", port=80), ServiceSettings(name="grpc", port=9000, hosts=("g.example.org",))
    table = table_of(record("web-1", port="8080", **{"state.grpc": "drain"}))
    found = replace(report(), table=table, services=services, decision=decide(table, services, EMPTY, LIMITS, 10.0))
    stages = {(each["service"], each["stage"]): each for each in explanation(found, "web-1")["stages"]}
    assert ("web", "port") not in stages
    assert stages["grpc", "port"]["text"] == "9000: the port tag applies to web; this service uses port.grpc"
    assert stages["grpc", "state"]["text"] == "tagged state.grpc=drain"
    assert stages["grpc", "state"]["remedy"] == "run `rosterd ready web-1/grpc`"


@pytest.mark.parametrize(
    ("tags", "down", "text"),
    [
        ({"zone": "eu-1"}, False, "eu-1: the same zone as this balancer"),
        ({"zone": "eu-2"}, False, "eu-2: on standby while there is enough healthy capacity in eu-1"),
        ({}, True, "none: takes spillover from eu-1, which is 0% healthy"),
        ({"zone": "us-1"}, False, "us-1: on standby while there is enough healthy capacity in eu-1, eu-2"),
        ({"zone": "us-1"}, True, "us-1: on standby while there is enough healthy capacity in eu-1, eu-2"),
    ],
)
def test_zone_of_a_server_is_a_stage(tags: Mapping[str, str], down: bool, text: str) -> None:  # noqa: FBT001
    """The server gets traffic, but maybe little."""
    service = ServiceSettings(name="nodes", prefer="zone", spill_priority=("eu-2",))
    others = [record("next", "10.0.0.9", zone="eu-2")] if tags.get("zone") == "us-1" else []
    table = table_of(record("near", "10.0.0.8", zone="eu-1"), *others, record("web-1", **tags))
    decision = decide(table, (service,), EMPTY, PolicySettings(), 10.0)
    facts = Facts(service, decision.backends[0], table.entries, {"near": replace(SEEN, up=not down)}, zone="eu-1")
    found = replace(
        EARLY, table=table, decision=decision, services=(service,), weights={"nodes": weigh(facts, None, 0)}
    )
    assert [each["text"] for each in explanation(found, "web-1")["stages"] if each["stage"] == "zone"] == [text]


def test_part_of_a_weight_is_a_stage() -> None:
    """It shows the operator why a new server gets little traffic."""
    service = ServiceSettings(name="nodes", slow_start_s=20)
    found = report(WEB)
    assert found.decision is not None
    weights = weigh(Facts(service, found.decision.backends[0]), None, 100.0)
    answer = explanation(replace(found, services=(service,), weights={"nodes": weights}), "web-1")
    text = "slow start: at 10% of its weight, ramping up over 20 s"
    assert [each["text"] for each in answer["stages"] if each["stage"] == "start"] == [text]
    assert answer["gets_traffic"]


def test_reason_of_an_ejected_server_has_its_share_of_errors() -> None:
    """The server still gets a very small part of the traffic."""
    found = report(WEB)
    weights = weigh(Facts(ServiceSettings(name="nodes"), found.decided.backends[0]), None, 100.0)
    weights = replace(weights, ejected={"web-1": Ejection(20.0, 120.0, 1 / 3)})
    answer = explanation(replace(found, weights={"nodes": weights}), "web-1")
    reason = "ejected for 20 s after an error rate of 33%: check the application's log"
    assert (answer["gets_traffic"], answer["reason"]) == (True, reason)


@pytest.mark.parametrize(
    ("url", "reaches", "words"),
    [
        ("https://BÜCHER.example:8443/a/b?c", ["nodes"], "servers get /b,"),
        ("bücher.example/a", ["nodes"], "more specific than path /a (empty)"),
        ("bücher.example/a", ["nodes"], "has no healthy server, so nodes gets all"),
        ("/a", [], "no server of empty"),
        ("/ab", [], "404"),
        ("http://[", [], "not a valid URL"),
    ],
)
def test_url_is_explained_by_its_route(url, reaches, words):
    services = (
        ServiceSettings(name="nodes", hosts=["bücher.example"], paths=["/a"], strip_path=True),
        ServiceSettings(name="empty", paths=["/a"]),
        ServiceSettings(name="new", canary_of="nodes", canary_percent=100),
    )
    answer = explanation(replace(report(WEB), services=services), url)
    assert (answer["reaches"], answer["gets_traffic"]) == (reaches, bool(reaches))
    assert any(words in stage["text"] for stage in answer["stages"])


@pytest.mark.parametrize(
    ("name", "redirect", "first"),
    [
        ("http://shop.test/api", True, "redirect"),
        ("http://shop.test/api", False, "route"),
        ("https://shop.test/api", True, "route"),
        ("Shop.test", True, "route"),
        ("web-9.shop.test", True, "gossip"),
    ],
)
def test_first_stage_of_a_url_or_host(name, redirect, first):
    services = (ServiceSettings(name="nodes", hosts=["shop.test", "*.shop.test"]),)
    found = replace(report(WEB), services=services, tls=TlsSettings(certificates="/tls", redirect=redirect))
    assert explanation(found, name)["stages"][0]["stage"] == first


@pytest.mark.parametrize(
    ("failure", "keys"),
    [
        (CheckFailure.TLS, {"server_tls"}),
        (CheckFailure.RESPONSE, {"server_tls", "protocol"}),
        (CheckFailure.STATUS, set()),
    ],
)
def test_remedy_for_a_failed_check_names_the_settings_that_may_cause_it(failure, keys):
    reason = explanation(report(WEB, runs={"web-1": {**DOWN, "check_failure": failure}}), "web-1")["reason"]
    assert {key for key in ("server_tls", "protocol") if f"services.{key}" in reason} == keys


@pytest.mark.parametrize(
    ("tags", "words"),
    [
        ({"port": "80"}, "the tag port to its port"),
        ({"registrar": "a/1", "port.nodes": "80"}, "the label rosterd.port.nodes to its port"),
        ({"registrar": "a/1"}, "the label rosterd.port to its port (3000 is the default, from services.port)"),
        ({"registrar": "a/1", "port": "80", "registrar.port": "image"}, "(80 is the default, which its image exposes)"),
    ],
)
def test_remedy_for_a_refused_connection_names_the_source_of_the_port(tags, words):
    reason = explanation(report(record("web-1", **tags), runs={"web-1": DOWN}), "web-1")["reason"]
    assert "on 0.0.0.0" in reason
    assert reason.endswith(words)


def test_server_that_has_passed_before_is_not_told_to_change_its_port():
    before = report(WEB, runs={"web-1": DOWN})
    stopped = replace(before, view=replace(before.view, answered={("nodes", "web-1")}))
    assert ["on 0.0.0.0" in explanation(each, "web-1")["reason"] for each in (before, stopped)] == [True, False]


def test_service_in_maintenance_gets_no_traffic():
    assert explanation(report(WEB), "nodes")["gets_traffic"]
    answer = explanation(replace(report(WEB), in_maintenance=frozenset({"nodes"})), "nodes")
    assert not answer["gets_traffic"]
    assert "rosterd ready --service nodes" in answer["reason"]


def test_name_of_a_compose_service_leads_to_its_site():
    found = replace(report(), services=(ServiceSettings(name="shop-web"),))
    assert "explain shop-web`" in explanation(found, "web")["stages"][0]["remedy"]
