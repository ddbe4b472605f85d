"""The engine's responses about the files that a container has added. `files` has the time of each."""

import base64
import io
import json
from datetime import UTC, datetime
from pathlib import PurePosixPath

from requests import Response

_FOLDER = 0x800001ED
"""A file mode in Go."""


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
    times = [files[path]] if path in files else [at for file, at in files.items() if file.rpartition("/")[0] == path]
    if times:
        mode = 0o644 if path in files else _FOLDER
        status = {"mode": mode, "size": 1, "mtime": datetime.fromtimestamp(max(times), UTC).isoformat()}
        response.status_code = 200
        response.headers["X-Docker-Container-Path-Stat"] = base64.b64encode(json.dumps(status).encode())
    return response


def archive_response(archive):
    response = Response()
    response.status_code, response.raw = (200 if archive else 404), io.BytesIO(archive)
    return response
