"""`python -m rosterd.config.render_process`: the process that renders templates, a child of the daemon or of a command.

A template is a program. It may loop without end, or request all memory in one step that no code in the same process
can interrupt. Templates therefore run in this process, which the kernel can end. Rules:

- Standard input is a socket to the parent. Requests come one after the other; each response has the output, or
  an error. A template alone is only compiled, and gets no response.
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

from __future__ import annotations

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
from typing import TypeAlias

from rosterd.config.render_child import COMPILE, EXIT_CODE, FORK, LENGTH, MISTAKE, TEXTS, max_cpu_s
from rosterd.config.server_loops import prepared, separated, whole
from rosterd.config.template import Template
from rosterd.config.template_types import Loops, Variables
from rosterd.errors import TemplateError

MAX_MEMORY = 512 * 1024 * 1024

_Caches: TypeAlias = defaultdict[str, dict[str, str]]
"""A cache of `service_loops` for each kind of text, so that the texts of a trial do not evict each other."""


def serve(parent: socket.socket) -> None:
    """Answer requests until the parent closes its end of the socket."""
    last = None
    served: Template | None = None
    caches: _Caches = defaultdict(dict)
    kept = {}  # the last variables of each kind of request, so that `template_types.UNPACKED` still has their services
    for pickled, descriptors in _messages(parent):
        request = pickle.loads(pickled)  # noqa: S301  the bytes come from the parent
        if request == FORK:
            _fork(parent, *descriptors)
            parent.sendall(TEXTS + LENGTH.pack(0))
            continue
        if isinstance(request, Template):
            _compile_ahead(request)
            continue
        if request[0] == COMPILE:
            if served is not None:
                _compile_ahead(served)  # or a series of rejected edits would push it out of the cache
            _compile_ahead(request[1])
            parent.sendall(TEXTS + LENGTH.pack(0))
            continue
        if last and len(request) == 1:  # the last request again, with other changed servers
            request = (*last[:-1], Loops(last[-1].nonempty, *request))
        last = request if request[-1] else None
        served = request[0]
        kept[len(request[1]), request[-1] is None] = request[1]
        kind, texts = _response(caches, *request)
        signal.setitimer(signal.ITIMER_PROF, 0)
        parent.sendall(kind + LENGTH.pack(len(texts)) + b"".join(LENGTH.pack(len(text)) + text for text in texts))


def _messages(parent: socket.socket) -> Iterator[tuple[bytes, list[int]]]:
    while True:
        first, descriptors, _, _ = socket.recv_fds(parent, 1, maxfds=2)
        if not first:
            return
        (length,) = LENGTH.unpack(first + parent.recv(LENGTH.size - 1, socket.MSG_WAITALL))
        yield parent.recv(length, socket.MSG_WAITALL), descriptors


def _fork(parent: socket.socket, requests_fd: int, lifeline_fd: int) -> None:
    """Start a copy that serves other requests. If that fails, the parent finds their socket closed.

    The copy is no child of the parent. So a supervisor kills it when the lifeline closes, and reports its exit code.
    """
    requests, lifeline = socket.socket(fileno=requests_fd), socket.socket(fileno=lifeline_fd)

    def run_copy() -> None:
        lifeline.close()
        serve(requests)

    def supervise() -> None:
        parent.close()
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        copy = _forked(run_copy)
        requests.close()
        lifeline.recv(1)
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
    """Errors are left to the request that renders this template.

    The timer is not that of requests: the parent would blame the template of its next one, which may be another.
    """
    signal.setitimer(signal.ITIMER_VIRTUAL, max_cpu_s(template))
    with contextlib.suppress(Exception):
        prepared(template)
    signal.setitimer(signal.ITIMER_VIRTUAL, 0)


def _response(
    caches: _Caches, template: Template, variables: Sequence[Variables], max_text: int, loops: Loops | None
) -> tuple[bytes, list[bytes]]:
    signal.setitimer(signal.ITIMER_PROF, max_cpu_s(template, variables))
    try:
        if loops is None:
            texts = [
                whole(template, each, max_text, caches[f"text {number} of {len(variables)}"])
                for number, each in enumerate(variables)
            ]
        else:
            texts = list(separated(template, variables[0], loops, max_text, caches["frame"]))
        return TEXTS, [text.encode("utf-8", "surrogateescape") for text in texts]
    except TemplateError as error:
        return MISTAKE, [str(error).encode("utf-8", "replace")]
    except MemoryError:
        limit = MAX_MEMORY // 1024**2
        return MISTAKE, [f"{template.label}: rendering takes more than {limit} MiB of memory".encode()]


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
