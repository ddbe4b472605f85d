"""The engine's responses about the files that a container has added. `files` has the time of each."""

import base64
import io
import json
from datetime import UTC, datetime
from pathlib import PurePosixPath

from requests import Response


def changes_response(files, of_image=()):
    folders = {str(folder) for path in files for folder in PurePosixPath(path).parents[:-1]}
    present = {str(path) for file in of_image for path in (file, *PurePosixPath(file).parents)}
    changes = [{"Path": path, "Kind": int(path not in present)} for path in (*folders, *files)]
    response = Response()
    response.status_code, response.raw = 200, io.BytesIO(json.dumps(changes or None).encode())
    return response


def status_response(files, path):
    response = Response()
    response.status_code = 404
    if path in files:
        status = {"mode": 0o644, "size": 1, "mtime": datetime.fromtimestamp(files[path], UTC).isoformat()}
        response.status_code = 200
        response.headers["X-Docker-Container-Path-Stat"] = base64.b64encode(json.dumps(status).encode())
    return response


def archive_response(archive):
    response = Response()
    response.status_code, response.raw = (200 if archive else 404), io.BytesIO(archive)
    return response
