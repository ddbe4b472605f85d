"""A new balancer in a cluster that has lost its only one."""

import json
import tomllib
from dataclasses import asdict
from types import SimpleNamespace

import pytest

from rosterd.model import MemberRecord
from rosterd.paths import override_files
from rosterd.reconcile.decide.catalog import declared_once
from rosterd.settings import Settings
from rosterd_ctl.cluster import open_projects, settings, succession
from rosterd_ctl.errors import Refused
from rosterd_ctl.remote.hosts import Host
from rosterd_node.hosts import listing
from rosterd_node.hosts.agent_client import Status
from testbed.members import record, table_of
from tests.support.rendering import blueprint_of, compile_template


def survivor(balancers=(), hosts=(("web2", "10.0.0.2:7946"),), exit_code=0):
    status = Status(listed=[], refused=[], has_rules=True, problems=[], balancers=balancers, hosts=hosts)
    engine = SimpleNamespace(execute=lambda *_: (exit_code, json.dumps(asdict(status)), ""))
    return Host("ssh://web2", engine, "web2", "10.0.0.2", "", "image")


@pytest.mark.parametrize("doubt", [{"balancers": ["10.0.0.1:7947"]}, {"hosts": []}, {"exit_code": 1}])
def test_every_host_has_to_know_that_no_balancer_is_alive(doubt):
    succession.require_no_balancer([survivor(), survivor()])
    with pytest.raises(Refused):
        succession.require_no_balancer([survivor(), survivor(**doubt)])


def container(role, **tags):
    member = record(role, role=role, hosts=f"{role}.test", port="61000", **tags, **{listing.HOST: "web2"})
    return MemberRecord(member.name, member.address, 0, member.tags, member.status)


@pytest.mark.parametrize(
    ("opened", "closed"),
    [
        ([], {"shop-app", "shop-wiki", "shop-wiki.admin", "lone"}),
        (["shop"], {"shop-wiki", "shop-wiki.admin", "lone"}),
        (["wiki", "lone"], {"shop-app"}),
        (["shop", "*"], set()),
    ],
)
def test_closed_sites_keep_their_routes_without_a_server_or_a_wait(opened, closed):
    members = table_of(
        container("shop-app", **{listing.COMPOSE: "shop/app"}),
        container("shop-wiki", **{listing.COMPOSE: "wiki/app", "admin.hosts": "admin.test"}),
        container("lone"),
    )
    keys = tomllib.loads(open_projects.only(opened)[open_projects.FILE].decode())
    template = compile_template('{% extends "rosterd:shipped" %}', "shipped")
    revision = blueprint_of(Settings(declared=[{"hosts": ["*"]}], **keys), template)
    table = declared_once(revision, members, {}, {}).table
    assert len(table.services) == 4
    assert {service for service, _ in table.barred} == closed
    assert {service.name for service in table.services if not service.max_waiting} == closed


def test_only_a_balancer_with_a_list_has_projects_to_open():
    assert open_projects.closed_among(["shop", "wiki", "*"], open_projects.only(["shop"])) == {"wiki", "*"}
    assert not open_projects.closed_among(["wiki"], open_projects.only(["shop", "*"]))
    assert not open_projects.closed_among(["wiki"], {})


def test_list_wins_over_the_settings_although_no_script_names_it():
    files = override_files({"ROSTERD_OVERRIDES": f"{settings.IN_BALANCER}/{settings.MAIN}"})
    assert str(files[-1]) == f"{settings.IN_BALANCER}/{open_projects.FILE}"
