"""The pages of the manual that code, messages and shipped files name."""

import re
from dataclasses import dataclass
from pathlib import Path

from testbed.markdown import Page

TREE = Path(__file__).resolve().parents[2]
SHIPPED = ("compose", "daemon", "debian", "docs/man", "docs/monitoring", "examples", "haproxy", "webapp")
"""The folders whose files reach users."""


@dataclass(frozen=True)
class Mention:
    page: Path
    anchor: str

    def exists(self):
        return self.page.is_file() and (not self.anchor or self.anchor in Page(self.page).anchors)


def mentions(text):
    """Return each `docs/PAGE.md` in a text, with its anchor if it has one."""
    plain = text.replace(r"\-", "-")  # a hyphen in a manual page
    found = re.findall(r"(?<![\w.])(docs/[\w/-]+\.md)(?:#([\w-]+))?", plain)
    return {Mention(TREE / page, anchor) for page, anchor in found}
