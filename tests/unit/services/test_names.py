"""A name belongs to the containers that declare it and can serve it."""

import random

import pytest

from rosterd.members.hosts import DELETED, HostList, with_containers
from rosterd.policy.candidates import Ports
from rosterd.reconcile.decide.claims_file import ClaimsFile
from rosterd.services.declared.claims import StoredClaim, settle
from rosterd.services.declared.declarers import Declarers
from rosterd.services.declared.handovers import handed_over, possible_handovers, with_history
from rosterd.services.declared.parts import divide, parts_of, with_shared_maintenance
from rosterd.services.declared.permits import Permits
from rosterd.services.declared.removals import removed_services
from rosterd.services.routes import Route
from rosterd.services.table import ServiceTable
from rosterd.settings import Settings
from testbed.members import record, table_of

PERMITS = Permits(Settings(declared=[{"hosts": ["*"]}]).declared, ())
OFFICE = "10.0.0.0/8"


def app(hosts, service="shop/app", **tags):
    return {"role": service.replace("/", "-"), "registrar.compose": service, "hosts": hosts, "port": "61000", **tags}


class Cluster:
    """The services stage of a balancer. Each container passes its check, unless it has the tag `deaf`."""

    def __init__(self, claims=None, permits=PERMITS):
        self.claims, self.served, self.lists, self.closed = claims or {}, {}, {}, ()
        self.permits, self.declarers = permits, Declarers(permits)

    def run(self, number, crashed=(), stopped=(), **containers):
        """Take the new list of one host."""
        self.put(number, crashed, stopped, **containers)
        for _ in range(4):
            self._pass()
        return self

    def put(self, number, crashed=(), stopped=(), **containers):
        key = f"web{number} 10.0.0.{number}"
        departed = self.lists.get(key, HostList()).after(containers).departed
        roles = frozenset(crashed).union(tags["role"] for tags in containers.values())
        self.lists[key] = HostList(containers, departed, roles, stopped=frozenset(stopped))
        hosts = (each.split() for each in self.lists)
        agents = [record(name, at, **{"registrar.host": name, "registrar.list": "1"}) for name, at in hosts]
        self.members = table_of(*with_containers(agents, self.lists))
        return self

    def _pass(self):
        self.declarers.follow(self.members, self.served, self.claims, parts_of(self.claims))
        settlement = settle(*divide(self.claims, self.declarers.demands, self.permits, self.closed), self.permits, 0.0)
        self.table = table = ServiceTable.of((), settlement.source(self.permits, self.declarers))
        answering = {
            (service.name, member.name): "deaf" not in member.tags
            for service in table.services
            for member in self.members.members()
            if service.matches(member.tags) and (service.name, member.name) not in table.barred
        }
        self.served = {each: {name: None for of, name in answering if of == each} for each in table.by_name}
        self.claims = with_history(settlement.claims, self.served, answering)
        for each in possible_handovers(settlement, removed_services(self.members, self.claims, DELETED), self.closed):
            (heir, *_) = self.declarers.members_with(each.bid.offer)
            if "deaf" not in self.members.entries[heir].subject.tags:
                self.claims = handed_over(self.claims, each.bid)
                break

    @property
    def owners(self):
        return {host + path: name for name, claim in self.claims.items() for host, path in claim.routes}

    def reached(self, route):
        return {name.partition(".")[0] for name in self.served[self.owners[route]]}


TWO_SITES = {"shop": "shop-app", "staging": "shop-app-on-web1"}


def two_sites():
    return Cluster().run(2, live=app("shop")).run(1, trial=app("staging", allow=OFFICE))


def test_other_names_on_another_host_are_another_site():
    cluster = two_sites()
    assert cluster.owners == TWO_SITES
    assert (cluster.reached("shop"), cluster.reached("staging")) == ({"live"}, {"trial"})
    assert [bool(each.allow) for each in cluster.table.services] == [False, True]
    assert not cluster.table.errors


def test_sites_keep_their_names_through_crashes_and_a_restart(tmp_path):
    ClaimsFile(tmp_path).write(two_sites().run(2, crashed=["shop-app"]).claims, 0.0)
    cluster = Cluster(ClaimsFile(tmp_path).read(0.0)).run(1, trial=app("staging", allow=OFFICE))
    assert (cluster.owners, cluster.reached("shop")) == (TWO_SITES, set())
    cluster.run(1).run(2, live=app("shop,staging"))
    assert (cluster.owners, cluster.reached("staging")) == (TWO_SITES, set())
    assert list(removed_services(cluster.members, cluster.claims)) == ["shop-app-on-web1"]


