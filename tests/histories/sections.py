"""The backends against which a history runs. Those that need reloads have a file of their own."""

from dataclasses import dataclass

APP_PORT = 3000
AGENT_PORT = 3001

CHECK = "check inter 1s fastinter 200ms downinter 300ms fall 2 rise 1"
AGENT_CHECK = f"agent-check agent-port {AGENT_PORT} agent-inter 700ms"
TABLE = "stick-table type ip size 10k", "stick on src"

HEAD = """\
global
    hard-stop-after 60s
    nbthread 1
defaults
    retries 0
    timeout connect 5s
    timeout client 5m
    timeout server 5m
    timeout queue 10s
"""


@dataclass(frozen=True)
class Section:
    name: str
    lines: tuple[str, ...] = ()
    options: str = CHECK
    mode: str = "http"
    loops_over: str = ""
    """The service of a further loop, which is no service itself."""
    tracks: str = ""
    is_tracked: bool = False
    is_in_further_loop: bool = False

    @property
    def is_sticky(self):
        return any(line.startswith(("stick on", "cookie")) for line in self.lines)

    @property
    def ignores_maintenance(self):
        return "option persist" in self.lines

    @property
    def has_check(self):
        return "check" in self.options.split() or bool(self.tracks)

    @property
    def has_queue(self):
        return "maxconn" in self.options

    @property
    def has_agent(self):
        """Whether its lines get the agent check, in a history that has one."""
        return not (self.tracks or self.loops_over)

    def text(self, bind, *, with_agent):
        start = "{{ server.line }}"
        if self.loops_over:
            start = f"server {{{{ server.name }}}} {{{{ server.address }}}}:{APP_PORT}"
        track = f"track {self.tracks}/{{{{ server.name }}}}" if self.tracks else ""
        agent = AGENT_CHECK if with_agent and self.has_agent else ""
        lines = (
            f"frontend to-{self.name}",
            f"mode {self.mode}",
            f"bind {bind}",
            f"default_backend {self.name}",
            f"backend {self.name}",
            f"mode {self.mode}",
            "balance roundrobin",
            *self.lines,
            f'{{% for server in services["{self.loops_over or self.name}"].servers %}}',
            f"{start} {self.options} {track} {agent}",
            "{% endfor %}\n",
        )
        return "\n".join(lines)


FILES = {
    "runtime": (
        Section("plain"),
        Section("cookie", ("cookie S insert indirect nocache dynamic", "dynamic-cookie-key secret")),
        Section("table", TABLE),
        Section("tcp", TABLE, mode="tcp"),
        Section("persist", (*TABLE, "option persist")),
        Section("queue", options=f"{CHECK} maxconn 2"),
        Section("unchecked", options=""),
    ),
    "reloads": (
        Section("leader", TABLE, is_tracked=True),
        Section("follower", TABLE, options="", tracks="leader"),
        Section("looped", is_in_further_loop=True),
        Section("further", loops_over="looped"),
    ),
}
