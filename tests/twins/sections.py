"""Ordinary sections of operators' files. Their services have no key but name, match and port, or one for weights.

The last rows are of the kinds in HAProxy's content-switching example, in Keycloak's and in those for OpenShift.
"""

from dataclasses import dataclass, field

COOKIE = "cookie S insert indirect nocache"
WITH_COOKIE = "cookie {{ server.node }}"
TABLE = "stick-table type string size 1k", "stick on req.hdr(x-client)"
COOKIE_AT_RUN_TIME = (2, 8)
NEVER = (99, 0)


@dataclass(frozen=True)
class Section:
    """A backend: its `lines`, the `options` of its servers, and further lines `in_loop`."""

    name: str
    lines: tuple[str, ...] = ()
    options: str = ""
    in_loop: str = ""
    keys: dict = field(default_factory=dict)
    mode: str = "http"
    joins_at_run_time: tuple[int, int] = (2, 6)
    """The first version of HAProxy on which a join needs no reload."""
    leave_reloads: bool = False
    leave_cuts: bool = False
    """True where maintenance is no remedy, so that sticky clients stay until their requests are cut."""

    def text(self, bind):
        return "\n".join(
            (
                f"frontend to-{self.name}",
                f"mode {self.mode}",
                f"bind {bind}",
                f"default_backend {self.name}",
                f"backend {self.name}",
                f"mode {self.mode}",
                *self.lines,
                f'{{% for server in services["{self.name}"].servers %}}',
                f"{{{{ server.line }}}} check {self.options}",
                self.in_loop,
                "{% endfor %}\n",
            )
        )


SECTIONS = (
    Section("roundrobin", ("balance roundrobin", "option httpchk GET /check")),
    Section("slow-start", keys={"slow_start_s": 2}),
    Section("leastconn", ("balance leastconn",), keys={"error_limit": 0.2}),
    Section("consistent", ("balance hdr(x-client)", "hash-type consistent"), keys={"slow_start_s": 2}),
    Section("stick-table", TABLE),
    Section("use-server", ("use-server %[req.hdr(x-server)] if { req.hdr(x-server) -m found }",)),
    Section("tcp", ("balance leastconn",), mode="tcp"),
    Section("tcp-table", ("stick-table type ip size 1k", "stick on src"), mode="tcp", leave_cuts=True),
    Section("persist", (*TABLE, "option persist"), leave_cuts=True),
    Section("force-persist", (*TABLE, "force-persist if METH_POST"), leave_cuts=True),
    Section("shutdown-sessions", TABLE, "on-marked-down shutdown-sessions", leave_cuts=True),
    Section("cookie", (COOKIE,), WITH_COOKIE, joins_at_run_time=COOKIE_AT_RUN_TIME),
    Section("source", ("balance source",), keys={"error_limit": 0.2, "weight": 1}, joins_at_run_time=NEVER),
    Section("static-rr", ("balance static-rr",), keys={"prefer": "zone"}, joins_at_run_time=NEVER),
    Section("prefer-last-server", ("option prefer-last-server", "retries 2", "option redispatch"), "inter 1000"),
    Section(
        "fullconn",
        (COOKIE, "fullconn 400", "option redispatch"),
        f"minconn 20 maxconn 50 {WITH_COOKIE}",
        joins_at_run_time=COOKIE_AT_RUN_TIME,
    ),
    Section(
        "use-server-in-loop",
        ("option httpchk GET /check", "http-check expect status 200"),
        "inter 5s",
        in_loop="use-server {{ server.name }} if { req.hdr(x-server) -m end {{ server.name }} }",
        joins_at_run_time=NEVER,
        leave_reloads=True,
    ),
    Section("tcp-source", ("balance source",), mode="tcp", keys={"slow_start_s": 2}, joins_at_run_time=NEVER),
)
