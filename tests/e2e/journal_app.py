"""An ASGI application with data: its start and each POST add a line to a file, and each response has that file."""

import os
from pathlib import Path

VERSION = os.environ["VERSION"]
JOURNAL = Path("/data/journal")


def read():
    return JOURNAL.read_text() if JOURNAL.exists() else ""


def note(event):
    with JOURNAL.open("a") as journal:
        journal.write(f"{event}-{VERSION}\n")


if f"migrated-{VERSION}" not in read():
    note("migrated")
print(f"started with {VERSION}", flush=True)  # noqa: T201


async def app(scope, _receive, send):
    if scope["type"] == "lifespan":
        return
    if scope["method"] == "POST":
        note("written")
    body = f"{VERSION} {read()}".encode()
    status = 500 if (VERSION, scope["path"]) == ("broken", "/page") else 200
    await send({"type": "http.response.start", "status": status, "headers": [(b"content-length", b"%d" % len(body))]})
    await send({"type": "http.response.body", "body": body})
