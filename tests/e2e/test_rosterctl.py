"""The projects of docs/guide/deploys.md, from a laptop to bare hosts, over ssh and WireGuard."""

import json
import re
import shutil
import signal

import pytest

from testbed.containers.lab import needs_lab
from testbed.containers.quick_start import documented, failed
from testbed.polling import until
from tests.e2e.laptop import Checkout, Laptop, base_images, connect_by_wireguard, logins
from tests.e2e.ledger import Ledger, postgres
from tests.e2e.readme import containers, printed, until_served
from tests.e2e.team import NOTES, SHOP, Team

pytestmark = [needs_lab, pytest.mark.minutes]

PAGE = "docs/guide/deploys.md"


@pytest.fixture(scope="module")
def team(shared_lab):
    """web1 has the large images already, which saves time. web2 has none, and its sshd forwards nothing."""
    images = base_images()
    laptop = Laptop(shared_lab, images)
    web1 = laptop.add_host("web1", images)
    web2 = shared_lab.add("web2", containerd_store=True)
    laptop.open_ssh(web2, forwards=False)
    connect_by_wireguard(web1, web2, documented("docs/guide/hosts.md", "ini")[0])
    shop = laptop.check_out("shop", "shop")
    shop.write("compose.yaml", documented(PAGE, "yaml")[0])
    shop.write(".env", "DB_PASSWORD='s3$cret'\n")
    assert "rosterd1." not in shop.run("setup")
    return Team(shared_lab, laptop, web1, web2, shop)


def test_strict_sshd_works_as_for_docker_or_gives_the_cause(team):
    strict = "-oDisableForwarding=yes -oMaxSessions=1 -oForceCommand="
    team.laptop.start_sshd(team.web1, "Prod", 23, f"{strict}'docker system dial-stdio'")
    team.laptop.start_sshd(team.web1, "closed", 24, f"{strict}'echo only for backups >&2'")
    team.shop.run("version --on ssh://Prod")
    assert "only for backups" in team.shop.run("version --on ssh://Closed", 2)


def test_project_is_released_undone_and_rolled_back_as_a_whole(team):
    shop, web1, web2 = team.shop, team.web1, team.web2
    shop.run("deploy")
    until_served(team.lab, web1, 2, SHOP, "1")
    assert not containers(web2, "shop", "db")
    database = web1.docker("inspect", "--format={{.State.StartedAt}}", "shop-db-1")
    team.order(SHOP)
    shop.run("deploy")
    assert shop.outcomes() == ["kept"]

    with team.traffic(SHOP) as responses:
        shop.write("VERSION", "2")
        before = logins(web1), logins(web2)
        sent = re.findall(r"sending .*: ([\d,]+) kB", shop.run("deploy --watch 3"))
        assert (logins(web1), logins(web2)) == (before[0] + 1, before[1] + 1)
        assert [int(each.replace(",", "")) < 100 for each in sent] == [True, True]
        for version in ("bad-web", "bad-worker"):
            shop.write("VERSION", version)
            shop.run("deploy --watch 3", 1)
            until_served(team.lab, web1, 2, SHOP, "2")
            assert team.worker() == "2"

        other = Checkout(team.laptop, shutil.copytree(shop.folder, team.laptop.home / "elsewhere"))
        other.edit("[ssh://web1, ssh://web2]", "[ssh://web2, ssh://web1]")
        other.write(".env", "DB_PASSWORD=devel0pment\n")
        question = other.run("deploy", 2)
        assert "DB_PASSWORD" in question
        assert "devel0pment" not in question
        (other.folder / ".env").unlink()
        other.run("rollback previous --watch 3")

    assert not failed(responses)
    assert {each.body.split()[2] for each in responses} == {"1"}, "one database has the one order"
    until_served(team.lab, web1, 2, SHOP, "1")
    assert team.worker() == "1"
    assert web1.docker("inspect", "--format={{.State.StartedAt}}", "shop-db-1") == database
    assert other.outcomes() == ["kept", "kept", "undone", "undone", "kept"]
    assert "working with 1" in other.run("logs worker")
    other.run("status")
    web1.docker("stop", *containers(web1, "shop", "worker"))
    assert "worker" in other.run("status", 1)
    work_between_releases(team, other)
    take_down(team, other)


