"""0.9.0 has no messages of the severity NOTE, and may find one in the state directory after a rollback."""

from rosterd.notify.incidents import Announcement, Finding, Notice
from rosterd.notify.outbox import Outbox
from rosterd.notify.store import Store, Stored
from tests.compat.releases import V0_9

WORD_WAITING_MESSAGE = """
import pathlib, sys
from rosterd.notify.store import Store
from rosterd.notify.wording import message_of
stored = Store(*map(pathlib.Path, sys.argv[1:])).read()
assert "web1 is out" in message_of("lb", stored.outboxes["mail"].notices).body
"""


def test_waiting_note_outlives_a_rollback(tmp_path, installed):
    note = Notice(Finding("still out", "web1", severity=0, text="web1 is out", remedy=""), began_at=0.0)
    Store(tmp_path, tmp_path).write(Stored("lb", (Announcement(note, 0.0),), {"mail": Outbox((note,))}))
    installed(V0_9).python("-c", WORD_WAITING_MESSAGE, tmp_path, tmp_path)
