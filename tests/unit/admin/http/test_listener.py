"""The unix socket of the admin interface: its mode from the start, and its group."""

import grp
import os
import stat
from pathlib import Path

import aiohttp
import pytest

from rosterd.admin.http.sockets import listening
from rosterd.errors import AdminAddressTaken
from testbed.reports import EARLY
from tests.support.insight import insight, serving


def mode(path: Path) -> int:
    """Return the permissions of a file."""
    return stat.S_IMODE(path.stat().st_mode)


async def test_socket_is_created_with_its_mode(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """With a later `chmod`, other users could connect for a moment."""
    path = tmp_path / "admin.sock"
    monkeypatch.setattr(Path, "chmod", None)
    before = os.umask(0)
    try:
        async with listening(f"unix:{path}", None):
            assert mode(path) == 0o660
        assert os.umask(0) == 0
    finally:
        os.umask(before)


async def test_socket_has_the_configured_group(tmp_path: Path) -> None:
    """The test uses a group of its own user. Root may use every group."""
    path = tmp_path / "admin.sock"
    candidates = [each.gr_gid for each in grp.getgrall()] if os.geteuid() == 0 else os.getgroups()
    gid = next((each for each in candidates if each != os.getegid()), os.getegid())
    async with serving(f"unix:{path}", insight(lambda: EARLY), socket_group=grp.getgrgid(gid).gr_name):
        assert path.stat().st_gid == gid
        assert mode(path) == 0o660
        connector = aiohttp.UnixConnector(str(path))
        async with (
            aiohttp.ClientSession("http://any.name.will.do", connector=connector) as session,
            session.get("/healthz") as answer,
        ):
            assert answer.status == 200


async def test_unknown_group_is_reported_with_the_remedy(tmp_path: Path) -> None:
    with pytest.raises(AdminAddressTaken, match=r"admin\.socket_group no-such-group: .*groupadd --system"):
        async with listening(f"unix:{tmp_path}/admin.sock", "no-such-group"):
            pass
