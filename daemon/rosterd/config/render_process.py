"""`python -m rosterd.config.render_process`: the process that renders templates, a child of the daemon or of a command.

A template is a program. It may loop without end, or request all memory in one step that no code in the same process
can interrupt. Templates therefore run in this process, which the kernel can end. Rules:

- Standard input is a socket to the parent. Requests come one after the other; the answer to each has the texts, or a
  mistake.
- A request without content comes with a socket. A copy of this process answers the requests on that one, and ends with
  it: a copy costs a few thousandths of a second, a new process a hundred times that. Its work is not urgent.
- The kernel ends this process if a request takes more than `CPU_S` seconds of processor time, or with many services a
  little more (time in which the process waits for a busy machine is not counted), and refuses memory beyond
  `MAX_MEMORY`. The process can write no file.
- A request is pickled, because it comes from the parent. The answer is not pickled, because the parent must not trust
  bytes from a process that runs templates.
- The process inherits no environment but the locale and the paths of Python's modules and of libraries. It ends with
  its parent, however the parent ends: at the end of input, or within `CPU_S`.
- If the machine runs out of memory, the kernel ends this process before the daemon and HAProxy.
"""

from __future__ import annotations

import contextlib
import os
import pickle
import resource
import signal
import socket
from collections.abc import Iterable
from pathlib import Path

from rosterd.config.render_protocol import CPU_S, FOR_A_COPY, LENGTH, MISTAKE, TEXTS, max_cpu_s
from rosterd.config.template import Template
from rosterd.config.template_engine import rendered
from rosterd.config.template_types import Variables
from rosterd.errors import TemplateError

MAX_MEMORY = 512 * 1024 * 1024
NICENESS_OF_COPY = 5


def serve(parent: socket.socket) -> None:
    """Answer requests until the parent closes its end of the socket."""
    while True:
        head, descriptors, _, _ = socket.recv_fds(parent, LENGTH.size, 1, socket.MSG_WAITALL)
        if not head:
            return
        for descriptor in descriptors:
            parent = _divided(parent, descriptor)
        if head == FOR_A_COPY:
            continue
        request = parent.recv(LENGTH.unpack(head)[0], socket.MSG_WAITALL)
        signal.setitimer(signal.ITIMER_PROF, CPU_S)
        kind, texts = _answer(request)
        signal.setitimer(signal.ITIMER_PROF, 0)
        parent.sendall(kind + LENGTH.pack(len(texts)) + b"".join(LENGTH.pack(len(text)) + text for text in texts))


def _divided(parent: socket.socket, descriptor: int) -> socket.socket:
    """Make a copy of this process; return the parent's socket, and in the copy the other one.

    If there can be no copy, the other socket is closed, as by a copy that has ended.
    """
    own = socket.socket(fileno=descriptor)
    with contextlib.suppress(OSError):
        if os.fork() == 0:
            parent.close()
            os.nice(NICENESS_OF_COPY)
            return own
    own.close()
    return parent


def _answer(request: bytes) -> tuple[bytes, list[bytes]]:
    template, variables, max_text = pickle.loads(request)  # noqa: S301  the bytes come from the parent
    signal.setitimer(signal.ITIMER_PROF, max_cpu_s(variables))
    try:
        return TEXTS, [text.encode() for text in _texts(template, variables, max_text)]
    except TemplateError as error:
        return MISTAKE, [str(error).encode("utf-8", "replace")]
    except MemoryError:
        limit = MAX_MEMORY // 1024**2
        return MISTAKE, [f"{template.label}: rendering takes more than {limit} MiB of memory".encode()]


def _texts(template: Template, variables: Iterable[Variables], max_text: int) -> list[str]:
    return [rendered(template, each, max_text) for each in variables]


def main() -> None:
    """Set the limits of this process, then serve."""
    with contextlib.suppress(OSError):
        Path("/proc/self/oom_score_adj").write_text("1000", encoding="ascii")
    with contextlib.suppress(ValueError):  # the inherited limit is lower already
        resource.setrlimit(resource.RLIMIT_DATA, (MAX_MEMORY, MAX_MEMORY))
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, 0))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    signal.signal(signal.SIGPROF, signal.SIG_DFL)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # a copy that has ended leaves nothing
    # Signals of a terminal or a process group are for the parent.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1):
        signal.signal(number, signal.SIG_IGN)
    serve(socket.socket(fileno=0))


if __name__ == "__main__":
    main()
