"""The registrar's decisions: which containers it serves, with which tags, and what it reports."""

from dataclasses import replace

import pytest

from rosterd.members.validation import parse_member
from rosterd.model import AdminState, MemberRecord
from rosterd_node.member.membership import Member
from rosterd_node.registrar import findings
from rosterd_node.registrar.containers import Container, containers_in, exposed_ports, is_stop_signal
from rosterd_node.registrar.labels import LabelError, tags_of
from rosterd_node.registrar.sidecars.agents import SetupError, read_keyring
from rosterd_node.registrar.sidecars.main import network_of
from rosterd_node.registrar.sidecars.members import by_mark, departed, has_outdated_health, states_of
from rosterd_node.shared import declaration
from rosterd_node.shared.verdicts import Verdict

OWN = {"node": "shop-app-1", "registrar": "me/1", "registrar.container": "id"}


def container(labels, project="shop", **fields):
    compose = {"project": project, "service": "app", "container-number": "1", "oneoff": "False"} if project else {}
    labels = {f"com.docker.compose.{key}": value for key, value in compose.items()} | labels
    made = Container("id", f"{project}-app-1", labels, networks={"lb": "10.0.0.2"}, address="10.0.0.2", mark="me/1")
    return replace(made, **fields)


def member(tags, status="alive", name="shop-app-1-abc", endpoint="10.0.0.2:7946"):
    return Member(name, endpoint, status, tags)


def listed(name, state="running", status="Up 2 seconds", network="lb"):
    networks = {network: {"IPAddress": "10.0.0.2", "EndpointID": name * 64}}
    names = [f"/web/{name}", f"/{name}"]
    return dict(Id=name, Names=names, Labels=None, State=state, Status=status, NetworkSettings={"Networks": networks})  # noqa: C408


# --- labels ---


def test_labels_become_tags_that_the_daemon_accepts():
    labels = {"rosterd.role": "backend", "rosterd.port": "8000", "rosterd.state": "DRAIN", "other.port": "a b"}
    tags = tags_of(container(labels | {"rosterd.weight.shop": "0"}))
    assert tags == {"role": "backend", "port": "8000", "state": "drain", "weight.shop": "0"} | OWN
    raw = {key.encode(): value.encode() for key, value in tags.items()}
    record = MemberRecord(name=b"shop-app-1-abc", address=bytes([172, 18, 0, 2]), port=7946, tags=raw, status=b"alive")
    assert parse_member(record).state is AdminState.DRAIN


@pytest.mark.parametrize("route", [{"hosts": "*.a.test, b.test"}, {"paths": "/api"}])
def test_one_label_is_enough(route):
    shop = container({f"rosterd.{key}": value for key, value in route.items()})
    assert tags_of(shop, [80]) == route | {"role": "shop-app", "port": "80", "registrar.port": "image"} | OWN
    assert not list(findings.of_labels(shop, [80]))


def test_role_without_compose_is_the_name_although_compose_has_built_the_image():
    built = {"com.docker.compose.project": "shop", "com.docker.compose.service": "app", "rosterd.paths": "/a"}
    assert tags_of(container(built, project="", name="trial"))["role"] == "trial"


@pytest.mark.parametrize(
    ("labels", "exposed", "port"),
    [({"role": "backend"}, [80], None), ({"paths": "/a"}, [80, 443], None), ({"paths": "/a", "port": "1"}, [80], "1")],
)
def test_exposed_port_replaces_no_other_and_is_never_a_guess(labels, exposed, port):
    assert tags_of(container({f"rosterd.{key}": value for key, value in labels.items()}), exposed).get("port") == port


@pytest.mark.parametrize(
    "labels",
    [
        {"rosterd-agent": "me/1", "role": "backend", "router.host": "a"},
        {"rosterd.enable": "False", "rosterd.hosts": "a.test", "rosterd.port": "http"},
        {"com.docker.compose.oneoff": "True", "rosterd.role": "backend"},
    ],
)
def test_container_that_is_not_meant_is_ignored(labels):
    assert tags_of(container(labels)) == {}
    assert not list(findings.of_labels(container(labels), ()))


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("port", "http"),
        ("port", "0"),
        ("port.shop", "65536"),
        ("weight", "257"),
        ("weight", "٣"),
        ("state", "off"),
        ("enable", "flase"),
        ("role", ""),
        ("zone", "a\nserver x"),
        ("hosts", "a\nb"),
        ("node", "other"),
        ("registrar", "you/1"),
        ("registrar.health", "unhealthy"),
        ("", "x"),
        ("a b", "x"),
    ],
)
def test_error_for_a_bad_label_names_it(key, value):
    with pytest.raises(LabelError, match=f"label 'rosterd.{key}' "):
        tags_of(container({"rosterd.role": "backend", f"rosterd.{key}": value}))


@pytest.mark.parametrize("separator", ["\n", "\t", "\N{NO-BREAK SPACE}"])
def test_list_with_an_unprintable_separator_gets_its_own_remedy(separator):
    with pytest.raises(LabelError, match="one line"):
        tags_of(container({"rosterd.hosts": "a.test", "rosterd.allow": f"10.0.0.0/8,{separator}192.0.2.1"}))


