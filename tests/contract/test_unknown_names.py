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
listen nodes
    bind 127.0.0.1:3
    {}
"""


@pytest.mark.parametrize(
    "line",
    [
        "use_backend nosuch",
        "default_backend nosuch",
        "stick on src table nosuch",
        "server a 127.0.0.1:4 resolvers nosuch",
    ],
)
def test_unknown_name_has_its_line_and_its_cause(tmp_path, line):
    text, path = TEXT.format(line), tmp_path / "haproxy.cfg"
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
