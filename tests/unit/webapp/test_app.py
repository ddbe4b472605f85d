import logging
from ipaddress import ip_network
from typing import TYPE_CHECKING

import pytest

from tests.unit.webapp.asgi import call
from webapp.app import LONGEST_DELAY_MS, create_app
from webapp.settings import WebappSettings

if TYPE_CHECKING:
    from starlette.applications import Starlette

NETWORKS = (ip_network("127.0.0.0/8"), ip_network("10.1.0.0/16"), ip_network("2001:db8::/64"))
SHARED = "what all nodes share"


class FakeClock:
    """A clock that records each delay and returns at once."""

    def __init__(self) -> None:
        self.delays: list[float] = []

    async def sleep(self, seconds: float) -> None:
        """Record the delay."""
        self.delays.append(seconds)


def app_of(node: str, clock: FakeClock, secret: str = SHARED) -> Starlette:
    """Return the app of one node in a cluster."""
    return create_app(WebappSettings(node, "127.9.9.9", 3000, secret, NETWORKS), clock.sleep)


async def test_home_page_names_the_node_that_answered() -> None:
    """The page and a header have the address on which the node received the request."""
    answer = await call(app_of("s1", FakeClock()), "GET", "/")

    assert answer.status == 200
    assert list(answer.json) == ["hello", "ip", "host", "tag", "sessionViews", "id"]
    assert (answer.json["ip"], answer.json["tag"]) == ("127.9.9.9", "s1")
    assert answer.headers["x-backend-ip"] == "127.9.9.9"
    assert answer.body.endswith(b"}\n"), "the prompt after a curl command would be on the same line"


async def test_session_continues_on_another_node() -> None:
    """The cookie has the count and the id, so the nodes share no state."""
    first = await call(app_of("s1", FakeClock()), "GET", "/")
    second = await call(app_of("s2", FakeClock()), "GET", "/", headers={"cookie": first.cookie})

    assert first.cookie.startswith("NODESESSID=")
    assert (first.json["sessionViews"], second.json["sessionViews"]) == (1, 2)
    assert second.json["id"] == first.json["id"]


@pytest.mark.parametrize("change", [lambda text: text[:-2], lambda _: "NODESESSID=x", lambda text: text + "A"])
async def test_forged_session_is_replaced_by_a_new_one(change: object) -> None:
    """A cookie with an invalid signature is ignored without an error."""
    assert callable(change)
    first = await call(app_of("s1", FakeClock()), "GET", "/")
    second = await call(app_of("s1", FakeClock()), "GET", "/", headers={"cookie": change(first.cookie)})

    assert (second.status, second.json["sessionViews"]) == (200, 1)
    assert second.json["id"] != first.json["id"]


async def test_session_is_refused_with_another_secret() -> None:
    """Only nodes with the same secret share sessions."""
    first = await call(app_of("s1", FakeClock()), "GET", "/")
    second = await call(
        app_of("s2", FakeClock(), "another secret, as long"), "GET", "/", headers={"cookie": first.cookie}
    )

    assert second.json["sessionViews"] == 1


async def test_delay_applies_to_all_later_answers_except_health_checks() -> None:
    """Pages and errors are delayed. HEAD is not, so that a slow node is not taken for a dead one."""
    clock = FakeClock()
    app = app_of("s1", clock)

    set_to = await call(app, "POST", "/delay", b'{"delay": 250}')
    assert (set_to.status, set_to.json, clock.delays) == (200, {"delay": 250}, [])
    await call(app, "HEAD", "/")
    assert clock.delays == []
    await call(app, "GET", "/")
    await call(app, "GET", "/nowhere")
    assert clock.delays == [0.25, 0.25]


async def test_delay_can_be_set_to_zero() -> None:
    """The last value applies."""
    clock = FakeClock()
    app = app_of("s1", clock)
    await call(app, "POST", "/delay", b'{"delay": 10000}')
    await call(app, "POST", "/delay", b'{"delay": 0}')
    clock.delays.clear()
    await call(app, "GET", "/")

    assert clock.delays == []


async def test_delay_applies_to_one_node_only() -> None:
    """The test runs two apps in one process."""
    clock = FakeClock()
    await call(app_of("s1", clock), "POST", "/delay", b'{"delay": 250}')
    await call(app_of("s2", clock), "GET", "/")

    assert clock.delays == []