def test_tags_must_fit():
    with pytest.raises(LabelError, match=r"rosterd\.role="):
        tags_of(container({"rosterd.port": "8000"}, project="x" * 61))
    with pytest.raises(LabelError, match="Serf allows 512"):
        tags_of(container({f"rosterd.{key}": "x" * 64 for key in ("role", *"abcdef")}))


@pytest.mark.parametrize(
    ("label", "value", "event", "words"),
    [
        ("rosterd.prot", "80", "label.misspelt", "is rosterd.port meant"),
        ("rosterd.host", "a.test", "label.misspelt", "is rosterd.hosts meant"),
        ("rosterd.Hosts", "a.test", "label.misspelt", "is rosterd.hosts meant"),
        ("rosterd.strip-path", "true", "label.misspelt", "is rosterd.strip_path meant"),
        ("rosterd.enabled", "false", "label.misspelt", "is rosterd.enable meant"),
        ("rosterd.prot.api", "80", "label.misspelt", "is rosterd.port.api meant"),
        ("rostered.hosts", "a.test", "label.misspelt", "is rosterd.hosts meant"),
        ("rosterd_hosts", "a.test", "label.misspelt", "is rosterd.hosts meant"),
        ("rosterd.sticky", "cookie", "label.unused", "rosterd.hosts"),
        ("rosterd.allow", "10.0.0.0/8", "label.unused", "rosterd.hosts"),
        ("rosterd.basicauth", "users", "label.unused", "basic_auth_file"),
        ("rosterd.auth", "x", "label.unused", "rosterd.rules"),
        ("rosterd.password", "x", "label.unused", "rosterd.rules"),
        ("rosterd.zone", "eu", "label.unknown", "match"),
        ("rosterd.check.path", "/up", "label.unknown", "sets nothing"),
        ("rosterd.hosts", "a.test:80", "label.invalid", "label rosterd.hosts: 'a.test:80'"),
    ],
)
def test_label_without_its_effect_is_reported(label, value, event, words):
    (finding,) = findings.of_labels(container({"rosterd.role": "backend", label: value}), [80])
    assert finding.event == event
    assert words in finding.reason


def test_port_that_is_not_known_is_reported():
    (finding,) = findings.of_labels(container({"rosterd.hosts": "a.test"}), [80, 443])
    assert "80, 443" in finding.reason
    assert exposed_ports({"Config": {"ExposedPorts": {"53/udp": {}, "80/tcp": {}, "80": {}}}}) == (80,)


def test_labels_that_no_balancer_acts_on_are_reported():
    shop = member({"role": "shop", "hosts": "a.test"})
    assert not list(findings.of_verdicts(shop, [Verdict(), Verdict(services=1)]))
    (finding,) = findings.of_verdicts(shop, [Verdict()])
    assert "[[declared]]" in finding.reason


# --- containers and networks ---


def test_only_containers_that_run_on_the_network_have_an_address():
    found = containers_in([listed("a"), listed("b", network="blog"), listed("c", "exited", "Exited (255)")], "lb", "me")
    assert [(one.name, one.address, one.mark) for one in found] == [
        ("a", "10.0.0.2", f"me/{'a' * 12}"),
        ("b", "", ""),
        ("c", "", ""),
    ]


@pytest.mark.parametrize(
    ("state", "status", "is_fit"),
    [
        ("running", "Up 2 seconds", True),
        ("running", "Up 2 seconds (healthy)", True),
        ("running", "Up Less than a second (health: starting)", False),
        ("running", "Up 2 seconds (unhealthy)", False),
        ("paused", "Up 2 seconds (Paused)", False),
    ],
)
def test_only_a_healthy_container_joins(state, status, is_fit):
    assert containers_in([listed("a", state, status)], "lb", "me")[0].is_fit is is_fit


def test_container_elsewhere_is_reported_unless_another_registrar_has_it():
    blog = container({"rosterd.hosts": "b.test"}, "blog", networks={"blog_default": "10.0.1.2"})
    (finding,) = findings.of_networks([blog, container({"rosterd.role": "a"}), container({}, networks={})], "lb")
    assert (finding.container, "the network lb " in finding.reason) == ("blog-app-1", True)
    other = container({"org.opencontainers.image.title": "rosterd registrar"}, networks=blog.networks)
    assert not list(findings.of_networks([blog, other], "lb"))


def test_role_of_two_projects_is_reported():
    shop, blog = (container({"rosterd.role": "backend"}, project) for project in ("shop", "blog"))
    assert not list(findings.of_projects([shop, shop, container({"rosterd.paths": "/"}, "blog")]))
    (finding,) = findings.of_projects([shop, blog])
    assert "blog and shop" in finding.reason


def test_member_at_its_address_on_another_network_is_reported():
    balancer = container({}, networks={"lb": "10.0.0.2", "public": "10.0.9.2"})
    assert not list(findings.of_addresses([balancer], [member({})], "lb"))
    (finding,) = findings.of_addresses([balancer], [member({}, "failed", endpoint="10.0.9.2:7946")], "lb")
    assert "NODE_HOST" in finding.reason


