"""A site on SQLite in WAL mode. Its start migrates the database, and it fails on one of a later version.

A POST adds a row. Each response has the version, the result of an integrity check, and the number of rows.
It ends without closing the database, so its WAL stays behind.
"""

import os
import signal
import sqlite3
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

VERSION = int(Path("/VERSION").read_text())
BROKEN = 9

database = sqlite3.connect(os.environ.get("DATABASE", "/db/app.db"), isolation_level=None)
database.execute("PRAGMA journal_mode=WAL")
database.execute("PRAGMA wal_autocheckpoint=20")
(schema,) = database.execute("PRAGMA user_version").fetchone()
if schema > VERSION:
    raise SystemExit(f"the database is of version {schema}")
if schema < VERSION:
    database.execute("CREATE TABLE IF NOT EXISTS orders (text)")
    database.execute(f"CREATE INDEX version{VERSION} ON orders (text)")
    database.execute(f"PRAGMA user_version={VERSION}")
if VERSION == BROKEN:
    database.execute("DELETE FROM orders")
    database.close()
    raise SystemExit("the migration has failed")


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        (check,) = database.execute("PRAGMA integrity_check(1)").fetchone()
        (rows,) = database.execute("SELECT count(*) FROM orders").fetchone()
        body = f"{VERSION} {check} {rows}".encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        database.execute("INSERT INTO orders VALUES (hex(randomblob(300)))")
        self.do_GET()


signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
HTTPServer(("", 8000), Handler).serve_forever()
