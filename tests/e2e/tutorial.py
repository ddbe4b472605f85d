"""Follows docs/guide/tutorial.md block by block.

Shell blocks are run. A text block is the output of the commands above it, where `...` stands for any text. A JSON
block has fields of the log lines that those commands cause. Any other block is a part of the example's files.
"""

import json
import re
from datetime import UTC, datetime

from compose import HOME
from testbed.markdown import Page
from testbed.polling import until
from tests.support.documented import TUTORIAL

BLOCKS = Page(HOME / TUTORIAL).blocks
NAME = re.compile(r"\b[0-9a-f]{12}\b")
ADDRESS = re.compile(r"\b\d+(\.\d+){3}\b")
FILES = {"toml": "rosterd/rosterd.toml", "jinja": "rosterd/haproxy.cfg.j2"}


def without_names(text):
    """Replace the names and addresses of containers, which differ in each run."""
    return ADDRESS.sub("ADDRESS", NAME.sub("NAME", text))


class Reader:
    """Follows the page on a `Site`. A file stands for the second terminal."""

    def __init__(self, site):
        self.unread = list(BLOCKS)
        self._site = site
        self._terminal = site.host.home / "second-terminal"
        self._terminal.touch()
        self._output = ""
        self._typed_at = datetime.now(UTC)

    def follow(self, section):
        """Do the next section, and wait for all that it shows."""
        assert self.unread[0].anchor == section
        while self.unread and self.unread[0].anchor == section:
            block = self.unread.pop(0)
            if block.language == "sh":
                self._run(block.text)
            elif block.language == "text":
                self._assert_printed(block.text)
            elif block.language == "json":
                self._until_logged(block.text)
            else:
                assert block.text in self._site.run(f"cat {FILES[block.language]}")

    def _run(self, commands):
        self._typed_at = datetime.now(UTC)
        if "make images" in commands:
            self._site.run_in_clone(commands)
        elif "--follow" in commands:
            self._site.run(f"({commands}) >{self._terminal} 2>/dev/null &")  # ends with the host
        elif "supervisorctl" in commands:
            # The page asks for a few seconds' patience here.
            self._output = until(lambda: self._running_programs(commands), "the programs", every_s=0.5)
        else:
            self._output = self._site.run(commands)

    def _running_programs(self, commands):
        output = self._site.run(f"({commands}) || true")
        return output if all("RUNNING" in line for line in output.splitlines()) else ""

    def _assert_printed(self, shown):
        names = NAME.findall(shown)
        pattern = ".*".join(map(re.escape, without_names(shown).split("...")))
        assert re.match(pattern, without_names(self._output)), self._output
        assert len(set(NAME.findall(self._output)[: len(names)])) == len(set(names)), "as many nodes as on the page"

    def _until_logged(self, shown):
        expected = [json.loads(line) for line in without_names(shown).splitlines()]

        def are_logged():
            events = [event for event in self._events() if datetime.fromisoformat(event["time"]) > self._typed_at]
            return all(any(fields.items() <= event.items() for event in events) for fields in expected)

        until(are_logged, shown, details=self._terminal.read_text)

    def _events(self):
        *whole_lines, _ = without_names(self._terminal.read_text()).split("\n")
        return [json.loads(line) for line in whole_lines]
