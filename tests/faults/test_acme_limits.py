"""Automatic certificates from a CA that behaves as Let's Encrypt does, and in the ways that others fail."""

import json
import threading
import time
from datetime import datetime
from pathlib import Path

import pytest

from testbed.balancer import throughout
from tests.compat.releases import V0_3, install
from tests.faults.acme_site import A, B, C, Site, start_together
from tests.faults.boulder import Boulder
from tests.faults.pebble import Pebble, problem

NAMES = [f"site{number}.example.org" for number in range(20)]


@pytest.fixture
def ca(tmp_path):
    with Boulder(tmp_path) as boulder:
        yield boulder


def count(site, state):
    return site.daemon.status()["acme"]["states"][state]


def until_count(site, counted, total, what):
    """Wait for one after the other: how long all of them take depends on the machine."""
    for number in range(1, total + 1):
        site.wait_for_order(lambda number=number: counted() >= number, f"{what} {number}")


def until_certificates(site, total):
    until_count(site, lambda: count(site, "valid"), total, "certificate")


def test_names_get_certificates_once_their_dns_is_right(tmp_path, ca):
    ca.resolve_names(at_all=False)
    with Site(tmp_path / "site", ca, *NAMES) as site:
        site.start()
        until_count(site, lambda: len(site.daemon.events("acme.order_failed")), 5, "failed trial")
        assert [site.row(each["name"])["state"] for each in site.daemon.events("acme.order_failed")] == ["failed"] * 5
        assert all(site.row(name)["remedy"].startswith(f"{name} does not resolve") for name in NAMES)
        assert ca.orders == 5
        ca.resolve_names(at_all=True)
        until_certificates(site, len(NAMES))
        assert (ca.orders, ca.limits.refusals) == (25, [])


def test_check_that_fails_wrongly_holds_up_no_name(tmp_path, ca):
    """As with split DNS, the balancer's resolver does not know the names."""
    (tmp_path / "inside").mkdir()
    with Pebble(tmp_path / "inside") as inside, Site(tmp_path / "site", ca, *NAMES[:7]) as site:
        inside.resolve_names(at_all=False)
        site.change("acme", resolvers=[inside.resolver])
        site.start()
        site.wait_state("valid", *NAMES[:7])
        assert len(site.daemon.events("acme.check_failed")) == ca.orders == 7


def test_two_balancers_get_the_same_orders(tmp_path):
    """The validation outlasts the second balancer's delay, so the CA gives it all orders of the first."""
    with (
        Boulder(tmp_path) as ca,
        Site(tmp_path / "first", ca) as first,
        Site(tmp_path / "second", ca) as second,
    ):
        start_together(ca, first, second)
        ca.may_validate.clear()
        for site in first, second:
            site.change("acme", max_orders=12)
            site.change("services", hosts=NAMES[:10])
        until_count(first, lambda: ca.reused, 10, "shared order")
        ca.may_validate.set()
        for site in first, second:
            until_certificates(site, 10)
            assert site.daemon.events("acme.order_failed") == []
        assert ca.limits.refusals == []


def test_redirect_waits_for_the_other_balancer(tmp_path, ca):
    with Site(tmp_path / "first", ca) as first, Site(tmp_path / "second", ca) as second:
        start_together(ca, first, second)
        early, late = sorted((first, second), key=lambda site: site.agent.name)
        late.change("acme", directory=f"https://{ca.address}:1/dir")
        late.change("services", hosts=[A])
        late.until(lambda: late.row(A), "the name")
        early.change("services", hosts=[A, B])
        early.wait_state("valid", A, B)
        early.until(lambda: early.get(B)[0] == 301, "the redirect of a name that the other does not serve")
        early.restart_daemon()
        early.wait_state("valid", A)
        assert (early.get(A)[0], early.get_secure(A).status, early.get(B)[0]) == (503, 503, 301)

        late.change("acme", directory=ca.settings["directory"])
        early.until(lambda: early.get(A)[0] == 301, "the redirect")
        assert late.get_secure(A).status == 503


def test_limit_of_one_name_holds_up_no_other(tmp_path, ca):
    for _ in range(5):
        ca.limits.issued(A, time.time())
    with Site(tmp_path / "site", ca, A, B) as site:
        site.start()
        site.wait_state("failed", A)
        site.wait_state("valid", B)
        row = site.row(A)
        assert row["reason"] == f"rateLimited: {ca.limits.refusals[0]}"
        assert datetime.fromisoformat(row["next_attempt_at"]).timestamp() > time.time() + 86400


