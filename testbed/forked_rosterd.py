"""Starts `rosterd` as a fork of a process that has imported it: a start costs a tenth of the processor time.

The whole program runs, in a process of its own, with the given arguments, environment and files. The imports are
done before. A test of the start itself, or of a program that starts rosterd, runs the command instead. The small
servers of the tests are forks of a second process, which is much smaller.

Two more things save processor time:

- Each process that renders templates is a fork too. It imports nothing, and has the shipped template compiled.
- A program that ends with an exit code does not free its objects one by one: each page of memory that it shares with
  the forking process would be copied for that.

`python -m testbed.forked_rosterd FD KIND` is the process that forks. The processes that it starts become children of
the process that requested them, which can wait for them as for any other child.
"""

import atexit
import ctypes
import gc
import json
import os
import posix
import runpy
import signal
import socket
import subprocess
import sys
import threading
import time
import warnings
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from importlib import import_module
from pathlib import Path
from subprocess import CompletedProcess
from tempfile import TemporaryFile
from typing import Any, Final, NoReturn

RENDERER: Final = "renderer"
"""The name of a process that renders and is a fork; its command line is that of the process that forks."""

_TREE = Path(__file__).parents[1]
_MAX_REQUEST_BYTES = 1 << 20
_POLL_S = 0.01
_PR_SET_CHILD_SUBREAPER = 36
_ONE_REQUEST_AT_A_TIME = threading.Lock()
_RENDER_PROCESS = "rosterd.config.render_process"
_PRELOADED = (
    *("admin.server", "config.render_process", "daemon", "notify.messenger"),
    *("cli.check", "cli.deploy", "cli.dry_run", "cli.local_states", "cli.nodes", "cli.queries"),
)
"""The modules of the daemon and of the commands that tests run most often."""

_exit_unmeasured = posix._exit
"""Under `make coverage`, `os._exit` first writes a file. A process that only forks need not, and a renderer may not."""


@dataclass
class ForkedProcess:
    """A running program, used like a `subprocess.Popen`."""

    pid: int
    returncode: int | None = field(default=None, init=False)

    def poll(self) -> int | None:
        """Return the exit code, negative for a signal; None while it runs."""
        if self.returncode is None:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
            if pid:
                self.returncode = os.waitstatus_to_exitcode(status)
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        """Wait for the end of the process and return the exit code.

        Raises:
            subprocess.TimeoutExpired: the process still runs.
        """
        give_up_at = None if timeout is None else time.monotonic() + timeout
        while (code := self.poll()) is None:
            if give_up_at is not None and time.monotonic() > give_up_at:
                raise subprocess.TimeoutExpired("rosterd", timeout or 0.0)
            time.sleep(_POLL_S)
        return code

    def send_signal(self, number: int) -> None:
        """Send a signal, unless the process has ended."""
        if self.poll() is None:
            os.kill(self.pid, number)

    def kill(self) -> None:
        """End the process at once (SIGKILL)."""
        self.send_signal(signal.SIGKILL)


def start(
    arguments: Sequence[str], environ: Mapping[str, str], files: tuple[int, int, int], module: str = "rosterd"
) -> ForkedProcess:
    """Start a module with these arguments, this whole environment, and these descriptors as its first three."""
    place = {"environ": dict(environ), "directory": str(Path.cwd())}
    request = json.dumps({"module": module, "arguments": list(arguments), **place})
    with _ONE_REQUEST_AT_A_TIME:
        _adopt_orphans(1)
        try:
            channel = _forker("rosterd" if module == "rosterd" else "servers")
            socket.send_fds(channel, [request.encode()], files)
            return ForkedProcess(int(channel.recv(32)))
        finally:
            _adopt_orphans(0)


def run(
    arguments: Sequence[str], environ: Mapping[str, str], stdin: str | bytes, within_s: float
) -> CompletedProcess[str]:
    """Run `rosterd` to its end, as `subprocess.run` does with `capture_output`.

    Raises:
        subprocess.TimeoutExpired: the process did not end in time, and was killed.
    """
    with TemporaryFile() as given, TemporaryFile("w+") as output, TemporaryFile("w+") as errors:
        given.write(stdin.encode() if isinstance(stdin, str) else stdin)
        given.seek(0)
        process = start(arguments, environ, (given.fileno(), output.fileno(), errors.fileno()))
        try:
            code = process.wait(within_s)
        finally:
            process.kill()
            process.wait()
        output.seek(0)
        errors.seek(0)
        return CompletedProcess(["rosterd", *arguments], code, output.read(), errors.read())


@cache
def _forker(kind: str) -> socket.socket:
    """Start the process that forks; it ends when this one does, since that closes the channel."""
    here, there = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with there:
        command = [sys.executable, "-m", "testbed.forked_rosterd", str(there.fileno()), kind]
        process = subprocess.Popen(command, cwd=_TREE, stdin=subprocess.DEVNULL, pass_fds=[there.fileno()])
    atexit.register(process.wait)
    atexit.register(here.close)
    return here


