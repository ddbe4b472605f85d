import pytest

from rosterd.reconcile.decide.claims_file import ClaimsFile
from rosterd.services.declared.claims import StoredClaim
from rosterd.services.routes import Route

VERSION_1 = """{"version": 1, "services": {"shop":
{"routes": ["shop.test", "*.shop.test/api", "/v1"], "strip_path": true, "check": "/up", "vacant_since": null}}}"""
ROUTES = (Route("shop.test", ""), Route("*.shop.test", "/api"), Route("", "/v1"))


def test_version_1_opens(tmp_path):
    file = ClaimsFile(tmp_path)
    assert file.read(0.0) == {}
    file.path.write_text(VERSION_1)
    assert file.read(0.0) == {"shop": StoredClaim(ROUTES, (("strip_path", True), ("check", "/up")))}


def test_name_that_only_an_earlier_release_accepted_opens(tmp_path):
    file = ClaimsFile(tmp_path)
    file.path.write_text(VERSION_1.replace('"shop.test"', '"shop..test"'))
    assert file.read(0.0)["shop"].routes == (Route("shop..test", ""), *ROUTES[1:])


def test_time_without_members_outlives_the_monotonic_clock(tmp_path):
    file = ClaimsFile(tmp_path)
    file.write({"shop": StoredClaim(ROUTES, (("sticky", "cookie"),), vacant_since=1_000.0)}, 5_000.0)
    (claim,) = file.read(0.0).values()
    assert (claim.routes, claim.options) == (ROUTES, (("sticky", "cookie"),))
    assert claim.vacant_since == pytest.approx(-4_000, abs=60)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ('"version": 1', '"version": 2'),
        ("}}}", ""),
        ('"shop.test"', '"a.test,b.test"'),
        ('"shop.test"', '"a\\nb"'),
        ('"/v1"', '"/v1,/v2"'),
        ('"shop":', '"a b":'),
        ('["shop.test", "*.shop.test/api", "/v1"]', "[]"),
        ("null", '"soon"'),
    ],
)
def test_newer_or_damaged_file_is_reported_and_kept(tmp_path, old, new):
    file, text = ClaimsFile(tmp_path), VERSION_1.replace(old, new)
    file.path.write_text(text)
    with pytest.raises(ValueError, match="remove the file"):
        file.write({}, 0.0)
    assert file.path.read_text() == text


@pytest.mark.parametrize("section", ["protected_services", "parts"])
def test_claim_in_a_further_section_of_an_earlier_release_opens(tmp_path, section):
    file = ClaimsFile(tmp_path)
    file.path.write_text(VERSION_1.replace('"services":', f'"services": {{}}, "{section}":'))
    assert file.read(0.0)["shop"].routes == ROUTES
