"""Ordinary applications and requests that default health checks, retries and forwarding headers must not break."""

import time
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.apps.applications import (
    BEHIND_LOGIN,
    DJANGO_HTTPS,
    DJANGO_PRODUCTION,
    FASTAPI,
    FLASK,
    FLASK_TWO_WORKERS,
    NGINX,
    NODE,
    SLOW_HOME_PAGE,
    WEBSOCKETS,
)
from tests.apps.clients import AT_ONCE, failed, load, request, send

MAX_DELIVERIES = 4


@pytest.mark.parametrize(
    "application", [FASTAPI, DJANGO_PRODUCTION, WEBSOCKETS, SLOW_HOME_PAGE], ids=lambda one: one.name
)
def test_application_is_served_without_check_settings(cluster, application):
    """They reject HEAD, reject unknown hosts, have no page at all, and are slow."""
    cluster.join(application)
    samples = send(load(cluster.rosterd.haproxy, application, most=3))
    assert [sample.status for sample in samples] == [200] * 3


def test_site_behind_a_login_is_served_without_check_settings(cluster):
    cluster.join(BEHIND_LOGIN)
    credentials = {"Authorization": "Basic " + b64encode(b"user:password").decode()}
    assert request(cluster.rosterd.haproxy, "/")[0] == 401
    assert request(cluster.rosterd.haproxy, "/", credentials) == (200, b"Hello")


def test_request_that_crashes_its_server_leaves_most_servers_alive(cluster, report):
    servers = cluster.join(NODE, 10)

    def crashed_by(front):
        assert request(front, "/%E0")[0] in {502, 503}
        return [server for server in servers if "URIError" in server.log]

    [control] = crashed_by(cluster.control.haproxy)
    control.kill()
    control.spawn()
    control.wait_listening()
    cluster.wait_healthy()

    ours = crashed_by(cluster.rosterd.haproxy)
    report(NODE, "GET /%E0: servers crashed, of 10", len(ours), 1)
    assert 1 <= len(ours) <= MAX_DELIVERIES
    cluster.crash(ours)
    assert failed(send(load(cluster.rosterd.haproxy, NODE, most=20))) == []


def test_dropped_request_is_delivered_a_few_times_at_most(cluster, report):
    [server] = cluster.join(NGINX)

    def deliveries(front):
        path = f"/drop/{front.address}/"
        assert request(front, path)[0] == 502
        return (server.directory / "access.log").read_text().count(path)

    ours, control = map(deliveries, cluster.fronts)
    report(NGINX, "return 444: deliveries of one request", ours, control)
    assert 1 <= ours <= MAX_DELIVERIES
    assert request(cluster.rosterd.haproxy, "/") == (200, b"Hello")


def test_saturated_servers_lose_no_request(cluster, report):
    """Health checks wait in the same queue as the requests, for up to six seconds."""
    cluster.join(FLASK_TWO_WORKERS, 3)

    def saturate(front):
        burst = load(front, FLASK, path="/sleep/0.5", rate=AT_ONCE, most=72)
        return send(burst, load(front, FLASK, path="/sleep/0.5", rate=6, most=48))

    ours, control = map(saturate, cluster.fronts)
    report(FLASK, "72 slow requests at once on 6 workers", ours, control)
    assert (len(ours), failed(ours)) == (120, [])


def test_slow_upload_to_the_only_worker_loses_no_request(cluster, report):
    cluster.join(FLASK)

    def slow_body():
        for _ in range(100):
            yield bytes(10_000)
            time.sleep(0.1)

    def beside_an_upload(front):
        with ThreadPoolExecutor() as pool:
            upload = pool.submit(request, front, "/upload", {"Content-Length": "1000000"}, slow_body())
            samples = send(load(front, FLASK, rate=12, most=120))
        assert upload.result() == (200, b"1000000")
        return samples

    ours, control = map(beside_an_upload, cluster.fronts)
    report(FLASK, "upload of 10 s to the only worker", ours, control)
    assert (len(ours), failed(ours)) == (120, [])


def test_django_sees_https_only_from_a_trusted_proxy(cluster):
    """Behind a cloud balancer that ends TLS, Django would otherwise redirect to HTTPS for ever."""
    cluster.join(DJANGO_HTTPS)

    def status(scheme):
        headers = {"Host": DJANGO_HTTPS.host, "X-Forwarded-Proto": scheme}
        return request(cluster.rosterd.haproxy, DJANGO_HTTPS.page, headers)[0]

    assert status("https") == 301
    cluster.rosterd.reload({"proxy": {"trusted_proxies": ["127.0.0.0/8"]}})
    assert (status("https"), status("http")) == (200, 301)