def test_earlier_site_keeps_the_name_after_an_upgrade_and_on_a_new_balancer():
    merged = {"shop-app": StoredClaim((Route("shop", ""), Route("staging", "")))}
    assert Cluster(merged).put(1, trial=app("staging")).run(2, live=app("shop")).owners == TWO_SITES
    new = Cluster().put(1, trial=app("staging", **{"registrar.since": "20"}))
    assert new.run(2, live=app("shop", **{"registrar.since": "10"})).owners == TWO_SITES


@pytest.mark.parametrize(("old", "new"), [("a", "b"), ("a", "a,b"), ("a,b", "b")])
@pytest.mark.parametrize("has_both", [True, False], ids=["deploy", "up"])
def test_replicas_that_change_their_names_end_as_the_same_service(old, new, has_both):
    cluster = Cluster().run(1, old=app(old)).run(2, old=app(old))
    for host in (1, 2) if has_both else ():
        cluster.run(host, old=app(old), new=app(new))
    for host in (1, 2):
        if not has_both:
            cluster.run(host, crashed=["shop-app"])
        cluster.run(host, new=app(new))
    assert cluster.owners == dict.fromkeys(new.split(","), "shop-app")


def test_name_in_use_does_not_reach_the_old_version_of_a_host_that_adopts_it():
    cluster = Cluster().run(1, old=app("shop")).run(2, both=app("shop,beta"))
    assert cluster.run(1, old=app("shop"), new=app("shop,beta")).reached("beta") == {"both", "new"}
    assert cluster.run(1, new=app("shop,beta")).owners == {"shop": "shop-app", "beta": "shop-app"}


def test_name_of_one_replica_stays_reserved_while_both_reboot():
    cluster = Cluster().run(2, one=app("shop")).run(1, both=app("shop,www"))
    before = cluster.owners
    assert cluster.run(2, crashed=["shop-app"]).run(1, crashed=["shop-app"]).run(2, one=app("shop")).owners == before


def test_earlier_site_keeps_the_name_although_it_is_down_during_the_upgrade():
    merged = {"shop-app": StoredClaim((Route("shop", ""), Route("staging", "")))}
    cluster = Cluster(merged).run(1, trial=app("staging"))
    assert cluster.owners == cluster.run(2, live=app("shop")).owners == TWO_SITES


def test_name_and_redirect_are_swapped_host_by_host():
    old, new = app("www", redirect_from="apex"), app("apex", redirect_from="www")
    cluster = Cluster().run(1, old=old).run(2, old=old)
    for host in (1, 2):
        assert cluster.run(host, old=old, new=new).reached("apex") == {"new"}
        assert not cluster.table.errors
        cluster.run(host, new=new)
    assert [(each.name, each.redirect_from) for each in cluster.table.services] == [("shop-app", ("www",))]


def test_maintenance_stays_with_a_name_and_spares_another_site():
    cluster = two_sites().run(3, both=app("shop,www"))
    table = with_shared_maintenance(cluster.table, cluster.claims, ["shop-app"])
    assert [each.hosts for each in table.services if each.maintenance] == [("www",)]
    cluster.closed = [cluster.owners["www"]]
    assert cluster.run(2, live=app("shop,www")).owners["www"] in cluster.closed


def test_further_site_of_a_part_has_its_port():
    further = {"admin.paths": "/admin", "admin.port": "61001"}
    cluster = Cluster().run(1, live=app("shop", **further)).run(2, trial=app("staging", **further))
    assert cluster.reached("staging/admin") == {"trial"}
    service, member = cluster.table.by_name[cluster.owners["staging/admin"]], cluster.members.entries["trial.web2"]
    assert Ports(cluster.table.services).port_of(member.subject, service) == 61001


@pytest.mark.parametrize(
    "tags", [app("a b"), app("shop", check="x"), app("staging", rules="none"), app("other", role="shop-app-on-web1")]
)
def test_refused_container_gets_the_requests_of_neither_site(tags):
    cluster = two_sites().run(1, trial=app("staging"), wrong=tags)
    assert (cluster.owners, cluster.reached("shop"), cluster.reached("staging")) == (TWO_SITES, {"live"}, {"trial"})
    assert [each.members for each in cluster.table.errors] == [("wrong.web1",)]


