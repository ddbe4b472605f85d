"""A balancer whose settings lack the keys: what the defaults need of HAProxy, and what they watch."""

import os

import pytest

from rosterd.settings import load
from rosterd_node.container import has_stable_addresses
from testbed.balancer import Balancer
from testbed.haproxy_process import BINARY
from tests.support.rendering import extending

WITHOUT_LUA = f"""#!/bin/sh
[ "$1" = -vv ] && {{ {BINARY} -vv | sed s/+LUA/-LUA/; exit; }}
for file; do :; done
grep -qs lua-load "$file" && exit 1
exec {BINARY} "$@"
"""

SECTIONS = """
backend witness
    server a 127.0.0.1:9 check inter 100ms
backend lost
    server a 127.0.0.1:9 check inter 100ms
"""


def test_haproxy_without_lua_serves_and_a_witness_is_not_watched(tmp_path):
    program = tmp_path / "haproxy"
    program.write_text(WITHOUT_LUA)
    program.chmod(0o755)
    with Balancer(tmp_path, {"proxy": {"binary": str(program)}}) as balancer:
        rule = "    http-request deny if { nbsrv(witness) gt 0 }"
        balancer.edit_template(extending(frontend=rule, sections=SECTIONS))
        balancer.start()
        balancer.wait_served(balancer.add_web())
        assert "lua-load" not in balancer.haproxy.config.read_text()
        rows = balancer.until(
            lambda: [row for row in balancer.daemon.status()["other_backends"] if row["down"]], "a loss"
        )
        assert [row["name"] for row in balancer.daemon.status()["other_backends"]] == [rows[0]["name"]] == ["lost"]


@pytest.mark.parametrize(
    ("written", "is_stable"), [("", False), ("stable_addresses = true", True), ("# stable_addresses", False)]
)
def test_files_override_the_values_of_an_image_for_its_start_too(tmp_path, monkeypatch, written, is_stable):
    settings, own = tmp_path / "rosterd.toml", tmp_path / "own.toml"
    settings.write_text(f'[proxy]\nstate_dir = "{tmp_path}"\n')
    own.write_text(f'[serf]\nseeds = ["web1"]\n[policy]\n{written}\n')
    monkeypatch.setenv("ROSTERD_SETTINGS", str(settings))
    monkeypatch.setenv("ROSTERD_OVERRIDES", str(own))
    monkeypatch.setenv("DEFAULT_ROSTERD_POLICY__STABLE_ADDRESSES", "false")
    monkeypatch.setenv("DEFAULT_ROSTERD_SERF__SEEDS", '["cluster"]')
    loaded = load(settings)
    assert [str(seed).partition(":")[0] for seed in loaded.serf.seeds] == ["web1"]
    assert loaded.policy.stable_addresses is has_stable_addresses(os.environ) is is_stable
