"""Merges of real SQLite journals."""

import math
import shutil
import sqlite3
from contextlib import closing

import pytest

from rosterd_node.lock.journals import MISFIT, is_mounted_alone, merge

FILL = "INSERT INTO orders SELECT randomblob(3000) FROM json_each('[1, 2, 3, 4, 5, 6, 7, 8, 9, 10]')"


def left_behind(folder, suffix, *statements):
    """Return a database and its journal as a killed program leaves them, in different folders."""
    with closing(sqlite3.connect(folder / "open.db", isolation_level=None)) as connection:
        for statement in ("CREATE TABLE orders (text)", FILL, *statements):
            connection.execute(statement)
        (folder / "host").mkdir()
        database = shutil.copyfile(folder / "open.db", folder / "host" / "0")
        return database, shutil.copyfile(folder / f"open.db{suffix}", folder / f"app.db{suffix}")


def rows(database):
    with closing(sqlite3.connect(f"file:{database}?immutable=1", uri=True)) as connection:
        return connection.execute("SELECT count(*) FROM orders").fetchone()[0]


def test_the_file_gets_the_rows_of_its_wal(tmp_path):
    database, wal = left_behind(tmp_path, "-wal", "PRAGMA journal_mode=WAL", FILL)
    assert rows(database) == 10
    merge(wal, database, math.inf)
    assert rows(database) == 20


def test_the_file_loses_half_a_transaction(tmp_path):
    database, journal = left_behind(tmp_path, "-journal", "PRAGMA cache_size=1", "BEGIN", FILL, FILL)
    size = database.stat().st_size
    merge(journal, database, math.inf)
    assert (rows(database), database.stat().st_size < size) == (10, True)


@pytest.mark.parametrize("case", ["written since the stop", "of another database", "encrypted"])
def test_a_file_stays_as_it_is_if_the_journal_does_not_fit(tmp_path, case):
    database, wal = left_behind(tmp_path, "-wal", "PRAGMA journal_mode=WAL", FILL)
    if case == "of another database":
        with closing(sqlite3.connect(database, isolation_level=None)) as connection:
            connection.executescript("DELETE FROM orders; VACUUM")
    elif case == "encrypted":
        database.write_bytes(database.read_bytes()[::-1])
    content = database.read_bytes()
    with pytest.raises(OSError, match=MISFIT):
        merge(wal, database, 0 if case == "written since the stop" else math.inf)
    assert database.read_bytes() == content


def test_a_journal_within_another_mount_is_not_the_containers():
    assert is_mounted_alone("/app/app.db", ["/app/app.db", "/app/media"])
    assert not is_mounted_alone("/app/app.db", ["/app/app.db", "/app"])
