"""The shipped template's sockets and its HTTPS client let nobody in who should stay out."""

import os
import re
import shutil
import stat
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from testbed.balancer import Balancer
from testbed.loopback import free_address
from testbed.web_server import WebServer
from tests.support.auth_server import AuthServer
from tests.support.certificate import Certificate

EXTENDING = """\
{%% extends "rosterd:shipped" %%}
{%% block global %%}
%s
{%% endblock %%}
{%% block frontend %%}
%s
{%% endblock %%}
"""
HASH = "$5$salt$Gcm6FsVtF/Qa77ZKD.iwsJlCVPY0XSMgLJL0Hnww/c1"


@pytest.fixture
def site(tmp_path_factory):
    """A balancer whose runtime socket has a path as short as the package's."""
    run = Path(tempfile.mkdtemp(dir="/tmp"))
    run.chmod(0o755)
    with Balancer(tmp_path_factory.mktemp("b")) as made:
        made.run = run
        made.haproxy.runtime_socket.symlink_to(run / "r.sock")
        made.settings["proxy"]["runtime_socket"] = str(run / "r.sock")
        made.template.write_text(EXTENDING % ("", ""))
        yield made
    shutil.rmtree(run)


def abstract_sockets_of(site):
    return re.findall(r"abns@\S+", site.haproxy.config.read_text())


def test_requests_wait_and_log_in_through_files_that_only_haproxy_can_open(site):
    with AuthServer() as auth:
        login = {"name": "app", "hosts": ["app.test"], "forward_auth": {"service": "auth", "path": "/verify"}}
        of_auth = {"name": "auth", "hosts": ["auth.test"], "static_servers": [f"{auth.address}:{auth.port}"]}
        site.write_settings(
            {"services": [{"name": "nodes", "hosts": ["balancer"], "wait_for_server_s": 60}, login, of_auth]}
        )
        site.start()
        files = list(site.run.glob("r.sock.w.*"))
        assert {stat.S_IMODE(each.stat().st_mode) for each in files} == {0o600}
        assert not abstract_sockets_of(site)
        for is_deleted in False, True:
            for each in site.run.iterdir() if is_deleted else ():
                each.unlink()
            site.until(lambda: all(each.exists() for each in files), "the files")
            site.until(lambda: site.get("app.test")[0] == 302, "the login")
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(site.get)
            site.wait_held(1)
            assert site.daemon.command("reload").returncode == 0
            site.add_web()
            assert waiting.result()[0] == 200


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to become another user")
def test_worker_of_another_user_keeps_abstract_sockets(site):
    site.template.write_text(EXTENDING % ("    user nobody", ""))
    site.write_settings({"services": [{"name": "nodes", "wait_for_server_s": 60}]})
    site.start()
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(site.get)
        site.wait_held(1)
        site.add_web()
        assert waiting.result()[0] == 200
    assert abstract_sockets_of(site)


@pytest.mark.parametrize("is_trusted", [True, False])
def test_operators_lua_believes_only_a_trusted_certificate(site, is_trusted):
    address = free_address()
    certificate = Certificate.make(site.directory, address, address)
    (pem := site.directory / "api.pem").write_text(certificate.bundle)
    server = WebServer.start(address, pem=pem)
    try:
        (script := site.directory / "own.lua").write_text(
            'core.register_service("ask", "http", function(applet)\n'
            f'  local response = core.httpclient():get({{url = "https://{address}:{server.port}/"}})\n'
            "  applet:set_status(response.status == 200 and 200 or 502)\n"
            "  applet:start_response()\n"
            "end)\n"
        )
        trust = f"\n    httpclient.ssl.ca-file {certificate.certificate}" if is_trusted else ""
        site.template.write_text(EXTENDING % (f"    lua-load {script}{trust}", "    http-request use-service lua.ask"))
        site.write_settings()
        site.start()
        assert site.get()[0] == (200 if is_trusted else 502)
    finally:
        server.kill()


def test_site_with_a_password_is_redirected_before_the_first_certificate(site):
    (folder := site.directory / "certificates").mkdir()
    (users := site.directory / "users").write_text(f"ada:{HASH}\n")
    services = [
        {"name": "nodes", "hosts": ["open.test"]},
        {"name": "closed", "hosts": ["closed.test"], "basic_auth_file": str(users)},
    ]
    site.write_settings({"services": services, "tls": {"certificates": str(folder), "bind": f"{site.address}:18443"}})
    site.start()
    site.add_web()
    site.until(lambda: site.get("open.test")[0] == 200, "the open site")
    status, _, headers = site.get("closed.test")
    assert (status, "www-authenticate" in map(str.lower, headers)) == (301, False)
