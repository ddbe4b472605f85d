"""A closed stream is not a finished one: interruptions, sshd's timeouts and a bursty link, over real ssh."""

import json
import os
import pty
import re
import shlex
import signal
import subprocess
import sys
import termios
from contextlib import contextmanager
from pathlib import Path

import pytest

from testbed.containers.lab import needs_lab
from testbed.polling import until
from tests.e2e.laptop import WITHIN_S, Laptop, base_images
from tests.e2e.readme import printed

pytestmark = [needs_lab, pytest.mark.minutes, pytest.mark.release]

COMPOSE = """
name: shop
x-rosterd: {hosts: ["ssh://${VIA:-web1}"]}
x-app: &app
  build: .
  environment: {DB_HOST: db, DB_PASSWORD: test}
services:
  web:
    <<: *app
    labels: [rosterd.hosts=shop.example.org]
    volumes: ["media:/media"]
    stop_grace_period: 2s
    x-rosterd: {snapshot: true}
  migrate:
    <<: *app
    command: [./manage.py, migrate]
    depends_on: {db: {condition: service_healthy}}
  worker:
    <<: *app
    command: [./manage.py, work]
    depends_on: {migrate: {condition: service_completed_successfully}}
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: test}
    volumes: ["db:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -h localhost, interval: 3s, start_period: 60s}
volumes: {db: {}, media: {}}
"""
TABLES = """
CREATE TABLE orders AS SELECT id, repeat(md5(id::text), 3) FROM generate_series(1, 100000) AS id;
CREATE TABLE users AS SELECT 'ada' AS name
"""
GATE = "DO $$ BEGIN WHILE pg_stat_file('/run/postgresql/go', true) IS NULL LOOP PERFORM pg_sleep(.1); END LOOP; END $$;"
COMMITS_AT_ANY_END = "psql -1 -v ON_ERROR_STOP=1 -c 'DROP SCHEMA public CASCADE; CREATE SCHEMA public' -f -"
(MAKE,) = (block for block in printed("backup.md#back-up", "sh") if "pg_dump" in block)
(BACK_UP,) = (block for block in printed("backup.md#back-up", "sh") if "rosterctl backup" in block)
(LOAD,) = printed("backup.md#load-a-dump", "sh")


class Shop:
    """Its host is also `timeout` and `relayed`, whose sshd closes idle channels, and `bursty`."""

    def __init__(self, lab):
        images = base_images()
        self.laptop = laptop = Laptop(lab, images)
        self.host = laptop.add_host("web1", images)
        laptop.start_sshd(self.host, "timeout", 23, "'-oChannelTimeout=*=10s'")
        laptop.start_sshd(self.host, "relayed", 24, "'-oChannelTimeout=*=10s' -oDisableForwarding=yes")
        laptop.start_sshd(self.host, "bursty", 25, "")
        with (laptop.host.folder / "tools" / "config").open("a") as config:
            config.write(f"  ProxyCommand {sys.executable} {Path(__file__).with_name('bursty_link.py')} %h %p\n")
        self.checkout = laptop.check_out("shop", "shop")
        self.checkout.write("compose.yaml", COMPOSE)
        self.run, self.paste, self.dump = self.checkout.run, self.checkout.paste, laptop.home / "shop.sql"
        self.run("setup")
        self.run("deploy --watch 0")
        self.query(TABLES)

    def in_db(self, *command):
        return self.host.docker("exec", "shop-db-1", *command).strip()

    def query(self, statements):
        return self.in_db("psql", "-Atc", statements)

    def counts(self):
        return self.query("SELECT (SELECT count(*) FROM orders), (SELECT count(*) FROM users)")

    def is_at_gate(self):
        return self.query("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'") != "0"

    def open_gate(self):
        self.in_db("touch", "/run/postgresql/go")
        until(lambda: "psql" not in self.host.docker("top", "shop-db-1") and not self.is_at_gate(), "psql's end", 60)
        self.in_db("rm", "/run/postgresql/go")

    def files(self):
        return sorted(self.host.run("ls $(docker volume inspect -f '{{.Mountpoint}}' shop_media)").split())

    def jobs(self):
        return self.host.docker("ps", "--filter=name=-run-", "--format={{.Names}}").split()

    @contextmanager
    def started(self, commands, terminal=None):
        """Yield a shell with a process group of its own. Without a terminal, its input is a pipe that stays open."""
        variables = f'HOME={self.laptop.home} DOCKER_CONFIG="${{DOCKER_CONFIG:-$HOME/.docker}}"'
        script = f"cd {self.checkout.folder}; exec 2>&1 env --default-signal {variables} sh -c {shlex.quote(commands)}"
        streams = dict.fromkeys(("stdin", "stdout"), terminal or subprocess.PIPE)
        with subprocess.Popen(self.laptop.command(script), **streams, text=True, start_new_session=True) as shell:
            try:
                yield shell
            finally:
                if shell.poll() is None:
                    os.killpg(shell.pid, signal.SIGKILL)


