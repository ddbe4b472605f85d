"""The order of site.yml, with real Ansible, agents and HAProxy on this host. tests/machines has the rest."""

import shutil

import pytest

from tests.compat.freeze_balancer import TAGS_OF_ANSIBLE
from tests.compat.frozen_engine import FROZEN
from tests.compat.releases import V0_13, since, sparing
from tests.support.local_fleet import backend_of, local_fleet

TEMPLATE = "haproxy.cfg.j2"


@pytest.fixture
def fleet(tmp_path):
    with local_fleet(tmp_path) as made:
        yield made


def test_new_route_finds_its_new_machine_and_no_old_service_takes_one(fleet):
    """Until the edit, `nodes` would take late1. After it, `nodes` has no server, and the route leads to `api`."""
    fleet.balancer.wait_served(fleet.balancer.add_web())
    early = fleet.add("early1", role="api", pool="new")
    late = fleet.add("late1", pool="new")
    services = [
        {"name": "nodes", "match": {"role": "backend", "pool": "old"}},
        {"name": "api", "match": {"pool": "new"}},
    ]
    fleet.write_settings({"services": services})
    fleet.edit(TEMPLATE, "default_backend nodes\n", f"default_backend api\n{backend_of('api')}")
    with fleet.balancer.traffic(rate=20):
        run = fleet.run("--extra-vars=rosterd_balancer_allow_down=nodes")
    before_edit = run.output.partition("PLAY [Apply")[0]
    assert ("no service takes early1 yet" in before_edit, "late1 is a member" in before_edit) == (True, False)
    assert fleet.balancer.answering() == {early.web.address, late.web.address}
    assert "lb1: nodes has no" in run.output.partition("PLAY [Name")[2]


def test_mistyped_tag_stops_at_the_first_machine_and_its_revert_repairs(fleet):
    webs = [fleet.add(f"web{number}", **{"port.nodes": "1", "state": "ready"}) for number in (1, 2, 3)]
    for number, web in enumerate(webs, 1):
        web.join(fleet.balancer, f"--name=web{number}", "--tag=own=1")
    run = fleet.run("--limit=web", fails=True)
    assert ("change of web1 has failed" in run.output, "PLAY [Join the other" in run.output) == (True, False)
    assert not any("port.nodes" in web.run("tag") for web in webs)

    webs[0].run("tag", "port.nodes=1", "state=ready")  # as a run leaves it that is killed
    webs[1].run("tag", f"port.nodes={webs[1].web.port}")  # not the role's value
    for host in fleet.inventory["web"].values():
        host["rosterd_node_tags"] = {}
    fleet.run("--limit=web1,web2")
    assert {"own=1", "state=ready"} <= set(webs[0].run("tag").split())
    assert ["port.nodes" in web.run("tag") for web in webs[:2]] == [False, True]


@pytest.mark.parametrize("commit", sparing(since(V0_13), also=V0_13))
@pytest.mark.stored_data
def test_tag_that_a_release_has_set_goes_once_the_inventory_lacks_it(fleet, commit):
    web = fleet.add("web1")
    web.join(fleet.balancer, "--name=web1", "--tag=own=1", "--tag=rack=r1", "--tag=state=ready")
    shutil.copy(FROZEN / commit / "ansible-tags", web.path(TAGS_OF_ANSIBLE))
    fleet.run("--limit=web")
    assert set(web.run("tag").split()) & {"own=1", "rack=r1", "state=ready"} == {"own=1", "state=ready"}


def test_balancer_that_is_down_stops_the_run_before_any_machine(fleet):
    fleet.add("web1")
    fleet.unreachable("balancers", "lb0")
    run = fleet.run(fails=True)
    assert (run.hosts_with("unreachable"), run.output.count("PLAY [")) == ({"lb0"}, 1)
