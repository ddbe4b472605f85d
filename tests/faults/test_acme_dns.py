"""Wildcards by DNS challenges, from pebble and a real authoritative server."""

import json
import signal
import sys
import time
from dataclasses import replace

import pytest

from rosterd.certificates.acme.account import account_key_in, new_private_key
from rosterd.certificates.acme.client import MAX_POLL_S, Client
from rosterd.settings.acme import AcmeSettings
from testbed.balancer import throughout, until
from tests.faults.acme_site import A, B, Site, start_together
from tests.faults.boulder import Boulder
from tests.faults.knot import SECRET, running_knot
from tests.faults.pebble import Pebble

WILDCARD = "*.example.org"
OTHERS = {"of another client"}
SHIPPED_HOOK = f'ACME_DNS_PROVIDER=ddns exec {sys.executable} -m rosterd.certificates.acme.lexicon_hook "$@"'


@pytest.fixture
def knot(tmp_path):
    with running_knot(tmp_path) as server:
        yield server


class AlwaysValidating(Boulder):
    reuses_authorizations = False


def authority_for(knot, directory, kind=Pebble, **options):
    return kind(directory, island=knot.island, resolver=f"{knot.address}:53", **options)


def test_wildcard_on_two_balancers_is_renewed_under_load(tmp_path, knot):
    """The CA gives both the same order. For the renewal, the certificates are made old, and the CA advises it."""
    with (
        authority_for(knot, tmp_path, AlwaysValidating, validation_s=3) as ca,
        Site(tmp_path / "first", ca) as first,
        Site(tmp_path / "second", ca) as second,
    ):
        sites = first, second
        start_together(ca, *sites)
        web = first.add_web()
        for site in sites:
            site.wait_served(web)
        for site in sites:
            site.settings["acme"] |= knot.settings
            site.change("services", hosts=[WILDCARD, A])
        # The balancer that loses the order needs a second one, and each order has its own time limit.
        first.wait_for_order(lambda: any(site.row(WILDCARD).get("state") == "valid" for site in sites), "the winner")
        for site in sites:
            site.wait_state("valid", WILDCARD)
            site.until(lambda site=site: site.get(B)[0] == 301, "the redirect")
        workers, before = [site.known_worker for site in sites], [site.shown(B) for site in sites]

        ca.renewal_window = (-0.2, -0.1)
        for site in sites:
            assert site.daemon.end() == 0
            file = site.store / "certificates" / f"{WILDCARD}.pem"
            heading, _, pem = file.read_text().partition("\n")
            file.write_text(f"{json.dumps(json.loads(heading) | {'obtained_at': time.time() - 86400})}\n{pem}")
        for site in sites:
            site.daemon.spawn()

        def renewed():
            assert [site.get_secure(name).status for site in sites for name in (A, B)] == [200] * 4
            return sum(site.shown(B) != old for site, old in zip(sites, before, strict=True))

        first.until(lambda: renewed() >= 1, "the first renewal")
        first.until(lambda: renewed() == 2, "the second renewal")
        first.until(lambda: knot.texts() == OTHERS, "the removal of the records")
        assert ([site.known_worker for site in sites], WILDCARD in ca.replaced) == (workers, True)
        for site in sites:
            assert (site.daemon.events("acme.order_failed"), site.row(A)) == ([], {})
            assert SECRET not in site.daemon.log + json.dumps(site.daemon.status())


def test_slow_provider_delays_no_later_step(tmp_path, knot):
    """The record has taken four minutes, which says nothing about the CA's speed."""
    with authority_for(knot, tmp_path) as ca:
        client = Client(AcmeSettings(**ca.settings), account_key_in(new_private_key(), "the key"))
        order = client.advance(WILDCARD, client.place(WILDCARD, None), by_dns=True)
        knot.add_text(order.dns_value)
        order = replace(order, placed_at=order.placed_at - 240, is_published=True)
        answered = client.advance(WILDCARD, order, by_dns=True)
        assert answered.poll_at < time.time() + MAX_POLL_S / 2

        def finalize_after_a_slow_validation():
            polled = client.advance(WILDCARD, replace(answered, answered_at=order.placed_at), by_dns=True)
            return polled if polled.finalized_at else None

        finalized = until(finalize_after_a_slow_validation, "the validation", every_s=0.2)
        assert finalized.poll_at < time.time() + MAX_POLL_S / 2


