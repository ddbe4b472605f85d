"""The web page: its markup, its files and its security headers."""

from collections.abc import Mapping
from datetime import UTC, datetime
from html.parser import HTMLParser

import aiohttp
import pytest

from rosterd.admin.page import MAX_SERVERS, MAX_SERVICES, Beside, render, render_explanation, search_in
from rosterd.api.problems.kinds import KINDS
from testbed.loopback import free_port
from testbed.reports import EARLY
from tests.page.scenes import HOSTILE, balancers, changed, event, quiet, server, service, troubled
from tests.support.answers import judged, status_answer
from tests.support.insight import insight, serving

NOW = datetime(2026, 11, 25, 16, 30, tzinfo=UTC)


class Tags(HTMLParser):
    """Collects each start tag with its attributes, and the elements that are still open."""

    EMPTY = frozenset({"meta", "link", "br", "input"})

    def __init__(self, text: str) -> None:
        super().__init__()
        self.found: list[tuple[str, Mapping[str, str | None]]] = []
        self.open: list[str] = []
        self.feed(text)
        self.close()

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        """Record a start tag."""
        self.found.append((tag, dict(attrs)))
        if tag not in self.EMPTY:
            self.open.append(tag)

    def handle_endtag(self, tag: str) -> None:
        """Check that the tag closes the innermost element."""
        assert self.open.pop() == tag


@pytest.mark.parametrize("status", [status_answer(EARLY), quiet(), troubled()], ids=["early", "quiet", "troubled"])
@pytest.mark.parametrize("events", [[], [changed(1, "web-1", "t.1")]], ids=["none", "some"])
def test_markup_is_well_formed_and_loads_only_own_files(
    status: dict[str, object], events: list[dict[str, object]]
) -> None:
    """Every element is closed, and the page has no inline script or style."""
    tags = Tags(render(judged(status), events, NOW))
    assert tags.open == []
    links = [attributes[name] for _, attributes in tags.found for name in ("src", "href") if name in attributes]
    icons = {"page.svg", "page-warning.svg", "page-critical.svg"}
    explained = {f"explain?node=web-{number}" for number in range(10)}
    guide = {f"help.html#{kind.section}" for kind in KINDS}
    own = {"page.css", "page.js", "#services", "", "v1/status", "v1/members"}
    assert set(links) <= {*icons, *explained, *guide, *own}
    assert not [name for _, attributes in tags.found for name in attributes if name.startswith("on") or name == "style"]
    assert [attributes for tag, attributes in tags.found if tag in {"script", "style"}] == [
        {"src": "page.js", "defer": None}
    ]


def test_hostile_text_adds_no_elements() -> None:
    """This holds for each place that shows text from the network."""

    def page(text: str) -> list[str]:
        status = {
            **quiet(service(text, server(text, check=text, up=False, kept=text))),
            **dict.fromkeys(("guard", "action_error"), text),
            "quarantined": [{"name": text, "address": None, "reason": text}],
        }
        return [
            tag
            for tag, _ in Tags(render(judged(status), [changed(1, text, text), event(2, text, why=text)], NOW)).found
        ]

    assert page(HOSTILE) == page("harmless")


def rows_of(status: Mapping[str, object], **query: str) -> list[str | None]:
    """Return the keys of the rows found by a search."""
    tags = Tags(render(judged(status), [], NOW, search=search_in(query))).found
    return [attributes["data-key"] for tag, attributes in tags if tag == "tr" and "data-key" in attributes]


def test_search_finds_servers_that_match_all_words() -> None:
    """Name, address and state of all servers are searched, regardless of case."""
    rows = [server(f"web-{number}", address=f"10.0.3.{number}", up=number % 5 > 0) for number in range(20)]
    status = quiet(service("shop", *rows), service("cache", server("memory", address="10.0.4.1")))
    assert rows_of(status, find="Down 10.0.3.1") == ["web-10", "web-15"]
    assert rows_of(status, find="MEMORY") == ["memory"]
    assert rows_of(status, find="nowhere") == []
    assert len(rows_of(status)) == 21


def test_each_of_thousands_of_servers_can_be_reached() -> None:
    """The page shows some of them and links to the next ones."""
    names = [f"web-{number:05}" for number in range(2 * MAX_SERVERS + 10)]
    status = quiet(service("shop", *map(server, names)), service("cache", server("memory")))
    pages = [rows_of(status, service="shop", **{"from": str(start)}) for start in range(0, len(names), MAX_SERVERS)]
    assert [name for page in pages for name in page] == names
    assert f"from={MAX_SERVERS}" in render(judged(status), [], NOW)


def services_of(status: Mapping[str, object], **query: str) -> list[str | None]:
    """Return the services listed by a request."""
    tags = Tags(render(judged(status), [], NOW, search=search_in(query))).found
    return [attributes["data-key"] for _, attributes in tags if (attributes.get("class") or "").startswith("service ")]


MANY_SERVICES = [f"s{number:03}" for number in range(2 * MAX_SERVICES + 5)]


def test_each_of_many_services_can_be_reached() -> None:
    """The page shows some of them and links to the next ones. Services with a server that is not up come first."""
    unhealthy = MANY_SERVICES[-1]
    status = quiet(*(service(name, server(f"web-{name}", up=name != unhealthy)) for name in MANY_SERVICES))
    pages = [services_of(status, **{"from": str(start)}) for start in range(0, len(MANY_SERVICES), MAX_SERVICES)]
    assert [name for page in pages for name in page] == [unhealthy, *MANY_SERVICES[:-1]]
    assert f"from={MAX_SERVICES}" in render(judged(status), [], NOW)


