"""The guide's recipes for a dump are safe by themselves: with real Postgres, and a rosterctl that notices no cut."""

import os
import re
from uuid import uuid4

import pytest

from testbed.containers.hosts import attempt, run
from testbed.polling import until
from tests.e2e.laptop import stand_in
from tests.e2e.readme import printed

pytestmark = [pytest.mark.usefixtures("engine"), pytest.mark.stored_data]

# It passes on the first SENT bytes of the input, and the first RECEIVED of the output.
ROSTERCTL = """
rosterctl() {
    [ "$1" = exec ] || return 0
    shift 2
    head -c "${SENT:-1G}" | docker exec --interactive "$DATABASE" "$@" >~/output || return
    head -c "${RECEIVED:-1G}" ~/output
}
"""
EMPTY = "DROP SCHEMA public CASCADE; CREATE SCHEMA public"
TABLES = """
CREATE TABLE orders AS SELECT id, 'dump complete' AS note FROM generate_series(1, 1000) AS id;
CREATE TABLE users AS SELECT 'ada' AS name;
ALTER TABLE orders ADD PRIMARY KEY (id);
"""


class Database:
    def __init__(self, container, home):
        self.container, self.home, self.dump = container, home, home / "shop.sql"

    def execute(self, statements):
        run("docker", "exec", self.container, "psql", "-c", statements)

    def content(self):
        """Return a dump without its random key."""
        return re.sub(r"(?m)^\\(un)?restrict .*", "", run("docker", "exec", self.container, "pg_dump"))

    def paste(self, section, word, **variables):
        """Run the recipe that has this word, and return its exit code."""
        (recipe,) = (block for block in printed(f"backup.md#{section}", "sh") if word in block)
        environ = os.environ | {"HOME": str(self.home), "DATABASE": self.container}
        environ |= {name: str(value) for name, value in variables.items()}
        return attempt("sh", "-c", ROSTERCTL + recipe, environ=environ).returncode


@pytest.fixture(scope="module")
def container():
    name = f"rosterd-test-{uuid4().hex[:8]}"
    options = ["--detach", f"--name={name}", "--network=none", "--env=POSTGRES_PASSWORD=test"]
    run("docker", "run", *options, stand_in("postgres"))
    try:
        until(lambda: attempt("docker", "exec", name, "pg_isready").returncode == 0, "Postgres", 120, every_s=0.5)
        yield name
    finally:
        run("docker", "rm", "--force", "--volumes", name)


@pytest.fixture
def database(container, tmp_path):
    """Its dump is a plain one of `pg_dump`, and an order has come since."""
    database = Database(container, tmp_path)
    database.execute(f"{EMPTY}; {TABLES}")
    database.dump.write_text(run("docker", "exec", container, "pg_dump"))
    database.dumped = database.content()
    database.execute("INSERT INTO orders VALUES (0)")
    return database


def ten_places(dump):
    """Return lengths at which the input looks whole, and those within a command, a row and a statement."""
    starts = [dump.index(text) for text in ("CREATE TABLE", "500\t", "COPY public.users", "ALTER TABLE ONLY")]
    within = [dump.index(text) + 4 for text in ("SET statement_timeout", "700\t", "PRIMARY KEY")]
    return [0, *starts, *within, len(dump), len(dump) + len("SAVEPOINT whole")]


def test_load_that_is_cut_anywhere_fails_and_changes_nothing(database):
    before = database.content()
    for length in ten_places(database.dump.read_text()):
        assert database.paste("load-a-dump", "psql", SENT=length) == 1, length
        assert database.content() == before, length
    assert database.paste("load-a-dump", "psql") == 0
    assert database.content() == database.dumped != before


def test_load_into_a_new_database_is_whole_or_nothing(database):
    database.execute(EMPTY)
    empty = database.content()
    assert database.paste("restore", "psql", SENT=database.dump.read_text().index("500\t")) == 1
    assert database.content() == empty
    assert database.paste("restore", "psql") == 0
    assert database.content() == database.dumped


def test_cut_file_is_not_loaded_although_its_rows_have_the_words_of_the_end(database):
    before, whole = database.content(), database.dump.read_text()
    database.dump.write_text(whole[: whole.index("500\t")])
    assert database.paste("load-a-dump", "psql") == 1
    assert database.content() == before


def test_cut_dump_does_not_replace_the_earlier_one(database):
    earlier = database.dump.read_text()
    assert database.paste("back-up", "pg_dump", RECEIVED=len(earlier) // 2) == 1
    assert database.dump.read_text() == earlier
    assert database.paste("back-up", "pg_dump") == 0
    assert "\n0\t" in database.dump.read_text()
