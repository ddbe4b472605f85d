"""supervisord stops HAProxy without a kill, however long `hard-stop-after` is."""

import re
import shlex
import subprocess
import sys
from configparser import RawConfigParser
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from testbed.balancer import HAPROXY_HOME, throughout, until
from testbed.haproxy_process import BINARY, HAProxyProcess
from testbed.loopback import free_address
from tests.support.long_server import LongRequest, LongServer

TIMER = re.compile(r"(timeout |stop_within_s=)(\d+)")


def shell_program_of(command: str) -> str:
    _, first, second, *_ = shlex.split(command)
    if first == "-c":
        return second
    return Path(first.replace("%(ENV_NODE_HOME)s", str(HAPROXY_HOME.parent))).read_text(encoding="utf-8")


@pytest.mark.parametrize("file", ["supervisord.conf", "standalone/supervisord.conf"])
def test_open_websocket_delays_the_stop_until_the_timer_ends_it(tmp_path: Path, file: str) -> None:
    shipped, haproxy = RawConfigParser(delimiters=("=",), comment_prefixes=(";",)), HAProxyProcess(tmp_path)
    shipped.read(HAPROXY_HOME / file, encoding="utf-8")
    program = shipped["program:haproxy"]
    script = shell_program_of(program["command"])
    ((_, timer_s),) = TIMER.findall(script)
    assert int(timer_s) < int(program["stopwaitsecs"])
    (tmp_path / "quick.sh").write_text(TIMER.sub(r"\g<1>3", script), encoding="utf-8")
    words = ["/bin/sh", str(tmp_path / "quick.sh"), BINARY, "-W", "-db", "-f", str(haproxy.config)]
    stop = "".join(f"{key}={value}\n" for key, value in program.items() if key.startswith(("stop", "kill")))
    log, own = tmp_path / "supervisord.log", tmp_path / "supervisord.conf"
    own.write_text(
        f"[supervisord]\nnodaemon=true\nlogfile={log}\npidfile={tmp_path}/pid\nchildlogdir={tmp_path}\n"
        f"[program:haproxy]\n{stop}"
        f"command={shlex.join(words)}\n",
        encoding="utf-8",
    )

    def websocket() -> LongRequest | None:
        with suppress(OSError):
            return LongRequest.websocket(haproxy.address, haproxy.port, "any")
        return None

    with ExitStack() as stack:
        web = LongServer.start(free_address())
        stack.callback(web.kill)
        text = haproxy.text("s", f"    server web {web.address}:{web.port}")
        haproxy.config.write_text(f"{text}global\n    hard-stop-after 1h\n", encoding="utf-8")
        supervisor = (sys.executable, "-m", "supervisor.supervisord", "-c", str(own))
        process = stack.enter_context(subprocess.Popen(supervisor, stdout=subprocess.DEVNULL))
        stack.callback(process.terminate)
        connection = stack.enter_context(until(websocket, "HAProxy", 30))
        throughout(connection.is_open, 4, "the WebSocket, since the timer has not begun")
        process.terminate()
        throughout(connection.is_open, 2, "the WebSocket during the graceful stop")
        until(lambda: not connection.is_open(), "the end of the WebSocket", 20)
        process.wait(20)
    assert "stopped: haproxy" in log.read_text(encoding="utf-8")
    assert "SIGKILL" not in log.read_text(encoding="utf-8")
