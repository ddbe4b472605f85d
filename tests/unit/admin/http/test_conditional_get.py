"""Conditional requests: a client that polls gets 304 while nothing has changed."""

from collections.abc import AsyncIterator
from dataclasses import replace

import aiohttp
import pytest
import pytest_asyncio

from rosterd.model import AdminState, Member, RunningServer
from rosterd.model.running import CheckFailure
from rosterd.policy.hold import OVERDUE
from rosterd.report import Report
from testbed.loopback import free_port
from testbed.reports import RUNNING, SEEN, at_work
from tests.support.insight import insight, serving

PATHS = ["/v1/status", "/v1/members"]


class Daemon:
    """An admin interface whose report can be changed."""

    def __init__(self, session: aiohttp.ClientSession) -> None:
        """Start with the report of a working daemon."""
        self.report: Report = at_work()
        self.session = session

    async def get(self, path: str, known: str = "") -> tuple[int, str, bytes]:
        """Return status, tag and body."""
        headers = {"If-None-Match": known} if known else {}
        async with self.session.get(path, headers=headers) as response:
            return response.status, response.headers["ETag"], await response.read()


@pytest_asyncio.fixture
async def daemon() -> AsyncIterator[Daemon]:
    """Serve on loopback."""
    listen = f"127.0.0.1:{free_port()}"
    async with aiohttp.ClientSession(f"http://{listen}") as session:
        made = Daemon(session)
        async with serving(listen, insight(lambda: made.report)):
            yield made


@pytest.mark.parametrize("path", PATHS)
async def test_tag_does_not_depend_on_ages(daemon: Daemon, path: str) -> None:
    _, tag, body = await daemon.get(path)
    daemon.report = replace(daemon.report, now=daemon.report.now + 5)
    assert tag.startswith('W/"')
    assert await daemon.get(path, tag) == (304, tag, b"")
    status, same, later = await daemon.get(path)
    assert (status, same) == (200, tag)
    assert later != body


@pytest.mark.parametrize("path", PATHS)
async def test_changed_answer_has_another_tag(daemon: Daemon, path: str) -> None:
    _, tag, _ = await daemon.get(path)
    table = daemon.report.table
    fewer = dict(list(table.entries.items())[1:])
    daemon.report = replace(daemon.report, table=replace(table, entries=fewer), reloads=daemon.report.reloads + 1)
    status, other, body = await daemon.get(path, tag)
    assert status == 200
    assert other != tag
    assert body


def at_work_with(one: RunningServer, other: RunningServer) -> Report:
    """Return the report of a daemon whose HAProxy runs two servers."""
    servers = {"web-1": one, "web-2": replace(other, name="web-2", id=2)}
    return replace(at_work(), running=replace(RUNNING, backends={"nodes": servers}))


def with_overdue_hold(report: Report) -> Report:
    """Return the report with another reason for a kept server."""
    assert report.decision is not None
    held = tuple(replace(hold, why=OVERDUE) for hold in report.decision.held)
    return replace(report, decision=replace(report.decision, held=held))


UP, DOWN = replace(SEEN, up=True), replace(SEEN, up=False)
SUCCESSIVE_REPORTS = [
    at_work_with(UP, DOWN),
    at_work_with(DOWN, UP),
    at_work_with(replace(DOWN, check_failure=CheckFailure.CONNECT_TIMEOUT), UP),
    at_work_with(replace(UP, out_by_agent=AdminState.DRAIN), UP),
    at_work_with(replace(UP, out_by_tracked=AdminState.DRAIN), UP),
    at_work_with(UP, UP),
    with_overdue_hold(at_work_with(UP, UP)),
    replace(at_work_with(UP, UP), departed={("nodes", "web-1"): 99.0}),
    replace(at_work_with(UP, UP), template_servers=frozenset({("nodes", "web-1")})),
    replace(at_work_with(UP, UP), running=None),
    replace(at_work_with(UP, UP), action_error="HAProxy refuses it"),
]
"""Successive reports of a daemon. Two neighbours differ in something other than an age or a traffic figure."""


@pytest.mark.parametrize("path", ["/v1/status", "/v1/status?limit=5"])
async def test_each_change_leads_to_another_tag(daemon: Daemon, path: str) -> None:
    """The number of servers in each state and the digest of all servers may be equal before and after the change."""
    tags: list[str] = []
    for report in SUCCESSIVE_REPORTS:
        daemon.report = report
        status, tag, _ = await daemon.get(path, tags[-1] if tags else "")
        assert status == 200
        assert await daemon.get(path, tag) == (304, tag, b"")
        tags.append(tag)
    assert len(set(tags)) == len(tags)


async def test_tag_of_an_earlier_process_does_not_match(daemon: Daemon) -> None:
    """In a container, each process has the same process id."""
    daemon.report = at_work_with(UP, DOWN)
    _, tag, _ = await daemon.get("/v1/status")
    listen = f"127.0.0.1:{free_port()}"
    async with (
        serving(listen, insight(lambda: at_work_with(DOWN, UP))),
        aiohttp.ClientSession(f"http://{listen}") as session,
    ):
        assert (await Daemon(session).get("/v1/status", tag))[0] == 200


async def test_tag_matches_only_the_same_answer(daemon: Daemon) -> None:
    """The tag of another path does not match. One of several tags does, and so does `*`."""
    _, tag, _ = await daemon.get("/v1/status")
    assert (await daemon.get("/v1/members", tag))[0] == 200
    assert (await daemon.get("/v1/status", f'"x", {tag}'))[0] == 304
    assert (await daemon.get("/v1/status", "*"))[0] == 304


async def test_changed_tag_of_a_member_changes_the_etag(daemon: Daemon) -> None:
    """Members choose the names of their tags. Only fields of the daemon itself may be ignored as volatile."""
    _, tag, _ = await daemon.get("/v1/members")
    entries = dict(daemon.report.table.entries)
    name, entry = next((name, entry) for name, entry in entries.items() if isinstance(entry.subject, Member))
    assert isinstance(entry.subject, Member)
    entries[name] = replace(entry, subject=replace(entry.subject, tags={**entry.subject.tags, "release_s": "2"}))
    daemon.report = replace(daemon.report, table=replace(daemon.report.table, entries=entries))
    assert (await daemon.get("/v1/members", tag))[0] == 200


@pytest.mark.parametrize("path", PATHS)
async def test_caches_have_to_revalidate_each_answer(daemon: Daemon, path: str) -> None:
    """A proxy between client and daemon must not show an old state. The header is in 304 answers too."""
    async with daemon.session.get(path) as response:
        assert response.headers["Cache-Control"] == "no-cache"
        tag = response.headers["ETag"]
    async with daemon.session.get(path, headers={"If-None-Match": tag}) as response:
        assert (response.status, response.headers["Cache-Control"]) == (304, "no-cache")
