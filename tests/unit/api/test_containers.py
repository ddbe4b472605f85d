"""What the status and the explanations say about the containers of Docker hosts, and about their sites."""

from dataclasses import replace

import pytest

from rosterd.api.explain import explanation
from rosterd.api.problems.verdict import problems_of, severity_of
from rosterd.members.hosts import HostList, with_containers
from rosterd.model.running import CheckFailure
from rosterd.reconcile.state.health import CheckDetails
from rosterd.services.declared.claims import StoredClaim
from rosterd.services.declared.removals import removed_services, without_futile_waits
from rosterd.services.routes import Route
from rosterd.services.table import ServiceTable
from rosterd.settings import ServiceSettings
from testbed.members import record, table_of
from tests.page.scenes import quiet, service
from tests.support.answers import judged
from tests.support.explained import EMPTY, report

TAGS = {"node": "app", "role": "backend", "port": "61000", "registrar": "a/1", "registrar.target": "172.18.0.2:8000"}
RUNNING = HostList({"app-r": TAGS})
STOPPED, CRASHED = RUNNING.after({}, frozenset()), RUNNING.after({}, frozenset({"backend"}))
VACANT = {"backend": StoredClaim((Route("a.test", ""),), vacant_since=100.0)}


def cluster(*lists, status="alive"):
    """Return the records of one host for each list."""
    tags = {"role": "registrar", "registrar.list": "7948"}
    numbers = range(1, len(lists) + 1)
    hosts = [record(f"agent{n}", f"10.0.0.{n}", status, **tags, **{"registrar.host": f"web{n}"}) for n in numbers]
    return with_containers(hosts, {f"web{n} 10.0.0.{n}": lists[n - 1] for n in numbers})


def failing(failure):
    return report(*cluster(RUNNING), runs={"app-r.web1": {"up": False, "check_failure": failure}})


@pytest.mark.parametrize(
    ("known", "name", "words"),
    [
        (failing(CheckFailure.REFUSED), "app@web1", "on port 8000: connection refused"),
        (failing(CheckFailure.CONNECT_TIMEOUT), "app@web1", "ports 61000 to 64999"),
        (report(*cluster(RUNNING, status="failed")), "app@web1", "its host web1 does not respond"),
        (report(*cluster(CRASHED)), "app@web1", "`docker logs app`"),
        (report(*cluster(STOPPED)), "app@web1", "was stopped or removed"),
        (report(*cluster(RUNNING)), "other", "`docker logs rosterd-registrar`"),
        (report(*cluster(HostList({"app-r": TAGS | {"weight": "x"}}))), "app@web1", "correct its label"),
        (report(*cluster(HostList({"app-r": TAGS | {"state.old": "drain"}}))), "app@web1", "ready app@web1/old"),
    ],
)
def test_remedy_for_a_container_needs_no_serf(known, name, words):
    reason = explanation(known, name)["reason"]
    assert words in reason
    assert "serf" not in reason.lower()


@pytest.mark.parametrize(
    ("declared", "setting"), [({"nodes"}, "rosterd.check.type=connect"), ((), 'check.type = "connect"')]
)
def test_label_is_advised_only_where_it_sets_the_check(declared, setting):
    known = failing(CheckFailure.STATUS)
    facts = {"nodes": known.facts_of(known.services[0])}
    details = CheckDetails(facts, members=known.table.entries, declared=declared)
    assert setting in explanation(replace(known, check_details=details), "app@web1")["reason"]


def test_service_without_members_shows_what_became_of_them():
    (stage,) = explanation(report(*cluster(CRASHED)), "nodes")["stages"]
    assert (stage["stage"], "`docker logs app`" in stage["text"]) == ("app@web1", True)


@pytest.mark.parametrize(
    ("records", "is_removed"),
    [
        (cluster(STOPPED, STOPPED), True),
        (cluster(STOPPED, CRASHED), False),
        (cluster(STOPPED, status="left"), False),
        ([record("machine", status="left", **{"registrar.removed": "true"})], False),
        ([], False),
    ],
    ids=["stopped", "one has crashed", "host shut down", "no container", "nothing known"],
)
def test_site_is_removed_only_if_all_its_members_are(records, is_removed):
    assert bool(removed_services(table_of(*records), VACANT)) == is_removed


@pytest.mark.parametrize(
    ("containers", "now", "waits"), [(STOPPED, 129, True), (STOPPED, 130, False), (CRASHED, 999, True)]
)
def test_requests_stop_waiting_for_a_removed_site_after_one_wait(containers, now, waits):
    table = ServiceTable.of((ServiceSettings(name="backend", wait_for_server_s=30),))
    (found,) = without_futile_waits(table, table_of(*cluster(containers)), VACANT, now).services
    assert bool(found.max_waiting) == waits


def test_site_that_has_members_again_is_not_removed():
    claims = {"backend": replace(VACANT["backend"], vacant_since=None)}
    assert not removed_services(table_of(*cluster(STOPPED)), claims)


@pytest.mark.parametrize(("removed", "severity", "command"), [(True, 1, "forget"), (False, 2, "explain")])
def test_removed_site_is_a_warning_and_any_other_without_members_is_critical(removed, severity, command):
    status = quiet(service("blog", serving=0, min_servers=1, forgotten_in_s=80_000.0, removed=removed))
    (trouble,) = problems_of(status)
    assert (severity_of(judged(status)), str(trouble.command)) == (severity, f"rosterd {command} blog")


@pytest.mark.parametrize("status", ["alive", "failed"])
def test_retired_container_is_not_kept_even_as_the_last_healthy_server(status):
    old = HostList({"app-r": TAGS | {"registrar.container": "old"}})
    served = report(*cluster(old, RUNNING)).decided.lines
    view = replace(EMPTY, served=served, answering={("nodes", "app-r.web1"): True, ("nodes", "app-r.web2"): False})
    known = report(*cluster(old.with_retired({"old"}), status=status), *cluster(HostList(), RUNNING)[1:], view=view)
    assert set(known.decided.lines["nodes"]) == {"app-r.web2"}
    assert "`rosterctl deploy`" in explanation(known, "app@web1")["reason"]
