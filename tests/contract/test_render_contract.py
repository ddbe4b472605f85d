"""A real HAProxy accepts the rendered configurations, also with each template of docs/reference/templates.md."""

import re
import subprocess
from pathlib import Path

import pytest

from rosterd.certificates.keeper import write_copies
from rosterd.proxy.config_text.state_file import NO_HEALTH
from rosterd.settings import ProxySettings, ServiceSettings, TlsSettings
from testbed.haproxy_process import BINARY
from tests.fixtures.render.record import CASES, FOLDER, TREE
from tests.support.certificate import Certificate
from tests.support.rendering import compile_template, recipes, render


@pytest.mark.parametrize("case", CASES)
def test_haproxy_accepts_each_golden_file(case: str, tmp_path: Path) -> None:
    """The map of host names is replaced, since the golden file names a path that does not exist here."""
    text = (FOLDER / f"{case}.cfg").read_text(encoding="utf-8")
    (tmp_path / "haproxy.cfg").write_text(re.sub(r'(map\w*)\("[^"]*"', r"\1(/dev/null", text), encoding="utf-8")
    command = [BINARY, "-c", "-f", str(tmp_path / "haproxy.cfg")]
    result = subprocess.run(command, cwd=TREE, capture_output=True, text=True, timeout=30, check=False)
    assert result.returncode == 0, result.stderr


def test_haproxy_accepts_every_key_of_tls(tmp_path: Path) -> None:
    """The configuration is valid for a version without QUIC too, and has no HTTP/3 there."""
    authority = Certificate.make(tmp_path, "authority.example", "127.0.0.1")
    proxy = ProxySettings(config_file=tmp_path / "haproxy.cfg", runtime_socket=tmp_path / "haproxy.sock")
    proxy.server_state_file.write_text(NO_HEALTH, encoding="utf-8")
    proxy.hosts_file.touch()
    write_copies(proxy.tls_dir, {}, {})
    tls = TlsSettings(
        certificates=tmp_path,
        bind="127.0.0.1:8443,[::1]:8443",
        min_version="1.3",
        hsts_max_age_s=60,
        http3=True,
        client_ca_file=authority.certificate,
        acme_challenge="127.0.0.1:8402",
    )
    template = compile_template((TREE / "haproxy" / "haproxy.cfg.j2").read_text(encoding="utf-8"), "shipped")
    text = render(template, "s", proxy, (ServiceSettings(name="nodes"),), (), tls)
    proxy.config_file.write_text(text, encoding="utf-8")
    command = [BINARY, "-c", "-f", str(proxy.config_file)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    assert (result.returncode, result.stderr) == (0, "")


@pytest.mark.parametrize("chapter", recipes())
def test_haproxy_accepts_each_recipe_of_the_template_guide(chapter: str, tmp_path: Path) -> None:
    """There are services of both modes."""
    proxy = ProxySettings(
        http_bind=":80,:443",
        config_file=tmp_path / "haproxy.cfg",
        template_file=tmp_path / "haproxy.cfg.j2",
        runtime_socket=tmp_path / "haproxy.sock",
        last_server_grace_s=5,
    )
    proxy.server_state_file.write_text(NO_HEALTH, encoding="utf-8")  # as the daemon does when it starts
    proxy.hosts_file.touch()
    services = (ServiceSettings(name="nodes"), ServiceSettings(name="postgres", mode="tcp", bind=":5432"))
    (tmp_path / "blocked.lst").write_text("192.0.2.1\n", encoding="utf-8")
    recipe = recipes()[chapter].replace("/etc/rosterd", str(tmp_path))
    text = render(compile_template(recipe, chapter), "s", proxy, services, ())
    (tmp_path / "haproxy.cfg").write_text(text, encoding="utf-8")
    command = [BINARY, "-c", "-f", str(tmp_path / "haproxy.cfg")]
    result = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    assert (result.returncode, result.stderr) == (0, "")
    assert ":wait" not in result.stdout + result.stderr, "a warning about the frontend in which requests wait"
