"""After an edit through the runtime API, a list answers as in a HAProxy that has started from the edited file.

`LIST_SEED` and `LIST_EDITS` try other and more edits.
"""

import os
import random
import re
import time
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from rosterd.proxy.lists import entries
from rosterd.proxy.lists.entries import Unfit
from rosterd.proxy.lists.followed_list import FollowedList
from rosterd.proxy.lists.ledger import Ledger
from rosterd.proxy.lists.list_edit import ListEdit, make_together
from rosterd.proxy.lists.live_list import LiveList
from rosterd.proxy.lists.session import session_with
from rosterd.proxy.referenced_files.references import Reference
from rosterd.proxy.socket import HAProxySocket
from testbed.haproxy_process import HAProxyProcess

SEED = int(os.environ.get("LIST_SEED", "1"))
EDITS = int(os.environ.get("LIST_EDITS", "6"))

WORDS = ["a", "A", "ab", "aB", "abc", "b", "bc", "/a/", "/a/b", "a.b", "x;y", "x\\y", "<<", "é", '"q"', "#0x1", "@1"]
NETWORKS = ["10.0.0.0/8", "10.9.0.0/8", "10.1.0.0/16", "10.1.0.0/255.255.0.0", "10.0.0.1/255.0.0.255", "10.1.1.1"]
NETWORKS += ["10.1.1.1/32", "10.2.0.1", "10.3.0.0/24", "192.0.2.7", "2001:db8::/32", "2001:DB8::/32", "2001:db8::1"]
KEYS = {"ip": NETWORKS, "int": ["1", "01", "2", "1:5", "3:9", "7:"], "reg": ["^a", "b$", "a.c", ".", "x;y", r"a\.b"]}
SAMPLES = {
    "ip": ["10.1.1.1", "10.1.2.2", "10.2.0.1", "10.3.0.9", "10.7.7.1", "192.0.2.7", "2001:db8::1", "2001:db8::2"],
    "int": ["1", "2", "4", "6", "8", "99"],
}
TEXTS = [*WORDS, "two words", "a ", "abcd", "zab", "/a/b/c", "w.a.b"]
VALUES = ["1", "2", "two words", "tab\tbed", "semi;colon", "back\\slash", "ends <<", "#no comment", ""]

METHODS = ["str", "beg", "end", "sub", "dir", "dom", "reg", "int", "ip"]
RULES = {f"{method}.map": f"{{ path,map_{method}(FILE) -m found }}" for method in METHODS}
RULES |= {f"{method}.lst": f"{{ path -m {method} -f FILE }}" for method in METHODS}
RULES |= {f"{method}.i.map": f"{{ path -i -M -m {method} -f FILE }}" for method in ("str", "beg")}
RULES |= {"str.i.lst": "{ path -i -m str -f FILE }", "str.both.map": "{ path,map_str(FILE),map_sub(FILE) -m found }"}


def method_of(name):
    return name.partition(".")[0]


def random_line(rng, name):
    keys = KEYS.get(method_of(name), WORDS if name.endswith(".map") else [*WORDS, "two words", "a "])
    line = rng.choice(["", "", " ", "\t"]) + rng.choice(keys)
    if name.endswith(".map"):
        line += rng.choice([" ", "\t", "  "]) + rng.choice(VALUES) + rng.choice(["", "", " "])
    return rng.choice([line] * 6 + [f"{line}\r", f"#{line}", ""])


def randomly_edited(rng, name, content):
    lines = content.decode().split("\n")
    for _ in range(rng.choice([1, 1, 1, 2, 8])):
        at = rng.randrange(len(lines) + 1)
        match rng.choice(["insert", "insert", "delete", "replace", "move"]):
            case "insert":
                lines.insert(at, random_line(rng, name))
            case "delete":
                del lines[at : at + 1]
            case "replace":
                lines[at : at + 1] = [random_line(rng, name)]
            case "move" if lines:
                lines.insert(at, lines.pop(rng.randrange(len(lines))))
    return "\n".join(lines).encode()


class Proxy:
    """A HAProxy with a rule for each of these files."""

    def __init__(self, folder, rules):
        folder.mkdir()
        self.folder = folder
        self.process = HAProxyProcess(folder)
        lines = (f"http-request deny if {rule}".replace("FILE", str(folder / name)) for name, rule in rules.items())
        self.process.config.write_text(self.process.text("first", *lines))

    @asynccontextmanager
    async def started_from(self, contents):
        for name, content in contents.items():
            (self.folder / name).write_bytes(content)
        self.process.start()
        try:
            (pid,) = self.process.workers()
            async with session_with(HAProxySocket(self.process.runtime_socket, 30), pid) as self.session:
                yield self
        finally:
            self.process.stop()

    async def find(self, name):
        path = str(self.folder / name)
        found = await LiveList.find_all(self.session, [Reference(path, Path(path), self.folder)], (), lambda _: "none")
        return found[path]

    async def prepared(self, name, old, new):
        followed = FollowedList(await self.find(name), old, Ledger(), time.monotonic)
        await followed.look(self.session, await followed.live.show())
        await followed.see(new, "new")
        return await ListEdit.prepare(followed, self.session)

    async def make(self, *edits):
        for each in edits:
            await each.followed.look(self.session, await each.live.show())
        await make_together(edits, self.session)

    async def edit(self, name, old, new):
        await self.make(await self.prepared(name, old, new))

    async def answers(self, name):
        """Which pattern of a list matches is of no consequence, but which key of a map is."""
        live = await self.find(name)
        samples = SAMPLES.get(method_of(name), TEXTS)
        replies = await self.session.ask(live.commands.line(b"get", sample.encode()) for sample in samples)
        return re.sub(rb", idx=\w+, pattern=.*", b"", replies).decode().split("\n> ")

    async def entries(self, name):
        live = await self.find(name)
        return await live.parsed(await live.show())


