"""The log of --verbose, and which errors count as a host's."""

import ast
import errno
import os
import resource
import socket
import subprocess
import sys
from pathlib import Path

import click
import pytest
from docker.errors import APIError
from hypothesis import given
from hypothesis import strategies as st
from requests import ConnectionError as RequestError

import rosterd_ctl
from rosterd_ctl import log
from rosterd_ctl.cli import app
from rosterd_ctl.errors import CtlError, LocalFault
from rosterd_ctl.jobs import run
from rosterd_ctl.remote.conversation import Program
from rosterd_ctl.remote.engine import FAILURES, describe_error, ignore_failure, reporting_local_faults
from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.world import Accident, World

SECRET = "planted"  # noqa: S105


@pytest.fixture(autouse=True)
def _without_log():
    yield
    log.disable()


def parse(words):
    """Return a command's values, without running it."""
    root = click.Context(app)
    name, command, arguments = app.resolve_command(root, words)
    return command.make_context(name, arguments, root).params


def is_logging(capsys):
    log.reported_error(ValueError())
    return bool(capsys.readouterr().err)


@pytest.mark.parametrize("name", app.commands)
def test_every_command_has_the_option(name, capsys):
    required = {"exec": ["web", "true"], "run": ["web"], "restore-snapshot": ["1"], "passwd": ["file", "ada"]}
    values = parse([name, "--verbose", *required.get(name, ())])
    assert is_logging(capsys)
    assert "--verbose" not in repr(values)


@pytest.mark.parametrize(
    ("words", "passed_on", "is_verbose"),
    [
        ("exec web ls --verbose", "ls --verbose", False),
        ("run web --verbose", "--verbose", False),
        ("exec --verbose web ls --verbose", "ls --verbose", True),
        ("maint web --verbose --reason work", "web --reason work", True),
        ("maint --reason --verbose web -p shop", "web --reason --verbose", False),
        ("maint --reason --verbose --verbose web", "web --reason --verbose", True),
        ("maint --reason --reason --verbose web", "--reason --reason web", True),
        ("guard override --reason --verbose", "override --reason --verbose", False),
        ("explain -- --verbose", "--verbose", False),
        ("status --json --verbose", "--json", True),
        ("init --settings --verbose", "--settings --verbose", False),
        ("init --json --verbose", "--json", True),
    ],
)
def test_another_programs_arguments_keep_their_meaning(words, passed_on, is_verbose, capsys):
    values = parse(words.split())
    assert " ".join(values.get("command") or values["arguments"]) == passed_on
    assert is_logging(capsys) == is_verbose


@pytest.mark.parametrize(("option", "is_loaded"), [([], False), (["--verbose"], True)])
def test_only_the_option_loads_structlog(option, is_loaded):
    program = (
        "import sys; from rosterd_ctl.cli import app; app(standalone_mode=False); print('structlog' in sys.modules)"
    )
    output = subprocess.check_output([sys.executable, "-c", program, *option, "deploy", "--help"], text=True)
    assert output.splitlines()[-1] == str(is_loaded)


def test_failed_command_logs_its_call_and_its_error_before_the_last_line(tmp_path):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        host = f"127.0.0.1:{closed.getsockname()[1]}"
        command = [sys.executable, "-m", "rosterd_ctl", "--verbose", "firewall", "--on", f"tcp://{host}"]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    *lines, last = done.stderr.splitlines()
    assert (done.returncode, done.stdout, last.partition(":")[0]) == (2, "", "rosterctl")
    assert [line for line in lines if f'engine.call host={host} call="GET /version"' in line and "ECONNREFUSED" in line]
    assert "event=error.reported error=Refused<" in lines[-1]
    assert "at=remote/engine.py:" in lines[-1]


def test_no_text_reaches_the_log(capsys):
    pieces = ["/", "?", "=", " ", "\n", "/v1.41", "containers", "images", "json", "rosterd-lock-", SECRET]
    texts = st.lists(st.sampled_from(pieces)).map("".join)
    words = st.sampled_from(["docker", "compose", "exec", "up", "rosterd", "sh", "x/rosterd-host"]) | texts

    @given(texts, st.lists(words))
    def write_everywhere(text, command):
        url = f"tcp://{SECRET}:{text}@web1:2376/{SECRET}"
        log.register_engine(text, url)
        error = OSError(errno.EIO, text, text)
        error.add_note(text)
        error.__cause__ = APIError(text, explanation=text)
        steps = log.program(command, {"DOCKER_HOST": text, text: text}), log.engine_call(url, text, text)
        for step in (*steps, log.engine_exec(url, text, command), log.ssh(url, "login")):
            with pytest.raises(OSError, match="Errno"), step:
                raise error
        log.ignored_error("a test", error)
        log.reported_error(error)

    log.enable()
    write_everywhere()
    written = capsys.readouterr().err
    assert "host=web1:2376 " in written
    assert SECRET not in written


