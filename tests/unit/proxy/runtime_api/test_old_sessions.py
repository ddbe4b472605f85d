"""Sessions of an old worker, read from recorded lines of HAProxy 2.6 and 3.4."""

import pytest

from rosterd.errors import ProxyGarbled
from rosterd.proxy.runtime_api.master import Session, connections_in, sessions_in

LINES = {
    "2.6": "0x564301c9e620: proto=tcpv4 src=127.0.0.1:46488 fe=traffic be=nodes srv=web1 ts=00 epoch=0 age=1h05m "
    "calls=4 rate=0 cpu=0 lat=0 rq[f=49c40080h,i=0,an=8000h,rx=,wx=,ax=] rp[f=80040202h,i=0,an=4000000h,rx=59s,wx=,ax=]"
    " scf=[8,80h,fd=14] scb=[8,11h,fd=15] exp=56s rc=0 c_exp=",
    "3.4": "0x7f8ab4c81a00: proto=tcpv4 src=127.0.0.1:46488 fe=traffic be=nodes srv=web1 ts=00 epoch=0 age=1h05m "
    "calls=4 rate=0 cpu=0 lat=0 rq[f=848000h,i=0,an=8000h,ax=] rp[f=80040101h,i=0,an=4000000h,ax=] "
    "scf=[8,402h,fd=13,rex=,wex=] scb=[8,1011h,fd=14,rex=59s,wex=] exp=55s rc=0 c_exp=",
}

OF_THE_DAEMON = "0x7f1660042f40: proto=sockpair src=unix:2 fe=GLOBAL be=<NONE> srv=<none> ts=00 epoch=0 age=0s calls=1 "


@pytest.mark.parametrize("version", LINES)
def test_session_has_its_client_server_and_age(version: str) -> None:
    line = LINES[version]
    expected = Session(line.partition(":")[0], "127.0.0.1:46488", "nodes", "web1", 3900)
    assert list(sessions_in(f"{OF_THE_DAEMON}\n{line}\n\n")) == [expected]


@pytest.mark.parametrize(
    ("age", "seconds"), [("0s", 0), ("59s", 59), ("1m05s", 65), ("23h59m", 86340), ("1d2h", 93600), ("", 0)]
)
def test_age_is_a_number_of_seconds(age: str, seconds: int) -> None:
    (session,) = sessions_in(LINES["2.6"].replace("age=1h05m", f"age={age}").replace("srv=web1", "srv=<none>"))
    assert (session.age_s, session.server) == (seconds, "")


def test_idle_connections_are_counted() -> None:
    assert connections_in("CurrConns: 12\nCurrSslConns: 5\n") == 12
    with pytest.raises(ProxyGarbled):
        connections_in("Unknown command")