def test_registrar_needs_one_network_with_ipv4():
    def own(**networks):
        return {"NetworkSettings": {"Networks": networks}}

    v4, v6 = {"IPAddress": "10.0.0.2"}, {"IPAddress": "", "GlobalIPv6Address": "fd00::2"}
    assert network_of(own(a=v4, b=v6), "") == network_of(own(a=v4, b=v4), "a") == "a"
    with pytest.raises(SetupError, match="REGISTRAR_NETWORK"):
        network_of(own(a=v4, b=v4), "")
    with pytest.raises(SetupError, match="b has only IPv6"):
        network_of(own(b=v6), "")


@pytest.mark.parametrize(
    ("number", "configured", "stops"),
    [("15", None, True), ("1", None, False), ("3", "SIGQUIT", True), ("15", "quit", False), ("28", "28", True)],
)
def test_only_the_stop_signal_takes_a_container_out(number, configured, stops):
    assert is_stop_signal(number, configured) is stops


def test_agent_never_starts_without_a_valid_gossip_key(tmp_path):
    (tmp_path / "key").write_text("\n")
    with pytest.raises(SetupError, match="not base64"):
        read_keyring(tmp_path / "key")


# --- members ---


def test_only_own_members_without_a_container_have_departed():
    members = [
        member({"registrar": mark} if mark else {}, status, name)
        for name, status, mark in (
            ("runs", "failed", "me/1"),
            ("killed", "alive", "me/2"),
            ("killed-earlier", "failed", "me/3"),
            ("left", "left", "me/4"),
            ("other-host", "failed", "you/5"),
            ("machine", "failed", ""),
        )
    ]
    assert departed(members, "me", {"me/1"}) == ["killed", "killed-earlier"]


def test_states_are_those_of_the_alive_member():
    members = [
        member({"registrar": "me/1", "role": "backend", "state.shop": "drain"}),
        member({"registrar": "me/1", "state": "maint"}, "failed"),
        member({"state": "drain"}),
    ]
    assert {mark: states_of(one) for mark, one in by_mark(members).items()} == {"me/1": {"state.shop": "drain"}}


@pytest.mark.parametrize(("tags", "changes"), [({}, "unhealthy"), ({"registrar.health": "unhealthy"}, "healthy")])
def test_only_a_result_changes_the_tag_of_health(tags, changes):
    healths = ("", "starting", "healthy", "unhealthy")
    assert [one for one in healths if has_outdated_health(member(tags), container({}, health=one))] == [changes]


# --- labels of a site ---


def site(labels, **others):
    return container({f"rosterd.{key}": value for key, value in {"hosts": "a.test", **labels}.items()} | others)


def events(shop):
    return [each.event for each in findings.of_labels(shop, [80])]


def test_labels_of_settings_and_of_a_further_site_are_known():
    labels = {
        "redirect_from": "b.test,c.test",
        "check.type": "connect",
        "admin.hosts": "d.test,e.test",
        "admin.port": "9",
    }
    assert (labels.items() <= tags_of(site(labels), [80]).items(), events(site(labels))) == (True, [])
    assert events(site({"admin.host": "d.test"})) == ["label.misspelt"]
    assert events(site({"admin.hosts": "d.test/x"})) == ["label.invalid"]
    assert "label.unused" in events(container({"rosterd.admin.hosts": "d.test"}))
    with pytest.raises(LabelError, match=r"admin\.port"):
        tags_of(site({"admin.hosts": "d.test", "admin.port": "http"}))


@pytest.mark.parametrize(
    ("labels", "released"),
    [
        ({"allow": "10.0.0.0/8,::1"}, "+protected"),
        ({"rules": "office", "protocol": "h2"}, "h2+protected"),
        ({"admin.paths": "/admin", "admin.rules": "office"}, "+protected"),
    ],
)
def test_protected_member_declares_the_same_as_on_a_host_of_the_last_release(labels, released):
    tags = tags_of(site(labels))
    assert (tags.get("protocol"), events(site(labels))) == (labels.get("protocol"), [])
    assert declaration.parse(tags | {"protocol": released}) == declaration.parse(tags)


@pytest.mark.parametrize(
    ("labels", "empty", "expected"),
    [
        ({}, "www.a.test", ["label.split"]),
        ({"paths": "/a"}, "/b", ["label.split"]),
        ({"allow": "10.0.0.0/8"}, "192.168.0.0/16", ["label.split"]),
        ({}, "com.example.backup", []),
        ({}, "backup", []),
    ],
)
def test_value_that_yaml_has_split_off_is_reported(labels, empty, expected):
    assert events(site(labels, **{empty: ""})) == expected


def test_container_does_not_run_with_only_the_first_of_its_sets():
    with pytest.raises(LabelError, match=r'"rosterd\.rules=office,login"'):
        tags_of(site({"rules": "office"}, login=""))