def work_between_releases(team, checkout):
    """The checkout has a broken version and no secrets, and the worker is stopped."""
    assert checkout.run("status --check", 1).startswith("WARNING: worker")
    assert checkout.run("-p shop --on ssh://web2 status --check", 1).startswith("WARNING: worker")
    assert checkout.run("-p shpo --on ssh://web1 status --check", 2).startswith("CRITICAL: there is no project")
    checkout.run("-p preview maint --service web", 10)
    checkout.run("maint --service web")
    assert team.lab.stranger.get(team.web1.address, SHOP).status == 503
    checkout.run("ready --service web")
    until_served(team.lab, team.web1, 2, SHOP, "1")
    checkout.run("record --save recording")
    checkout.run("replay recording")
    assert "working with bad-worker" in checkout.run("logs --release 4 worker")
    assert checkout.run("run web sh -c 'cat VERSION -; echo $DB_PASSWORD; exit 7'", 7, text="+").strip() == "1+s3$cret"
    (checkout.folder / "staging.env").write_text("DB_PASSWORD=staging\n")
    warning, value = checkout.run("run --env-file staging.env web printenv DB_PASSWORD").splitlines()
    assert (warning.startswith("warning: --env-file"), value) == (True, "s3$cret")
    assert "`rosterctl -p shop exec db" in checkout.run("run -p shop db true", 2)
    content = bytes(range(256)) * 10_000
    (checkout.folder / "sent").write_bytes(content)
    checkout.run("exec --on ssh://web2 web cat <sent >received")
    assert (checkout.folder / "received").read_bytes() == content

    with team.traffic(SHOP) as responses:
        assert "http://shop.example.org/" in checkout.run("restart --watch 0")
    assert not failed(responses)
    listed = json.loads(checkout.run("ps --json"))["containers"]
    assert [(entry["kind"], entry["release"]) for entry in listed if entry["state"] == "running"] == [
        ("data", 1),
        ("site", 6),
        ("site", 6),
        ("worker", 6),
    ]
    assert team.worker() == "1"


def take_down(team, checkout):
    checkout.run("down --volumes --yes", 2)
    checkout.run("down --yes")
    assert not containers(team.web1, "shop") + containers(team.web2, "shop")
    assert team.status(SHOP) == 404
    assert json.loads(checkout.run("status --json"))["project"]["down"]
    assert "shop_db" in team.web1.docker("volume", "ls")
    checkout.run("down --volumes --yes --confirm shop")
    assert "shop_db" not in team.web1.docker("volume", "ls")


@pytest.mark.stored_data
@pytest.mark.release
def test_recipes_for_a_dump_and_a_preview_work_as_printed(team):
    """The shop runs on web1 alone, which saves sending its image."""
    shop = team.laptop.check_out("shop", "recipes")
    shop.write("compose.yaml", documented(PAGE, "yaml")[0])
    shop.edit("[ssh://web1, ssh://web2]", "[ssh://web1]")
    shop.edit(", ssh://web2: 10.8.0.2", "")
    shop.write(".env", "DB_PASSWORD=production\n")
    shop.run("deploy")
    team.order(SHOP)
    make_and_load_a_dump(team, shop)
    with team.traffic(SHOP) as responses:
        make_and_remove_a_preview(team, shop)
    assert not failed(responses)
    assert {(each.body.split()[0], each.body.split()[2]) for each in responses} == {("1", "1")}, "version and orders"
    shop.run("down --volumes --yes --confirm shop")


