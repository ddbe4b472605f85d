"""What Debian's own HAProxy leaves to its successor, which does not start as root."""

import os
import socket
from pathlib import Path

import pytest

from rosterd.paths import PACKAGED_DROP_IN, UNIT_DROP_IN
from rosterd.proxy import start_forecast
from rosterd.proxy.process import Capability, ProcessContext
from rosterd.proxy.start_check import needs_of
from rosterd.settings import ProxySettings

OWNER = os.geteuid()


@pytest.mark.parametrize(
    ("uid", "capabilities", "protection", "lines"),
    [
        (OWNER + 1, 0, "1", [2]),
        (OWNER, 0, "1", []),
        (OWNER + 1, 1 << Capability.FOWNER, "1", []),
        (OWNER + 1, 0, "0", []),
    ],
)
def test_socket_of_another_user_is_an_obstacle(tmp_path, monkeypatch, uid, capabilities, protection, lines):
    monkeypatch.chdir(tmp_path)  # the whole path may be too long for a socket
    with socket.socket(socket.AF_UNIX) as left:
        left.bind("old.sock")
    Path("sysctl").write_text(f"{protection}\n")
    needs = needs_of("global\n    stats socket /old.sock\n    stats socket /new.sock\n")
    context = ProcessContext(tmp_path, None, None, uid, None, capabilities, None, is_in_other_network=False)
    found = start_forecast.foreign_sockets(needs, context, Path("sysctl"))
    assert [number for (number, _), _ in found] == lines


def test_group_of_debians_file_is_an_obstacle_before_the_group_of_the_unit_exists(monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    found = start_forecast.start_problems(
        "global\n    user haproxy\n    group haproxy\n", ProxySettings(), None, (2, 6)
    )
    assert [words for (_, words), _ in found] == ["group haproxy"]


@pytest.mark.parametrize(
    ("drop_ins", "is_obstacle"), [((PACKAGED_DROP_IN,), False), ((UNIT_DROP_IN,), False), ((), True)]
)
def test_daemons_user_judges_a_socket_folder_as_haproxys_user(tmp_path, monkeypatch, drop_ins, is_obstacle):
    """The folder belongs to HAProxy's user. Without systemd, HAProxy runs as the user that checks."""
    for name in drop_ins:
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).touch()
    daemon = OWNER + 1
    monkeypatch.setattr(start_forecast, "_ROOT", tmp_path)
    monkeypatch.setattr(start_forecast, "number_of", lambda _, name: {"rosterd": daemon, "haproxy": OWNER}[name])
    monkeypatch.setattr(os, "geteuid", lambda: daemon)
    monkeypatch.setattr(os, "access", lambda *_, **__: False)
    found = start_forecast.start_problems(f"global\n    stats socket {tmp_path}/a\n", ProxySettings(), None, (2, 6))
    assert bool(found) == is_obstacle
