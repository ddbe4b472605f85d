"""For each key, the later change wins, by file or by socket."""

import json
from dataclasses import replace

from rosterd.proxy.lists.entries import difference, with_changes
from rosterd.proxy.lists.entries_file import FILE_NAME, EntriesFile, KeptList
from rosterd.proxy.lists.ledger import Ledger, Word, changes_between, file_within
from rosterd.system.state_writer import StateWriters


def entries(text):
    return dict(word.encode().partition(b"=")[::2] for word in text.split())


class List:
    """A worker's list and its file. Each command of the tool is seen by a look of its own."""

    def __init__(self, file):
        self.has = self.loaded = self.on_disk = entries(file)
        self.ledger = Ledger()
        self.looks = [self.ledger]

    @property
    def pending(self):
        return difference(self.loaded, self.on_disk)

    def tool(self, changes, again=()):
        self.has = with_changes(self.has, changes)
        self.ledger = self.ledger.after_look(self.loaded, difference(self.loaded, self.has), again, self.pending)
        self.looks.append(self.ledger)
        return self

    def add(self, key):
        return self.tool(entries(key), again=entries(key).keys() & self.has.keys())

    def set(self, entry):
        return self.tool(entries(entry))

    def delete(self, key):
        return self.tool({key.encode(): None})

    def later(self):
        self.looks = [self.ledger]
        return self

    def edit(self, file):
        before, self.on_disk = self.pending, entries(file)
        self.ledger = self.ledger.after_edit(before, self.pending, self.looks)
        return self

    def send(self):
        wanted = self.ledger.for_edit(self.pending)
        self.sent = changes_between(self.ledger, wanted, self.pending)
        self.has, self.loaded, self.ledger = with_changes(self.has, self.sent), self.on_disk, wanted
        return self.later()

    def serves(self, expected):
        """Return whether both this worker, once it has all, and a new one have these entries."""
        new_worker = with_changes(self.on_disk, self.ledger.for_file(self.on_disk).changes)
        return self.send().has == new_worker == entries(expected)


def test_edit_leaves_the_words_on_other_keys():
    assert List("a=1 b=1 c=1").set("a=2").delete("b").add("d=2").edit("a=1 b=1 c=3").serves("a=2 c=3 d=2")


def test_file_wins_over_an_earlier_word():
    assert List("a=1 b=1").set("a=2").delete("b").later().edit("a=3 b=3").serves("a=3 b=3")


def test_word_wins_over_an_edit_that_still_waits():
    assert List("a=1 b=1").edit("a=2 b=2").set("a=3").delete("b").edit("a=2 b=2 c=2").serves("a=3 c=2")
    assert List("a=1").edit("a=2").set("a=3").later().edit("a=4").serves("a=4")


def test_content_that_is_undone_before_it_goes_in_ends_no_word():
    assert List("a b c").delete("a").add("d").later().edit("").delete("b").edit("a b c").serves("c d")


def test_removing_a_key_from_the_file_always_removes_it():
    assert List("a b").add("a").later().edit("b").serves("b")
    assert List("b").add("a").later().edit("a b c").send().edit("b c").serves("b c")


def test_expiring_ban_lifts_no_lasting_one_but_a_second_del_does():
    for both in List("a").add("a"), List("").add("a").add("x").delete("x").later().edit("a b").send().edit("a").send():
        assert both.delete("a").ledger.lifted == entries("a")
        assert both.serves("a")
        assert both.delete("a").serves("")


def test_tool_can_delete_what_it_has_saved():
    saved = List("a").add("b").add("c").later().edit("a b c")
    assert saved.send().sent == {}
    assert saved.add("b").delete("b").delete("c").serves("a")


def test_save_undoes_no_command_that_came_just_after_it():
    assert List("a=1").add("b=1").set("a=2").later().delete("b").set("a=3").edit("a=2 b=1").serves("a=3")


def test_edit_beside_other_words_is_no_save():
    assert List("").add("a").add("b").later().delete("a").edit("a").serves("a b")


def test_worker_with_unknown_content_has_only_the_stored_words():
    ledger = List("a").add("ban").delete("a").ledger
    assert file_within(entries("feed ban new"), [], ledger) == entries("feed new a")


def test_worker_decides_only_where_its_possible_contents_differ():
    contents = [entries("both deleted old"), entries("both deleted new")]
    assert file_within(entries("both new ban"), contents, Ledger()) == entries("both deleted new")


async def test_store_gives_back_any_bytes_but_nothing_that_rules_write(tmp_path):
    words = {b'\xff "': Word(b"", None, None), b"gone": Word(None, b"\xe9", b"\xe9"), b"late": Word(b"3", b"1", None)}
    kept = KeptList(Ledger(words, frozenset({b"gone"}), frozenset({b"\xfe"})), True, "7@1", 120)
    await EntriesFile(tmp_path, StateWriters()).save({"tool": kept, "rule": replace(kept, is_stored=False)})
    assert EntriesFile(tmp_path, StateWriters()).load() == {"tool": kept}
    file = tmp_path / FILE_NAME
    assert (json.loads(file.read_bytes())["version"], file.stat().st_mode & 0o777) == (1, 0o600)
