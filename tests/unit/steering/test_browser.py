"""The rehearsal of a page, against a real web server."""

from ipaddress import ip_address
from types import SimpleNamespace

import pytest
from aiohttp import test_utils, web

from rosterd.model.counters import NOTHING
from rosterd.releases.evidence import Evidence
from rosterd.releases.rehearsal import Visit, compare, remembered
from rosterd.releases.routes import LOOP
from rosterd.releases.switch import Switch, mark_of
from rosterd.settings import ServiceSettings
from rosterd.steering.browser import Browser

PAGE = """<base href="/app/static/"><a href="/app/logout">out</a><link rel=icon href=icon.png>
<script src="a.js?v=1&amp;x"></script><LINK REL="Stylesheet" HREF="https://shop/app/b.css">
<script src="//cdn.test/app/c.js"></script><script src="/other/d.js"></script><script src="//shop:81/app/e.js"></script>
<!-- <script src=f.js></script> --><template><script src=g.js></script></template><script src="http://["></script>
<script type="text/plain" src=h.js></script><script src="data:,1"></script>"""


async def test_page_is_loaded_with_its_cookies_and_only_its_own_files():
    seen = []

    async def app(request):
        seen.append(request.path_qs)
        assert (request.host, request.headers["x-forwarded-proto"], request.headers["x-key"]) == ("shop", "https", "1")
        if "session" not in request.cookies:
            return web.Response(status=302, headers={"location": "/", "set-cookie": "session=1; Secure; Path=/"})
        if seen.count("/b.css") == 1 and request.path == "/b.css":
            return web.Response(status=500)
        return web.Response(text=PAGE, content_type="text/html") if request.path == "/" else web.Response()

    keys = {"paths": ["/app"], "strip_path": True, "restore_prefix": True, "request_headers": {"X-Key": "1"}}
    async with test_utils.RawTestServer(app) as started:
        server = SimpleNamespace(address=ip_address(started.host), port=started.port)
        browser = Browser(server, ServiceSettings(name="shop", **keys), (), lambda _, path: path.startswith("/app/"))
        assert await browser.visit("https://shop/app/") == Visit(200, files=2)
    assert sorted(seen) == ["/", "/", "/b.css", "/b.css", "/static/a.js?v=1&x"]


def history(status):
    evidence = Evidence()
    evidence.note_old(NOTHING, {f"answered/1/{status}/3/0/0/GET::00:/": 5}, {1})
    return remembered("/", evidence)


LACKING = Visit(200, missing={"/app-2b7f9c.js": 404})


@pytest.mark.parametrize(
    ("old", "new", "options", "is_worse"),
    [
        (Visit(200), Visit(403), {}, True),
        (Visit(200), Visit(403), {"closes": {mark_of("/")}}, False),
        (Visit(200), Visit(404), {"is_rollback": True}, False),
        (Visit(200), Visit(500), {"is_rollback": True}, True),
        (Visit(404), Visit(401), {}, False),
        (Visit(404), Visit(500), {}, True),
        (Visit(500), Visit(500), {}, False),
        (Visit(200, missing={"/app-1a8e3d.js": 404}), LACKING, {}, False),
        (Visit(200, missing={"/legacy.js": 404}), LACKING, {}, True),
        (None, Visit(404), {}, False),
        (None, Visit(LOOP), {}, True),
        (None, LACKING, {}, True),
        (history(200), Visit(404), {}, True),
        (history(200), Visit(401), {}, False),
        (history(404), Visit(404), {}, False),
        (history(500), Visit(500), {}, False),
    ],
)
def test_only_a_fault_that_is_new_fails_a_release(old, new, options, is_worse):
    assert compare("/", old, new, Switch("", "", "", "", **options)).is_worse is is_worse
