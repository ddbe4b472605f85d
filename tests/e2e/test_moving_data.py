"""The recipes of docs/guide/data.md as they are printed, on two hosts, while clients read and write."""

from collections import Counter
from contextlib import contextmanager
from itertools import groupby

import pytest

from testbed.containers.lab import needs_lab
from testbed.containers.quick_start import build, documented
from testbed.polling import until
from tests.e2e.laptop import PROJECTS, Laptop, base_images, connect_by_wireguard
from tests.e2e.readme import containers, printed
from tests.e2e.team import NOTES, SHOP, Team

pytestmark = [needs_lab, pytest.mark.minutes, pytest.mark.stored_data]

MOVE, UPGRADE = "data.md#move-a-service-to-another-host", "data.md#upgrade-postgres"
NOTES_FOLDER = "/var/lib/rosterctl/projects/notes/data/data"


@pytest.fixture(scope="module")
def team(shared_lab):
    images = base_images()
    laptop = Laptop(shared_lab, images)
    web1, web2 = laptop.add_host("web1", images), laptop.add_host("web2", images)
    connect_by_wireguard(web1, web2, documented("docs/guide/hosts.md", "ini")[0])
    shop = laptop.check_out("shop", "shop")
    shop.write("compose.yaml", documented("docs/guide/deploys.md", "yaml")[0])
    shop.write(".env", "DB_PASSWORD=secret\n")
    shop.run("setup")
    return Team(shared_lab, laptop, web1, web2, shop)


def apply_diff(checkout, section):
    """Make the edit that a section shows. Each added line follows the line before it."""
    (diff,) = printed(section, "diff")
    lines, at = (checkout.folder / "compose.yaml").read_text().splitlines(), 0
    for mark, text in ((line[0], line[1:]) for line in diff.splitlines()):
        if mark == "+":
            lines.insert(at, text)
        else:
            at = lines.index(text, at)
        if mark == "-":
            del lines[at]
        else:
            at += 1
    checkout.write("compose.yaml", "\n".join([*lines, ""]))


@contextmanager
def visitors(team, url):
    """Read and write meanwhile. Each response must be the app's or the maintenance page, and each write must stay."""
    until(lambda: team.status(url) == 200, "the site", every_s=0.3)
    before = team.orders(url)

    def await_writes():
        seen = len(responses)
        until(lambda: sum(each.status == 200 for each in responses[seen:]) >= 8, "further requests to be served")

    with team.traffic(url, "GET", "POST") as responses:
        await_writes()
        yield
        await_writes()
    written = sum(each.method == "POST" and each.status == 200 for each in responses)
    print(f"{url}: {Counter(each.status for each in responses)}, {before} rows + {written} writes")  # noqa: T201
    assert not [each for each in responses if each.status != 200 and "maintenance" not in each.body.lower()]
    assert [status for status, _ in groupby(each.status for each in responses)] == [200, 503, 200]
    assert team.orders(url) == before + written


def listing(host, source):
    """Return the name, type, owner, mode and link of each entry of a volume or a folder."""
    find = ["/data", "-printf", r"%P %y %U:%G %m %l\n"]
    options = ["--rm", "--network=none", f"--volume={source}:/data:ro", "--entrypoint=find"]
    return sorted(host.docker("run", *options, "other-django", *find).splitlines())


def sql(shop, statement):
    return shop.run(f'exec db psql -U postgres -Atc "{statement}"').strip()


