"""What a configuration does with its lists."""

import pytest

from rosterd.proxy.lists.uses import shutting_out

LIST = "/etc/a.lst"


@pytest.mark.parametrize(
    ("rule", "by_gain", "by_loss"),
    [
        ("connection reject if { src -f LIST }", True, False),
        ("session silent-drop if listed", True, False),
        ("connection reject unless listed", False, True),
        ("connection reject if !{ src -f LIST }", False, True),
        ("connection accept if listed", False, True),
        ("connection accept unless listed", True, False),
        ("connection reject if listed !{ dst_port 80 }", True, True),
        ("connection track-sc0 src if listed", True, True),
        ("content reject if listed", False, False),
    ],
)
def test_which_edit_may_shut_a_connected_client_out(rule, by_gain, by_loss):
    text = f"frontend www\n    acl listed src -f LIST\n    tcp-request {rule}\n".replace("LIST", LIST)
    assert [LIST in each for each in shutting_out(text)] == [by_gain, by_loss]
