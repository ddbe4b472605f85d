"""The table of edits: each changes one value of a server's line.

The server is at {first}:8001 before the edit. first.test and second.test resolve to {first} and {second}. The servers
`live` and `dead` of the backends `above` and `below` can be tracked.
"""

from dataclasses import dataclass, field

ADVISED = 'init-addr "$ADVISED"'
"""Stands for the `init-addr` that the manual advises."""


@dataclass(frozen=True)
class Edit:
    """`line` follows the word `server`, or a member's `server.line`. Its {value} changes from `before` to `after`."""

    line: str
    before: str = ""
    after: str = ""
    moves: bool = False
    """The server gets another name or endpoint, so that nothing is known of it."""
    ends_health: bool = False
    """No check of the new line could undo what the old one has found, or it was found at another address."""
    changes_check: bool = False
    """A server that is down needs only one check to return."""
    tracks_dead: bool = False
    service: dict = field(default_factory=dict)
    """The keys of a member's service that change too."""


def _options(start):
    """Return the edits that fit any line which begins like this."""
    return {
        "none": Edit(f"{start} check"),
        "check port": Edit(f"{start} check port {{value}}", "8001", "8002", changes_check=True),
        "check port removed": Edit(f"{start} check {{value}} 8001", "port", "maxconn", changes_check=True),
        "check address": Edit(f"{start} check addr {{value}}", "{first}", "{second}", changes_check=True),
        "check removed": Edit(f"{start} {{value}}", "check", "no-check", ends_health=True),
        "check added": Edit(f"{start} {{value}}", "no-check", "check"),
        "tracks a dead one above": Edit(f"{start} track above/dead", tracks_dead=True),
        "tracks a dead one below": Edit(f"{start} track below/dead", tracks_dead=True),
        "tracks through another": Edit(f"{start} track above/relay", tracks_dead=True),
        "track of a dead one": Edit(f"{start} track above/{{value}}", "live", "dead", tracks_dead=True),
        "track of a live one": Edit(f"{start} track above/{{value}}", "dead", "live", ends_health=True),
    }


FIXED = {
    **_options("one {first}:8001"),
    **{f"by name, {name}": edit for name, edit in _options(f"one first.test:8001 {ADVISED}").items()},
    "name": Edit("{value} {first}:8001 check", "one", "two", moves=True),
    "weight": Edit("one {first}:8001 check weight {value}", "1", "7"),
    "weight 0": Edit("one {first}:8001 check weight {value}", "0", "7"),
    "address": Edit("one {value}:8001 check", "{first}", "{second}", moves=True),
    "port": Edit("one {first}:{value} check", "8001", "8002", moves=True),
    "port without a check": Edit("one {first}:{value}", "8001", "8002", moves=True),
    "port of a name": Edit(f"one first.test:{{value}} check {ADVISED}", "8001", "8002", moves=True),
    "port of a plain name": Edit("one first.test:{value} check", "8001", "8002", moves=True),
    "host name": Edit(f"one {{value}}:8001 check {ADVISED}", "first.test", "second.test", moves=True),
    "host name and port": Edit("one {value} check", "first.test:8001", "second.test:8002", moves=True),
    "unknown host name": Edit(f"one {{value}}:8001 check {ADVISED}", "first.test", "nowhere.test", moves=True),
    "address to name": Edit(f"one {{value}}:8001 check {ADVISED}", "{first}", "second.test", moves=True),
    "address to unknown name": Edit(f"one {{value}}:8001 check {ADVISED}", "{first}", "nowhere.test", moves=True),
    "name to address": Edit("one {value}:8001 check", "first.test", "{second}", moves=True),
    "name resolves elsewhere": Edit(f"one moving.test:8001 check {ADVISED}", ends_health=True),
    "fallback address": Edit("one nowhere.test:8001 check init-addr last,{value}", "{first}", "{second}"),
    "unchanged port": Edit("one {first}:{value} check", "8001", "8001"),
    "TLS removed": Edit("one {first}:8001 verify none {value}", "ssl", "no-ssl"),
}

NAMES = {name: Edit(f"one {name}.test:8001 check {ADVISED}") for name in ("moving", "both", "gone")}
"""No edits: each name has {first} at the start. Then it has {second}, {second} before {first}, or no address."""

LOOP = {
    **_options(""),
    "port": Edit("check", moves=True, service={"port": 8002}),
    "weight": Edit("check", service={"weight": 7}),
}

LONG_LINE = (
    "server {{ server.name }} {{ server.address }}:{{ server.port }} id {{ server.id }}"
    " weight {{ 0 if server.state.value == 'drain' else server.weight }}"
    " {{ 'disabled' if server.state.value == 'maint' else '' }} check"
)

REJECTED_IN_A_LOOP = {
    "name": ("{{ server.name }}", "new-{{ server.name }}"),
    "address": ("{{ server.address }}", "127.0.0.1"),
    "host name": ("{{ server.address }}", "localhost"),
    "port": ("{{ server.port }}", "8002"),
    "variable": ("{{ server.port }}", '"${PORT-8002}"'),
    "weight": (" check", " check weight 7"),
    "warning with zero-warning": (" check", " check\n    option httplog"),
}
"""Edits of `LONG_LINE`. The member decides on name, endpoint and weight, so a line cannot have others."""