def _adopt_orphans(number: int) -> None:
    """Let processes whose parent ends become children of this one (1), or of the first process as usual (0)."""
    if ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_CHILD_SUBREAPER, number, 0, 0, 0):
        raise OSError(ctypes.get_errno(), "prctl")


# --- the process that forks -------------------------------------------------------------------------------------------


def _fork_at_request(channel: socket.socket) -> str:
    """Fork for each request; returns the module to run.

    It returns in the new processes only, with arguments, environment and files in place.
    """
    while True:
        request, files, *_ = socket.recv_fds(channel, _MAX_REQUEST_BYTES, 3)
        if not request:
            _exit_unmeasured(0)
        if between := os.fork():
            for descriptor in files:
                os.close(descriptor)
            os.waitpid(between, 0)
            continue
        parent = os.getpid()
        if os.fork():
            _exit_unmeasured(0)
        break
    wanted = json.loads(request)
    _become(wanted, files)
    while os.getppid() == parent:  # until then it is no child of the requesting process
        time.sleep(0.0005)
    channel.send(str(os.getpid()).encode())
    channel.close()
    return str(wanted["module"])


def _become(request: dict[str, Any], files: Sequence[int]) -> None:
    for number, descriptor in enumerate(files):
        os.dup2(descriptor, number)
        os.close(descriptor)
    os.chdir(request["directory"])
    os.environ.clear()
    os.environ.update(request["environ"])
    sys.argv[1:] = request["arguments"]


class _ShortEnd:
    """Ends a program as soon as its exit handlers have run."""

    def __init__(self) -> None:
        # The handler that is registered first runs last.
        atexit.register(self._end)
        self._code: int | None = None

    def run(self, module: str) -> None:
        """Run a module as a program."""
        try:
            runpy.run_module(module, run_name="__main__", alter_sys=True)
        except SystemExit as end:
            if end.code is None or isinstance(end.code, int):
                self._code = end.code or 0
            raise

    def _end(self) -> None:
        if self._code is not None:
            sys.stdout.flush()
            sys.stderr.flush()
            os._exit(self._code)


class _PopenThatForksRenderers(subprocess.Popen):
    """A process that renders is a fork of this one; it takes no lock that another thread could hold."""

    def __new__(cls, args: Sequence[str], *_: object, **options: Any) -> Any:
        if args[-1] != _RENDER_PROCESS:
            return super().__new__(cls)
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # of a fork beside threads
            pid = os.fork()
        if pid == 0:
            _render(options["stdin"], options["env"])
        return ForkedProcess(pid)


def _render(stdin: int, environ: Mapping[str, str]) -> NoReturn:
    """Run as the process that renders, with no open file of the parent except this socket."""
    code = 1
    try:
        sys.settrace(None)  # it could not save its coverage, and tracing would count against its limit
        gc.freeze()  # no object of the parent may close a descriptor here
        os.dup2(stdin, 0)
        os.closerange(3, os.sysconf("SC_OPEN_MAX"))
        nothing = os.open(os.devnull, os.O_RDWR)
        for number in (1, 2):
            os.dup2(nothing, number)
        os.close(nothing)
        os.environ.clear()
        os.environ.update(environ)
        Path("/proc/self/comm").write_text(RENDERER, encoding="ascii")
        sys.modules[_RENDER_PROCESS].main()
        code = 0
    finally:
        _exit_unmeasured(code)


def _import_rosterd() -> None:
    for name in _PRELOADED:
        import_module(f"rosterd.{name}")


def _compiled_outline() -> object:
    """Compile the template of most tests, also the fragments that it includes only under a condition."""
    from rosterd.config.editing.files import with_current_shipped  # noqa: PLC0415  the tests' servers need none of these
    from rosterd.config.templates.server_loops import prepared  # noqa: PLC0415
    from rosterd.config.templates.template import SHIPPED, Template  # noqa: PLC0415
    from testbed.shipped import OUTLINE  # noqa: PLC0415

    prepared(with_current_shipped(Template("extending", f'{{% extends "{SHIPPED}" %}}')))
    template = with_current_shipped(Template("outline", OUTLINE))
    environment = prepared(template)
    for part in template.parts:
        environment.get_template(part.name)
    return environment


def _save_coverage() -> None:
    """Write what `make coverage` has measured of the imports, or each fork would write all that again."""
    if "COVERAGE_PROCESS_START" in os.environ:
        sys.modules["coverage"].Coverage.current().save()


if __name__ == "__main__":
    _end = _ShortEnd()

    gc.disable()
    if sys.argv[2] == "rosterd":
        _import_rosterd()
        _kept = _compiled_outline()  # a file stays compiled as long as a template has it
    else:
        import_module("asyncio")
    _save_coverage()
    gc.freeze()
    gc.enable()
    with socket.socket(fileno=int(sys.argv[1])) as _channel:
        _module = _fork_at_request(_channel)
    if _module == "rosterd":
        subprocess.Popen = _PopenThatForksRenderers
    else:
        sys.settrace(None)  # `make coverage` has nothing to measure in a server of the tests
    _end.run(_module)
