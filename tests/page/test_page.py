"""The page's content, updates and accessibility, in a real browser with given data."""

import re
import time
from collections.abc import Callable
from itertools import pairwise

import pytest
from selenium.webdriver.common.keys import Keys

from rosterd.admin.page import MAX_SERVERS
from rosterd.api.wording import BALANCER_TITLES
from testbed.balancer import throughout
from testbed.browser import Browser, Look
from tests.page.axe import violations
from tests.page.deploys import Log
from tests.page.scenes import HOSTILE, Json, changed, event, joined, quiet, server, service, troubled
from tests.page.stage import Stage, staged
from tests.support.traffic import busy_hour

PHONE = 360
LOOKS = {
    "light": Look(),
    "dark": Look(dark=True),
    "phone": Look(width=PHONE, height=700),
    "dark phone": Look(width=PHONE, height=700, dark=True),
    "without JavaScript": Look(javascript=False),
}
each_look = pytest.mark.parametrize("look", LOOKS.values(), ids=LOOKS)


class TestContent:
    """The content of the page."""

    @each_look
    def test_each_server_is_shown_with_its_state_and_traffic(self, chromium: Browser, stage: Stage, look: Look) -> None:
        """Servers that are down come first."""
        stage.status = quiet(
            service(
                "nodes",
                server("web-1"),
                server("web-2", address="10.0.0.2", up=False, check="L4CON", errors=3, health_age_s=7300),
                sessions=8,
            ),
            service("cache", server("v6", address="2001:db8::1", state="drain", queue=2)),
        )
        chromium.look(stage.url, look)
        assert chromium.texts(".service .name b") == ["nodes", "cache"]
        assert chromium.texts(".chip") == ["web-2", "web-1", "v6"]
        assert "10.0.0.2" not in chromium.text("#services")
        for name in ("nodes", "cache"):
            chromium.element(f"#service-{name} summary").click()
        assert [" ".join(text.split()) for text in chromium.texts(".servers tbody tr")] == [
            "web-2 10.0.0.2:3000 down health check failed: L4CON 2 h 100 7 40 3",
            "web-1 10.0.0.1:3000 up 65 s 100 7 40 0",
            "v6 [2001:db8::1]:3000 drain - 100 7 +2 40 0",
        ]

    def test_six_services_fit_on_the_first_screen_and_open_to_charts(self, chromium: Browser, stage: Stage) -> None:
        """A degraded service differs from a dead one in word, sign and background."""
        ups = {"a": (True, True), "b": (True, False), "c": (False, False), **dict.fromkeys("def", (True, True))}
        stage.status = quiet(
            *(service(name, *(server(f"{name}{n}", up=up) for n, up in enumerate(each))) for name, each in ups.items())
        )
        stage.traffic = busy_hour(time.monotonic(), *ups)
        chromium.look(stage.url, Look(javascript=False))
        assert chromium.evaluate("return document.querySelector('#service-f').getBoundingClientRect().bottom") < 700
        assert " ".join(chromium.text("#service-a summary").split()).endswith("2/2 up a0 a1 40 0% 12 ms")
        looks = chromium.evaluate(
            """return [...document.querySelectorAll(".health .state")].map((state) => [state.textContent,
                getComputedStyle(state, "::before").content,
                getComputedStyle(state.closest("summary")).backgroundColor])"""
        )
        assert [look[0] for look in looks[:3]] == ["healthy", "degraded", "down"]
        assert all(degraded != dead for degraded, dead in zip(looks[1], looks[2], strict=True))
        chromium.element("#service-f summary").click()
        assert chromium.text("#service-f .y").split() == ["60", "30", "0"]
        assert chromium.text("#service-f .x").split()[-1] == "now"

    @each_look
    def test_all_problems_are_listed_above_the_services(self, chromium: Browser, stage: Stage, look: Look) -> None:
        """Problems of the whole balancer come first, and are in the title too."""
        stage.status = troubled()
        chromium.look(stage.url, look)
        urgent, notes = (chromium.texts(f"{box} > div > ul strong") for box in ("#urgent", "#notes"))
        assert urgent == ["Serf agent:", "HAProxy:", "isolation guard:"]
        assert notes == ["open gossip:", "down:", "kept:"]
        chromium.element("#urgent summary").click()
        assert "apply failed: the disk is full" in chromium.text("#urgent")
        assert "more than half of nodes failed at once" in chromium.text("#urgent")
        assert "Not ready" in chromium.text("header")
        assert chromium.title.startswith("Serf agent, HAProxy, isolation guard, edit rejected, apply failed - rosterd")
        page_y = "return arguments[0].getBoundingClientRect().bottom"
        bottoms = [chromium.evaluate(page_y, chromium.element(box)) for box in ("#urgent", "#notes", "#services")]
        assert all(upper < lower for upper, lower in pairwise(bottoms))

    def test_recent_changes_are_sentences_that_open_to_their_commands(self, chromium: Browser, stage: Stage) -> None:
        stage.history = [
            joined(1, "web-1", "ab12.4"),
            changed(2, "web-1", "ab12.4"),
            event(3, "guard.engaged", level="warning", reason="2 of 3 failed", effect="no failed member is removed"),
        ]
        chromium.look(stage.url)
        newest, older = chromium.texts("#changes ol > li")
        assert newest.endswith("16:00:03 isolation guard engaged: 2 of 3 failed")
        assert older.endswith("16:00:01 web-1 joined")
        chromium.element("#changes li + li summary").click()
        assert "add server nodes/web-1 10.0.0.1:3000 id 17" in chromium.text("#changes")

    def test_deploy_is_one_line_that_stays_open_while_it_goes_on(self, chromium: Browser, stage: Stage) -> None:
        stage.history = log = Log().join(["app-4", "app-5", "app-6"])
        chromium.look(stage.url)
        assert [text.partition(" ")[2] for text in chromium.texts("#changes > ol > li")] == [
            "16:00:04 app: 3 servers joined (3 steps)"
        ]
        chromium.element("#changes summary").click()
        chromium.element("#changes li li summary").click()
        stage.add_event(log.leave(["app-1", "app-2", "app-3"]).pop())
        chromium.until(lambda page: "app: 3 servers replaced" in page.text("#changes"), "the end of the deploy")
        assert "app-3 is leaving" in chromium.text("#changes")
        assert "add server app/app-4" in chromium.text("#changes")
        assert violations(chromium) == []

    @pytest.mark.parametrize("width", [1280, PHONE])
    def test_names_are_never_cut(self, chromium: Browser, stage: Stage, width: int) -> None:
        names = [f"a-rather-long-name-of-a-project-app-{number}-8e603f" for number in (10, 11)]
        stage.status = quiet(service(names[0], *map(server, names)))
        chromium.look(stage.url, Look(width=width))
        hidden = (
            "return [...document.querySelectorAll(arguments[0])].map((each) => each.scrollWidth > each.clientWidth)"
        )
        assert chromium.evaluate(hidden, ".chip, .name, .servers tbody th, html") == [False] * 6

    def test_details_can_be_opened_without_javascript(self, chromium: Browser, stage: Stage) -> None:
        """The page explains how to load it again."""
        stage.history = [changed(2, "web-1", "ab12.4")]
        chromium.look(stage.url, Look(javascript=False))
        chromium.element("#changes summary").click()
        assert "add server nodes/web-1" in chromium.text("#changes")
        assert "Without JavaScript" in chromium.text()
        assert "live" not in chromium.text("header")

    def test_server_that_is_down_among_200_is_visible_without_scrolling(self, chromium: Browser, stage: Stage) -> None:
        """It is in the header, in the notes, and in the first row."""
        rows = (
            server(f"web-{number}", up=number != 150, check="L4CON", down_reason="refused") for number in range(200)
        )
        stage.status = quiet(service("nodes", *rows))
        chromium.look(stage.url)
        assert "1 of 200 servers down" in chromium.text("header")
        assert "nodes/web-150: refused" in chromium.text("#notes")
        box = "return document.querySelector('#services tbody tr').getBoundingClientRect()"
        first = chromium.evaluate(box)
        assert "web-150" in chromium.text("#services tbody tr")
        assert first["bottom"] < chromium.evaluate("return innerHeight")
        assert first["height"] <= 25  # less would leave too little room to press a name

    def test_service_without_servers_is_an_urgent_problem(self, chromium: Browser, stage: Stage) -> None:
        stage.status = quiet(service("nodes"))
        chromium.look(stage.url)
        assert "not serving: nodes has no servers" in chromium.text("#urgent")
        assert chromium.text(".health .state") == "down"

    def test_page_limits_the_number_of_servers_and_shows_those_that_are_down(
        self, chromium: Browser, stage: Stage
    ) -> None:
        """It has the number of servers that are left out."""
        rows = [server(f"web-{number}") for number in range(2 * MAX_SERVERS)]
        stage.status = quiet(service("nodes", *rows, server("zz-down", up=False)))
        chromium.look(stage.url, Look(javascript=False))
        names = chromium.texts("#services tbody th")
        assert len(names) == MAX_SERVERS
        assert names[0].startswith("zz-down")
        assert f"And {MAX_SERVERS + 1} more" in chromium.text("#services")

    def test_search_shows_the_servers_with_the_typed_text(self, chromium: Browser, stage: Stage) -> None:
        """The address of the page has the search, so that a reader can send it to others."""
        stage.status = quiet(service("nodes", *(server(f"web-{number}") for number in range(2 * MAX_SERVERS))))
        chromium.look(stage.url)
        last = f"web-{2 * MAX_SERVERS - 1}"
        assert last not in chromium.text("#services")
        chromium.element("#find input").click()
        chromium.press(last)
        chromium.until(lambda page: page.texts("#services tbody th a") == [last], "the server in the search")
        assert f"1 of {2 * MAX_SERVERS} servers" in chromium.text("#services")
        assert chromium.evaluate("return location.search") == f"?find={last}"
        chromium.press(Keys.BACKSPACE * len(last))
        chromium.until(lambda page: len(page.texts("#services tbody th a")) > 1, "all servers again")

    def test_missing_node_is_named_found_and_linked(self, chromium: Browser, stage: Stage) -> None:
        """It has no server any more."""
        row = {"node": "web3", "address": "10.0.0.3", "since": "2026-11-25T15:59:00Z", "refuses": False}
        stage.status = {**quiet(), "missing_nodes": [{**row, "warning": True, "serves": False}]}
        stage.history = [event(1, "missing_node.noted", level="warning", **row)]
        for words in ("web3", "10.0.0.3", "missing"):
            chromium.look(f"{stage.url}?find={words}", Look(javascript=False))
            assert chromium.text(".missing").startswith("web3 10.0.0.3 missing")
        assert "Nothing found" not in chromium.text()
        assert chromium.text(".verdict") == "web3 is missing"
        assert "web3 at 10.0.0.3 is missing" in chromium.text("#changes")
        links = {chromium.element(place).get_attribute("href") for place in (".missing a", "#changes a")}
        assert links == {f"{stage.url}explain?node=web3"}

    def test_problem_links_to_its_section_of_the_guide(self, chromium: Browser, stage: Stage) -> None:
        """The daemon serves the guide itself, since other documentation may be unreachable in an outage."""
        stage.status = quiet(service("shop", server("web-1", up=False)))
        chromium.look(stage.url, Look(javascript=False))
        assert "rosterd explain shop" in chromium.text("#urgent")
        chromium.element("#urgent a").click()
        assert chromium.text(":target") == "A service does not serve"


