"""The URLs of a service in the status."""

from dataclasses import replace

import pytest

from rosterd.api.urls import urls_of
from rosterd.certificates.changes import CertificateFile
from rosterd.config.listeners import Binds, Listeners, binds_of_settings
from rosterd.settings import ProxySettings, ServiceSettings, Settings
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
    fields = {"tls": TlsSettings(), **balancer}
    proxy = ProxySettings(http_bind=fields.pop("http_bind", ":80"))
    settings = Settings(proxy=proxy, tls=fields["tls"], services=(service,))
    listeners = Listeners(Binds.of(binds_of_settings(settings)))
    assert urls_of(replace(report(), listeners=listeners, **fields), service, is_default=False) == urls


@pytest.mark.parametrize(
    ("lines", "urls"),
    [
        ("mode http\nbind :8443 ssl crt a.pem\ndefault_backend shop", ["https://a.org:8443/"]),
        ("mode http\nbind :443 ssl crt a.pem\nbind :81\ndefault_backend shop", ["http://a.org:81/"]),
        ("bind :444\ndefault_backend shop", ["tcp://*:444"]),
        ("mode http\nbind :81\ndefault_backend other", []),
    ],
)
def test_a_url_follows_the_operators_frontend(lines, urls):
    listeners = Listeners.of(f"frontend www\n{lines}\n", Settings())
    service = ServiceSettings(name="shop", **SITE)
    assert urls_of(replace(report(), listeners=listeners), service, is_default=False) == urls