@pytest.mark.parametrize(
    ("body", "status", "key"),
    [
        (b"", 422, "body"),
        (b"delay=250", 422, "body"),
        (b"\xff\xfe", 422, "body"),
        (b"[" * 256, 422, "body"),
        (b"[250]", 422, "delay"),
        (b'{"dealy": 250}', 422, "delay"),
        (b'{"delay": "250"}', 422, "delay"),
        (b'{"delay": true}', 422, "delay"),
        (b'{"delay": null}', 422, "delay"),
        (b'{"delay": 1.5}', 422, "delay"),
        (b'{"delay": NaN}', 422, "delay"),
        (b'{"delay": -1}', 422, "delay"),
        (b'{"delay": %d}' % (LONGEST_DELAY_MS + 1), 422, "delay"),
        (b" " * 257, 413, "body"),
    ],
)
async def test_invalid_delay_is_refused(body: bytes, status: int, key: str) -> None:
    """The response has a status 4xx and names the wrong key. The delay is unchanged."""
    clock = FakeClock()
    app = app_of("s1", clock)
    answer = await call(app, "POST", "/delay", body)

    assert (answer.status, answer.json["key"]) == (status, key)
    assert answer.json["error"].startswith(f"{key}: ")
    await call(app, "GET", "/")
    assert clock.delays == []


@pytest.mark.parametrize(
    "content_type", ["", "text/plain", "application/x-www-form-urlencoded", "multipart/form-data", "application/jsonp"]
)
async def test_delay_is_accepted_as_json_only(content_type: str) -> None:
    """A form or a simple request from a page of another site cannot have the content type of JSON."""
    clock = FakeClock()
    app = app_of("s1", clock)
    answer = await call(app, "POST", "/delay", b'{"delay": 250}', headers={"content-type": content_type})

    assert (answer.status, answer.json["key"]) == (415, "content-type")
    await call(app, "GET", "/")
    assert clock.delays == []


@pytest.mark.parametrize("content_type", ["application/json; charset=utf-8", "Application/JSON"])
async def test_content_type_of_json_may_have_capitals_and_a_parameter(content_type: str) -> None:
    app = app_of("s1", FakeClock())
    answer = await call(app, "POST", "/delay", b'{"delay": 250}', headers={"content-type": content_type})

    assert answer.status == 200


@pytest.mark.parametrize(
    ("client", "forwarded", "status"),
    [
        ("127.0.0.1", "", 200),
        ("10.1.2.3", "", 200),
        ("::ffff:10.1.2.3", "", 200),
        ("2001:db8::1", "", 200),
        ("10.1.2.3", "10.1.2.4", 200),
        ("10.1.2.3", "203.0.113.9, 10.1.2.4", 200),
        ("10.2.0.1", "", 403),
        ("2001:db8:0:1::1", "", 403),
        ("10.1.2.3", "203.0.113.9", 403),
        ("10.1.2.3", "127.0.0.1, 203.0.113.9", 403),
        ("203.0.113.9", "127.0.0.1", 403),
        ("10.1.2.3", "localhost", 403),
        ("10.1.2.3", "127.0.0.1,", 403),
    ],
)
async def test_delay_is_accepted_only_from_the_configured_networks(client: str, forwarded: str, status: int) -> None:
    """Both the peer and the client named by a balancer are checked.

    The balancer adds the last address of the header.
    """
    clock = FakeClock()
    app = app_of("s1", clock)
    headers = {"content-type": "application/json", "x-forwarded-for": forwarded}
    answer = await call(app, "POST", "/delay", b'{"delay": 250}', headers=headers, client=client)

    assert answer.status == status
    await call(app, "GET", "/", client=client)
    assert clock.delays == ([0.25] if status == 200 else [])
    if status == 403:
        assert answer.json["key"] == "client"
        assert "WEBAPP_DELAY_FROM" in answer.json["error"]


async def test_client_that_disconnects_causes_one_log_line(caplog: pytest.LogCaptureFixture) -> None:
    """A traceback would look like a bug."""
    caplog.set_level(logging.INFO)
    await call(app_of("s1", FakeClock()), "POST", "/delay", None)

    assert [(record.getMessage(), record.exc_info) for record in caplog.records] == [("request.abandoned", None)]


async def test_answer_to_a_health_check_has_no_body_and_no_session() -> None:
    """Health checks are frequent."""
    answer = await call(app_of("s1", FakeClock()), "HEAD", "/")

    assert (answer.status, answer.body) == (200, b"")
    assert "set-cookie" not in answer.headers


@pytest.mark.parametrize(("method", "path", "status"), [("GET", "/x", 404), ("PUT", "/", 405), ("GET", "/delay", 405)])
async def test_unknown_page_and_wrong_method_are_refused_with_json(method: str, path: str, status: int) -> None:
    answer = await call(app_of("s1", FakeClock()), method, path)

    assert answer.status == status
    assert answer.json["error"]