class TestHostileText:
    """Text from the network is shown, and has no effect."""

    @each_look
    def test_hostile_text_is_shown_as_text(self, chromium: Browser, stage: Stage, look: Look) -> None:
        """This holds in each place for names, tags and reasons, also after an update."""
        stage.status = {
            **quiet(service(HOSTILE, server(HOSTILE))),
            "quarantined": [{"name": HOSTILE, "address": None, "reason": HOSTILE}],
            "guard": HOSTILE,
        }
        stage.history = [changed(1, HOSTILE, HOSTILE)]
        chromium.look(stage.url, look)
        if look.javascript:
            stage.add_event(joined(2, HOSTILE, HOSTILE))
            chromium.until(lambda page: "joined" in page.text("#changes"), "the event")
        assert chromium.evaluate("return document.querySelectorAll('img, #page script').length") == 0
        assert chromium.title.startswith("isolation guard - ")
        assert chromium.console_messages() == []
        for place in ("#urgent", "#notes", "#services .name", "#services tbody th", "#changes"):
            assert HOSTILE in chromium.text(place), place

    def test_content_security_policy_blocks_injected_content(self, chromium: Browser, stage: Stage) -> None:
        """It blocks scripts and styles in the markup, and requests to other servers."""
        chromium.look(stage.url)
        chromium.evaluate(
            """
            const script = document.createElement("script");
            script.textContent = "document.title = 'owned'";
            const image = document.createElement("img");
            image.src = "http://127.0.0.1:1/x.png";
            document.body.append(script, image);
            document.body.setAttribute("style", "color: red");
            fetch("http://127.0.0.1:1/").catch(() => {});
            """
        )
        assert chromium.title != "owned"
        messages = chromium.until(lambda page: page.console_messages(), "messages of the console")
        directives = {word for line in messages for word in re.findall(r"(script|img|style|connect)-src", line)}
        assert directives >= {"script"}
        assert chromium.evaluate("return getComputedStyle(document.body).color") != "rgb(255, 0, 0)"


