"""Validation by pebble behind a CDN, and with a long `Retry-After`."""

import asyncio
import socket
import subprocess
from contextlib import contextmanager

import pytest

from rosterd.certificates.acme.own_check import check
from testbed.loopback import free_port
from testbed.polling import until
from tests.faults.acme_site import PORT, A, Site
from tests.faults.pebble import Pebble
from tests.support.certificate import Certificate

CDN = """
defaults
    mode http
    timeout connect 30s
    timeout client 30s
    timeout server 30s
listen cdn
    bind {address}:{port}
    bind {address}:443 ssl crt {pem}
    http-request redirect prefix https://a.example.org if {{ hdr_beg(host) moved. }}
    http-request redirect prefix http://a.example.org:{port} if {{ hdr_beg(host) port. }}
    http-request redirect location /login if {{ hdr_beg(host) path. }}
    http-request redirect prefix https://%[hdr(host),host_only] code 301 if !{{ ssl_fc }} || {{ hdr_beg(host) loop. }}
    http-request return status 526 if {{ hdr_beg(host) strict. }} || !{{ ssl_fc_has_sni }}
    server origin {origin} ssl verify none
"""


@pytest.fixture
def ca(tmp_path):
    with Pebble(tmp_path) as pebble:
        yield pebble


@contextmanager
def cdn_before(site):
    def listens():
        with socket.socket() as probe:
            return probe.connect_ex((address, 443)) == 0

    address, port = site.ca.address, free_port(site.ca.address)
    pem, config = site.directory / "cdn.pem", site.directory / "cdn.cfg"
    pem.write_text(Certificate.make(site.directory, "cdn.test", address).bundle)
    config.write_text(CDN.format(address=address, port=port, pem=pem, origin=f"{site.address}:{PORT}"))
    site.ca.send_challenges_through(address, port)
    with subprocess.Popen(["haproxy", "-db", "-f", config]) as process:
        try:
            until(listens, "the CDN")
            yield
        finally:
            process.kill()


def test_check_follows_the_redirect_of_a_cdn(tmp_path, ca):
    def problem(label, thumbprint):
        return asyncio.run(check(f"{label}.example.org", thumbprint, [ca.resolver]))

    with Site(tmp_path / "site", ca, A) as site, cdn_before(site):
        site.start()
        site.wait_served(site.add_web())
        site.wait_state("valid", A)
        assert site.get_secure(A).status == 200
        assert site.daemon.events("acme.check_failed") == []

        thumbprint = site.daemon.status()["acme"]["thumbprint"]
        assert problem("moved", thumbprint) == ""
        assert "526" in problem("strict", thumbprint)
        assert all(problem(label, thumbprint) for label in ("port", "path", "loop"))
        assert problem("a", "of-another-account")


def test_long_retry_after_does_not_park_an_order(tmp_path, ca):
    def with_a_day_to_wait(path, forward):
        status, headers, body = forward()
        if path.startswith("/chalZ/"):
            headers["Retry-After"] = "86400"
        return status, headers, body

    ca.intercept = with_a_day_to_wait
    with Site(tmp_path / "site", ca, A) as site:
        site.start()
        until(lambda: site.row(A).get("state") == "valid", "the certificate", 120, every_s=1)
        assert ca.orders == 1
