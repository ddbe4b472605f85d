"""The desired state."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from functools import cached_property

from rosterd.model.server import Backend, ServerKey
from rosterd.model.text import Contents, ServerText


@dataclass(frozen=True)
class Desired:
    """The state that HAProxy should run.

    `structure` is a digest of everything that is not a member's server line: two texts with equal digests differ in
    members' servers at most. `written` is the whole configuration, each server with all its options. `contents` is the
    parsed text; None if only servers are compared. `excerpt` has the sections of the servers that differ from the state
    before, with only their lines. The `forced` servers take traffic whatever their health checks say.
    """

    structure: str
    backends: tuple[Backend, ...]
    written: str | ServerText
    contents: Contents | None = None
    excerpt: str = field(default="", compare=False, repr=False)
    forced: frozenset[ServerKey] = frozenset()

    @cached_property
    def text(self) -> str:
        """The configuration as one text, which takes a while among thousands of servers."""
        return str(self.written)

    def has_text_of(self, other: Desired) -> bool:
        """Return whether both have the same text; texts are compared only where structure and servers are the same."""
        is_alike = (self.structure, self.backends) == (other.structure, other.backends)
        return is_alike and (self.written is other.written or self.text == other.text)

    def with_shares(self, backends: tuple[Backend, ...], forced: frozenset[ServerKey] = frozenset()) -> Desired:
        """Return the state with other weights of the same servers; the text keeps those that HAProxy starts with."""
        if forced == self.forced and all(one is other for one, other in zip(self.backends, backends, strict=True)):
            return self
        found = replace(self, backends=backends, forced=forced)
        vars(found).update({name: vars(self)[name] for name in ("text", "omitted") if name in vars(self)})
        return found

    @property
    def keys(self) -> Iterator[ServerKey]:
        """The desired servers, in order."""
        return ((backend.service, server.name) for backend in self.backends for server in backend.servers)

    @cached_property
    def omitted(self) -> tuple[ServerKey, ...]:
        """The desired servers for which the text has no line."""
        if self.contents is None:
            return ()
        return tuple(key for key in self.keys if key not in self.contents.options)