class TestUpdates:
    """With JavaScript the page updates itself."""

    def test_event_updates_the_page_at_once(self, chromium: Browser, stage: Stage) -> None:
        """The page is not loaded again."""
        chromium.look(stage.url)
        chromium.until(lambda _: stage.listeners, "the page to listen")
        chromium.until(lambda page: page.text("header").endswith(", live"), "the page to be live")
        assert "Without JavaScript" not in chromium.text()
        chromium.evaluate("window.isTheSame = true")
        before = stage.requests
        stage.status = quiet(service("nodes", server("web-1"), server("web-new")))
        stage.add_event(joined(5, "web-new", "ab12.9"))
        chromium.until(lambda page: "web-new" in page.text("#services"), "the new server")
        assert "web-new joined" in chromium.text("#changes")
        assert stage.requests - before <= 2
        assert chromium.evaluate("return window.isTheSame") is True
        assert chromium.console_messages() == []

    def test_burst_of_events_causes_few_requests(self, chromium: Browser, stage: Stage) -> None:
        """A hundred members that join at once are a hundred events."""
        chromium.look(stage.url)
        chromium.until(lambda _: stage.listeners, "the page to listen")
        before = stage.requests
        for number in range(100):
            stage.add_event(joined(number, f"web-{number}", "ab12.9"))
        chromium.until(lambda page: "web-99" in page.text("#changes"), "the last of them")
        assert stage.requests - before < 20

    def test_traffic_is_updated_without_events(self, chromium: Browser, stage: Stage) -> None:
        """Sessions and rate change all the time without an event."""
        chromium.look(stage.url)
        chromium.until(lambda _: stage.listeners, "the page to listen")
        stage.status = quiet(service("nodes", server("web-1", sessions=4711)))
        chromium.until(lambda page: "4711" in page.text("#services"), "the new figure")

    def test_page_polls_if_it_gets_no_stream_of_events(self, chromium: Browser) -> None:
        """The daemon limits the number of streams, and a proxy may block them. The header has the polling interval."""
        with staged(Stage(quiet(), sends_events=False)) as stage:
            chromium.look(stage.url)
            chromium.until(lambda page: "polling" in page.text("header"), "the polling interval")
            stage.status = quiet(service("nodes", server("web-new")))
            chromium.until(lambda page: "web-new" in page.text("#services"), "the new server")
            chromium.leave()

    def test_page_polls_while_it_connects_to_the_stream_again(self, chromium: Browser, stage: Stage) -> None:
        """The header changes from `live` to the polling interval meanwhile."""
        chromium.look(stage.url)
        chromium.until(lambda page: page.text("header").endswith(", live"), "the page to be live")
        stage.delays_listeners = True
        stage.close_streams()
        chromium.until(lambda page: "polling" in page.text("header"), "the polling interval")
        stage.delays_listeners = False
        chromium.until(lambda page: page.text("header").endswith(", live"), "the page to be live again")

    def test_page_shows_that_the_daemon_does_not_answer(self, chromium: Browser, stage: Stage) -> None:
        """The last state stays, marked as old, in the title too, until the daemon answers again."""
        chromium.look(stage.url)
        chromium.until(lambda _: stage.listeners, "the page to listen")
        stage.is_away = True
        stage.close_streams()
        chromium.until(lambda page: "rosterd is unreachable" in page.text("#lost"), "the error on the page")
        assert chromium.title.startswith("Unreachable - rosterd")
        assert [text for text in chromium.texts(".verdict") if text] == ["Unknown"]
        chromium.until(lambda page: re.search(r"UTC, [1-9]\d* s ago$", page.text("header")), "the age")
        assert chromium.evaluate(FILTER) == "grayscale(1)"
        assert chromium.evaluate_later(ICON_LOADS) is True, "the icon needs no request"
        assert "web-1" in chromium.text("#services")
        assert not re.search(r"healthy|\bup\b(?<!not up)", " ".join(chromium.texts(".title, summary.row, tbody")))
        assert ("alert", "") in chromium.roles()
        stage.is_away = False
        chromium.until(lambda page: page.text("#lost") == "", "the end of the error")
        assert chromium.title.startswith("healthy - ")
        assert chromium.texts(".verdict") == ["Healthy", "In sync"]
        assert chromium.evaluate(FILTER) == "none"
        assert chromium.evaluate("return document.querySelector('link[rel=icon]').href").endswith("/page.svg")
        chromium.until(lambda _: stage.listeners, "the page to listen again")

    def test_explanation_shows_its_age_too_and_keeps_what_is_typed(self, chromium: Browser, stage: Stage) -> None:
        chromium.look(f"{stage.url}explain?node=web-2")
        verdict = chromium.text(".verdict")
        chromium.element("input[name=if]").click()
        chromium.press("policy.")
        stage.is_away = True
        stage.close_streams()
        chromium.until(lambda page: page.text("header").endswith(" s ago"), "the age")
        assert (chromium.text(".verdict"), chromium.title) == ("Unknown", "Unreachable - web-2")
        stage.is_away = False
        chromium.until(lambda page: page.text(".verdict") == verdict, "the verdict again")
        assert chromium.evaluate("return document.activeElement.value") == "policy."

    def test_refresh_that_hangs_is_repeated_within_seconds(self, chromium: Browser, stage: Stage) -> None:
        chromium.look(stage.url)
        chromium.until(lambda page: page.text("header").endswith(", live"), "the page to be live")
        stage.hanging_requests = 1
        chromium.until(lambda page: page.text("#lost"), "the timeout")
        chromium.until(lambda page: not page.text("#lost"), "the next refresh", within=20)

    def test_focus_follows_a_server_that_moves_and_stays_near_one_that_goes(
        self, chromium: Browser, stage: Stage
    ) -> None:
        """Twenty more servers also add an overview above the table."""
        chromium.look(stage.url)
        chromium.evaluate("document.querySelector('tr[data-key=web-2] a').focus()")
        others = [server(f"app-{number}") for number in range(20)]
        stage.status = quiet(service("nodes", server("web-1"), server("web-2", up=False), *others))
        stage.add_event(event(5, "server.down", service="nodes", server="web-2"))
        chromium.until(lambda page: page.text("#services tbody th a") == "web-2", "the row to move up")
        assert chromium.evaluate("return document.activeElement.textContent") == "web-2"
        stage.status = quiet(service("nodes", server("web-1")))
        stage.add_event(event(6, "member.left", member="web-2"))
        chromium.until(lambda page: page.texts("#services tbody th a") == ["web-1"], "the row to go")
        assert chromium.evaluate("return document.activeElement.matches('#service-nodes > summary')")

    def test_updates_keep_opened_details_focus_and_selection(self, chromium: Browser, stage: Stage) -> None:
        """Rows stay the same elements."""
        stage.history = [changed(2, "web-1", "ab12.4")]
        chromium.look(stage.url)
        chromium.until(lambda _: stage.listeners, "the page to listen")
        chromium.element("#changes summary").click()
        row = chromium.element('tr[data-key="web-2"]')
        chromium.evaluate("getSelection().selectAllChildren(arguments[0].querySelector('th'))", row)
        stage.status = quiet(service("nodes", server("web-0"), server("web-2", weight=9), server("web-3")))
        stage.add_event(joined(5, "web-0", "ab12.9"))
        chromium.until(lambda page: "web-0" in page.text("#services"), "the new server")
        assert "9" in row.text.split()
        assert chromium.evaluate("return getSelection().toString()").startswith("web-2")
        assert chromium.evaluate("return document.activeElement.tagName") == "SUMMARY"
        assert "add server nodes/web-1" in chromium.text("#changes")
        order = [name.split()[0] for name in chromium.texts("#services tbody th")]
        assert order == ["web-0", "web-2", "web-3"]

    def test_updates_keep_a_service_closed_until_a_search_opens_it(self, chromium: Browser, stage: Stage) -> None:
        stage.status = quiet(service("a", server("web-1")), service("b", server("web-2")))
        chromium.look(stage.url)
        chromium.element("#find input").click()
        chromium.press("web-2")
        chromium.until(lambda page: "10.0.0.1" in page.text("#services"), "the opened service")
        chromium.element("#service-b summary").click()
        stage.add_event(joined(5, "web-0"))
        chromium.until(lambda page: "web-0" in page.text("#changes"), "the update")
        assert "10.0.0.1" not in chromium.text("#services")
        chromium.element("#find input").click()
        chromium.press(" 10.")
        chromium.until(lambda page: "10.0.0.1" in page.text("#services"), "the next search to open it again")

    def test_live_regions_change_only_with_the_problems(self, chromium: Browser, stage: Stage) -> None:
        """A screen reader reads each change aloud, so growing ages must not change them."""
        stage.status = troubled()
        chromium.look(stage.url)
        chromium.until(lambda _: stage.listeners, "the page to listen")
        chromium.evaluate(
            """
            window.mutations = 0;
            const observer = new MutationObserver((records) => { window.mutations += records.length; });
            for (const region of document.querySelectorAll("[role=alert], [role=status]"))
                observer.observe(region, { subtree: true, childList: true, characterData: true, attributes: true });
            """
        )
        older = troubled()
        stage.status = {
            **older,
            "agent": {**older["agent"], "state_age_s": 999, "members_age_s": 999},
            "damped": [{**row, "for_s": 1} for row in older["damped"]],
        }
        stage.add_event(joined(5, "web-0", "ab12.9"))
        chromium.until(lambda page: "web-0 joined" in page.text("#changes"), "the update")
        chromium.until(lambda page: "unreachable for 17 min" in page.text("#facts"), "the age")
        assert chromium.evaluate("return window.mutations") == 0
        stage.status = quiet()
        stage.add_event(joined(6, "web-0", "ab12.9"))
        chromium.until(lambda page: page.evaluate("return window.mutations") > 0, "the change in the regions")

    def test_hidden_page_ignores_events(self, chromium: Browser, stage: Stage) -> None:
        """It closes its connection, polls only for its tab, and is updated at once when it is visible again."""
        chromium.look(stage.url)
        chromium.until(lambda _: stage.listeners, "the page to listen")
        with chromium.elsewhere():
            chromium.until(lambda _: _has_no_listeners(stage), "the page to close its connection")
            before = stage.requests
            stage.status = quiet(service("nodes", server("web-new")))
            throughout(lambda: stage.requests == before, 2.5, "no request of the page")
        chromium.until(lambda page: "web-new" in page.text("#services"), "the page to catch up")
        chromium.until(lambda _: stage.listeners, "the page to listen again")


