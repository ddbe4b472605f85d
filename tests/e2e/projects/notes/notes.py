#!/usr/bin/python3
"""Counts its POST requests in SQLite, and does not start beside another copy of itself."""

import fcntl
import sqlite3
from contextlib import closing
from pathlib import Path

VERSION = Path("VERSION").read_text().strip()
TITLE = Path("/etc/title").read_text().strip()
ONLY_COPY = Path("/data/lock").open("w")  # noqa: SIM115  for the life of the process
fcntl.flock(ONLY_COPY, fcntl.LOCK_EX | fcntl.LOCK_NB)
assert VERSION != "crashing"


def application(request, respond):
    with closing(sqlite3.connect("/data/notes.db", isolation_level=None)) as database:
        database.execute("pragma synchronous = off")
        database.execute("create table if not exists notes (text)")
        if request["REQUEST_METHOD"] == "POST":
            database.execute("insert into notes values ('')")
        (count,) = database.execute("select count(*) from notes").fetchone()
    body = f"{VERSION} {TITLE} {count}".encode()
    respond("200 OK", [("Content-Length", str(len(body)))])
    return [body]
