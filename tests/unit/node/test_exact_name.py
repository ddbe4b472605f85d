"""When an agent has its exact name, and who holds a name in a balancer's view."""

from ipaddress import ip_address
from pathlib import Path

import pytest

from rosterd.model import Entry, MemberRecord, Status
from rosterd.serf.queries.name_query import NameHolders
from rosterd_node.agent_settings import read_settings
from rosterd_node.member.exact_name import LOST_FILE, VARIABLE, Holder, holder_in
from rosterd_node.member.membership import parse_settings, with_exact_name
from rosterd_node.serf_agent import keeps_name

WEB1 = "NODE=web1\nSERF_ROLE=web\nSERF_JOIN=127.0.0.1\n"


def keeps(settings: str, run: Path) -> bool:
    return keeps_name(read_settings({**parse_settings(settings), "NODE_RUN": str(run)}))


@pytest.mark.parametrize(
    ("line", "stored", "is_kept"),
    [
        ("", "127.0.0.1", True),
        ("", "127.0.0.2", False),
        ("NODE_ADDRESS=127.0.0.2", "127.0.0.2", True),
        ("NODE_ADDRESS=127.0.0.2", "127.0.0.1", False),
        ("SERF_ADVERTISE=127.0.0.2", "127.0.0.1", False),
        ("NODE_ADDRESS=FD00:0::5", "fd00::5", True),
        (f"{VARIABLE}=127.0.0.2", "127.0.0.1", True),
    ],
)
def test_name_is_kept_only_at_the_stored_address(
    line: str, stored: str, tmp_path: Path, capsys, *, is_kept: bool
) -> None:
    assert keeps(with_exact_name(WEB1 + line, stored), tmp_path) is is_kept
    assert (stored in capsys.readouterr().err) is not is_kept


def test_name_that_was_lost_or_never_asked_for_is_not_kept(tmp_path: Path) -> None:
    assert not keeps(WEB1, tmp_path)
    (tmp_path / LOST_FILE).touch()
    assert not keeps(with_exact_name(WEB1, "127.0.0.1"), tmp_path)


def table(status: Status, since: float = 0.0) -> dict[str, Entry]:
    record = MemberRecord(b"web1", ip_address("::ffff:10.0.0.5").packed, 7946, {}, status.value.encode())
    return {"web1": Entry("web1", status, since, record, None)}


async def holder(names: NameHolders) -> Holder | None:
    return holder_in((await names.answer(b"web1")).decode())


@pytest.mark.parametrize("entries", [{}, table(Status.LEFT)])
async def test_name_of_no_member_is_free(entries: dict[str, Entry]) -> None:
    assert await holder(NameHolders(lambda: entries)) is None


async def test_operator_frees_only_the_name_of_a_failed_member_and_only_once() -> None:
    entries = table(Status.ALIVE)
    names = NameHolders(lambda: entries)
    assert not names.free("web1")
    assert await holder(names) == ("alive", "10.0.0.5")
    for failed_at in (1.0, 2.0):
        entries.update(table(Status.FAILED, failed_at))
        assert await holder(names) == ("failed", "10.0.0.5")
        assert names.free("web1")
        assert await holder(names) is None


@pytest.mark.parametrize("response", ["", "[]", '{"error": "busy"}', '{"status": "alive", "address": "\\u001b"}'])
def test_invalid_response_does_not_free_a_name(response: str) -> None:
    with pytest.raises(ValueError, match=r"."):
        holder_in(response)