def _has_no_listeners(stage: Stage) -> bool:
    """True if there are no listeners; the server finds a closed connection when it sends an event."""
    stage.add_event(event(1, "config_file.updated"))
    return not stage.listeners


class TestAccessibility:
    """Small screens, dark mode, keyboards, screen readers, colour blindness, and reduced motion."""

    @pytest.mark.parametrize("width", [320, PHONE, 768, 1280])
    def test_no_element_is_wider_than_the_screen(self, chromium: Browser, stage: Stage, width: int) -> None:
        """This holds for very long names too, on phones and on large screens."""
        long_name = "web-" + "x" * 120
        stage.status = {
            **troubled(),
            "services": [service(long_name, server(long_name, check="L4CON", up=False), server("2", queue=99999))],
            "quarantined": [{"name": long_name, "address": None, "reason": long_name}],
        }
        stage.history = [changed(1, long_name, "ab12.5"), joined(2, long_name, "ab12.5")]
        stage.traffic = busy_hour(time.monotonic(), long_name)
        chromium.look(stage.url, Look(width=width))
        chromium.element("#changes summary").click()
        wide = """
            const most = document.documentElement.clientWidth;
            return [...document.querySelectorAll("body *:not(path)")].filter((each) => each.checkVisibility())
                .map((each) => [each.tagName, each.textContent.slice(0, 30), each.getBoundingClientRect()])
                .filter(([, , box]) => box.width && box.right > 0 && (box.right > most + 0.5 || box.left < -0.5))
                .map(([tag, text, box]) => `${tag} ${text} ${box.left} ${box.right}`);
        """
        assert chromium.evaluate(wide) == []
        assert chromium.evaluate("return document.documentElement.scrollWidth") <= width

    def test_phone_breaks_no_address_of_an_explanation(self, chromium: Browser, stage: Stage) -> None:
        chromium.look(f"{stage.url}explain?node=web-1", Look(width=320, javascript=False))
        lines_of_each = chromium.evaluate(
            """
            const cells = [...document.querySelectorAll("td")];
            const texts = cells.map((cell) => cell.firstChild).filter((each) => each?.data);
            return texts.flatMap((text) => [...text.data.matchAll(/\\d+(\\.\\d+){3}/g)].map((found) => {
                const range = new Range();
                range.setStart(text, found.index);
                range.setEnd(text, found.index + found[0].length);
                return range.getClientRects().length;
            }));
            """
        )
        assert set(lines_of_each) == {1}
        assert chromium.evaluate("return document.documentElement.scrollWidth") <= 320

    @each_look
    @pytest.mark.parametrize("scene", [quiet, troubled], ids=["quiet", "troubled"])
    def test_all_text_has_enough_contrast(
        self, chromium: Browser, stage: Stage, look: Look, scene: Callable[[], Json]
    ) -> None:
        """WCAG 2 demands for level AA a ratio of 4.5 to 1 between text and background."""
        stage.status = scene()
        stage.history = [
            changed(1, "web-1", "ab12.5"),
            event(3, "guard.engaged", level="warning", reason="2 of 3 failed"),
        ]
        chromium.look(stage.url, look)
        chromium.element("#changes summary").click()
        pairs = chromium.evaluate(TEXT_COLOURS)
        assert len(pairs) > 20
        poor = [(text, contrast(front, back)) for text, front, back in pairs if contrast(front, back) < 4.5]
        assert poor == []

    def test_error_for_a_missing_daemon_has_enough_contrast(self, chromium: Browser, stage: Stage) -> None:
        """Only the script writes this line."""
        for look in (Look(), Look(dark=True)):
            stage.is_away = False
            chromium.look(stage.url, look)
            chromium.until(lambda _: stage.listeners, "the page to listen")
            stage.is_away = True
            stage.close_streams()
            chromium.until(lambda page: page.text("#lost"), "the error on the page")
            ratios = [
                contrast(front, back) for text, front, back in chromium.evaluate(TEXT_COLOURS) if "unreachable" in text
            ]
            assert ratios
            assert min(ratios) >= 4.5

    @pytest.mark.parametrize(
        "look",
        [
            pytest.param(Look(), id="light"),
            # The tests above have the contrast and the width of each look.
            pytest.param(Look(dark=True), id="dark", marks=pytest.mark.release),
            pytest.param(Look(width=PHONE), id="phone", marks=pytest.mark.release),
        ],
    )
    def test_page_passes_the_accessibility_rules(self, chromium: Browser, stage: Stage, look: Look) -> None:
        """The rules are checked on a page with problems and charts, and on the other pages."""
        stage.status, stage.history = troubled(), [changed(1, "web-1", "ab12.5")]
        stage.traffic = busy_hour(time.monotonic(), "nodes")
        found = {}
        for path in ("", "explain?node=web-2", "explain?node=nodes", "help.html"):
            chromium.look(f"{stage.url}{path}", look)
            found[path] = violations(chromium)
        stage.status = quiet(service("nodes", *(server(f"web-{number}") for number in range(50))))
        chromium.look(stage.url, look)
        found["fifty servers"] = violations(chromium)
        stage.status = quiet(
            service("a", server("a1"), server("a2", up=False)), service("b"), service("c", server("c"))
        )
        chromium.look(stage.url, look)
        found["three services"] = violations(chromium)
        assert [line for lines in found.values() for line in lines] == []

    def test_each_state_has_a_word_and_a_sign_besides_its_colour(self, chromium: Browser, stage: Stage) -> None:
        """Not every reader can distinguish the colours."""
        stage.status = quiet(
            service("nodes", server("a"), server("b", up=False), server("c", state="maint"), server("d", up=None))
        )
        chromium.look(stage.url)
        assert chromium.texts(".state") == ["degraded", "down", "unknown", "maint", "up"]
        signs = "return [...document.querySelectorAll('.state')].map((e) => getComputedStyle(e, '::before').content)"
        assert len(set(chromium.evaluate(signs))) == 5

    def test_page_can_be_used_with_the_keyboard(self, chromium: Browser, stage: Stage) -> None:
        """The first link skips the header, the focus is visible, and Enter opens details."""
        stage.history = [changed(1, "web-1", "ab12.5")]
        chromium.look(stage.url)
        reached = []
        for _ in range(6):
            chromium.press(Keys.TAB)
            focus = "const e = document.activeElement, s = getComputedStyle(e); const box = e.getBoundingClientRect();"
            reached.append(chromium.evaluate(f"{focus} return e.textContent.trim().split(' ')[0]"))
            ring = f"{focus} return s.outlineStyle === 'solid' && parseFloat(s.outlineWidth) >= 2 && box.left >= 0"
            assert chromium.evaluate(ring), reached[-1]
        assert reached == ["Skip", "", "nodes", "web-1", "web-2", "2026-11-25"]  # the second is the search
        chromium.press(Keys.ENTER)
        assert "add server nodes/web-1" in chromium.text("#changes")

    def test_first_link_moves_the_focus_to_the_services(self, chromium: Browser, stage: Stage) -> None:
        """The next press of Tab continues from there."""
        chromium.look(stage.url)
        chromium.press(Keys.TAB, Keys.ENTER)
        assert chromium.evaluate("return document.activeElement.id") == "services"

    @pytest.mark.parametrize("width", [PHONE, 1280])
    def test_screen_reader_finds_landmarks_headings_and_tables(
        self, chromium: Browser, stage: Stage, width: int
    ) -> None:
        """The tables have a caption, column headers and row headers, on phones too."""
        stage.status, stage.balancers = troubled(), None
        stage.history = [changed(1, "web-1", "ab12.5")]
        chromium.look(stage.url, Look(width=width))
        roles = chromium.roles()
        assert {"banner", "main", "contentinfo", "alert", "status"} <= {role for role, _ in roles}
        assert [name for role, name in roles if role == "region"] == ["Services", "Recent changes", "This balancer"]
        (table,) = (name for role, name in roles if role == "table")
        assert table == "nodes"
        heads = [name for role, name in roles if role == "columnheader"]
        assert heads == [
            "Server",
            "State",
            "Since",
            "Weight",
            "Active now",
            "Requests/s last second",
            "Failures since reload",
        ]
        rows = [name for role, name in roles if role == "rowheader"]
        assert [row.split()[0] for row in rows] == ["web-1", "web-2", "web-9", "web-0"]
        assert len([role for role, _ in roles if role == "cell"]) == 6 * len(rows)
        assert ("cell", "drain set manually") in roles

    @pytest.mark.parametrize("width", [PHONE, 1280])
    def test_screen_reader_finds_the_table_of_balancers(self, chromium: Browser, stage: Stage, width: int) -> None:
        """It has a caption and headers, on phones too."""
        stage.status = {**stage.status, "services": []}
        chromium.look(stage.url, Look(width=width))
        roles = chromium.roles()
        assert [name for role, name in roles if role == "table"] == ["Balancers"]
        assert len([role for role, _ in roles if role == "columnheader"]) == len(BALANCER_TITLES)
        assert [name for role, name in roles if role == "rowheader"] == ["lb-1 (this one)", "lb-2", "lb-3"]

    def test_row_of_a_server_that_goes_down_is_highlighted_and_announced(self, chromium: Browser, stage: Stage) -> None:
        """A live region has its name and the reason."""
        stage.status = quiet(service("nodes", server("web-1"), server("web-2")))
        chromium.look(stage.url)
        chromium.until(lambda _: stage.listeners, "the page to listen")
        chromium.hold_animations()
        stage.status = quiet(service("nodes", server("web-1"), server("web-2", up=False, check="L4CON")))
        stage.add_event(event(5, "server.down", service="nodes", server="web-2"))
        chromium.until(lambda page: "down" in page.text("#services"), "the new state")
        lit = "return [...document.querySelectorAll('tr[data-fresh]')].map((row) => row.dataset.key)"
        assert chromium.evaluate(lit) == ["web-2"]
        assert "nodes/web-2: health check failed: L4CON" in chromium.text("[role=status]")

    def test_new_row_is_animated_unless_the_reader_prefers_reduced_motion(
        self, chromium: Browser, stage: Stage
    ) -> None:
        """The preference is a setting of the reader's system."""
        for look, moves in ((Look(), True), (Look(still=True), False)):
            stage.status = quiet()
            chromium.look(stage.url, look)
            chromium.until(lambda _: stage.listeners, "the page to listen")
            chromium.hold_animations()
            stage.status = quiet(service("nodes", server("web-new"), server("web-1")))
            stage.add_event(joined(5, "web-new", "ab12.9"))
            chromium.until(lambda page: "web-new" in page.text("#services"), "the new server")
            name = "return getComputedStyle(document.querySelector('tr[data-key=web-new]')).animationName"
            assert (chromium.evaluate(name) == "fresh") is moves
            stage.add_event(joined(6, "web-2", "ab12.9"))
            chromium.until(lambda page: "web-2" in page.text("#changes"), "another update")
            assert (chromium.evaluate(name) == "fresh") is moves


