"""Servers of different members with one cookie."""

from collections import deque

from rosterd.api.same_cookies import CookieIndex, same_cookies_answer
from testbed.members import record, table_of

TABLE = table_of(record("a", "10.0.0.1"), record("b", "10.0.0.2"), record("c", "10.0.0.3", status="failed"))


def groups(index, **cookies):
    """Follow the servers, which are given as SERVICE_MEMBER or SERVICE_MEMBER_PORT."""
    keys = (tuple(key.replace("_", "/", 1).replace("_", ":").split("/")) for key in cookies)
    deque(index.follow({key: ("check", "cookie", value) for key, value in zip(keys, cookies.values(), strict=True)}))
    return [(each["service"], each["members"]) for each in same_cookies_answer(index.shared, TABLE)]


def test_only_two_alive_members_in_one_backend_count():
    index = CookieIndex()
    assert groups(index, web_a="x", web_b="y") == []
    assert groups(index, web_a="x", web_b='"x"') == [("web", ["a", "b"])]
    assert groups(index, web_a="x", api_b="x") == []
    assert groups(index, web_a="x", web_c="x") == []
    assert groups(index, web_a_1="x", web_a_2="x") == []
    assert groups(index, web_a_1="x", web_a_2="x", web_b_1="x") == [("web", ["a", "b"])]
    assert (groups(index), index.shared) == ([], {})


def test_standby_may_share_a_cookie():
    index = CookieIndex()
    deque(index.follow({("web", "a"): ("cookie", "x"), ("web", "b"): ("cookie", "x", "backup")}))
    assert index.shared == {}
    deque(index.follow({("web", "a"): ("cookie", "x"), ("web", "b"): ("backup", "cookie", "x", "no-backup")}))
    assert index.shared == {("web", "x"): {"a", "b"}}