def test_wildcard_of_a_block_replaces_single_certificates(tmp_path, knot):
    """The name of the zone and its wildcard have their challenges under one name."""
    with authority_for(knot, tmp_path, Boulder) as ca, Site(tmp_path / "site", ca, A) as site:
        site.change("acme", **knot.settings)
        site.start()
        site.wait_state("valid", A)
        single = site.shown(A)

        site.settings["declared"] = [{"hosts": [WILDCARD]}]
        site.change("services", hosts=[A, "example.org"])
        site.wait_state("valid", WILDCARD, "example.org")
        site.add_web(role="shop", hosts=B)
        site.until(lambda: site.get_secure(B).status == 200, "the declared site")
        assert (ca.orders, site.shown(A) == site.shown(B) != single) == (3, True)
        assert site.row(WILDCARD)["services"] == ["nodes", "shop"]
        stage = site.daemon.get(f"/v1/explain?node=https://{B}/")["stages"][0]
        assert (stage["holds"], WILDCARD in stage["text"]) == (True, True)


def test_record_that_the_provider_has_lost_is_added_again(tmp_path, knot):
    hook = tmp_path / "hook"
    hook.write_text(f"#!/bin/sh\nmkdir {tmp_path}/first-call && exit\n{SHIPPED_HOOK}\n")
    hook.chmod(0o755)
    with authority_for(knot, tmp_path) as ca, Site(tmp_path / "site", ca, WILDCARD) as site:
        site.change("acme", **{**knot.settings, "dns_provider": "", "dns_hook": str(hook)})
        site.start()
        site.daemon.wait_event("acme.record_missed")
        site.wait_state("valid", WILDCARD)
        assert (ca.orders, site.daemon.events("acme.order_failed")) == (1, [])


def test_own_hook_with_a_late_record_and_a_crash(tmp_path, knot):
    """The hook fails with its token in the message; then it is slow to publish, and the daemon is killed."""
    hook, mode = tmp_path / "hook", tmp_path / "mode"
    hook.write_text(
        f"#!/bin/sh\ncase $(cat {mode}) in\n"
        'fail) echo "401 for $(cat "$ACME_DNS_TOKEN_FILE")" >&2; exit 1 ;;\n'
        "late) ;;\n"
        f"*) {SHIPPED_HOOK} ;;\nesac\n"
    )
    hook.chmod(0o755)
    mode.write_text("fail")
    with authority_for(knot, tmp_path) as ca, Site(tmp_path / "site", ca, WILDCARD) as site:
        site.change("acme", **{**knot.settings, "dns_provider": "", "dns_hook": str(hook)})
        site.start()
        site.wait_state("failed", WILDCARD)
        assert site.row(WILDCARD)["reason"].endswith("401 for ***")
        site.daemon.wait_event("acme.record_left")
        assert SECRET not in site.daemon.log + (site.store / "ledger.json").read_text()

        mode.write_text("late")
        site.daemon.command("acme", "retry")

        def waiting_order():
            order = json.loads((site.store / "ledger.json").read_text())["orders"].get(WILDCARD)
            return order if order and order["added_at"] else None

        order = site.until(waiting_order, "the hook")
        throughout(lambda: not any(path.startswith("/chalZ/") for path in ca.requests), 1.5, "the wait for the record")

        site.daemon.process.send_signal(signal.SIGKILL)
        site.daemon.exit_code()
        knot.add_text(order["dns_value"])
        mode.write_text("real")
        site.change("services", hosts=[])
        site.daemon.start()
        site.until(lambda: knot.texts() == OTHERS, "the removal of the leftover record")
        site.change("services", hosts=[WILDCARD])
        site.wait_state("valid", WILDCARD)
