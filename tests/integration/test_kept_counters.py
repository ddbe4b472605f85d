"""HAProxy's counters over reloads, with a real HAProxy: 3.0 and newer keep them, older ones reject the setting."""

from collections.abc import Mapping
from pathlib import Path

from rosterd.proxy.runtime_api.master import BACKENDS_SINCE, version_of
from rosterd.proxy.runtime_api.stats import stat_rows
from testbed.balancer import Balancer

KEPT_SINCE = (3, 0)
REQUESTS = 12
SHOP = "shop.example.org"


def counters(balancer: Balancer) -> Mapping[tuple[str, ...], int]:
    """Return the counted requests of each proxy and server."""
    rows = stat_rows("show stat", balancer.haproxy.ask("show stat"), texts=("pxname", "svname"), numbers=("stot",))
    return {tuple(names): int(requests) for *names, requests in rows if names[0] != "stats"}


def test_counters_continue_after_each_reload(tmp_path: Path) -> None:
    """This holds for servers and services, also for those that were added at run time."""
    with Balancer(tmp_path) as balancer:
        cache = {"name": "cache", "mode": "tcp", "bind": f"{balancer.address}:6379", "match": {"role": "cache"}}
        balancer.settings["services"] = [{"name": "nodes", "match": {"role": "backend"}}, cache]
        balancer.write_settings()
        balancer.start()
        balancer.wait_served(balancer.add_web())
        mark = balancer.daemon.mark()
        balancer.settings["proxy"]["keep_counters"] = True
        balancer.write_settings()
        if version_of(balancer.running().version) < KEPT_SINCE:
            assert "`guid`" in balancer.daemon.wait_event("config.candidate_rejected", mark)["error"]
            assert balancer.daemon.status()["haproxy"]["keeps_counters"] is False
            return
        assert "stats-file" not in str(balancer.daemon.wait_event("proxy.reloaded", mark)["warnings"])
        assert balancer.daemon.status()["haproxy"]["keeps_counters"] is True
        added, mark = balancer.add_web(), balancer.daemon.mark()
        balancer.wait_served(added)
        balancer.settings["services"].append({"name": "shop", "match": {"role": "backend"}, "hosts": [SHOP]})
        balancer.write_settings()
        balancer.until(lambda: ("shop", added.name) in counters(balancer), "the new service")
        balancer.wait_converged()
        is_live = version_of(balancer.running().version) >= BACKENDS_SINCE
        assert bool(balancer.daemon.events("proxy.reloaded", mark)) is not is_live
        for number in range(3):
            balancer.answering(REQUESTS)
            balancer.answering(REQUESTS, SHOP)
            before, mark = counters(balancer), balancer.daemon.mark()
            assert min(before["nodes", added.name], before["shop", "BACKEND"]) > 0
            balancer.write_settings({"proxy": {"keep_alive_timeout_s": 11 + number}})
            assert "stats-file" not in str(balancer.daemon.wait_event("proxy.reloaded", mark)["warnings"])
            after = counters(balancer)
            assert after.keys() == before.keys()
            assert all(after[name] >= before[name] for name in before), (before, after)
        assert balancer.daemon.events("reload.counters_lost") == []
        file = balancer.haproxy.config.with_name(f"{balancer.haproxy.config.name}.counters")
        assert file.read_text(encoding="utf-8") == "", "a start of HAProxy would count from the last reload"