def make_and_load_a_dump(team, shop):
    """The shop has one order, before and afterwards."""
    (make,) = (block for block in printed("backup.md#back-up", "sh") if "pg_dump" in block)
    (load,) = printed("backup.md#load-a-dump", "sh")
    dump = team.laptop.home / "shop.sql"
    shop.paste(make)
    whole = dump.read_text()
    assert dump.stat().st_mode & 0o077 == 0
    team.order(SHOP)

    dump.write_text(whole[: len(whole) // 2])
    shop.paste(load, 1)
    assert team.orders(SHOP) == 2

    dump.write_text(f"{whole}SELECT no_such_function();\n")
    shop.paste(load, 1)
    until(lambda: team.status(SHOP) == 503, "the site to stay in maintenance")
    assert "orders=2" in shop.run(
        """exec db psql -U postgres -tc "SELECT 'orders=' || count(*) FROM django_session" """
    )

    dump.write_text(whole)
    shop.paste(load)
    until_served(team.lab, team.web1, 1, SHOP)
    assert team.orders(SHOP) == 1


def make_and_remove_a_preview(team, shop):
    section, branch = "deploys.md#a-preview-for-each-branch", "Fix/cart_2"
    (override,), (make, remove) = printed(section, "yaml"), printed(section, "sh")
    shop.write("preview.yaml", override)
    shop.write("preview.env", "DB_PASSWORD=preview\n")
    shop.write("VERSION", "2")
    project = re.search(r"http://(shop-[0-9a-f]{8})\.preview\.example\.org/", shop.paste(make, BRANCH=branch))[1]
    preview = f"{project}.preview.example.org/orders"
    until_served(team.lab, team.web1, 1, preview, "2")
    assert team.orders(preview) == 0
    team.order(preview)

    shop.paste(remove, BRANCH=branch)
    assert team.status(preview) == 404
    assert project not in team.web1.run("docker ps -a; docker volume ls; docker network ls; ls /var/lib/rosterctl/*")


@pytest.mark.stored_data
def test_app_that_runs_once_keeps_its_data_and_every_request(team):
    """Plain Compose has started it on the host that its file names last."""
    web1, notes = team.web1, team.laptop.check_out("notes", "notes")
    shutil.copytree(notes.folder, web1.home / "notes")
    web1.docker("tag", "other-django", "django")
    web1.run("cd notes; docker compose up -d")
    until_served(team.lab, team.web1, 1, NOTES, "1")

    with team.traffic(NOTES, "GET", "POST") as responses:
        notes.write("VERSION", "2")
        notes.write("title", "second")
        notes.run("deploy --watch 3")
        assert containers(web1, "notes") == ["notes"]
        notes.write("VERSION", "crashing")
        notes.run("deploy", 1)
        notes.write("VERSION", "3")
        with notes.at("deploy", "app: waiting up to") as process:
            process.send_signal(signal.SIGKILL)
        until(lambda: containers(web1, "notes") == ["notes"], "the old version's return", every_s=0.3)
        notes.run("deploy --watch 0")

    assert not failed(responses)
    assert team.page(NOTES) == ["3", "second", str(sum(each.method == "POST" for each in responses))]
    assert notes.outcomes() == ["kept", "undone", "undone", "kept"]
    assert str(web1.home / "notes" / "data") in web1.docker("inspect", "--format={{.Mounts}}", "notes")


@pytest.mark.stored_data
def test_renamed_postgres_has_one_writer_after_its_release_is_undone(team):
    ledger = Ledger(team.web1, team.laptop, "ledger")
    ledger.undo_rename()
    ledger.define("db")
    ledger.run_as_advised("deploy --yes")
    ledger.define("db", analytics=postgres())
    assert "[shared-data]" in ledger.run("deploy", 2)
    ledger.require_all_rows_in("db")
    ledger.run("down --volumes --yes --confirm ledger")


@pytest.mark.stored_data
def test_settings_are_checked_and_never_overwritten_unasked(team):
    shop = team.shop
    rules = '[rules.staff]\nbasic_auth_file = "/etc/rosterd/local/users"\n[log]\nlevel = "debug"\n'
    shop.write("rosterd/rosterd.toml", rules)
    assert "users" in shop.run("setup", 2)
    shop.run("passwd rosterd/users ada", text="secret\n")
    shop.run("setup")
    assert team.web1.run("docker logs rosterd-balancer 2>&1").count('"daemon.started"') == 2, "for the log's level"
    shop.write("rosterd/rosterd.toml", "")
    assert "rosterd.toml" in shop.run("setup", 2)
    assert team.web1.docker("exec", "rosterd-balancer", "cat", "/etc/rosterd/local/rosterd.toml") == rules


@pytest.mark.release
def test_verbose_log_has_each_kind_of_step_and_no_secret(team):
    """Every secret has the word `planted`. The ordinary output shows one only in the text of an error."""
    vault = team.laptop.check_out("vault", "vault")
    vault.write(".env", "PASSWORD=planted-password\nBUILD_TOKEN=planted-build-argument\n")
    vault.write("key", "planted-file")
    output = vault.run("--verbose deploy --watch 0")
    vault.write("VERSION", "2")
    output += vault.run("deploy --watch 0 --verbose")
    listed = vault.run("snapshots --verbose")
    assert re.search(r"(?m)^1 +web1 +web ", listed)
    output += listed + vault.run("exec --verbose -e TOKEN=planted-variable web true planted-argument")
    output += vault.run("run --verbose -e TOKEN=planted-variable web true planted-argument")
    assert "planted" not in output
    assert vault.run("exec web echo --verbose") == "--verbose\n"

    failure = vault.run("--verbose exec web sh -c planted-program", 127)
    assert "planted-program" in failure
    output += failure + vault.run("down --verbose --volumes --yes --confirm vault")
    lines = [line for line in output.splitlines() if line.startswith("time=")]
    assert not [line for line in lines if "planted" in line]
    steps = {match.groups() for line in lines if (match := re.search(r"event=(\S+) host=(\S+) .*duration_s=", line))}
    for event in ("ssh.ended", "program.ended", "engine.call", "lock.message"):
        assert {(event, "web1"), (event, "web2")} <= steps
    assert {("balancer.message", "web1"), ("engine.exec", "web1")} <= steps