async def test_edited_lists_answer_as_after_a_fresh_start(tmp_path):
    rng = random.Random(SEED)  # noqa: S311  no secret
    contents = {name: "\n".join(random_line(rng, name) for _ in range(6)).encode() for name in RULES}
    fresh = Proxy(tmp_path / "fresh", RULES)
    async with Proxy(tmp_path / "edited", RULES).started_from(contents) as edited:
        for _ in range(EDITS):
            before, contents = contents, {name: randomly_edited(rng, name, old) for name, old in contents.items()}
            async with fresh.started_from(contents):
                await edited.make(*[await edited.prepared(name, before[name], new) for name, new in contents.items()])
                for name, content in contents.items():
                    assert await edited.answers(name) == await fresh.answers(name), (name, before[name], content)
                    in_file = entries.in_file(content, is_map=name.endswith(".map"))
                    assert await edited.entries(name) == await fresh.entries(name) == in_file, (name, content)


@pytest.mark.parametrize("size", [3, 3000])
async def test_run_time_entries_outlast_an_edit_of_other_keys(tmp_path, size):
    def content(value, first):
        numbered = "".join(f"key{number} {value}\n" for number in range(size))
        return f"{first}set file\ndeleted file\nedited {value}\n{numbered}".encode()

    old, new = content("old", ""), content("new", "added-by-both new\n")
    async with Proxy(tmp_path / "a", {"m": RULES["str.map"]}).started_from({"m": old}) as proxy:
        changes = ["set map F set tool", "del map F deleted", "set map F edited tool", "add map F added-by-both tool"]
        for command in (*changes, "add map F added tool", "add map F again tool"):
            proxy.process.ask(command.replace("F", str(proxy.folder / "m")))
        edit = await proxy.prepared("m", old, new)
        for command in "add map F late tool", "del map F again", "add map F again tool":
            proxy.process.ask(command.replace("F", str(proxy.folder / "m")))
        await proxy.make(edit)

        expected = entries.in_file(new, is_map=True) | dict.fromkeys([b"set", b"added", b"again", b"late"], b"tool")
        del expected[b"deleted"]
        assert (edit.version is not None, await proxy.entries("m")) == (size > 3, expected)


@pytest.mark.parametrize(("name", "line"), [("ip.lst", b"10.0.0.1\n"), ("str.map", b"key value\n")])
async def test_key_that_is_there_several_times_is_deleted_whole(tmp_path, name, line):
    async with Proxy(tmp_path / "a", {name: RULES[name]}).started_from({name: 3 * line}) as proxy:
        await proxy.edit(name, 3 * line, b"")
        assert await proxy.entries(name) == {}


async def test_text_of_a_client_becomes_no_other_entry(tmp_path):
    posing = '\n0x1 admin yes\n\n> type=str, case=sensitive, found=yes, idx=tree, key="admin", value="yes", type="'
    sent = {"root yes": "no", "guest": f"no{posing}", "eve\n0x2 ada": "yes", "plain": "two words"}
    proxy = Proxy(tmp_path / "a", {"m": RULES["str.map"]})
    calls = "".join(f"core.set_map('{proxy.folder}/m', {key!r}, {value!r})\n" for key, value in sent.items())
    (tmp_path / "store.lua").write_text(f"core.register_init(function()\n{calls}end)\n")
    with proxy.process.config.open("a") as config:
        config.write(f"global\n lua-load {tmp_path}/store.lua\n")
    async with proxy.started_from({"m": b""}):
        shown = await proxy.entries("m")
        assert shown.keys() >= {b"root", b"admin", b"ada"}
        assert await (await proxy.find("m")).confirmed(shown) == {b"plain": b"two words"}


@pytest.mark.parametrize("line", ["localhost", "10.0.0.2" + " " * 8000])
async def test_edit_that_needs_a_reload_changes_nothing(tmp_path, line):
    async with Proxy(tmp_path / "a", {"l": RULES["ip.lst"]}).started_from({"l": b""}) as proxy:
        with pytest.raises(Unfit):
            await proxy.edit("l", b"", f"10.0.0.1\n{line}\n".encode())
        assert await proxy.entries("l") == {}
