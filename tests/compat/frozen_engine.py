"""A Docker engine that answers from a record of freeze.py, and changes nothing."""

import base64
import io
import json
import shutil
import socketserver
import tarfile
import threading
from collections import defaultdict
from contextlib import contextmanager
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from urllib.parse import parse_qsl, unquote, urlsplit

FROZEN = Path(__file__).with_name("frozen")
CHECKOUT = "/home/ada/shop"
"""In a record, this stands for the project's folder."""
HISTORY = "/var/lib/rosterctl/projects/shop/history.json"
GO_DIRECTORY_MODE = 1 << 31


def check_out_vault(folder):
    """Copy that project, and make its files private, which git does not store."""
    shutil.copytree(FROZEN / "vault", folder)
    for name, mode in {"signer.conf": 0o600, "counter.txt": 0o600, "keys": 0o700, "keys/first.txt": 0o644}.items():
        (folder / name).chmod(mode)
    return folder


class Record:
    def __init__(self, file):
        self._things = defaultdict(list)
        for kind, thing in map(json.loads, file.read_text(encoding="utf-8").splitlines()):
            self._things[kind].append(thing)
        self.files = {entry["path"]: entry for entry in self._things["file"]}
        self.files[HISTORY] = {"text": file.with_name("history.json").read_text(encoding="utf-8"), "time": 0}

    def documents(self, labels):
        """Return the response to each request. `labels` filters the list of containers."""
        things = self._things
        documents = {
            "GET /version": things["version"][0],
            "GET /info": {"SystemTime": datetime.now(UTC).isoformat()},
            "GET /containers/json": [listed for listed in things["listed"] if _has_labels(listed, labels)],
            "GET /images/json": things["image"],
            "GET /volumes": {"Volumes": things["volume"]},
            "GET /networks": things["network"],
            # rosterctl reads a host's files through a container that never runs.
            "POST /containers/create": {"Id": "window"},
            "DELETE /containers/window": {},
        }
        for container in things["container"]:
            for name in (container["Id"], container["Name"].lstrip("/")):
                documents[f"GET /containers/{name}/json"] = container
        for image in things["image"]:
            for name in (image["Id"], *image["RepoTags"]):
                documents[f"GET /images/{name.removesuffix(':latest')}/json"] = image
        return documents


def content_of(file):
    """Return the bytes of a recorded file, or None for a folder."""
    if "base64" in file:
        return base64.b64decode(file["base64"])
    return None if file["text"] is None else file["text"].encode()


def _has_labels(container, wanted):
    labels = container["Labels"]
    return set(wanted) <= {*labels, *(f"{key}={value}" for key, value in labels.items())}


class Handler(BaseHTTPRequestHandler):
    def respond(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        url, record = urlsplit(self.path), self.server.record
        path, query = unquote(url.path), dict(parse_qsl(url.query))
        if path.startswith("/v1."):
            path = "/" + path.split("/", 2)[2]
        documents = record.documents(json.loads(query.get("filters", "{}")).get("label", ()))
        if path.endswith("/archive") and query["path"] in record.files:
            self._send_file(Path(query["path"]).name, record.files[query["path"]])
        elif f"{self.command} {path}" in documents:
            self._send(200, json.dumps(documents[f"{self.command} {path}"]).encode())
        else:
            self._send(404, json.dumps({"message": f"the record lacks {self.command} {path}"}).encode())

    do_GET = do_HEAD = do_POST = do_DELETE = respond  # noqa: N815

    def _send_file(self, name, file):
        content, entry, archive = content_of(file) or b"", tarfile.TarInfo(name), io.BytesIO()
        entry.size, mode = len(content), 0o644
        if content_of(file) is None:
            entry.type, mode = tarfile.DIRTYPE, GO_DIRECTORY_MODE | 0o755
        with tarfile.open(fileobj=archive, mode="w") as tar:
            tar.addfile(entry, io.BytesIO(content))
        changed_at = datetime.fromtimestamp(file["time"], UTC).isoformat()
        status = json.dumps({"name": name, "size": entry.size, "mode": mode, "mtime": changed_at})
        self._send(
            200, archive.getvalue(), ("X-Docker-Container-Path-Stat", base64.b64encode(status.encode()).decode())
        )

    def _send(self, status, body, *headers):
        self.send_response_only(status)
        for name, value in (("Content-Length", len(body)), *headers):
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)


@contextmanager
def frozen_engine(file, socket):
    """Yield the engine's URL."""
    with socketserver.ThreadingUnixStreamServer(str(socket), Handler) as server:
        server.record = Record(file)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"unix://{socket}"
        finally:
            server.shutdown()


def lost_in(now, before, path=""):
    """Return the paths of the values that a JSON document no longer has. It may have further fields."""
    if isinstance(before, dict) and isinstance(now, dict):
        return [lost for key in before for lost in lost_in(now.get(key, ...), before[key], f"{path}.{key}")]
    if isinstance(before, list) and isinstance(now, list):
        return lost_in(dict(enumerate(now)), dict(enumerate(before)), path)
    return [] if now == before else [path]
