"""An application whose connections last: `/slow` ends after a request to `/release`, and `/echo` is a WebSocket."""

import base64
import hashlib
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
released = threading.Semaphore(0)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path == "/echo":
            self.echo()
        elif self.path == "/slow":
            self.trickle()
        else:
            if self.path == "/release":
                released.release()
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

    def do_POST(self):
        self.do_GET()

    def trickle(self):
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        while not released.acquire(timeout=1):
            self.wfile.write(b"1\r\n.\r\n")
        self.wfile.write(b"0\r\n\r\n")

    def echo(self):
        """Accept a WebSocket, and return its bytes as they are: a proxy does not read the frames."""
        digest = hashlib.sha1((self.headers["Sec-WebSocket-Key"] + WEBSOCKET_GUID).encode(), usedforsecurity=False)
        self.send_response(101)
        self.send_header("Connection", "upgrade")
        self.send_header("Upgrade", "websocket")
        self.send_header("Sec-WebSocket-Accept", base64.b64encode(digest.digest()).decode())
        self.end_headers()
        while data := self.rfile.read1():
            self.wfile.write(data)
        self.close_connection = True

    def log_message(self, *_):
        pass


if __name__ == "__main__":
    ThreadingHTTPServer(("", 8000), Handler).serve_forever()