FILTER = "return getComputedStyle(document.getElementById('page')).filter"

ICON_LOADS = """
    const image = new Image();
    image.src = document.querySelector("link[rel=icon]").href;
    image.decode().then(() => done(image.src.startsWith("data:")), () => done(false));
"""

TEXT_COLOURS = """
    const parse = (text) => text.match(/[\\d.]+/g).map(Number);
    const found = [];
    const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
    while (walker.nextNode()) {
        const element = walker.currentNode.parentElement, text = walker.currentNode.data.trim();
        if (!text || !element.checkVisibility() || element.closest("noscript")) continue;
        let behind = element;
        const backOf = (each) => parse(getComputedStyle(each).backgroundColor);
        while (behind.parentElement && backOf(behind)[3] === 0) behind = behind.parentElement;
        found.push([text, parse(getComputedStyle(element).color), backOf(behind)]);
    }
    return found;
"""
"""Each text with its colour and that of the nearest background."""


def contrast(front: list[float], back: list[float]) -> float:
    """Return the contrast of two colours as WCAG 2 defines it, from 1 to 21."""
    lighter, darker = sorted((luminance(front), luminance(back)), reverse=True)
    return (lighter + 0.05) / (darker + 0.05)


def luminance(colour: list[float]) -> float:
    """Return the luminance of a colour, from 0 to 1."""
    parts = [part / 255 for part in colour[:3]]
    red, green, blue = (part / 12.92 if part <= 0.04045 else ((part + 0.055) / 1.055) ** 2.4 for part in parts)
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue


def test_contrast_is_computed_as_the_standard_defines_it() -> None:
    """Black on white is 21, a colour on itself 1, and this grey on white just passes level AA."""
    assert contrast([0, 0, 0], [255, 255, 255]) == pytest.approx(21)
    assert contrast([9, 9, 9], [9, 9, 9]) == 1
    assert contrast([118, 118, 118], [255, 255, 255]) == pytest.approx(4.54, abs=0.01)