def test_each_ca_keeps_its_certificates_and_only_proven_settings_act(tmp_path, ca):
    (tmp_path / "staging").mkdir()
    with Pebble(tmp_path / "staging") as staging, Site(tmp_path / "site", ca, A) as site:
        staging.send_challenges_to(site)
        site.start()
        site.wait_state("valid", A)
        good = site.shown(A)

        template = site.template.read_text()
        site.edit_template(f"{template}\nbackend broken\n    no-such-keyword\n")
        site.daemon.wait_event("config.candidate_rejected")
        mark = site.daemon.mark()
        site.write_settings({"acme": staging.settings})
        site.daemon.wait_event("config.candidate_rejected", mark)
        assert (staging.requests, site.daemon.status()["acme"]["directory"]) == ([], ca.settings["directory"])
        assert not (site.store / "other-cas").exists()

        site.edit_template(template)
        site.until(lambda: site.shown(A) != good, "the certificate of the other CA")
        site.restart_daemon()
        site.write_settings()
        site.until(lambda: site.shown(A) == good, "the first certificate")
        site.wait_state("valid", A)
        assert (ca.orders, staging.orders) == (1, 1)


@pytest.mark.release  # tests/compat/test_state.py has the files, and tests/e2e/test_backup.py an upgrade
def test_upgrade_from_0_3_0(tmp_path, ca):
    release = install(V0_3, tmp_path / "release")
    old = release.program
    with Site(tmp_path / "site", ca, A) as site:
        site.edit_template((release.tree / "haproxy" / "haproxy.cfg.j2").read_text())

        def run(program, *hosts):
            site.daemon.program = program
            site.settings["acme"] = dict(ca.settings)
            if program:
                del site.settings["acme"]["resolvers"]
            site.change("services", hosts=hosts)

        run(old, A)
        site.start()
        site.wait_state("valid", A)
        first = site.shown(A)
        assert site.daemon.end() == 0
        run((), A, B)
        site.daemon.start()
        site.wait_state("valid", A, B)
        assert (site.shown(A), ca.orders, site.get(A)[0]) == (first, 2, 301)


def test_failed_challenge_that_stays_pending(tmp_path, ca):
    """As with step-ca. The reason is a long one."""
    detail = f"{'could not connect; ' * 22}see https://ca.example.org/help"
    is_broken, is_answered = threading.Event(), threading.Event()
    is_broken.set()

    def like_step_ca(path, forward):
        if not is_broken.is_set():
            return forward()
        if path.startswith("/chalZ/"):
            is_answered.set()
            return problem(409, "conflict", "")
        status, headers, body = forward()
        if path.startswith("/authZ/") and is_answered.is_set():
            authorization = json.loads(body)
            for challenge in authorization["challenges"]:
                challenge["error"] = {"type": "urn:ietf:params:acme:error:connection", "detail": detail}
            body = json.dumps(authorization).encode()
        return status, headers, body

    ca.intercept = like_step_ca
    with Site(tmp_path / "site", ca, A) as site:
        site.start()
        site.wait_state("failed", A)
        assert site.row(A)["reason"] == site.daemon.only_event("acme.order_failed")["error"] == f"connection: {detail}"
        assert "".join(detail.split()) in "".join(site.daemon.command("status").stdout.split())
        is_broken.clear()
        retried = site.daemon.command("acme", "retry")
        assert (retried.returncode, A in retried.stdout) == (0, True)
        site.wait_state("valid", A)


def test_busy_ca_and_slow_clock(tmp_path, ca):
    def busy_once(path, forward):
        if path == "/order-plz" and ca.orders == 1:
            return problem(503, "rateLimited", "Service busy; retry later.", Retry_After="2")
        return forward()

    libraries = list(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"))
    if not libraries:
        pytest.skip("needs libfaketime (package faketime)")
    ca.intercept = busy_once
    with Site(tmp_path / "site", ca, C) as site:
        site.daemon.environ = {"LD_PRELOAD": str(libraries[0]), "FAKETIME": "-2h", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        site.daemon.environ["FAKETIME_FORCE_MONOTONIC_FIX"] = "0"
        site.start()
        site.wait_state("valid", C)
        assert site.get_secure(C).status == 503
        assert site.daemon.status()["acme"]["clock_offset_s"] == -7200
        assert "clock" in site.daemon.command("status").stdout
        throughout(lambda: ca.orders == 2, 0.5, "no further order")
