"""A name that leads to two projects is refused, warned of or noted."""

from dataclasses import replace

import pytest

from rosterd_ctl.checks.shared_names import present_warnings
from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.restart import restart_request
from rosterd_ctl.project.host_names import mentioned_hosts
from rosterd_ctl.remote.running import PROJECT, SERVICE, Container
from rosterd_ctl.state.endpoints import Neighbours
from rosterd_ctl.state.history import History, Outcome, Release
from tests.support.plans import CheckedPlan
from tests.unit.ctl.world import World

NETWORKS = {"default": {"name": "shop_default"}, "shared": {"name": "shared"}}


class Shop(World):
    """All of it is on its own network. `join` adds the shared one."""

    def __init__(self, folder):
        super().__init__(folder)
        self.urls = ["web1"]
        for service in self.services.values():
            service["networks"] = {"default": None}

    def join(self, *services, **settings):
        for name in services:
            self.services[name]["networks"]["shared"] = settings

    def project(self):
        return replace(super().project(), networks=NETWORKS)

    def beside(self, *containers, host="web1", histories=None, **options):
        return self.plan(neighbours={host: Neighbours(containers, histories or {})}, **options)

    def deploy(self):
        """Also attach the containers to their networks."""
        super().deploy()
        attached = []
        for container in self.hosts["web1"].containers:
            keys = self.services[container.service]["networks"]
            networks = {NETWORKS[key]["name"]: frozenset([container.service]) for key in keys}
            attached.append(replace(container, networks=networks, labels={**container.labels, PROJECT: "shop"}))
        self.change("web1", containers=tuple(attached))


@pytest.fixture
def shop(tmp_path):
    return Shop(tmp_path)


def blog(service, *aliases, networks=("shared",), labels=(), **fields):
    names = dict.fromkeys(networks, frozenset([service, *aliases]))
    return Container(service, service, {PROJECT: "blog", SERVICE: service, **dict(labels)}, networks=names, **fields)


@pytest.mark.parametrize("other", [blog("db"), blog("db", status="exited"), blog("postgres", "DB")])
def test_a_used_name_is_refused(shop, other):
    shop.join(*shop.services)
    with pytest.raises(Refused, match="db: blog has the name db"):
        shop.beside(other)


@pytest.mark.parametrize("key", ["hostname", "container_name", "aliases"])
def test_each_kind_of_name_counts(shop, key):
    shop.join("worker", aliases=["api"] if key == "aliases" else [])
    if key != "aliases":
        shop.services["worker"][key] = "api"
    assert not shop.beside(blog("api")).warnings
    with pytest.raises(Refused, match="front of blog"):
        shop.beside(blog("api"), blog("front", environment={"API": "http://api/v1"}))


def test_two_sites_may_share_the_network_of_a_proxy(shop):
    shop.join("web")
    plan = shop.beside(blog("web", networks=("shared", "blog")), blog("db", networks=["blog"]))
    assert not plan.warnings
    assert "the name web also leads to blog" in plan.text_of("unused-shared-name")


def test_a_site_must_not_find_the_database_of_a_stranger_on_its_second_network(shop):
    shop.join("web")
    with pytest.raises(Refused, match="web of shop"):
        shop.beside(blog("db"))


def test_a_database_must_not_appear_to_the_site_of_a_stranger(shop):
    shop.join("db")
    labels = {"com.docker.compose.depends_on": "db:service_started:false"}
    with pytest.raises(Refused, match="front of blog"):
        shop.beside(blog("front", networks=("shared", "blog"), labels=labels), blog("db", networks=["blog"]))


def test_a_database_that_is_reached_by_a_name_of_its_own_is_no_clash(shop):
    shop.join("web")
    shop.join("db", aliases=["shop-db"])
    shop.services["web"]["environment"] = {"DATABASE_URL": "postgres://shop-db/shop"}
    assert not shop.beside(blog("db")).warnings


def test_only_an_overlay_network_spans_hosts(shop):
    shop.join(*shop.services)
    assert not shop.beside(blog("db"), host="web2").warnings
    for host in shop.hosts:
        shop.change(host, networks={"shared": {"Scope": "swarm"}})
    project = replace(shop.project(), networks=NETWORKS | {"shared": {"name": "shared", "external": True}})
    with pytest.raises(Refused, match="name db"):
        shop.beside(blog("db"), host="web2", project=project)


@pytest.mark.parametrize("outcome", [Outcome.KEPT, Outcome.UNFINISHED])
def test_a_project_without_containers_has_its_names(shop, outcome):
    shop.join(*shop.services)
    release = Release(1, "", "", "", {}, outcome, project=replace(shop.project(), name="pr7"))
    with pytest.raises(Refused, match="db: pr7"):
        shop.beside(histories={"pr7": History(releases=(release,))})


def test_a_name_from_the_history_is_a_warning_also_after_down(shop):
    shop.join(*shop.services)
    shop.deploy()
    assert shop.beside(blog("db")).is_empty
    assert len(shop.beside(blog("db")).warnings) == 1
    assert present_warnings(list(shop.hosts.values()), shop.history, {"web1": Neighbours([blog("db")])})
    shop.change("web1", containers=())
    assert len(shop.beside(blog("db")).warnings) == 1


def test_a_released_project_may_not_join_a_clash_but_may_return_to_one(shop):
    shop.deploy()
    shop.join("web")
    with pytest.raises(Refused, match="name db"):
        shop.beside(blog("db"))
    assert shop.beside(blog("db"), is_rollback=True, runs_migrations=False).warnings


def test_a_restart_warns(shop):
    shop.join(*shop.services)
    shop.deploy()
    hosts = list(shop.hosts.values())
    request = restart_request((), hosts, shop.history, with_dependents=True)
    request = replace(request, neighbours={"web1": Neighbours([blog("db")])})
    assert CheckedPlan(request, hosts, shop.history).warnings


@pytest.mark.parametrize(
    ("text", "is_mentioned"),
    [
        ("URL=postgres://shop:p@ss@db?sslmode=off", True),
        ("PGHOST=DB", True),
        ("BROKERS=one:9092,db:9092", True),
        ("DSN=Server=db;Database=shop", True),
        ("COMMAND=pg_dump -h db", True),
        ("URL=postgres://db:1234@elsewhere/db", False),
        ("URL=https://db.example.org:443", False),
        ("ALLOWED_HOSTS=db", False),
        ("POSTGRES_DB=db", False),
    ],
)
def test_host_names_are_found_in_variables(text, is_mentioned):
    variable, _, value = text.partition("=")
    assert ("db" in mentioned_hosts({variable: value}, ())) is is_mentioned
