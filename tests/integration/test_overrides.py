"""An override file of a running daemon: created, replaced, broken over a restart, and removed."""

import pytest

from testbed.balancer import Balancer, replace


@pytest.fixture(scope="module")
def balancer(tmp_path_factory):
    with Balancer(tmp_path_factory.mktemp("overrides")) as made:
        (made.directory / "local").mkdir()
        made.daemon.environ = {"ROSTERD_OVERRIDES": str(made.directory / "local" / "rosterd.toml")}
        made.start()
        made.wait_served(made.add_web())
        yield made


def routing(host):
    return f'[proxy]\nunrouted = "not_found"\n[[services]]\nname = "nodes"\nhosts = ["{host}"]\n'


def until_routed(balancer, *hosts):
    def is_routed():
        return tuple(host for host in ("one", "two") if balancer.get(host)[0] == 200) == hosts

    balancer.until(is_routed, f"only {hosts} to be served")


def test_file_is_followed_and_a_mistake_in_it_is_no_outage_after_a_restart(balancer):
    file = balancer.directory / "local" / "rosterd.toml"
    file.write_text(routing("one"))
    until_routed(balancer, "one")
    replace(file, routing("two"))
    until_routed(balancer, "two")
    kept = balancer.directory / "last-good.overrides.json"
    balancer.until(lambda: "two" in kept.read_text(), "the copy")

    refused_by_haproxy = routing("one").replace("[proxy]", '[proxy]\nuser = "no-such-user"')
    for mistake, reason in (("[proxy\n", str(file)), (refused_by_haproxy, "`user`")):
        assert balancer.daemon.end() == 0
        replace(file, mistake)
        mark = balancer.daemon.mark()
        balancer.daemon.start()
        assert reason in balancer.daemon.wait_event("config.candidate_rejected", mark)["error"]
        balancer.wait_ready()
        until_routed(balancer, "two")
        assert reason in balancer.daemon.command("status").stdout

    file.unlink()
    until_routed(balancer, "one", "two")


def test_key_that_a_variable_overrides_is_named_without_its_values(tmp_path):
    with Balancer(tmp_path, {"policy": {"hold_s": 4711, "stable_addresses": True}}) as balancer:
        daemon = balancer.daemon
        daemon.environ = {
            "ROSTERD_POLICY__HOLD_S": "471.2",
            "ROSTERD_POLICY__STABLE_ADDRESSES": "true",
            "ROSTERD_SERF__SEEDS": "[]",
        }
        balancer.start()
        assert daemon.only_event("settings.key_overridden")["key"] == "policy.hold_s"

        mark = daemon.mark()
        balancer.write_settings({"serf": {"seeds": ["192.0.2.99"]}})
        assert daemon.only_event("settings.key_overridden", mark)["by"] == "ROSTERD_SERF__SEEDS"
        checked = daemon.command("check")
        said = f"{checked.stderr}{daemon.events('settings.key_overridden')}".replace(str(tmp_path), "")
        assert (checked.returncode, "policy.hold_s" in checked.stderr, "serf.seeds" in checked.stderr) == (
            0,
            True,
            True,
        )
        assert [word for word in ("192.0.2.99", "stable_addresses") if word in said] == []
        assert "471" not in checked.stderr.replace(str(tmp_path), "")
