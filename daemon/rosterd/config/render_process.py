"""`python -m rosterd.config.render_process`: the process that renders templates, a child of the daemon or of a command.

A template is a program. It may loop without end, or request all memory in one step that no code in the same process
can interrupt. Templates therefore run in this process, which the kernel can end. Rules:

- Standard input is a socket to the parent. Requests come one after the other; `render_child` lists them.
- The kernel ends this process if a request takes more CPU time than `max_cpu_s` (time in which the process waits for
  a busy machine is not counted), and refuses memory beyond `MAX_MEMORY`. The process can write no file.
- A request is pickled, because it comes from the parent. The response is not, because the parent must not trust
  bytes from a process that runs templates.
- The process inherits no environment but the locale and the paths of Python's modules and of libraries. It ends with
  its parent, however the parent ends: at the end of input, or within that time.
- On request it forks, so that an edited template is tried apart from the applied one, without importing and compiling
  everything again. The copy has the same limits, and nothing returns from it to this process. So this process compiles
  the edit first, which runs none of it.
- If the machine runs out of memory, the kernel ends this process before the daemon and HAProxy.
"""

import contextlib
import gc
import os
import pickle
import resource
import signal
import socket
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from rosterd.config.rendering.render_child import COMPILE, ERROR, EXIT_CODE, FORK, LENGTH, TEXTS, max_cpu_s, with_length
from rosterd.config.templates.server_loops import prepared, separated, whole
from rosterd.config.templates.template import Template
from rosterd.config.templates.template_types import Loops, ServiceView, Variables
from rosterd.errors import TemplateError

MAX_MEMORY = 512 * 1024 * 1024

_EMPTY_RESPONSE = TEXTS + LENGTH.pack(0)


class _RequestKind(NamedTuple):
    """Tells apart the trial of an edit, a whole configuration, and a frame or its lines."""

    number_of_texts: int
    is_whole: bool


class _RenderRequest(NamedTuple):
    template: Template
    variables: Sequence[Variables]
    max_text: int
    loops: Loops | None

    @property
    def kind(self) -> _RequestKind:
        return _RequestKind(len(self.variables), is_whole=self.loops is None)


def serve(parent: socket.socket) -> None:
    """Respond to requests until the parent closes its end of the socket."""
    worker = _Worker()
    for pickled, descriptors in _messages(parent):
        request = pickle.loads(pickled)  # noqa: S301  the bytes come from the parent
        if request == FORK:
            _fork(parent, *descriptors)
            parent.sendall(_EMPTY_RESPONSE)
        elif isinstance(request, Template):
            _compile_ahead(request)
        elif request[0] == COMPILE:
            worker.compile_edit(request[1])
            parent.sendall(_EMPTY_RESPONSE)
        elif len(request) == 1:
            parent.sendall(worker.render_again(changed=request[0]))
        else:
            parent.sendall(worker.render(_RenderRequest(*request)))


class _Worker:
    """Renders, and keeps what makes the next request cheap."""

    def __init__(self) -> None:
        self._last: _RenderRequest | None = None
        self._caches: defaultdict[str, dict[str, str]] = defaultdict(dict)
        """A cache of `service_loops` for each kind of text, so that the texts of a trial do not evict each other."""
        self._kept_alive: dict[_RequestKind, Sequence[Variables]] = {}
        """Never read. `template_types.UNPACKED` has a service only while something else refers to it."""

    def compile_edit(self, template: Template) -> None:
        if self._last is not None:
            # Use the applied template first, or a series of rejected edits would push it out of the cache.
            _compile_ahead(self._last.template)
        _compile_ahead(template)

    def render_again(self, changed: tuple[ServiceView, ...] | None) -> bytes:
        """Return the response to the last request, with other changed servers."""
        if self._last is None or self._last.loops is None:
            raise AssertionError("the parent repeats only a request for a frame or its lines")
        loops = Loops(self._last.loops.nonempty, changed)
        return self.render(self._last._replace(loops=loops))

    def render(self, request: _RenderRequest) -> bytes:
        """Return the response. The kernel ends the process with SIGPROF if that takes too much CPU time."""
        self._last = request
        self._kept_alive[request.kind] = request.variables
        signal.setitimer(signal.ITIMER_PROF, max_cpu_s(request.template, request.variables))
        try:
            status = TEXTS
            texts = [text.encode("utf-8", "surrogateescape") for text in self._texts(request)]
        except TemplateError as error:
            status = ERROR
            texts = [text.encode("utf-8", "replace") for text in (str(error), error.for_log)]
        except MemoryError:
            status = ERROR
            limit_mib = MAX_MEMORY // 1024**2
            texts = [f"{request.template.label}: rendering takes more than {limit_mib} MiB of memory".encode(), b""]
        signal.setitimer(signal.ITIMER_PROF, 0)
        return status + LENGTH.pack(len(texts)) + b"".join(map(with_length, texts))

    def _texts(self, request: _RenderRequest) -> Sequence[str]:
        template, variables, max_text, loops = request
        if loops is not None:
            return separated(template, variables[0], loops, max_text, self._caches["frame"])
        texts = []
        for number, each in enumerate(variables):
            cache = self._caches[f"text {number} of {len(variables)}"]
            texts.append(whole(template, each, max_text, cache))
        return texts


