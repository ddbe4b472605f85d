"""A whole login: Chromium, the daemon, HAProxy, oauth2-proxy and an identity provider."""

import http.client
import secrets
import subprocess
from contextlib import closing, contextmanager

from selenium.webdriver import Keys

from testbed.balancer import Balancer
from testbed.loopback import free_address, free_port
from tests.page import oauth2_proxy
from tests.page.identity_provider import CLIENT_ID, IdentityProvider

SSO = {"service": "auth", "path": "/", "prefix": "/oauth2", "headers": ["X-Auth-Request-Email"]}


@contextmanager
def auth_server(provider, endpoint):
    """Run oauth2-proxy with the options of docs/guide/access.md."""
    options = [
        *("--upstream=static://202", "--reverse-proxy", "--set-xauthrequest", "--skip-provider-button"),
        *("--provider=oidc", f"--oidc-issuer-url={provider.url}", f"--client-id={CLIENT_ID}", "--client-secret=none"),
        *(f"--cookie-secret={secrets.token_hex(16)}", "--cookie-secure=false", "--email-domain=example.org"),
    ]
    with subprocess.Popen([oauth2_proxy.install(), f"--http-address={endpoint}", *options]) as process:
        try:
            yield
        finally:
            process.kill()


def status_of(balancer, path="/"):
    with closing(http.client.HTTPConnection(balancer.address, balancer.haproxy.port, timeout=30)) as connection:
        connection.request("GET", path, headers={"X-Auth-Request-Email": "eve@example.org"})
        return connection.getresponse().status


def test_user_logs_in_and_the_application_learns_who_it_is(chromium, tmp_path):
    address = free_address()
    endpoint = f"{address}:{free_port(address)}"
    services = [
        {"name": "nodes", "rules": ["sso"]},
        {"name": "auth", "hosts": ["auth.test"], "static_servers": [endpoint], "check": {"path": "/ping"}},
    ]
    sso = {"forward_auth": SSO, "auth_exempt_paths": ["/hooks"]}
    with IdentityProvider() as provider, Balancer(tmp_path, {"rules": {"sso": sso}, "services": services}) as balancer:
        page = f"http://{balancer.address}:{balancer.haproxy.port}/reports?year=2026"
        with auth_server(provider, endpoint):
            balancer.start()
            balancer.add_web()
            balancer.until(lambda: (status_of(balancer), status_of(balancer, "/hooks")) == (302, 200), "both serve")

            chromium.look(page)
            assert chromium.title == "Log in"
            chromium.element("input").send_keys("ada", Keys.ENTER)
            chromium.until(lambda it: it.evaluate("return location.href") == page, "the browser is back")
            seen = chromium.evaluate_later("fetch(location.href).then((response) => response.text()).then(done)")
            assert "x-auth-request-email: ada@example.org" in seen

        assert status_of(balancer) == 503