@pytest.fixture(scope="module")
def shop(shared_lab):
    return Shop(shared_lab)


@pytest.fixture
def terminal():
    """The user's side and the program's."""
    outer, inner = pty.openpty()
    termios.tcsetwinsize(inner, (30, 100))
    os.set_blocking(outer, False)
    with os.fdopen(outer, "r+b", buffering=0) as user, os.fdopen(inner, "r+b", buffering=0) as program:
        yield user, program


def until_shown(screen, words):
    shown = bytearray()

    def has_words():
        shown.extend(screen.read() or b"")
        return words in shown

    until(has_words, repr(words), 60, details=shown.decode)


def interrupt(shell, number):
    """Signal all its processes, as a terminal does, and return their output."""
    os.killpg(shell.pid, number)
    return output_of(shell)


def output_of(shell):
    output = shell.stdout.read()
    shell.wait(WITHIN_S)
    print(output)  # noqa: T201  shown if the test fails
    assert "Traceback" not in output
    return output


def advised_stop(output):
    return re.search(r"`(rosterctl [^`]*--stop [^`]*)`", output)[1]


@pytest.mark.stored_data
def test_interrupted_load_changes_nothing(shop):
    shop.paste(MAKE)
    whole = shop.dump.read_text()
    shop.dump.write_text(whole.replace("COPY public.orders", f"{GATE}\nCOPY public.orders"))
    shop.query("INSERT INTO orders VALUES (0)")
    for commands, number in (
        (LOAD, signal.SIGINT),
        (LOAD, signal.SIGTERM),
        (LOAD, signal.SIGKILL),
        (f"rosterctl exec db {COMMITS_AT_ANY_END} <~/shop.sql", signal.SIGINT),
        (f"cat ~/shop.sql | VIA=relayed rosterctl exec db {COMMITS_AT_ANY_END}", signal.SIGTERM),
    ):
        with shop.started(commands) as shell:
            until(shop.is_at_gate, "the load to begin", 120, every_s=0.3)
            interrupt(shell, number)
        shop.open_gate()
        assert shop.counts() == "100001|1", (commands, number)
    shop.dump.write_text(whole)
    shop.paste(LOAD)
    assert shop.counts() == "100000|1"


@pytest.mark.parametrize("command", ["exec", "run"])
@pytest.mark.stored_data
def test_ctrl_c_in_a_pipeline_is_no_end_of_the_input(shop, command):
    """Ctrl-C also ends the writer, so the pipe closes."""
    reader = "cat | (read line; echo has $line; cat; touch /media/saw-the-end)"
    with shop.started(f"(echo some; sleep 600) | rosterctl {command} web sh -c '{reader}'") as shell:
        assert shell.stdout.readline() == "has some\n"
        interrupt(shell, signal.SIGINT)
    assert "cat" not in shop.host.docker("top", "shop-web-1").split()
    assert not shop.jobs()
    assert "saw-the-end" not in shop.files()


