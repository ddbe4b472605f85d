"""Every command with every common option: the option takes effect, or the command says that it does not.

The commands run against stand-ins for Compose and for the hosts' engines. An engine admits to being a member, and
fails every other request, so a command ends early. What it has asked for by then shows which options it has followed.
"""

import io
import json
import os
import socketserver
import tarfile
import threading
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler

import click
import pytest
from click.testing import CliRunner

from rosterd_ctl import log
from rosterd_ctl.cli import app
from rosterd_ctl.cli.declaration import DeclaredCommand
from rosterd_ctl.errors import Refused
from rosterd_node.hosts.config import CONFIG

ARGUMENTS = {
    "exec": "web true",
    "run": "web true",
    "restore-snapshot": "1",
    "passwd": "rosterd/users ada",
    "drain": "@web1",
}
COMMON_OPTIONS = [option.opts[-1] for option in app.params if option.name != "version"]
OTHER_HOST = ("--file", "--env-file", "--profile", "--on")
"""With the values of this test, each of these leads to the host `other`."""
DOCKER = """#!/bin/sh
context='[{"Endpoints": {"docker": {"Host": "%s"}}, "Storage": {"TLSPath": "/none"}}]'
case "$*" in
  compose*config*) ;;
  "context inspect --") printf "$context" "$DOCKER_HOST"; exit ;;
  *) echo "$DOCKER_HOST $*" >>"$STAND_IN/calls"; exit 1 ;;
esac
name=shop host=usual
for word; do
  case $word in
    --project-name=*) name=${word#*=} ;;
    --file=*other.yaml | --env-file=*other.env | --profile=other) host=other ;;
  esac
done
hosts="{\\"hosts\\": [\\"unix://$STAND_IN/$host\\"]}"
echo "{\\"name\\": \\"$name\\", \\"x-rosterd\\": $hosts, \\"services\\": {\\"web\\": {\\"image\\": \\"app\\"}}}"
"""


class Engine(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.requests.append(f"{self.server.server_address} {self.path}")
        status, body = 200, json.dumps({"ApiVersion": "1.43", "Arch": "amd64"}).encode()
        if "rosterd-agent/archive" in self.path:
            body = member_archive()
        elif self.path.endswith(("rosterd-agent/json", "rosterd-balancer/json")):
            body = json.dumps({"Image": "registrar", "Config": {"Labels": None}, "State": {"Running": True}}).encode()
        elif self.path.endswith("/info"):
            body = json.dumps({"SystemTime": "2026-01-01T00:00:00Z"}).encode()
        elif not self.path.endswith("/version"):
            status, body = 500, b'{"message": "the stand-in ends here"}'
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_HEAD = do_DELETE = do_GET  # noqa: N815

    def log_message(self, *_):
        pass


def member_archive():
    content = json.dumps({"name": "web1", "address": "192.0.2.1", "settings": "/etc/rosterd"}).encode()
    entry, archive = tarfile.TarInfo(CONFIG.name), io.BytesIO()
    entry.size = len(content)
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.addfile(entry, io.BytesIO(content))
    return archive.getvalue()


@dataclass
class Run:
    asked: str
    """The requests to the engines, and the calls of `docker`."""
    output: str
    errors: str
    error: BaseException | None

    def notes_on(self, flag):
        return [line for line in self.errors.splitlines() if line.startswith((f"note: {flag} ", f"warning: {flag} "))]


@pytest.fixture(scope="module")
def stand_in(tmp_path_factory):
    folder, requests, servers = tmp_path_factory.mktemp("o"), [], []
    (folder / "docker").write_text(DOCKER)
    (folder / "docker").chmod(0o755)
    for name in ("compose.yaml", "other.yaml", "other.env"):
        (folder / name).write_text("name: shop\n")
    for name in ("usual", "other", "local"):
        server = socketserver.ThreadingUnixStreamServer(str(folder / name), Engine)
        server.requests = requests
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        servers.append(server)
    yield folder, requests
    for server in servers:
        server.shutdown()
        server.server_close()


@pytest.fixture
def rosterctl(stand_in, monkeypatch):
    folder, requests = stand_in
    monkeypatch.chdir(folder)
    monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")
    monkeypatch.setenv("STAND_IN", str(folder))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{folder}/local")

    def run(command, *options):
        requests.clear()
        (folder / "calls").write_text("")
        words = [word.replace("HOST", f"unix://{folder}/other") for word in options]
        try:
            result = CliRunner().invoke(app, [*words, command, *ARGUMENTS.get(command, "").split()])
        finally:
            log.disable()
        asked = "\n".join([*requests, (folder / "calls").read_text()]).replace(str(folder), "")
        return Run(asked, result.stdout, result.stderr, result.exception)

    return run


def is_followed(rosterctl, command, option):
    """Return whether the option has taken effect, or the command has said that it does not."""
    if option == "--verbose":
        return "/version" in rosterctl(command, option).errors
    if option == "--project-name":
        done = rosterctl(command, "-p", "preview")
        return "preview" in done.asked or bool(done.notes_on("-p"))
    assert option in OTHER_HOST, f"add a case for {option}"
    value = {"--file": "other.yaml", "--env-file": "other.env", "--profile": "other", "--on": "HOST"}[option]
    done = rosterctl(command, option, value)
    return ("/other " in done.asked and "/usual " not in done.asked) or bool(done.notes_on(option))


@pytest.mark.parametrize("command", app.commands)
def test_each_common_option_takes_effect_or_says_that_it_does_not(rosterctl, command):
    assert isinstance(app.commands[command], DeclaredCommand), "declare it with `command(needs.NAME)`"
    assert [option for option in COMMON_OPTIONS if not is_followed(rosterctl, command, option)] == []


def test_command_that_declares_nothing_follows_no_option(rosterctl, monkeypatch):
    monkeypatch.setitem(app.commands, "new", click.Command("new"))
    assert not any(is_followed(rosterctl, "new", option) for option in COMMON_OPTIONS)


@pytest.mark.parametrize("command", app.commands)
def test_empty_name_is_refused(rosterctl, command):
    done = rosterctl(command, "-p", "")
    assert (type(done.error), done.asked.strip()) == (Refused, "")


@pytest.mark.parametrize(
    ("command", "option", "value", "words"),
    [
        ("run", "--env-file", "other.env", "-e sets a variable"),
        ("exec", "--env-file", "other.env", "-e sets a variable"),
        ("restart", "--env-file", "other.env", "deploy changes"),
        ("rollback", "--env-file", "other.env", "deploy changes"),
        ("drain", "-p", "preview", "all projects"),
        ("backup", "-p", "shop", "no project's data"),
        ("restart", "--on", "HOST", "all its hosts"),
        ("down", "--on", "HOST", "all its hosts"),
        ("maint", "--on", "HOST", "all balancers"),
        ("down", "--profile", "other", "all of shop"),
    ],
)
def test_option_that_suggests_more_says_what_the_command_acts_on(rosterctl, command, option, value, words):
    done = rosterctl(command, option, value)
    (note,) = done.notes_on(option)
    assert words in note
    assert note not in done.output
    assert done.asked.strip(), "the command goes on"


@pytest.mark.parametrize("command", ["deploy", "status", "run", "logs"])
def test_options_that_are_followed_get_no_note(rosterctl, command):
    done = rosterctl(command, "-p", "preview", "--on", "HOST")
    assert done.notes_on("-p") + done.notes_on("--on") == []