def test_search_among_many_services_lists_only_matching_ones() -> None:
    """A service is found by its own name too."""
    status = quiet(*(service(name, server(f"web-{number}")) for number, name in enumerate(MANY_SERVICES)))
    assert services_of(status, find="s017") == ["s017"]
    assert services_of(status, find="web-17") == ["s017"]
    assert len(services_of(status, find="web")) == MAX_SERVICES


@pytest.mark.parametrize("start", ["-1", "x", "²", "1" * 5000, ""])
def test_page_starts_at_the_first_server_if_the_number_is_invalid(start: str) -> None:
    assert rows_of(quiet(), **{"from": start}) == ["web-1", "web-2"]


def test_time_of_another_day_has_its_date() -> None:
    """The time of day alone would be misleading."""
    yesterday = {**event(1, "x.y"), "time": "2026-11-24T09:08:07.5Z"}
    text = render(judged(quiet()), [event(2, "a.b"), yesterday], NOW)
    assert ">16:00:02<" in text
    assert ">2026-11-24 09:08:07<" in text


@pytest.mark.parametrize(
    ("path", "kind"),
    [("/", "text/html"), ("/page.css", "text/css"), ("/page.js", "text/javascript"), ("/page.svg", "image/svg+xml")],
)
async def test_page_has_security_headers_and_its_content_type(path: str, kind: str) -> None:
    """The browser may load only the page's own files, and no other site may embed or read them."""
    at = f"127.0.0.1:{free_port()}"
    async with (
        serving(at, insight(lambda: EARLY)),
        aiohttp.ClientSession(f"http://{at}") as session,
        session.get(path) as answer,
    ):
        assert answer.status == 200
        assert answer.content_type == kind
        headers = answer.headers
        policy = dict(part.strip().split(" ", 1) for part in headers["Content-Security-Policy"].split(";"))
        assert policy == {
            "default-src": "'none'",
            "script-src": "'self'",
            "style-src": "'self'",
            "connect-src": "'self'",
            "img-src": "'self' data:",
            "base-uri": "'none'",
            "form-action": "'self'",
            "frame-ancestors": "'none'",
        }
        assert headers["X-Content-Type-Options"] == "nosniff"
        assert headers["Referrer-Policy"] == "no-referrer"
        assert headers["Cross-Origin-Resource-Policy"] == "same-origin"
        assert headers["Cache-Control"] == ("no-store" if path == "/" else "no-cache")


def test_page_has_a_table_of_all_balancers() -> None:
    """The table names their differences. A single balancer has no table."""
    text = render(judged(quiet()), [], NOW, Beside(balancers=balancers()))
    assert Tags(text).open == []
    assert "lb-2 differs from lb-1 in the servers of web, for 12 s" in text
    assert '<td role="cell" data-label="State">unreachable</td>' in text
    assert 'id="balancers"' not in render(judged(quiet()), [], NOW)


@pytest.mark.parametrize(
    ("find", "expected"),
    [("s150.example", ["s150"]), ("declared s19 web", ["s19", *(f"s19{n}" for n in range(10))]), ("declared own", [])],
)
def test_one_of_200_declared_services_is_found_by_its_host(find: str, expected: list[str]) -> None:
    declared = (service(f"s{number}", server("web-1"), source="declared") for number in range(200))
    status = quiet(service("own", server("web-1"), source="settings"), *declared)
    tags = Tags(render(judged(status), [], NOW, search=search_in({"find": find}))).found
    assert [each["data-key"] for tag, each in tags if tag == "details" and "data-key" in each] == expected
    assert sum(each.get("class") == "source" for _, each in tags) == len(expected)


@pytest.mark.parametrize(
    ("fields", "headline", "state"),
    [
        (
            {"degraded": {"limit": 0.05, "requests": 919, "error_ratio": 0.827}},
            "Service shop is degraded: 83% 5xx",
            "degraded",
        ),
        ({"maintenance": True}, "Service shop in maintenance", "maintenance"),
        (
            {"rollback": {"errors": 9, "requests": 9, "main_errors": 0, "main_requests": 90}},
            "Canary shop rolled back",
            "rolled back",
        ),
    ],
)
def test_passing_checks_do_not_make_a_service_healthy(fields: dict[str, object], headline: str, state: str) -> None:
    text = render(judged(quiet(service("shop", server("web-1"), **fields))), [], NOW)
    assert f">{headline}</p>" in text
    assert f'<span class="state warn">{state}</span>' in text


@pytest.mark.parametrize(
    ("state", "sticky", "is_found"), [("drain", None, True), ("maint", "cookie", True), ("maint", None, False)]
)
def test_search_finds_a_drained_server_by_that_word(state, sticky, is_found):
    status = judged(quiet(service("nodes", server("web-1"), server("web-2", state=state), sticky=sticky)))
    assert ('<tr data-key="web-2"' in render(status, [], NOW, search=search_in({"find": "drained"}))) == is_found


def test_search_finds_a_node_that_no_service_matches():
    member = {"name": "db1-1a2b", "node": "db1", "address": "10.0.0.9", "tags": {"role": "db"}}
    status = judged(quiet()) | {"unmatched": {"total": 1, "members": [member]}}
    assert "explain?node=db1-1a2b" in render(status, [], NOW, search=search_in({"find": "db1"}))


def test_explanation_keeps_a_wrong_entry_and_shows_commands_as_code():
    answer = {"node": "a", "name": "a", "what_if": "", "gets_traffic": False, "reason": "run `x <b>`", "stages": []}
    text = render_explanation(answer, "no such key", "policy.nosuch=1").decode()
    assert ('value="policy.nosuch=1"' in text, "run <code>x &lt;b&gt;</code>" in text) == (True, True)
