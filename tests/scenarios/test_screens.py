"""What the status, the log and an explanation say of ordinary changes, and whether their advice works."""

import re
import shlex

import pytest

from rosterd.admin.page import render_now
from testbed.balancer import Balancer

WAYS_OUT = {
    "drain with cookies": lambda _, web: web.agent.set_tags(state="drain"),
    "maintenance": lambda _, web: web.agent.set_tags(state="maint"),
    "drain of one service": lambda _, web: web.agent.set_tags(**{"state.nodes": "drain"}),
    "local maintenance": lambda site, web: site.daemon.command("maint", "--local", web.name),
    "drain on the socket": lambda site, web: site.haproxy.ask(f"set server nodes/{web.name} state drain"),
    "weight 0 on the socket": lambda site, web: site.haproxy.ask(f"set weight nodes/{web.name} 0"),
}


@pytest.mark.parametrize("way", WAYS_OUT)
def test_command_of_an_explanation_brings_the_server_back(tmp_path, way):
    sticky = {"sticky": "cookie"} if "cookies" in way else {}
    with Balancer(tmp_path, {"services": [{"name": "nodes", **sticky}]}) as site:
        site.start()
        web, stays = site.add_web(), site.add_web()
        site.wait_served(web, stays)
        WAYS_OUT[way](site, web)

        def explanation():
            answer = site.daemon.get(f"/v1/explain?node={web.name}")
            return answer if not answer["gets_traffic"] and "`rosterd " in answer["reason"] else None

        answer = site.until(explanation, "the advice")
        assert [each["stage"] for each in answer["stages"] if not each["holds"]] == ["state"]
        _, *arguments = shlex.split(re.search(r"`(rosterd [^`]+)`", answer["reason"])[1])
        done = site.daemon.command(*arguments)
        assert done.returncode == 0, done.stderr
        site.wait_served(web, stays)
        assert site.daemon.events("server.down") == []


def test_valid_edit_is_no_outage_and_weight_0_everywhere_names_its_cause(tmp_path):
    with Balancer(tmp_path) as site:
        site.start()
        webs = [site.add_web(), site.add_web()]
        site.wait_served(*webs)
        worker, alarms = site.running().pid, []

        def is_over():
            status = site.daemon.status()
            alarms.extend(re.findall(r'<div class="urgent">.*?</div>', render_now(status, ()).decode(), re.DOTALL))
            return site.running().pid != worker and status["health"]["text"] == "healthy" and site.is_converged()

        site.write_settings({"services": [{"name": "nodes", "check": {"interval_s": 7}}]})
        site.until(is_over, "the edit")
        assert alarms == []

        for web in webs:
            web.agent.set_tags(weight="0")
        site.until(lambda: b"have weight 0" in render_now(site.daemon.status(), ()), "the cause")
