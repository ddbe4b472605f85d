import pytest

from rosterd.serf.queries.balancer_query import MAX_PAYLOAD, InvalidPayload
from rosterd.serf.queries.maintenance_query import Message, Switches, message_in, payload_of


def test_later_command_wins_although_its_clock_is_behind():
    closed = Switches().switched("shop", on=True, now_ms=1000)
    reopened = closed.switched("shop", on=False, now_ms=5)
    assert closed.merged(reopened).services == reopened.merged(closed).services == frozenset()


def test_simultaneous_commands_both_count():
    one, two = (Switches().switched(name, on=True, now_ms=7) for name in "ab")
    assert one.merged(two) == two.merged(one) == Switches(7, frozenset("ab"))


def test_longest_list_fits_into_a_message():
    switches = Switches(2**62)
    while (more := switches.switched(f"s{len(switches.services)}", on=True, now_ms=0)).fits:
        switches = more
    message = Message(switches, "x" * 64, "unreachable")
    assert (message_in(payload_of(message)), len(payload_of(message)) <= MAX_PAYLOAD) == (message, True)


@pytest.mark.parametrize(
    "payload",
    [
        b"\xff",
        b"[" * 2000,
        b'{"at":-1,"services":[],"service":"","state":""}',
        b'{"at":1,"services":[[]],"service":"","state":""}',
        b'{"at":1,"services":[],"service":"a;clear map","state":""}',
    ],
    ids=range(5),
)
def test_invalid_payload_is_refused(payload):
    with pytest.raises(InvalidPayload):
        message_in(payload)
