"""Reads the idioms. Each file continues `HEAD`, and names the machines' addresses and its folder in capitals.

Two forms of one idiom share a file. Every other client then gets the service `second`, on the machines' second port.
"""

import re
from dataclasses import dataclass
from pathlib import Path

HEAD = """\
global
    hard-stop-after 10m
    httpclient.ssl.verify none  # or each start reads all authorities of the system
    nbthread 1
defaults
    mode http
    retries 0
    timeout connect 5s
    timeout client 5m
    timeout server 5m
    timeout queue 2s
    timeout check 5s
    option httpchk GET /0.0
    default-server inter 500ms fall 2 rise 2
"""


@dataclass(frozen=True)
class Idiom:
    name: str
    text: str

    def __str__(self):
        return self.name

    @property
    def services(self):
        return sorted(set(re.findall(r"\bservices\.(\w+)", self.text)))

    @property
    def commands(self):
        """What a tool sends to HAProxy's socket after the start."""
        return re.findall(r"(?m)^# On the socket: (.*)", self.text)

    @property
    def admitted(self):
        """The network that the machines admit."""
        return "".join(re.findall(r"(?m)^ +source (\S+)", self.text)) or "0.0.0.0/0"

    @property
    def dies_silently(self):
        return "# A dead machine refuses no connection." in self.text

    @property
    def has_monitor(self):
        return "monitor-uri /monitor" in self.text

    @property
    def has_peers(self):
        return "\npeers " in self.text or "stick on" in self.text  # for the latter, rosterd adds them

    @property
    def has_default_drain(self):
        return "# Without proxy.drain_timeout_s." in self.text


def all_idioms():
    """Return the idioms, those that wait longest first."""
    files = sorted(Path(__file__).with_name("files").iterdir())
    idioms = [Idiom(file.name.removesuffix(".cfg.j2"), file.read_text(encoding="utf-8")) for file in files]
    return sorted(idioms, key=lambda each: (not each.has_default_drain, not each.has_peers))
