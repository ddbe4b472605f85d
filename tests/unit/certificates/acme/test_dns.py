"""DNS challenges: the settings, the names, the wait and the hook. No request leaves the process."""

from dataclasses import replace

import pytest

from rosterd.api.acme import acme_answer
from rosterd.certificates.acme import outcomes
from rosterd.certificates.acme.dns_hook import change_record, problems_of
from rosterd.certificates.acme.ledger import Failure, Order, Record
from rosterd.certificates.acme.names import names_of
from rosterd.certificates.acme.schedule import Schedule
from rosterd.certificates.automatic import file_for, with_automatic
from rosterd.certificates.changes import Certificate, Wanted, path_of
from rosterd.settings import Settings
from rosterd.settings.acme import AcmeSettings

BY_HOOK = {"enabled": True, "dns_zones": ["Example.org."], "dns_hook": "/bin/true"}
RECORD = Record("example.org", "_acme-challenge.example.org", "-value", 0.0)
TOKEN = "key-id:s3cret/+="  # noqa: S105  made up
ADDED = Order("", "", 0.0, dns_value=RECORD.value, added_at=0.0)
ON_ALL = {"192.0.2.1": True, "192.0.2.2": True}
ON_SOME = {"192.0.2.1": True, "192.0.2.2": False}
ON_NONE = {"192.0.2.1": False, "192.0.2.2": False}
SILENT = {}


def test_wildcard_stands_for_the_names_directly_below_it():
    hosts = ["a.example.org", "a.b.example.org", "example.org", "*.badexample.org", "a.badexample.org"]
    blocks = [{"hosts": ["*.example.org", "*.example.net", "*"]}, {"hosts": ["*.b.example.org"], "max_services": 0}]
    settings = Settings.model_validate(
        {"acme": BY_HOOK, "services": [{"name": "a", "hosts": hosts}], "declared": blocks}
    )
    assert names_of(settings, settings.services) == {name: ["a"] for name in ("*.example.org", *hosts[1:])}
    assert hosts[0] in names_of(settings, settings.services, issued={hosts[0]})
    assert hosts[0] not in names_of(settings, settings.services, issued={hosts[0], "*.example.org"})
    schedule = Schedule(settings.acme, 0.0, dict.fromkeys(hosts[1:], 0.0), answers_challenges=False)
    assert (schedule.next_job().name, schedule.next_job().due_at) == ("a.b.example.org", 0.0)


def test_wildcard_ends_the_use_of_exact_certificates_that_are_not_renewed():
    def certificate(name, expires_at):
        return Certificate((name,), 0.0, expires_at, name, 0, b"")

    wildcard, expired_file = certificate("*.example.org", 100.0), certificate("b.example.org", 5.0)
    copies = {path_of(file_for("a.example.org")): certificate("a.example.org", 50.0)}
    wanted = with_automatic(Wanted({path_of("b.pem"): expired_file}, ()), {"*.example.org": wildcard}, copies, 10.0)
    assert set(wanted.copies.values()) == {wildcard}


@pytest.mark.parametrize(
    ("now", "lookups", "is_published"),
    [
        (10.0, [ON_ALL], False),
        (10.0, [ON_ALL, ON_ALL], True),
        (10.0, [ON_ALL, ON_NONE, ON_ALL], False),
        (10.0, [ON_SOME, ON_SOME], False),
        (10.0, [SILENT, SILENT], False),
        (300.0, [SILENT], True),
    ],
)
def test_wait_for_the_servers(now, lookups, is_published):
    order = ADDED
    for servers in lookups:
        order = outcomes.after_lookup(Schedule(AcmeSettings(**BY_HOOK), now), order, RECORD, servers)
    assert order.is_published == is_published


def test_server_that_lacks_the_record_for_too_long_is_named():
    with pytest.raises(Failure, match=r"192\.0\.2\.2"):
        outcomes.after_lookup(Schedule(AcmeSettings(**BY_HOOK), 300.0), ADDED, RECORD, ON_SOME)


@pytest.mark.parametrize(("servers", "expected"), [(ON_NONE, [20, 40, 80, 160]), (ON_SOME, []), (SILENT, [])])
def test_record_that_no_server_has_is_added_again_less_and_less_often(servers, expected):
    settings, times = AcmeSettings(**BY_HOOK), []
    for now in range(300):
        if outcomes.seems_lost(Schedule(settings, now), replace(ADDED, repeats=len(times)), servers):
            times.append(now)
    assert times == expected


def test_hook_gets_no_secret_and_shows_none(tmp_path, monkeypatch):
    monkeypatch.setenv("ROSTERD_SERF__AUTH_KEY", "of the daemon")
    (hook := tmp_path / "hook").write_text(
        "#!/bin/sh\n"
        'echo "$* $ACME_DNS_ZONE$ROSTERD_SERF__AUTH_KEY $(cat "$ACME_DNS_TOKEN_FILE") s3cret%2F%2B%3D"; exit 1'
    )
    hook.chmod(0o755)
    (token := tmp_path / "token").write_text(f"{TOKEN}\n")
    with pytest.raises(Failure) as raised:
        change_record(AcmeSettings(**{**BY_HOOK, "dns_hook": hook, "dns_token_file": token}), "add", RECORD)
    assert str(raised.value).endswith(f"add {RECORD.name} -value example.org *** ***")


def test_refused_record_has_a_remedy_until_the_next_attempt_runs():
    name, settings = "*.example.org", AcmeSettings(**{**BY_HOOK, "dns_hook": "/bin/false"})
    schedule = Schedule(settings, 0.0, {name: 0.0})
    with pytest.raises(Failure) as raised:
        change_record(settings, "add", RECORD)
    failed = replace(schedule, ledger=outcomes.failed(schedule, name, raised.value))
    retried = replace(failed, ledger=failed.ledger.without_delays().with_order(name, Order("", "", 0.0)))
    waiting, running = (acme_answer(each)["names"][0] for each in (failed, retried))
    assert "rosterd acme retry" in waiting["remedy"]
    assert waiting["next_attempt_at"] is not None
    assert (running["state"], running["remedy"], running["next_attempt_at"]) == ("failed", "", None)
    assert waiting["reason"] in running["reason"]


@pytest.mark.parametrize(
    ("provider", "token", "options", "named"),
    [
        ("cloudflare", TOKEN, "", None),
        ("cloudfare", TOKEN, "", "cloudflare"),
        ("route53", TOKEN, "", "dns-lexicon[route53]"),
        ("cloudflare", TOKEN, 'zoneid = "1"', "zone_id"),
        ("cloudflare", TOKEN, f"auth_username = {TOKEN}", "dns_options_file"),
        ("cloudflare", " \n", "", "dns_token_file"),
        ("cloudflare", f"dns_cloudflare_api_token = {TOKEN}", "", "dns_token_file"),
        ("cloudflare", f'"{TOKEN}"', "", "dns_token_file"),
        ("ddns", TOKEN, 'ddns_server = "192.0.2.53"', "dns_token_file"),
        ("ddns", f"hmac-sha256:{TOKEN}", 'ddns_server = "192.0.2.53:53"', "ddns_server"),
    ],
)
def test_mistake_in_the_provider_is_found_before_an_order(tmp_path, provider, token, options, named):
    files = {"dns_token_file": tmp_path / "token", "dns_options_file": tmp_path / "options"}
    for file, text in zip(files.values(), (token, options), strict=True):
        file.write_text(text)
    found = "".join(problems_of(AcmeSettings(enabled=True, dns_zones=["example.org"], dns_provider=provider, **files)))
    assert named in found if named else not found
    assert "s3cret" not in found
