"""The rendering process as its parent sees it, and the protocol between the two.

The process takes a moment to start, so a program starts it before loading its other modules; this one imports little.
The process inherits one socket. It finds modules on its parent's path, never in the current directory.

A request is a `LENGTH` and a pickle. A response is `TEXTS` or `ERROR`, the number of texts as a `LENGTH`, and each text
after its own `LENGTH`.

| request | the process | texts in the response |
|---|---|---|
| `(template, variables, max_text, None)` | renders the template with each of `variables` | one for each |
| `(template, variables, max_text, loops)` | renders the frame, or some server lines | the fields of `Separated` |
| `(changed,)` | repeats the last request, with these `Loops.changed` | the fields of `Separated` |
| `(COMPILE, template)` | compiles the template, and ignores its errors | none |
| `template` | does the same | there is no response |
| `FORK` | starts a copy of itself | none |
"""

import contextlib
import os
import pickle
import socket
import struct
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rosterd.config.templates.template import Template
    from rosterd.config.templates.template_types import Variables

CPU_S = 2.0
CPU_PER_SERVICE_S = 0.001
CHARACTERS_PER_CPU_S = 50_000

LENGTH = struct.Struct("!Q")
TEXTS = b"T"
ERROR = b"M"
"""The response has one text, which describes a mistake in the template."""
COMPILE = "compile"
FORK = "fork"
"""This request comes with two sockets: one for the copy's requests, and its lifeline.

Closing the lifeline ends the copy. Its `EXIT_CODE` then arrives on the lifeline.
"""
EXIT_CODE = struct.Struct("!i")


def with_length(message: bytes) -> bytes:
    return LENGTH.pack(len(message)) + message


def max_cpu_s(template: Template, variables: Iterable[Variables] = ()) -> float:
    """Return the CPU time in which a template has to be compiled, and rendered with each of these variables."""
    services = sum(len(each.services) for each in variables)
    return CPU_S + template.size // CHARACTERS_PER_CPU_S + CPU_PER_SERVICE_S * services


END_WITHIN_S = 1.0
"""The maximum wait for a killed process, which may be stuck in the kernel."""

SEND_WITHIN_S = 5.0

_INHERITED_VARIABLES = ("LD_LIBRARY_PATH", "LANG", "LC_ALL")


class RenderChild:
    """The process, and the socket to it."""

    def __init__(self, connection: socket.socket | None = None) -> None:
        """Start a process, unless there is a connection to one."""
        self.socket = connection
        """None if the process is not running."""
        self.start_error = ""
        self._process: subprocess.Popen[bytes] | None = None
        if connection is None:
            self.start()

    def start(self) -> None:
        """Start the process without waiting for it; `start_error` says why that failed."""
        try:
            ours, theirs = socket.socketpair()
        except OSError as error:  # no descriptor is left: the next request tries again
            self.start_error = str(error)
            return
        ours.setblocking(False)
        environment = {key: os.environ[key] for key in _INHERITED_VARIABLES if key in os.environ}
        environment["PYTHONPATH"] = os.pathsep.join(path or str(Path.cwd()) for path in sys.path)
        try:
            with theirs:
                self._process = subprocess.Popen(
                    [sys.executable, "-s", "-P", "-m", "rosterd.config.render_process"],
                    stdin=theirs.fileno(),
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                    env=environment,
                )
        except OSError as error:  # no process, no memory: the next request tries again
            self.start_error = str(error)
            ours.close()
        else:
            self.socket = ours

    def compile_ahead(self, template: Template) -> None:
        """Have the process compile a template while the caller does other work. There is no response."""
        if self.socket is None:
            return
        request = with_length(pickle.dumps(template))
        try:
            self.socket.settimeout(SEND_WITHIN_S)
            self.socket.sendall(request)
            self.socket.setblocking(False)
        except OSError:  # the first request starts another process
            self.close()

    def close(self) -> int | None:
        """End the process, and return its exit code, negative for a signal; None if there is no code."""
        process = self._process
        self._process = None
        if self.socket is not None:
            self.socket.close()
            self.socket = None
        if process is None:
            return None
        if process.poll() is None:
            process.kill()
        with contextlib.suppress(subprocess.TimeoutExpired):
            return process.wait(END_WITHIN_S)
        return None


class RenderFork(RenderChild):
    """A copy of a rendering process, with all that it has compiled. `start` replaces a lost copy by a new process."""

    def __init__(self, original: socket.socket) -> None:
        """Send the request to an idle process; the caller reads its empty response. Raises `OSError`."""
        request = with_length(pickle.dumps(FORK))
        with contextlib.ExitStack() as on_error:
            ours, theirs = map(on_error.enter_context, socket.socketpair())
            self._lifeline, their_lifeline = map(on_error.enter_context, socket.socketpair())
            with theirs, their_lifeline:
                descriptors = [theirs.fileno(), their_lifeline.fileno()]
                socket.send_fds(original, [request], descriptors)
            on_error.pop_all()
        ours.setblocking(False)
        super().__init__(ours)

    def close(self) -> int | None:
        code = super().close()  # None, unless `start` has replaced the copy
        with self._lifeline as lifeline, contextlib.suppress(OSError, struct.error):
            lifeline.settimeout(END_WITHIN_S)
            lifeline.shutdown(socket.SHUT_WR)
            (code,) = EXIT_CODE.unpack(lifeline.recv(EXIT_CODE.size))
        return code
