"""Two balancers of one cluster that see each other, on real agents."""

import os
import signal
from functools import partial
from pathlib import Path

from testbed.balancer import Balancer, Json


def table(balancer: Balancer) -> Json:
    """Return a balancer's answer about all balancers."""
    return balancer.daemon.get("/v1/balancers")


def agree(balancer: Balancer) -> bool:
    """True if a balancer reports two balancers that serve the same."""
    found = table(balancer)
    return found.get("agree") is True and len(found["balancers"]) == 2


def test_each_balancer_sees_what_the_others_serve(tmp_path: Path) -> None:
    """A server in manual maintenance on one balancer is a difference, and so is a daemon that does not answer."""
    (tmp_path / "one").mkdir()
    (tmp_path / "two").mkdir()
    with Balancer(tmp_path / "one") as one, Balancer(tmp_path / "two") as two:
        one.start()
        two.start()
        two.agent.command("join", one.agent.gossip)
        web = one.add_web()
        one.wait_served(web)
        two.wait_served(web)
        for balancer in (one, two):
            balancer.until(partial(agree, balancer), "all balancers to agree")
            found = table(balancer)["balancers"]
            assert {row["address"] for row in found} == {one.address, two.address}
            assert [row["address"] for row in found if row["is_self"]] == [balancer.address]

        two.haproxy.ask(f"set server nodes/{web.name} state maint")
        one.until(lambda: table(one).get("agree") is False, "the difference")
        (difference,) = table(one)["differences"]
        assert "servers of nodes" in difference["text"]
        shown = one.daemon.command("balancers")
        assert shown.returncode == 1
        assert difference["balancers"][0] in shown.stdout
        one.until(lambda: table(one) and one.daemon.events("balancers.diverged"), "the difference to last")

        two.haproxy.ask(f"set server nodes/{web.name} state ready")
        one.until(partial(agree, one), "all balancers to agree again")
        one.daemon.wait_event("balancers.agreed")

        two.write_settings({"proxy": {"server_timeout_s": 7}})
        one.until(lambda: len({row["settings_digest"] for row in table(one)["balancers"]}) == 2, "two digests")
        assert not table(one)["agree"]
        one.write_settings({"proxy": {"server_timeout_s": 7}})
        one.until(partial(agree, one), "equal timeouts")

        assert two.daemon.end() == 0
        one.until(lambda: "is unreachable" in str(table(one).get("differences")), "the missing answer to be reported")


def test_command_does_not_report_an_earlier_comparison(tmp_path: Path) -> None:
    """A new balancer's agent joins before its daemon runs, and the others may compare at that moment."""
    (tmp_path / "one").mkdir()
    (tmp_path / "two").mkdir()
    with Balancer(tmp_path / "one") as one, Balancer(tmp_path / "two") as two:
        one.start()
        two.start()
        two.agent.command("join", one.agent.gossip)
        one.until(partial(agree, one), "both balancers to agree")

        os.kill(two.daemon.pid, signal.SIGSTOP)
        assert not agree(one)
        os.kill(two.daemon.pid, signal.SIGCONT)
        shown = one.daemon.command("balancers")
        assert shown.returncode == 0, shown.stdout
