"""HAProxy names no line for a backend, a table or resolvers that do not exist."""

import subprocess

import pytest

from rosterd.proxy.config_text.diagnostics import explain
from rosterd.proxy.config_text.origins import Origins
from rosterd.proxy.config_text.without_values import RefusedFile, refusal_without_values
from testbed.haproxy_process import BINARY

TEXT = """defaults
    mode http
listen other
    bind 127.0.0.1:1
    server nosuch 127.0.0.1:2
{section} nodes
    mode http
    {line}
{rest}
"""


@pytest.mark.parametrize(
    ("section", "line", "rest"),
    [
        ("listen", "use_backend nosuch", "bind 127.0.0.1:3"),
        ("frontend", "use_backend nosuch", "bind 127.0.0.1:3"),
        ("listen", "default_backend nosuch", "bind 127.0.0.1:3"),
        ("listen", "stick on src table nosuch", "bind 127.0.0.1:3"),
        ("backend", "stick on src table nosuch", ""),
        ("frontend", "http-request track-sc0 src table nosuch", "bind 127.0.0.1:3"),
        ("backend", "http-request deny if { sc_http_req_rate(0,nosuch) gt 1 }", ""),
        ("backend", "stick-table type ip size 1k peers nosuch", ""),
        ("listen", "server a 127.0.0.1:4 resolvers nosuch", "bind 127.0.0.1:3"),
        ("backend", "server a 127.0.0.1:4 resolvers nosuch", ""),
        ("defaults", "default-server resolvers nosuch", "backend app\nserver a 127.0.0.1:4"),
    ],
)
def test_unknown_name_has_its_line_and_its_cause(tmp_path, section, line, rest):
    text, path = TEXT.format(section=section, line=line, rest=rest), tmp_path / "haproxy.cfg"
    path.write_text(text)
    output = subprocess.run([BINARY, "-c", "-f", path], capture_output=True, text=True, check=False).stderr
    message = "\n".join(each for each in output.splitlines() if "ALERT" in each)
    origins = Origins({"mine.j2": f"{{# a comment #}}\n{text}"})
    assert explain(message, str(path), text, origins).startswith("mine.j2:9: ")
    in_status = refusal_without_values(message, RefusedFile(str(path), text, origins))
    assert (in_status.startswith("mine.j2:9: "), "unable to find" in in_status, "nosuch" in in_status) == (
        True,
        True,
        False,
    )


@pytest.mark.parametrize("second", ["nosuch", '"${UNSET-nosuch}"'])
def test_name_in_several_defaults_sections_blames_none(tmp_path, second):
    text = "".join(f"defaults\n    default_backend {name}\n" for name in ("nosuch", second))
    text += "frontend www\n    bind 127.0.0.1:1\n"
    (path := tmp_path / "haproxy.cfg").write_text(text)
    message = subprocess.run([BINARY, "-c", "-f", path], capture_output=True, text=True, check=False).stderr
    explained = explain(message, str(path), text, Origins({"mine.j2": text}))
    assert ("nosuch" in explained, "mine.j2:" in explained) == (True, False)
