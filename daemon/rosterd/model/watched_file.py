"""A file that a setting names, together with what rosterd has read from it."""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True, weakref_slot=True)
class WatchedFile:
    """The content is part of the value, so an edit of the file is an edit of the settings. It is not part of `repr`.

    A password file has `users`, as pairs of name and hash; a page has `text`. Both are empty until the file is read, so
    a password file that was never read lets nobody in.
    """

    path: str
    users: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    text: str = field(default="", repr=False)
    had_http_head: bool = field(default=False, repr=False)
