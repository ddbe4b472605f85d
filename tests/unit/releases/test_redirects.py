"""The verdict on a version that redirects its users. tests/scenarios/test_verdict.py has HAProxy's side."""

import pytest

from rosterd.model.counters import NOTHING
from rosterd.releases.deploy_query import answer_in, answer_of
from rosterd.releases.evidence import Evidence
from rosterd.releases.redirects import pages_to_ask
from rosterd.releases.routes import target_of
from rosterd.releases.standing import Standing
from rosterd.releases.switch import Phase, Switch, mark_of
from rosterd.releases.verdict import judge

NEW, OLD = 1, 2
USER, STRANGER = "10", "00"
PAGES = ("/bills", "/stats", "/history")
WITH_IDS = ("/p/*/a", "/p/*/b", "/p/*/c")
TO_LOGIN = {"/bills": "/login"}


def counts(server, client, responses):
    """Return HAProxy's keys for a status, or a redirect's target, by page."""
    keys = {}
    for page, response in responses.items():
        status, target = (302, f"^{response}") if isinstance(response, str) else (response, "")
        keys[f"answered/{server}/{status}/3/0/0/GET:0:{client}:{page}{target}"] = 2
    return keys


def all_lead_to(target, pages=PAGES):
    return dict.fromkeys(pages, target)


def evidence_of(pages, strangers):
    evidence = Evidence()
    evidence.note_old(NOTHING, counts(OLD, USER, all_lead_to(200, pages)) | counts(OLD, STRANGER, strangers), {OLD})
    return evidence


def outcome(new, strangers=TO_LOGIN, client=USER, **options):
    evidence = evidence_of(new.keys() - {"/create"}, strangers)
    evidence.note_new(NOTHING, counts(NEW, client, new), {NEW}, 1)
    verdict = judge(evidence, Switch("", "", "", "", **options), 1)
    verdict = answer_in(answer_of(Standing(Phase.SWITCHED, verdict=verdict))).verdict
    if verdict.why_worse:
        return "undone"
    return "warned" if verdict.notes.redirected else "kept"


EMPTY = all_lead_to("/create")
CASES = {
    "an empty database": (EMPTY | {"/create": 200}, {}, "undone"),
    "the same, beside a public page": (EMPTY | {"/": 200}, {}, "undone"),
    "the same, if strangers were denied": (EMPTY, {"strangers": {"/bills": 401}}, "undone"),
    "the same, after a scanner": (EMPTY, {"strangers": TO_LOGIN | {"/wp-admin": "/create"}}, "undone"),
    "the same, on pages that cannot be rehearsed": (all_lead_to("/create", WITH_IDS), {}, "undone"),
    "the same, if another path is closed": (EMPTY, {"closes": {mark_of("/export")}}, "undone"),
    "the same, with --closes": (EMPTY, {"closes": {mark_of("/")}}, "warned"),
    "the same, in a rollback": (EMPTY, {"is_rollback": True}, "warned"),
    "the same, on two pages": (all_lead_to("/create", PAGES[:2]), {}, "warned"),
    "the same, for strangers alone": (EMPTY, {"client": STRANGER}, "kept"),
    "a new session secret": (all_lead_to("/login"), {}, "warned"),
    "the same, if no stranger is known": (all_lead_to("/login"), {"strangers": {}}, "warned"),
    "a new login wall": (all_lead_to("/login"), {"strangers": all_lead_to(200) | {"/docs": "/docs/"}}, "warned"),
    "a new locale prefix": ({page: f"/en{page}" for page in PAGES}, {}, "kept"),
    "a new host name": ({page: f"https://new{page}" for page in PAGES}, {}, "kept"),
    "a new host name, without the path": (all_lead_to("https://new/"), {}, "warned"),
    "three pages of five become one": (EMPTY | {"/a": 200, "/b": 200}, {}, "kept"),
    "files move": (all_lead_to("/create", ("/a.js", "/b.js", "/c.js")), {}, "kept"),
}


@pytest.mark.parametrize("case", CASES)
def test_verdict_on_redirects(case):
    new, options, expected = CASES[case]
    assert outcome(new, **options) == expected


@pytest.mark.parametrize(("redirected", "is_warned"), [(PAGES, True), (PAGES[:1], False)])
def test_users_who_get_their_pages_again_cause_at_most_a_warning(redirected, is_warned):
    evidence = evidence_of(redirected, TO_LOGIN)
    for response in ("/create", 200):
        evidence.note_new(NOTHING, counts(NEW, USER, all_lead_to(response, redirected)), {NEW}, 1)
    verdict = judge(evidence, Switch("", "", "", ""), 1)
    assert (verdict.why_worse, bool(verdict.notes.redirected)) == ("", is_warned)


def test_balancer_asks_only_for_unknown_pages_that_have_an_address():
    evidence = evidence_of((*PAGES, *WITH_IDS, "/app.js"), TO_LOGIN)
    assert sorted(pages_to_ask(evidence.routes)) == ["/history", "/stats"]


@pytest.mark.parametrize(
    ("location", "target"),
    [
        ("/login?next=/a", "/login"),
        ("https://shop/u/4711/login#top", "/u/*/login"),
        ("https://shop?x=1", "/"),
        ("https://shop.example/login", "https://shop.example/login"),
    ],
)
def test_target_is_written_as_in_the_template(location, target):
    assert target_of(location, "shop") == target
