"""Reads and changes one list or map in a worker.

| a change | is sent as |
|---|---|
| of a few entries | `add`, `set` and `del` |
| of many, or of the order in a map whose first match wins | a new version, with `prepare` and `commit` |

Tools and rules may write the list meanwhile, and their entries stay. The methods raise `ProxyError` or `Unfit`.
"""

from __future__ import annotations

from asyncio import to_thread
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Final

from rosterd.proxy.lists import entries
from rosterd.proxy.lists.commands import Commands, Methods, can_be_sent, lists_in, messages_in, needs_version, value_in
from rosterd.proxy.lists.entries import Changes, Entries, Unfit, apart_from, difference, with_changes, without_deletions
from rosterd.proxy.lists.session import PROMPT, Session
from rosterd.proxy.referenced_files.references import Reference

MAX_SINGLE: Final = 1000
MAX_SEARCHED: Final = 20_000_000
"""Changes times entries. On HAProxy 2.6, each `set` and `del` walks the whole list, and this many take 0.1 s."""

_GETS_AT_ONCE: Final = 1000
_MAX_EQUAL_KEYS: Final = 1000
_NO_KEY: Final = frozenset({b"Key not found.", b"entry not found."})


@dataclass(frozen=True, slots=True)
class Prepared:
    """A version that no request sees yet. `shown` is the reply to `show` from which it has the run-time entries."""

    version: bytes
    entries: Entries
    edited: Changes
    shown: bytes


