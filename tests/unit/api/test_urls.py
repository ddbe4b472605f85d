"""The URLs of a service in the status."""

from dataclasses import replace

import pytest

from rosterd.api.urls import urls_of
from rosterd.certificates.changes import CertificateFile
from rosterd.settings import ServiceSettings
from rosterd.settings.sections import TlsSettings
from tests.support.explained import report

SITE = {"hosts": ["a.org"]}


def https(**tls):
    certificate = CertificateFile("a.pem", ("a.org",), 2e9)
    return {"tls": TlsSettings(certificates="/certificates", **tls), "certificates": (certificate,)}


@pytest.mark.parametrize(
    ("route", "balancer", "urls"),
    [
        ({"hosts": ["a.org", "b.org"], "paths": ["/api"]}, {}, ["http://a.org/api", "http://b.org/api"]),
        (SITE, {"http_bind": "[::]:8080,:81"}, ["http://a.org:8080/"]),
        (SITE, https(), ["https://a.org/"]),
        (SITE, https(bind=":8443"), ["https://a.org:8443/"]),
        (SITE, https(bind=":8443", public_port=443), ["https://a.org/"]),
        (SITE, https() | {"certificates": ()}, ["http://a.org/"]),
        ({"paths": ["/api"]}, {}, ["http://*/api"]),
        ({"mode": "tcp", "bind": ":5432"}, {}, ["tcp://*:5432"]),
        ({}, {}, []),
    ],
)
def test_a_url_has_the_scheme_and_the_port_of_the_balancer(route, balancer, urls):
    service = ServiceSettings(name="shop", match={"role": "shop"}, port=8000, **route)
    assert urls_of(replace(report(), **balancer), service, is_default=False) == urls