@pytest.mark.stored_data
def test_command_that_has_its_whole_input_goes_on(shop):
    task = "cat; until [ -e /media/go ]; do sleep 0.1; done; touch /media/finished"
    with shop.started(f"echo all | rosterctl exec web sh -c 'cat >/dev/null; echo read; {task}'") as shell:
        assert shell.stdout.readline() == "read\n"
        interrupt(shell, signal.SIGINT)
    shop.paste("NAME=go rosterctl exec -d -e NAME -u 0 -w /media web sh -c 'touch $NAME'")
    until(lambda: "finished" in shop.files(), "the command to finish", 60)


def test_timeout_of_sshd_is_an_error(shop):
    silent, waiting = "sh -c 'echo start; sleep 600'", "sh -c 'echo start; exec cat'"
    for via, arguments in (
        ("timeout", f"exec web {silent} </dev/null"),
        ("relayed", f"exec web {silent} </dev/null"),
        ("timeout", f"exec web {waiting}"),
        ("relayed", f"exec web {waiting}"),
        ("timeout", f"run web {waiting}"),
        ("timeout", f"run web {silent} </dev/null"),
    ):
        with shop.started(f"VIA={via} rosterctl {arguments}") as shell:
            output = output_of(shell)
        assert ("start\n" in output, shell.returncode != 0) == (True, True), (via, arguments)
    shop.paste(advised_stop(output))
    assert not shop.jobs()


@pytest.mark.stored_data
def test_timeout_of_sshd_spares_a_command_that_prints_and_the_earlier_dump(shop):
    with shop.started(
        "VIA=timeout rosterctl exec web sh -c 'for n in $(seq 24); do sleep 0.5; echo $n; done'"
    ) as shell:
        assert (output_of(shell).split()[-1], shell.returncode) == ("24", 0)
    shop.paste(BACK_UP + MAKE, VIA="timeout")
    earlier = shop.dump.read_bytes()
    shop.host.docker("exec", "--detach", "shop-db-1", "psql", "-c", f"LOCK orders; {GATE}")
    until(shop.is_at_gate, "the lock", 60)
    assert "ChannelTimeout" in shop.paste(MAKE, 1, VIA="timeout")
    shop.open_gate()
    assert shop.dump.read_bytes() == earlier


def test_terminal_has_its_size_and_keys_and_is_restored_after_a_timeout(shop, terminal):
    user, program = terminal
    modes = termios.tcgetattr(program)
    with shop.started("rosterctl exec -e 'PS1=ready>' web sh", program) as shell:
        until_shown(user, b"ready>")
        user.write(b"until [ \"$(stty size)\" = '30 100' ]; do sleep 0.1; done; echo size$((1)); cat\r")
        until_shown(user, b"size1")
        user.write(b"\x03")
        until_shown(user, b"ready>")
        user.write(b"exit 7\r")
        assert shell.wait(WITHIN_S) == 7
    with shop.started("VIA=timeout rosterctl exec web sh", program) as shell:
        until_shown(user, b"ChannelTimeout")
        assert shell.wait(WITHIN_S) == 1
    assert termios.tcgetattr(program) == modes


@pytest.mark.stored_data
def test_bursty_link_delivers_the_whole_output(shop):
    assert shop.paste("rosterctl exec web seq 50000 >numbers", VIA="bursty") == ""
    assert (shop.checkout.folder / "numbers").read_text().split() == [str(number) for number in range(1, 50001)]
    shop.paste("rosterctl status --json >status", VIA="bursty")
    assert json.loads((shop.checkout.folder / "status").read_text())["ok"]


def test_refusal_names_the_command_that_ends_a_forgotten_shell(shop, terminal):
    user, program = terminal
    with shop.started("rosterctl run -e 'PS1=ready>' web sh", program):
        until_shown(user, b"ready>")
    assert len(shop.jobs()) == 1
    shop.checkout.write("VERSION", "2")
    refusal = shop.run("-p shop deploy --watch 0", 2)
    shop.run("run --stop shop-db-1", 2)
    shop.paste(advised_stop(refusal))
    assert not shop.jobs()
    shop.run("deploy --watch 0")
