"""The engine's responses about the files that a container has added. `files` has the time of each."""

import base64
import io
import json
from datetime import UTC, datetime
from pathlib import PurePosixPath

from requests import Response


def changes_response(files):
    folders = {str(folder) for path in files for folder in PurePosixPath(path).parents[:-1]}
    changes = [{"Path": path, "Kind": 1} for path in (*folders, *files)]
    response = Response()
    response.status_code, response.raw = 200, io.BytesIO(json.dumps(changes or None).encode())
    return response


def status_response(files, path):
    response = Response()
    response.status_code = 404
    if path in files:
        status = {"mode": 0o644, "mtime": datetime.fromtimestamp(files[path], UTC).isoformat()}
        response.status_code = 200
        response.headers["X-Docker-Container-Path-Stat"] = base64.b64encode(json.dumps(status).encode())
    return response
