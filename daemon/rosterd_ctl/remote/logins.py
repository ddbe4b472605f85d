"""Opens the way to the hosts' engines. This needs no Docker SDK, and so can begin while that is being loaded."""

import contextlib
import json
import os
import termios
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

from rosterd_ctl.errors import Refused
from rosterd_ctl.jobs import run
from rosterd_ctl.remote import ssh

_TERMINAL: Final = Path("/dev/tty")
_Modes = list[Any]


class Logins:
    """The logins of one run, which end with `stack`. The result of each waits here until it is taken.

    A host is a URL, the name of a Docker context, or empty for the engine that `docker` uses. Only ssh has a real
    login. For any host, the result is the variables with which `docker` reaches its engine.
    """

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self._stack = stack
        self._results: dict[str, dict[str, str] | Refused] = {}
        self._tunnels: dict[str, dict[str, str]] = {}
        """The variables of each login so far, by its ssh URL."""

    def open(self, urls: Sequence[str], *, needs_all: bool = False) -> None:
        """Log in to those of these hosts that have no result yet. A refusal is raised only by `take`.

        The logins run at once, unless ssh could ask for two passwords at one terminal. With `needs_all`, nobody is
        asked for a further password after a failure.
        """
        urls = list(dict.fromkeys(urls))
        modes = _terminal_modes()
        rounds = [[url] for url in urls] if modes else [urls]
        for together in rounds:
            with self._restoring_if_interrupted(modes):
                self._open_at_once([url for url in together if url not in self._results])
            if needs_all and any(isinstance(self._results[url], Refused) for url in together):
                return

    def take(self, url: str) -> dict[str, str]:
        """Return the variables for a host, after a login unless `open` has made one. Raises Refused."""
        self.open([url])
        result = self._results.pop(url)
        if isinstance(result, Refused):
            raise result
        return result

    def take_local(self) -> tuple[str, dict[str, str]]:
        """Return the ssh URL, if any, and the variables of the engine that `docker` uses. It shares a host's login."""
        environ = _environ_for("")
        url = environ["DOCKER_HOST"]
        if not url.startswith("ssh://"):
            return "", environ
        return url, self._tunnels.get(url) or self.take(url)

    @contextlib.contextmanager
    def _restoring_if_interrupted(self, modes: _Modes | None) -> Iterator[None]:
        """If the block fails, restore the terminal once its logins have ended. A prompt has turned the echo off."""
        restoring = self._stack.enter_context(contextlib.ExitStack())
        if modes:
            restoring.callback(_restore_terminal, modes)
        yield
        restoring.pop_all()

    def _open_at_once(self, urls: Sequence[str]) -> None:
        environs: dict[str, dict[str, str]] = {}
        started: dict[str, ssh.Login] = {}

        def finish(url: str) -> None:
            try:
                if url in started:
                    ssh_url = environs[url]["DOCKER_HOST"]
                    environs[url]["DOCKER_HOST"] = f"unix://{started[url].engine_socket()}"
                    self._tunnels[ssh_url] = environs[url]
                self._results[url] = environs[url]
            except Refused as error:
                self._results[url] = error

        for url in urls:
            try:
                environ = _environ_for(url)
                if environ["DOCKER_HOST"].startswith("ssh://"):
                    started[url] = self._stack.enter_context(ssh.start_login(environ["DOCKER_HOST"]))
                environs[url] = environ
            except Refused as error:
                self._results[url] = error
        # Unlike `in_parallel`, this never makes Ctrl-C wait for the threads. They end when the stack ends the logins.
        pool = ThreadPoolExecutor(len(environs) or 1)
        try:
            list(pool.map(finish, environs))
        finally:
            pool.shutdown(wait=False)


def _terminal_modes() -> _Modes | None:
    """Return None if ssh cannot prompt. It uses the controlling terminal, also if our input is a file or a pipe."""
    with contextlib.suppress(OSError, termios.error), _TERMINAL.open("rb", buffering=0) as terminal:
        return termios.tcgetattr(terminal)
    return None


def _restore_terminal(modes: _Modes) -> None:
    with contextlib.suppress(OSError, termios.error), _TERMINAL.open("rb", buffering=0) as terminal:
        if os.tcgetpgrp(terminal.fileno()) == os.getpgrp():  # a job in the background would be stopped
            termios.tcsetattr(terminal, termios.TCSANOW, modes)


def _environ_for(url: str) -> dict[str, str]:
    """Return our variables, changed so that `docker` uses the engine of a URL or of a context."""
    environ = dict(os.environ)
    environ.pop("DOCKER_CONTEXT", None)
    environ.pop("DOCKER_DEFAULT_PLATFORM", None)  # a host runs images for its own processor
    if "://" in url:
        return environ | {"DOCKER_HOST": url}
    return environ | _variables_of_context(url)


def _variables_of_context(name: str) -> dict[str, str]:
    """Return the variables that lead to a context's engine. An empty name means the current context."""
    names = [name] if name else []
    found = run(["docker", "context", "inspect", "--", *names])
    if found.returncode and not name:
        raise Refused(f"{found.stderr.strip()}\nCorrect DOCKER_CONTEXT, or choose a context with `docker context use`")
    if found.returncode:
        raise Refused(f"{name} is no host: write ssh://{name}, or the name of a Docker context")
    (context,) = json.loads(found.stdout)
    variables = {"DOCKER_HOST": context["Endpoints"]["docker"]["Host"]}
    certificates = Path(context["Storage"]["TLSPath"], "docker")
    if certificates.is_dir():
        variables |= {"DOCKER_CERT_PATH": str(certificates), "DOCKER_TLS_VERIFY": "1"}
    return variables
