"""Which keys of a file count as overridden by a variable, and the remedy for each."""

import pytest

from rosterd.settings import overridden_keys as module
from rosterd.settings.overridden_keys import overridden_keys
from rosterd_node.shared.setups import Setup
from testbed.balancer import HAPROXY_HOME

SHIPPED = HAPROXY_HOME / "rosterd.toml"
STABLE, SEEDS = "ROSTERD_POLICY__STABLE_ADDRESSES", "ROSTERD_SERF__SEEDS"


@pytest.fixture
def found(tmp_path, monkeypatch):
    """The user's file stands on the shipped settings, as in a container."""

    def find(text, **variables):
        file = tmp_path / "rosterd.toml"
        file.write_text(text)
        monkeypatch.setattr(module, "LOCAL_SETTINGS", file)
        for name, value in {"ROSTERD_OVERRIDES": str(file), **variables}.items():
            monkeypatch.setenv(name, value)
        return overridden_keys(SHIPPED)

    return find


@pytest.mark.parametrize(
    ("text", "variable", "same", "other", "key"),
    [
        ("policy.stable_addresses = true", STABLE, "1", "false", "policy.stable_addresses"),
        ("policy.hold_s = 30", "ROSTERD_POLICY__HOLD_S", "30.0", "31", "policy.hold_s"),
        ("policy.hold_s = 30", "ROSTERD_POLICY", '{"hold_s": 30}', '{"hold_s": 31}', "policy.hold_s"),
        ("serf.seeds = ['a', 'b']", SEEDS, "a,b", "[]", "serf.seeds"),
        ("serf.auth_key = 'one'", "ROSTERD_SERF__AUTH_KEY", "one", "two", "serf.auth_key"),
        ("services = [{name = 'a'}]", "ROSTERD_SERVICES", '[{"name": "a"}]', '[{"name": "b"}]', "services"),
        ("declared = [{hosts = ['*'], port = 81}]", "ROSTERD_DECLARED__PORT", "81", "82", "declared.port"),
    ],
)
def test_key_is_named_only_if_the_value_differs(found, text, variable, same, other, key):
    block = {"ROSTERD_DECLARED__HOSTS": "*"} if "declared" in text else {}
    assert found(text, **block, **{variable: same}) == []
    assert [(each.key, each.variable) for each in found(text, **block, **{variable: other})] == [(key, variable)]


def test_value_that_is_not_valid_is_overridden_too(found):
    assert [each.key for each in found("policy.hold_s = 'long'", ROSTERD_POLICY__HOLD_S="5")] == ["policy.hold_s"]


def test_shipped_values_are_not_the_users(found, tmp_path):
    variables = {"ROSTERD_PROXY__TEMPLATE_FILE": "/t.j2", "ROSTERD_ADMIN__LISTEN": "0.0.0.0:9780"}
    assert found("# nothing", **variables, ROSTERD_SERVICES='[{"name": "a"}]') == []

    copy = tmp_path / "copy.toml"
    copy.write_text(SHIPPED.read_text().replace("127.0.0.1:9780", "127.0.0.1:9781"))
    assert [(each.file, each.key) for each in overridden_keys(copy)] == [(copy, "admin.listen")]


@pytest.mark.parametrize(
    ("text", "variables", "setup", "remedy"),
    [
        ("serf.seeds = ['a']", {SEEDS: "[]", "SERF_JOIN": ""}, Setup.MACHINE, "`SEEDS`"),
        ("serf.seeds = ['a']", {SEEDS: "b,c", "SERF_JOIN": "b,c"}, Setup.MACHINE, "`SEEDS`"),
        ("serf.seeds = ['a']", {SEEDS: '["cluster"]', "SERF_JOIN": "cluster"}, Setup.SIDECARS, SEEDS),
        ("serf.seeds = ['a']", {SEEDS: "b:7946", "SERF_JOIN": "b:7946"}, Setup.ROSTERCTL, "Docker host"),
        ("policy.stable_addresses = true", {STABLE: "false"}, Setup.MACHINE, f"{STABLE} under `environment`"),
    ],
)
def test_remedy_names_where_the_variable_comes_from(found, monkeypatch, text, variables, setup, remedy):
    monkeypatch.setattr(module, "in_use", lambda: setup)
    (only,) = found(text, **variables)
    assert remedy in only.remedy