@pytest.mark.release
def test_postgres_is_upgraded_and_then_moved(team):
    shop = team.shop
    old_postgres = build("rosterd-test-old-postgres", str(PROJECTS / "old-postgres"))
    team.laptop.host.load(old_postgres)
    team.laptop.host.docker("tag", old_postgres, "postgres:15")
    shop.edit("postgres:17", "postgres:15")
    shop.run("deploy")
    sql(shop, "CREATE TABLE items AS SELECT n, md5(n::text) FROM generate_series(1, 100000) n")
    items = "SELECT count(*), md5(string_agg(md5, '' ORDER BY n)), left(version(), 13) FROM items"
    before = sql(shop, items)
    assert before.endswith("PostgreSQL 15")

    upgrade(team)
    assert sql(shop, items) == before.replace("PostgreSQL 15", "PostgreSQL 17")

    move, delete = printed(MOVE, "sh")
    apply_diff(shop, MOVE)
    assert "--copy-data" in shop.run("deploy --yes", 2)
    with visitors(team, SHOP):
        shop.paste_and_agree_to_down(move)
    assert (containers(team.web1, "shop", "db"), containers(team.web2, "shop", "db")) == ([], ["shop-db-1"])
    assert sql(shop, items) == before.replace("PostgreSQL 15", "PostgreSQL 17")
    shop.paste(delete.replace("shop_db", "shop_db17"))
    assert "nothing to do" in shop.run("deploy")
    shop.run("down --volumes --yes --confirm shop")
    assert "shop_db" not in team.web2.docker("volume", "ls")