def _messages(parent: socket.socket) -> Iterator[tuple[bytes, list[int]]]:
    """Yield each request, with the file descriptors that came with its first byte."""
    while True:
        first_byte, descriptors, _, _ = socket.recv_fds(parent, 1, maxfds=2)
        if not first_byte:
            return
        header = first_byte + parent.recv(LENGTH.size - 1, socket.MSG_WAITALL)
        (length,) = LENGTH.unpack(header)
        yield parent.recv(length, socket.MSG_WAITALL), descriptors


def _fork(parent: socket.socket, requests_fd: int, lifeline_fd: int) -> None:
    """Start a copy that serves other requests. If that fails, the parent finds their socket closed.

    The copy is no child of the parent. So a supervisor kills it when the lifeline closes, and reports its exit code.
    """
    requests = socket.socket(fileno=requests_fd)
    lifeline = socket.socket(fileno=lifeline_fd)

    def run_copy() -> None:
        lifeline.close()
        serve(requests)

    def supervise() -> None:
        parent.close()
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # `main` ignores it, which would discard the copy's exit code
        copy = _forked(run_copy)
        requests.close()
        lifeline.recv(1)  # returns when the parent closes the lifeline, or ends
        os.kill(copy, signal.SIGKILL)
        _, status = os.waitpid(copy, 0)
        lifeline.sendall(EXIT_CODE.pack(os.waitstatus_to_exitcode(status)))

    with requests, lifeline, contextlib.suppress(OSError):
        _forked(supervise)


def _forked(run: Callable[[], None]) -> int:
    """Run a function in a new process, and return its id."""
    if pid := os.fork():
        return pid
    try:
        gc.freeze()  # a collection would copy each page of memory
        run()
        os._exit(0)
    finally:
        os._exit(1)


def _compile_ahead(template: Template) -> None:
    """Compile a template, and leave its errors to the request that renders it.

    The limit of CPU time has another signal than that of a rendering. On SIGPROF the parent would blame the template
    of its next request, which may be another one.
    """
    signal.setitimer(signal.ITIMER_VIRTUAL, max_cpu_s(template))
    with contextlib.suppress(Exception):
        prepared(template)
    signal.setitimer(signal.ITIMER_VIRTUAL, 0)


def main() -> None:
    with contextlib.suppress(OSError):
        Path("/proc/self/oom_score_adj").write_text("1000", encoding="ascii")
    with contextlib.suppress(ValueError):  # the inherited limit is lower already
        resource.setrlimit(resource.RLIMIT_DATA, (MAX_MEMORY, MAX_MEMORY))
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, 0))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    for number in (signal.SIGPROF, signal.SIGVTALRM):
        signal.signal(number, signal.SIG_DFL)
    # Signals of a terminal or a process group are for the parent.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1):
        signal.signal(number, signal.SIG_IGN)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel reaps the supervisors of copies
    gc.freeze()  # the modules stay, and compiling causes many collections
    serve(socket.socket(fileno=0))


if __name__ == "__main__":
    main()
