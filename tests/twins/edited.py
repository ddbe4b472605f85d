"""A configuration with a backend for each edit in each state, the machines behind it, and the comparison."""

import http.client
import threading
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from socketserver import BaseRequestHandler, ThreadingTCPServer

from testbed.loopback import free_address
from tests.twins.edits import Edit

STATES = ("up", "down", "drain", "down drain", "maint")
MEMBER = "web1"
HOLD_S = 120

HEAD = """\
global
    zero-warning
    maxconn 1000
    hard-stop-after 1s
    httpclient.ssl.verify none
SETENV
defaults
    mode http
    retries 0
    timeout connect 30s
    timeout client 30s
    timeout server 30s
    timeout check 120s
    default-server inter 3s fastinter 1s rise 1 fall 2
frontend www
    bind {{ proxy.http_bind }}
    use_backend %[req.hdr(host)]
"""

TRACKED = """\
backend {name}
    option httpchk GET /check/down
    server live {second}:8001 check
    server dead {first}:8001 check
    server relay {first}:8001 track dead
"""

COLUMNS = (
    *("name", "addr", "port", "fqdn", "op_state", "admin_state", "uweight", "iweight"),
    *("use_ssl", "check_port", "check_addr"),
)
"""Those of `show servers state` that are compared."""

DOWN, UP, UNTRIED = "0", "2", "3"
ADMIN_BITS = {"": 0, "maint": 1, "drain": 8}
DISABLED_BY_LINE = 4


class Machines:
    """Two addresses with two ports each, which answer with their own endpoint. /check/down fails at the first one."""

    def __init__(self):
        self.addresses = {"first": free_address(), "second": free_address()}
        self.answer_checks = threading.Event()
        self.answer_checks.set()

    @contextmanager
    def running(self):
        with ExitStack() as stack:
            for endpoint in ((address, port) for address in self.addresses.values() for port in (8001, 8002)):
                server = stack.enter_context(_Server(endpoint, _Handler))
                server.machines = self
                threading.Thread(target=server.serve_forever, args=(0.1,)).start()
                stack.callback(server.shutdown)
            stack.callback(self.answer_checks.set)
            yield self


class _Server(ThreadingTCPServer):
    request_queue_size = 2048
    allow_reuse_address = daemon_threads = True


class _Handler(BaseRequestHandler):
    def handle(self):
        machines, endpoint = self.server.machines, self.server.server_address
        with suppress(OSError):
            request = self.request.recv(4096)
            if b"/check/" in request:
                machines.answer_checks.wait(HOLD_S)
            status = 500 if b"/check/down" in request and endpoint == (machines.addresses["first"], 8001) else 200
            self.request.sendall(f"HTTP/1.0 {status} X\r\n\r\n{endpoint}".encode())


@dataclass(frozen=True)
class Case:
    """An edit of a server in one of the `STATES`. With `by_variable`, only the value of a variable changes."""

    backend: str
    name: str
    edit: Edit
    state: str
    is_member: bool
    by_variable: bool

    def __str__(self):
        return f"{'loop' if self.is_member else 'line'}, {self.name}, {self.state}"

    @property
    def variable(self):
        return self.backend.upper()

    @property
    def manual_state(self):
        return next((each for each in ("drain", "maint") if each in self.state), "")

    @property
    def keeps_manual_state(self):
        """As the manual says: a member keeps it, and a static server until its line or its endpoint changes."""
        is_unedited = self.by_variable or self.edit.before == self.edit.after
        return self.is_member or (is_unedited and not self.edit.moves)

    def value(self, when, machines):
        return getattr(self.edit, when).format(**machines.addresses)

    def service(self, when):
        changes = self.edit.service if when == "after" else {}
        return {"name": self.backend, "match": {"role": "web"}, "port": 8001, "min_servers": 0, **changes}

    def text(self, when, machines):
        value = f'"${{{self.variable}}}"' if self.by_variable else self.value(when, machines)
        line = self.edit.line.format(value=value, **machines.addresses)
        line = line.replace("$ADVISED", "${ROSTERD_INIT_ADDR-last,libc,none}")
        head = f"backend {self.backend}\n    option httpchk GET /check/{self.state.split()[0]}\n"
        if not self.is_member:
            return f"{head}    server {line}\n"
        loop = f'{{% for server in services["{self.backend}"].servers %}}'
        return f"{head}{loop}\n    {{{{ server.line }}}} {line}\n{{% endfor %}}\n"

    def expected(self, old, fresh):
        """Return the rows that the new process may have before its first check: the fresh one, with the exceptions."""
        edit, row = self.edit, dict(fresh)
        stays_down = old["op_state"] == DOWN and self.manual_state != "maint" and not (edit.moves or edit.ends_health)
        if stays_down or edit.tracks_dead:
            row["op_state"] = UNTRIED if edit.changes_check else DOWN
        if self.keeps_manual_state:
            row["admin_state"] |= ADMIN_BITS[self.manual_state]
            if self.manual_state == "maint":
                row["op_state"] = DOWN
        may_be_untried = edit.moves and row["op_state"] == UP
        return [row, row | {"op_state": UNTRIED}] if may_be_untried else [row]


def cases_of(fixed, loop, *, by_variable):
    edits = [(*each, False) for each in fixed.items()] + [(*each, True) for each in loop.items()]
    rows = [(name, edit, state, is_member) for name, edit, is_member in edits for state in STATES]
    return [Case(f"case{number}", *row, by_variable) for number, row in enumerate(rows)]


def template(cases, when, machines, variables):
    """Return the template `when` the edit is made, which is "before" or "after". It sets these `variables` itself."""
    head = HEAD.replace("SETENV\n", "".join(f"    setenv {name} {value}\n" for name, value in variables.items()))
    above, below = (TRACKED.format(name=name, **machines.addresses) for name in ("above", "below"))
    return head + above + "".join(case.text(when, machines) for case in cases) + below


def rows_of(haproxy):
    """Return all columns of the last server of each backend."""
    _, header, *lines = haproxy.ask("show servers state").strip().splitlines()
    names = [name.removeprefix("srv_") for name in header.split()[1:]]
    rows = (dict(zip(names, line.split(), strict=True)) for line in lines)
    return {row["be_name"]: row for row in rows}


def compared(case, row):
    view = {name: row[name] for name in COLUMNS}
    view["admin_state"] = int(row["admin_state"]) & ~DISABLED_BY_LINE
    if case.is_member:
        # rosterd sets these weights at run time, and writes a manual drain into the file as weight 0.
        del view["iweight"]
        if case.manual_state == "drain":
            del view["uweight"]
    return view


def destination(haproxy, case):
    """Return the endpoint that a request reaches, or the status of HAProxy's own response."""
    with closing(http.client.HTTPConnection(haproxy.address, haproxy.port, timeout=30)) as connection:
        connection.request("GET", "/", headers={"Host": case.backend})
        response = connection.getresponse()
        return response.read().decode() if response.status == 200 else response.status