def test_each_free_text_of_the_log_is_a_literal():
    """The type checker takes any string for a LiteralString."""
    positions = {"ignore_failure": 0, "log.ignored_error": 0, "log.message": 0, "log.ssh": 1, "_run": 1}
    forwarded = set()
    for path in Path(rosterd_ctl.__file__).parent.rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.Call) and (name := ast.unparse(node.func)) in positions:
                if name == "_run" and path.name != "ssh.py":
                    continue
                if not isinstance(text := node.args[positions[name]], ast.Constant):
                    forwarded.add((path.name, ast.unparse(text)))
    assert forwarded == {("engine.py", "self._reason"), ("ssh.py", "purpose")}


def test_undone_release_logs_its_messages_and_none_of_their_content(tmp_path):
    world = World(tmp_path)
    world.services["web"]["environment"] = {"PASSWORD": SECRET}
    world.deploy()
    log.enable()
    world.build(web=Behaviour.CRASHES)
    command = world.deploy()
    world.close()
    assert command.exit_code == 1
    for step in ("balancer.message host=web1 message=Report", "lock.message host=web2 message=WriteRecords"):
        assert f"event={step} duration_s=" in command.output
    assert SECRET not in command.output


def test_program_is_logged_once_with_its_exit_code(capsys):
    log.enable()
    program = Program(["sh", "-c", f"cat; echo {SECRET} >&2; exit 3"], os.environ)
    assert program.close() == program.close() == (3, SECRET)
    written = capsys.readouterr().err
    assert (written.count("exit_code=3"), SECRET in written) == (1, False)


def test_ignored_failure_is_logged_and_any_other_error_is_raised(capsys):
    log.enable()
    with ignore_failure("it is safe"):
        raise ConnectionResetError(errno.ECONNRESET, SECRET)
    (line,) = capsys.readouterr().err.splitlines()
    assert 'event=error.ignored reason="it is safe" error=ConnectionResetError(ECONNRESET)' in line
    with pytest.raises(KeyError), ignore_failure("it is safe"):
        raise KeyError
    with pytest.raises(CtlError), ignore_failure("it is safe", APIError):
        raise CtlError


def test_local_fault_is_no_hosts_failure_but_lets_an_undo_go_on(capsys):
    error = OSError(errno.EIO, "Input/output error")
    assert not isinstance(error, FAILURES)
    assert "this machine" in describe_error(error)
    with ignore_failure("it is safe"):
        raise error
    assert "this machine" in capsys.readouterr().err
    with pytest.raises(FAILURES, match="disk is full"), reporting_local_faults():
        Path("/dev/full").write_bytes(b"image")
    with pytest.raises(RequestError), reporting_local_faults():
        raise RequestError


def test_release_is_undone_in_full_despite_local_faults(tmp_path):
    def fail():
        raise OSError(errno.EIO, "Input/output error")

    def is_new_worker_running():
        return "app2" in world.running("worker")

    def is_old_worker_due():
        return "undoing the release" in world.command.output and not world.running("worker")

    world = World(tmp_path)
    world.deploy()
    workers = world.running("worker")
    world.build()
    faults = [
        Accident(is_new_worker_running, fail),
        Accident(is_old_worker_due, fail),
        Accident(is_old_worker_due, fail),
    ]
    command = world.deploy(accidents=faults)
    world.close()
    assert all(fault.has_happened for fault in faults)
    assert (command.exit_code, world.served(), world.running("worker")) == (1, {"app1"}, workers), command.output
    assert "this machine" in command.output
    assert "is lost" not in command.output


def test_lack_of_file_descriptors_is_not_a_lost_connection():
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
    try:
        with pytest.raises(LocalFault) as fault:
            run(["true"])
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    wrapped = RequestError()
    wrapped.__context__ = fault.value.__cause__
    assert "ulimit" in describe_error(wrapped)
    assert describe_error(wrapped) == str(fault.value)
