"""An app that needs a while to accept connections, and then to serve. Its version `broken` fails /cart."""

from pathlib import Path

APP = """
import http.server, os, signal, time
VERSION, SERVES_AT = os.environ["VERSION"], time.monotonic() + 3
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        is_broken = VERSION == "broken" and self.path == "/cart"
        body = f"{VERSION} app".encode()
        self.send_response(503 if time.monotonic() < SERVES_AT else 500 if is_broken else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)
    do_HEAD = do_POST = do_GET
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
time.sleep(1)
http.server.ThreadingHTTPServer.request_queue_size = 128
http.server.ThreadingHTTPServer(("", 8000), Handler).serve_forever()
"""
DOCKERFILE = """FROM rosterd-registrar
COPY app.py /
HEALTHCHECK NONE
ENTRYPOINT ["python", "/app.py"]
CMD []
"""
"""That image is at hand, and has a shell and `cat`."""

FRONT = """
import http.client, http.server, os, signal
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        try:
            upstream = http.client.HTTPConnection("api", 8000, timeout=3)
            upstream.request(self.command, self.path)
            response = upstream.getresponse()
            status, body = response.status, response.read()
        except (OSError, http.client.HTTPException):
            status, body = 502, b""
        self.send_response(status); self.send_header("Content-Length", str(len(body))); self.end_headers()
        self.wfile.write(body)
    do_HEAD = do_GET
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
http.server.ThreadingHTTPServer.request_queue_size = 128
http.server.ThreadingHTTPServer(("", 8000), Handler).serve_forever()
"""
"""A proxy to the service `api`, which it names nowhere that rosterctl reads."""

_PROBE = "python -c \"import urllib.request as web; web.urlopen('http://127.0.0.1:8000/')\" || kill 1"
UPLOADS = {
    "labels": ["rosterd.hosts=files", "rosterd.port=8000"],
    "volumes": ["files:/files"],
    "stop_grace_period": "2m",
    "healthcheck": {"test": _PROBE, "interval": "15s"},
}
"""The keys that make it a site which is stopped first, and which an early probe kills."""


def slow_starter(folder: Path) -> dict[str, object]:
    """Write the app into a project's folder, and return its service. The variable VERSION chooses its version."""
    folder.mkdir(exist_ok=True)
    (folder / "app.py").write_text(APP)
    (folder / "Dockerfile").write_text(DOCKERFILE)
    return {"build": ".", "environment": {"VERSION": "${VERSION:-1}"}, "restart": "unless-stopped"}