@pytest.mark.parametrize("seed", range(5))
def test_each_name_reaches_exactly_the_containers_that_declare_it(seed):
    rng, cluster, names = random.Random(seed), Cluster(), {}  # noqa: S311  repeatable
    for _ in range(15):
        host = rng.randint(1, 3)
        names[f"on{host}"] = rng.sample("abcd", rng.randint(1, 3))
        cluster.run(host, **{f"on{host}": app(",".join(names[f"on{host}"]))})
        assert cluster.owners.keys() == set().union(*names.values())
        for name in cluster.owners:
            assert cluster.reached(name) == {each for each, own in names.items() if name in own}


@pytest.mark.parametrize(
    ("state", "heir", "passes"),
    [
        ({}, app("shop", allow=OFFICE), True),
        ({}, app("shop"), False),
        ({}, app("shop", allow="0.0.0.0/0"), False),
        ({}, app("shop", allow=OFFICE, deaf="yes"), False),
        ({}, app("shop", "blog/app", allow=OFFICE), False),
        ({"crashed": ["shop-web"]}, app("shop", allow=OFFICE), False),
        ({"stopped": ["shop-web"]}, app("shop", allow=OFFICE), False),
    ],
    ids=["renamed", "unprotected", "wider", "cannot serve", "other project", "crash", "restart"],
)
def test_name_of_a_service_that_has_served_passes_only_after_a_rename(state, heir, passes):
    cluster = Cluster().run(1, old=app("shop", "shop/web", allow=OFFICE)).run(1, **state, new=heir)
    assert cluster.owners == {"shop": heir["role"] if passes else "shop-web"}


def test_rename_opens_neither_a_protected_path_nor_a_site_in_maintenance():
    cluster = Cluster().run(1, old=app("shop", "shop/web", **{"admin.paths": "/admin", "admin.allow": OFFICE}))
    cluster.closed = ["shop-web"]
    assert cluster.run(1, new=app("shop")).owners["shop"] == "shop-web"
    cluster.closed = []
    assert cluster.run(1, new=app("shop")).owners == {"shop": "shop-app", "shop/admin": "shop-web.admin"}


@pytest.mark.parametrize(("tags", "reached"), [({}, {"web"}), ({"allow": OFFICE}, {"job"}), ({"rules": "no"}, set())])
def test_owner_that_never_served_yields_unless_it_is_protected(tags, reached):
    job = app("shop", "shop/job", deaf="yes", **tags)
    cluster = Cluster().run(1, job=job)
    cluster.run(1, job=job, beat=app("shop", "shop/beat", deaf="yes"), web=app("shop", "shop/web"))
    assert cluster.reached("shop") == reached


def test_owner_that_has_served_keeps_its_name_while_it_fails():
    cluster = Cluster().run(1, own=app("shop")).run(1, own=app("shop", deaf="yes"), other=app("shop", "shop/web"))
    assert cluster.reached("shop") == {"own"}


GUARDED = Permits(
    Settings(declared=[{"hosts": ["shop"], "match": {"env": "production"}}, {"hosts": ["*"]}]).declared, ()
)


def test_staging_on_its_own_host_is_served_while_production_with_the_same_role_is_away():
    cluster = Cluster(permits=GUARDED).run(1, a=app("shop", env="production")).run(1).run(2, b=app("staging"))
    assert cluster.owners == {"shop": "shop-app", "staging": "shop-app-on-web2"}
    assert (cluster.reached("shop"), cluster.reached("staging")) == (set(), {"b"})
    assert cluster.run(1, a=app("shop", env="production")).reached("shop") == {"a"}


@pytest.mark.parametrize("hosts", ["staging", "other"])
@pytest.mark.parametrize(("env", "is_kept"), [("staging", True), ("production", False)])
def test_only_a_container_that_passes_the_match_ends_a_part_by_replacing_it(hosts, env, is_kept):
    cluster = Cluster(permits=GUARDED).run(1, a=app("staging")).run(2, b=app("shop", env="production"))
    assert cluster.owners["shop"] == "shop-app-on-web2"
    assert ("shop" in cluster.run(2, c=app(hosts, env=env)).owners) is is_kept