@dataclass(frozen=True, slots=True)
class LiveList:
    """`size` is the number of its entries, or somewhat more. `rules_write` if an action such as `set-map` names it."""

    session: Session
    commands: Commands
    methods: Methods
    size: int
    rules_write: bool

    @classmethod
    async def find(
        cls, session: Session, reference: Reference, written: Collection[str], copies: str | None = None
    ) -> LiveList | None:
        """Return the list that the worker has from this file, or from a copy whose path begins with `copies`.

        Rules write the lists with the `written` names.
        """
        maps = lists_in(await session.ask([b"show map"]))
        listed = lists_in(await session.ask([b"show acl"])) | maps
        # HAProxy's name has no prefix such as `opt@`, and has the values of variables.
        names = [
            name for name in listed if reference.base / name == reference.path or (copies and name.startswith(copies))
        ]
        if not names:
            return None
        name = reference.name if reference.name in names else names[0]
        commands = Commands(name, is_map=name in maps)
        methods = Methods.in_reply(await session.ask([commands.line(b"get", b"x")]))
        size = listed[name].patterns // max(1, len(methods.used))
        return cls(session, commands, methods, size, rules_write=name in written or reference.name in written)

    @property
    def is_map(self) -> bool:
        return self.commands.is_map

    # --- reading ---------------------------------------------------------------------------------------------------

    async def show(self) -> bytes:
        return await self.session.ask([self.commands.line(b"show")])

    async def parsed(self, shown: bytes) -> Entries:
        return await to_thread(entries.in_reply, shown, is_map=self.is_map)

    async def changed_between(self, earlier: bytes, later: bytes) -> Changes:
        """Return the difference between two replies to `show`."""
        if earlier == later:
            return {}
        return await to_thread(difference, await self.parsed(earlier), await self.parsed(later))

    async def confirmed(self, shown: Changes) -> Changes:
        """Keep the entries that the list really has. `show` does not quote, so a client's text can read as others."""
        sure = shown
        if self._may_misread:
            found = await self._get(without_deletions(shown))
            sure = {key: found.get(key) for key, value in shown.items() if value is None or key in found}
        return await to_thread(lambda: {key: value for key, value in sure.items() if can_be_sent(key, value)})

    @property
    def _may_misread(self) -> bool:
        """`get` finds each key of an exact match, so there it also guards against what Lua has stored."""
        holds_only_addresses = self.methods.has_addresses and not self.is_map
        return (self.rules_write or self.methods.has_exact) and not holds_only_addresses

    async def _get(self, shown: Entries) -> Entries:
        asked = list(shown.items())
        found = Entries()
        for start in range(0, len(asked), _GETS_AT_ONCE):
            found |= await self._get_some(asked[start : start + _GETS_AT_ONCE])
        return found

    async def _get_some(self, asked: Sequence[tuple[bytes, bytes]]) -> Entries:
        samples = (key.partition(b"/")[0] if self.methods.has_addresses else key for key, _ in asked)
        replies = await self.session.ask(self.commands.line(b"get", sample) for sample in samples)
        if replies.count(b"\n") == len(asked) * (len(self.methods.used) + 1):
            each = zip(asked, replies.split(PROMPT), strict=False)
            return without_deletions({key: value_in(reply, key, shown) for (key, shown), reply in each})
        if len(asked) == 1:  # its value has a line break, after which it could pose as the next reply
            return {}
        return await self._get_some(asked[: len(asked) // 2]) | await self._get_some(asked[len(asked) // 2 :])

    # --- single changes --------------------------------------------------------------------------------------------

    def takes_singly(self, changes: Changes) -> bool:
        is_few = len(changes) <= MAX_SINGLE and len(changes) * self.size <= MAX_SEARCHED
        return is_few and not any(self._needs_version(key, value) for key, value in changes.items())

    def _needs_version(self, key: bytes, value: bytes | None) -> bool:
        return needs_version(key, value) if self.is_map or value is None else False

    async def send(self, changes: Changes) -> None:
        """Make changes that `takes_singly`. Deletions come last, so that no request finds neither old nor new entry."""
        await self.add(await self._set_known(without_deletions(changes)))
        await self._delete(self.commands.deletions(changes))

    async def _delete(self, lines: Sequence[bytes]) -> None:
        """On HAProxy 3.4, `del` removes only one of several equal keys. So each is repeated until it finds none."""
        for _ in range(_MAX_EQUAL_KEYS):
            replies = await self._run(lines)
            lines = [line for line, reply in zip(lines, replies.split(PROMPT), strict=False) if not reply]
            if not lines:
                return
        raise Unfit(f"it has a key more than {_MAX_EQUAL_KEYS:,} times")

    async def add(self, new: Entries, version: bytes = b"") -> None:
        """Append entries. One whose key is there already has no effect."""
        await self._run(await to_thread(self.commands.additions, new, version))

    async def _set_known(self, wanted: Entries) -> Entries:
        """Give the keys that the list has their values, and return the other entries."""
        if not self.is_map:
            return without_deletions(apart_from({**wanted}, await self._get(wanted)))
        replies = await self._run([self.commands.line(b"set", key, value) for key, value in wanted.items()])
        return {key: wanted[key] for key, reply in zip(wanted, replies.split(PROMPT), strict=False) if reply}

    async def _run(self, lines: Sequence[bytes]) -> bytes:
        replies = await self.session.ask(lines) if lines else b""
        if not _NO_KEY.issuperset(await to_thread(messages_in, replies)):
            raise Unfit("HAProxy's runtime API refuses an entry")  # its message would have the entry in it
        return replies

    # --- versions --------------------------------------------------------------------------------------------------

    @property
    def may_have_order(self) -> bool:
        return self.is_map and (self.methods.first_wins or self.methods.has_addresses)

    def has_order(self, file: Entries) -> bool:
        """Return whether the order of these entries can decide a match. Blocks for a large file."""
        return self.may_have_order and (self.methods.first_wins or not entries.are_distinct_networks(file))

    async def keeps_order(self, file: Entries, changes: Changes) -> bool:
        """Return whether single changes leave the file's keys in its order, and before all others."""
        now = await self.parsed(await self.show())

        def compare() -> bool:
            after = with_changes(now, changes)
            in_order = [key for key in file if key in after]
            return list(after)[: len(in_order)] == in_order

        return await to_thread(compare)

    async def prepare(self, file: Entries, changes: Changes) -> Prepared:
        """Fill a new version: the `file` in its order, with the list's run-time entries, and then with `changes`."""
        shown = await self.show()
        differing = await to_thread(difference, file, await self.parsed(shown))
        own = await self.confirmed(await to_thread(apart_from, differing, changes))
        target = await to_thread(with_changes, file, own | changes)
        version = (await self.session.ask([self.commands.line(b"prepare")])).partition(b"created: ")[2].split(b"\n")[0]
        if not version.isdigit():
            raise Unfit("HAProxy prepares no new version of it")
        await self.add(target, b"@" + version)
        return Prepared(version, target, changes, shown)

    async def commit(self, prepared: Prepared) -> None:
        """Switch to the version. That drops what was written since `prepare`, so this sends it again."""
        recent = await self.show()
        late = await self.confirmed(await self.changed_between(prepared.shown, recent))
        commit = self.commands.line(b"commit", version=b"@" + prepared.version)
        last = await self.session.ask([self.commands.line(b"show") + b";" + commit])
        await self._require_version(int(prepared.version))
        late |= self._beyond_doubt(await self.changed_between(recent, last))
        if recent != prepared.shown:  # up to HAProxy 3.0, a `del` before an `add` has hit the prepared version too
            now = await self.parsed(await self.show())
            late = await to_thread(apart_from, {**prepared.entries}, now) | late
        await self._resend(apart_from(late, prepared.edited))

    def _beyond_doubt(self, shown: Changes) -> Changes:
        """For entries that are gone, so that `get` cannot confirm them: keep those that no client has worded."""
        if self.rules_write and self._may_misread:
            return {key: None for key, value in shown.items() if value is None}
        return {key: value for key, value in shown.items() if can_be_sent(key, value)}

    async def _resend(self, late: Changes) -> None:
        single = {key: value for key, value in late.items() if not self._needs_version(key, value)}
        await self.send(single)
        await self.add(without_deletions(apart_from(late, single)))

    async def _require_version(self, version: int) -> None:
        listed = lists_in(await self.session.ask([b"show map" if self.is_map else b"show acl"]))
        if listed[self.commands.name].version != version:
            raise Unfit("another client has replaced it meanwhile")
