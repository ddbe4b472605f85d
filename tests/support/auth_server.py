"""An auth server for forward authentication, in a thread of the test. The cookie `session` chooses its response."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from testbed.loopback import free_address

SESSION = "Cookie: session=ada"
LOGIN_PAGE = b"<p>Please log in.</p>\n" * 5000

_RESPONSES = {
    "ada": (200, [("Remote-User", "ada"), ("Remote-Groups", "a"), ("Remote-Groups", "b"), ("X-Other", "1")], b""),
    "renewed": (202, [("Remote-User", "ada"), ("Set-Cookie", "a=1"), ("Set-Cookie", "b=2")], b"Authenticated"),
    "token": (200, [("Authorization", "Bearer " + "t" * 3500)], b""),
    "huge": (200, [("Remote-User", "u" * 12_000)], b""),
    "page": (403, [("Content-Type", "text/html")], LOGIN_PAGE),
    "broken": (500, [], b"Traceback"),
}
_TO_LOGIN = 302, [("Location", "/login?rd=1"), ("Set-Cookie", "a=1"), ("Set-Cookie", "b=2")], b"Found"


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def do_GET(self):
        session = self.headers.get("Cookie", "").removeprefix("session=")
        if self.headers["User-Agent"] != "rosterd-health-check":
            self.server.questions.append((self.path, self.headers))
        if session in {"hangs", "dies"}:
            self.close_connection = True
            self.server.stopped.wait(60 if session == "hangs" else 0)
            return
        status, headers, body = _RESPONSES.get(session, _TO_LOGIN)
        self.send_response(status)
        for header in (*headers, ("Content-Length", len(body))):
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class AuthServer(ThreadingHTTPServer):
    """`questions` has the path and the headers of each request."""

    request_queue_size = 128

    def __init__(self):
        super().__init__((free_address(), 0), _Handler)
        self.address, self.port = self.server_address
        self.questions = []
        self.stopped = threading.Event()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def handle_error(self, *_):
        """HAProxy resets the connections of its health checks."""

    def __exit__(self, *_):
        self.stopped.set()
        self.shutdown()
        self.server_close()