def upgrade(team):
    shop, dump = team.shop, team.laptop.home / "upgrade.dump"
    make, load, delete = printed(UPGRADE, "sh")
    old_file = (shop.folder / "compose.yaml").read_text()
    apply_diff(shop, UPGRADE)
    assert "docs/guide/data.md" in shop.paste_and_agree_to_down(make, 2), "the file was edited too early"
    shop.write("compose.yaml", old_file)

    with visitors(team, SHOP):
        shop.paste_and_agree_to_down(make)
        apply_diff(shop, UPGRADE)
        whole = dump.read_bytes()
        dump.write_bytes(whole[: len(whole) // 2])
        shop.paste(load, 1)
        assert sql(shop, "SELECT count(*) FROM pg_stat_user_tables") == "0"
        dump.write_bytes(whole)
        shop.paste(load)
    assert "PG_VERSION f" in "\n".join(listing(team.web1, "shop_db"))
    shop.paste(delete)


@pytest.mark.release
def test_site_moves_with_its_folder_after_a_cut_copy(team):
    """It also has an anonymous volume, and a single file that it has written."""
    web1, web2, notes = team.web1, team.web2, team.laptop.check_out("notes", "notes")
    notes.edit('"./title:/etc/title:ro"]', '"./title:/etc/title", /cache]\n    x-rosterd: {hosts: [ssh://web1]}')
    notes.run("deploy")
    web1.docker("exec", "notes", "sh", "-ec", FILL)
    files = "cat /etc/title /cache/entry; sha256sum /data/private/*; stat -c '%n %u:%g %a %h %Y' /data/private/*"
    before = web1.docker("exec", "notes", "sh", "-ec", files)
    move = printed(MOVE, "sh")[0].replace("shop.example.org", "notes.example.org")

    notes.edit("{hosts: [ssh://web1]}", "{hosts: [ssh://web2]}")
    notes.write("data/development.db", "")
    arriving = web2.folder / NOTES_FOLDER.removeprefix("/var/lib/")
    with visitors(team, NOTES):
        notes.paste_and_agree_to_down(move.partition("&& rosterctl deploy")[0] + "&& true")
        with notes.at("deploy --copy-data", f"copying {NOTES_FOLDER}") as process:
            until(lambda: next(arriving.rglob("large"), None), "a part of the copy", every_s=0.01)
            sender_of(process).kill()
        assert not containers(web2, "notes")
        assert notes.outcomes() == ["kept"]
        until(lambda: len(listing(web2, NOTES_FOLDER)) == 1, "the cut copy to be cleared")
        notes.paste_and_agree_to_down(move)
    assert web2.docker("exec", "notes", "sh", "-ec", files) == before
    assert listing(web2, NOTES_FOLDER) == listing(web1, NOTES_FOLDER)
    print(*listing(web2, NOTES_FOLDER), before, sep="\n")  # noqa: T201

    notes.edit("{hosts: [ssh://web2]}", "{hosts: [ssh://web1]}")
    assert "is not overwritten" in notes.paste_and_agree_to_down(move, 2), "web1 has the old copy"
    assert team.status(NOTES) == 200
    notes.run("down --yes")
    assert team.status(NOTES) == 404


def test_failed_move_of_postgres_is_given_up(team):
    shop = team.shop
    old_file = documented("docs/guide/deploys.md", "yaml")[0]
    shop.write("compose.yaml", old_file)
    shop.run("deploy")
    move = printed(MOVE, "sh")[0]

    with visitors(team, SHOP):
        apply_diff(shop, MOVE)
        shop.edit("[./manage.py, migrate]", "[./manage.py, fail]")
        shop.paste_and_agree_to_down(move, 1)
        shop.write("compose.yaml", old_file)
        assert "attention: db returns" in shop.run("deploy", 2), "Postgres runs on the copy"
        shop.run("deploy --yes")
        shop.run("ready --service shop.example.org")
    assert (containers(team.web1, "shop", "db"), containers(team.web2, "shop", "db")) == (["shop-db-1"], [])
    team.web2.docker("volume", "rm", "shop_db")
    shop.run("down --volumes --yes --confirm shop")


@pytest.mark.release
def test_move_of_postgres_that_cannot_start_is_given_up(team):
    shop = team.shop
    old_file = documented("docs/guide/deploys.md", "yaml")[0]
    shop.write("compose.yaml", old_file)
    shop.run("deploy")
    move = printed(MOVE, "sh")[0]

    with visitors(team, SHOP):
        apply_diff(shop, MOVE)
        shop.edit("image: postgres:17", "image: postgres:17\n    entrypoint: [sh, -c, exit 1]")
        shop.paste_and_agree_to_down(move, 1)
        team.web2.docker("volume", "rm", "shop_db")
        shop.write("compose.yaml", old_file)
        shop.run("deploy")
        shop.run("ready --service shop.example.org")
    shop.run("down --volumes --yes --confirm shop")


def test_dry_run_finds_the_obstacles_and_a_read_only_volume_moves(team):
    """The hosts of a lab share /etc, but each has its own /run."""
    web1, web2, books = team.web1, team.web2, team.laptop.check_out("notes", "books")
    books.write("compose.yaml", BOOKS)
    web1.run("echo Berlin >/run/localtime; echo Books >/run/title")
    web2.run("echo Lisbon >/run/localtime")
    books.run("deploy")
    web1.docker(
        "run", "--rm", "--volume=books_library:/l", "--entrypoint=touch", "other-django", "/l/a", "/l/b", "/l/c"
    )
    move = printed(MOVE, "sh")[0].replace("shop.example.org", "books.example.org")

    books.edit("{hosts: [ssh://web1]}", "{hosts: [ssh://web2]}")
    refusal = books.paste_and_agree_to_down(move, 2)
    assert "web2 lacks /run/title" in refusal
    assert "/run/localtime on web2 has other data" in refusal
    assert team.status("books.example.org/") == 200

    web2.run("echo Livros >/run/title")
    books.edit("/etc/localtime", "/etc/localtime:ro")
    books.paste_and_agree_to_down(move)
    found = web2.docker("exec", "books", "sh", "-c", "ls /library; cat /etc/title /etc/localtime")
    assert found.split() == ["a", "b", "c", "Livros", "Lisbon"]
    books.run("down --volumes --yes --confirm books")


BOOKS = """name: books
x-rosterd:
  hosts: [ssh://web1, ssh://web2]
services:
  app:
    build: .
    container_name: books
    labels: [rosterd.hosts=books.example.org]
    tmpfs: [/data]
    volumes: ["library:/library:ro", "/run/title:/etc/title:ro", "/run/localtime:/etc/localtime"]
    x-rosterd: {hosts: [ssh://web1]}
volumes:
  library:
"""

FILL = """
echo written >/etc/title; echo cached >/cache/entry; cd /data; mkdir private; head -c 60M /dev/urandom >private/large
echo key >'private/a key'; ln 'private/a key' private/twin; ln -s private/twin link
chown -R 1234:5678 . ; chmod 600 private/twin; chmod 2750 private; chmod 751 .
"""


def sender_of(process):
    """Return the client of Docker through which this rosterctl reads the old host's archive."""
    (sender,) = (child for child in process.children() if "gzip -1" in " ".join(child.cmdline()))
    return sender
