"""A stand-in for an engine, which responds to each command with bytes that a test has prepared."""

import json
import socketserver
import struct
import tempfile
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler

from rosterd_ctl.remote.engine import connect

UPGRADED = b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"


def frame(data, descriptor=1):
    return struct.pack(">BxxxL", descriptor, len(data)) + data


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path.endswith("/version"):
            self.respond({"ApiVersion": "1.43"})
        else:
            self.respond({"Running": self.server.exit_code is None, "ExitCode": self.server.exit_code})

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path.endswith("/exec"):
            self.server.created = body
            self.respond({"Id": "1"})
            return
        command, early = self.server.created["Cmd"], UPGRADED
        received = b""
        if self.server.created["AttachStdin"]:
            self.wfile.write(early)
            early, received = b"", self.rfile.read()
        stream, self.server.exit_code = self.server.program(command, received)
        self.wfile.write(early + stream)  # in one piece, as from a link that delivers in bursts

    def respond(self, document):
        body = json.dumps(document).encode()
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


@contextmanager
def engine_with(program):
    """`program` gets a command and its input, and returns the stream and the exit code, or None if it still runs."""
    with (
        tempfile.TemporaryDirectory(dir="/tmp") as folder,
        socketserver.ThreadingUnixStreamServer(f"{folder}/socket", Handler) as server,
    ):
        server.program = program
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            with connect(f"unix://{folder}/socket") as engine:
                yield engine
        finally:
            server.shutdown()
