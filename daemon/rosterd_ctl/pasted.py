"""Commands for a remedy, which name their host and can be pasted on this machine. Pure."""

from __future__ import annotations

import shlex


def docker_on(url: str, *words: str) -> str:
    """`url` is as in x-rosterd.hosts: a URL, a context's name, or empty for this machine's engine."""
    if "://" in url:
        words = ("-H", url, *words)
    elif url:
        words = ("--context", url, *words)
    return f"`docker {shlex.join(words)}`"


def rosterctl_on(url: str, *words: str) -> str:
    return f"`rosterctl {shlex.join(words)}{on_option(url)}`"


def on_option(url: str) -> str:
    return f" --on {shlex.quote(url)}" if url else ""
