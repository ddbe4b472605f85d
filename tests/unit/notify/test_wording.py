import pytest

from rosterd.notify.incidents import Finding, Notice
from rosterd.notify.wording import message_of


def test_message_of_many_sites_is_short_and_names_each():
    sites = [Notice(Finding("not serving", f"site{n:02}", 2, f"site{n:02} has no server", "ask"), 0) for n in range(20)]
    lost = Finding("missing", "web2", 1, "web2 is lost", "boot it", is_lost_machine=True, headline="web2 is missing")
    message = message_of("lb1", [Notice(lost, 0), *sites])
    assert all(words in message.title for words in ("lb1", "CRITICAL", "not serving", "web2"))
    assert all(words in message.body for words in ("web2 is lost", "boot it", *(f"site{n:02}" for n in range(20))))
    assert len(message.body) < 500
    assert message.level == "failure"


def test_title_of_a_failed_change_names_the_full_disk():
    failed, full = Finding("apply failed", "", 2, "", ""), Finding("disk full", "", 1, "", "", headline="no room")
    assert message_of("lb1", [Notice(full, 0), Notice(failed, 0)]).title.endswith("apply failed, no room")


@pytest.mark.parametrize("markup", ["@", "<", ">", "&#64;", "](", "\r", "\nBcc:", "\u202e", "\udcff"])
def test_text_of_a_member_mentions_nobody_and_hides_nothing(markup):
    text = f"before{markup}channel"
    message = message_of(text, [Notice(Finding("refused", text, 1, text, text), 0)])
    assert markup not in message.title + message.body
    assert (message.title + message.body).count("channel") == 4
