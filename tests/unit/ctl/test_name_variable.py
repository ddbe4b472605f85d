"""-p decides what COMPOSE_PROJECT_NAME means, unless the project's data says otherwise."""

from copy import deepcopy

import pytest

from rosterd_ctl.planning.name_variable import Reading, was_released_as, with_recorded_places
from rosterd_ctl.remote.running import Container, HostState
from rosterd_ctl.state.history import History
from tests.unit.ctl.world import bind, volume


def reading(name):
    db = {"volumes": [volume("db", "/pg"), bind(f"/srv/{name}", "/dumps")], "labels": {"stage": name}}
    config = {"name": "pr7", "services": {"db": db}, "volumes": {"db": {"name": f"{name}-db"}}}
    return Reading(config, deepcopy(config))


def after_down(name):
    return [HostState("web1", "", "", data={"db": {"/pg": f"{name}-db", "/dumps": f"/srv/{name}"}})]


def test_only_a_project_with_the_other_name_keeps_the_reading_of_compose():
    def keeps(hosts):
        return was_released_as(reading("shop"), reading("pr7"), hosts, History())

    assert not keeps([HostState("web1", "", "", volumes={"shop-db": {}})]), "production's volume is not the preview's"
    assert not keeps(after_down("pr7"))
    assert keeps(after_down("shop"))
    assert keeps([HostState("web1", "", "", containers=(Container("id", "db", {"stage": "shop"}),))])


@pytest.mark.parametrize("read", ["shop", "pr7"])
@pytest.mark.parametrize("recorded", ["shop", "pr7"])
def test_data_stays_where_it_is_whichever_compose_reads_the_file(read, recorded):
    result = with_recorded_places(reading(read), [reading("pr7"), reading("shop")], after_down(recorded), History())
    for document in (result.config, result.written):
        assert document["volumes"]["db"]["name"] == f"{recorded}-db"
        assert document["services"]["db"]["volumes"][1]["source"] == f"/srv/{recorded}"
