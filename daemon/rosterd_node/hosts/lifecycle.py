"""`python -m rosterd_node.hosts.lifecycle COMMAND`: the commands of compose/rosterd-host, which starts this program.

It runs in the host's network, with the Docker socket and the agent's two volumes. Secrets come on standard input.
A container cannot remove its own volumes, so this program empties them, and the script removes them.
"""

from __future__ import annotations

import argparse
import atexit
import contextlib
import fcntl
import gc
import gzip
import io
import json
import os
import sys
import tarfile
import time
import zlib
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import docker
from docker.errors import APIError, DockerException, NotFound

from rosterd_node import healthy
from rosterd_node.hosts import config, containers, setup
from rosterd_node.hosts.address_note import last_used
from rosterd_node.hosts.config import HostConfig, HostError
from rosterd_node.hosts.containers import AGENT, BALANCER, REGISTRAR
from rosterd_node.hosts.published_ports import stale_port_problems
from rosterd_node.hosts.runner import INPUT, Runner
from rosterd_node.hosts.upgrade import ENGINE_WITHIN_S, NEXT, say
from rosterd_node.member.join_token import TokenError
from rosterd_node.serf_agent import is_own
from rosterd_node.shared import advice, setups

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

EXIT_UNDONE = 3
"""A new host has failed, and is empty again. The output is the logs of its containers."""
FAILURES = (HostError, TokenError, DockerException, OSError, KeyboardInterrupt)

READY_URL = "http://127.0.0.1:9780/readyz"
READY_WITHIN_S = 120.0
READY_POLL_S = 0.02
CLOSER_LOOK_EVERY_S = 3.0
LIST_IS_READ_WITHIN_S = 1.0


class Lifecycle:
    """`options` are those of the command line."""

    def __init__(self, runner: Runner, options: argparse.Namespace) -> None:
        self._runner = runner
        self._options = options

    def init(self) -> None:
        self._balancer_image()
        with _as_rosterd():
            setup.init(self._options.name, self._options.address, self._options.settings)
        with self._undone_on_failure():
            self._forget_stored_config()
            self._start()

    def join(self) -> None:
        with _as_rosterd():
            account_key = setup.join(self._options.name, self._options.address, self._options.settings)
        with self._undone_on_failure():
            if account_key:
                self._forget_stored_config()
                self._with_volumes(f"rosterd acme import-key <{INPUT}", account_key.encode())
            self._start(has_joined=True)

    def up(self) -> None:
        self._runner.settle_earlier_upgrade()
        before = HostConfig.read()
        with _as_rosterd():
            host = setup.change(self._options.address, self._options.settings, self._options.seed)
        if host.address != before.address:
            say(f"{host.name} moves from {before.address} to {host.address}")
        self._start()

    def restore(self) -> None:
        if config.CONFIG.exists():
            raise HostError(f"this host is in a cluster: run `{advice.on_host('leave')}` first")
        archive = sys.stdin.buffer.read()
        if not is_whole_backup(archive):
            raise HostError("the archive is cut short, damaged or no backup of rosterd: use another one")
        with self._undone_on_failure():
            self._with_volumes(f"tar -xpzf {INPUT} -C /var/lib", archive)
            with _as_rosterd():
                setup.restored(self._options.address, self._options.settings)
            self._start()

    def leave(self) -> None:
        runner = self._runner
        runner.await_upgrade()
        runner.remove(REGISTRAR)
        with contextlib.suppress(OSError):
            setup.empty()
            time.sleep(LIST_IS_READ_WITHIN_S)
        runner.remove_retired()
        runner.remove(NEXT, BALANCER, AGENT)
        runner.run_once(containers.firewall_step(runner.registrar_image, "remove_rules"))
        for path in config.VOLUME.iterdir():
            if path.is_file():
                path.unlink()

    def token(self) -> str:
        if not self._options.balancer:
            return setup.token()
        if not self._runner.find(BALANCER):
            raise HostError("the token for a balancer has its ACME account key: run this on a host with a balancer")
        has_failed, account_key, errors = self._runner.in_balancer("rosterd", "acme", "export-key", "--create")
        if has_failed:
            raise HostError(f"the balancer does not give its ACME account key: {errors.strip()}")
        return setup.token(account_key)

    def firewall(self) -> str:
        return self._runner.run_once(containers.firewall_step(self._runner.registrar_image, "rules"))

    # --- the start ----------------------------------------------------------------------------------------------

    def _start(self, *, has_joined: bool = False) -> None:
        host = HostConfig.read()
        image = self._runner.registrar_image
        wanted = {AGENT: containers.agent(image), REGISTRAR: containers.registrar(image)}
        ipv6 = setup.ipv6_state(host)
        if host.settings:
            self._warn_of_snap(host.settings)
            wanted[BALANCER] = containers.balancer(
                self._balancer_image(), host, has_ipv6=ipv6 == "on", proxies=self._proxies()
            )
        _remember_rosterctl()
        if host.settings and self._is_balancer_stranded():
            self._runner.remove(BALANCER)
        self._runner.start(host, wanted)
        setup.wait(has_joined=has_joined, as_agent=_as_rosterd)
        summary = f"{host.name} is in the cluster at {host.address}"
        if host.settings:
            self._await_balancer(host)
            summary += f", with a balancer whose settings are in {host.settings}/rosterd.toml"
        for name in (AGENT, REGISTRAR):
            state = self._runner.api.inspect_container(name)["State"]["Status"]
            if state != "running":
                raise HostError(f"{name} is {state}: see `{advice.own_log(name)}`")
        say(summary)
        self._warn_of_stale_ports(host)
        if host.settings and ipv6 != "absent":
            self._explain_ipv6()

    def _forget_stored_config(self) -> None:
        """Remove what HAProxy would start from after a failed start or `leave`. It has the old ports and servers."""
        try:
            self._runner.api.inspect_volume(containers.STATE_VOLUME)
        except NotFound:
            return
        self._with_volumes(f"cd /var/lib/rosterd && rm -f {' '.join(containers.STORED_CONFIGS)}", b"")

    def _is_balancer_stranded(self) -> bool:
        """Return whether the balancer's address is gone. It then has no servers to hand over."""
        present = self._runner.find(BALANCER)
        for variable in present["Config"]["Env"] if present else ():
            name, _, address = variable.partition("=")
            if name == "NODE_HOST":
                return not is_own(address) and not is_own(last_used(address))
        return False

    def _warn_of_stale_ports(self, host: HostConfig) -> None:
        if not host.former_address or is_own(host.former_address):
            return
        inspected = (self._runner.find(each["Id"]) for each in self._runner.api.containers(all=True))
        for problem in stale_port_problems(filter(None, inspected), host.former_address):
            say(f"warning: {host.name}: {problem}")

    def _balancer_image(self) -> str:
        """A host keeps the name of its image: the default one could be a downgrade. Raises HostError if it is gone."""
        present = self._runner.find(BALANCER)
        name: str = self._options.balancer_image or (present["Config"]["Image"] if present else BALANCER)
        self._runner.image(name)
        return name

    def _with_volumes(self, script: str, given: bytes) -> None:
        self._runner.run_once(containers.with_volumes(self._balancer_image(), script), given)

    def _proxies(self) -> list[str]:
        """The balancer may need a proxy for ACME. This container has variables only from a client on the host."""
        if self._options.no_proxy:
            return []
        of_client = containers.proxies_among(f"{name}={value}" for name, value in os.environ.items())
        present = self._runner.find(BALANCER)
        if of_client or not present:
            return of_client
        variables = set(present["Config"]["Env"])
        with contextlib.suppress(HostError):
            variables -= set(self._runner.image(present["Image"])["Config"]["Env"])
        kept = containers.proxies_among(variables)
        if kept:
            say(
                "warning: the balancer keeps the proxy variables that it has from a Docker client. "
                "If it reaches the internet without a proxy, remove them with the command `up --no-proxy`"
            )
        return kept

    def _await_balancer(self, host: HostConfig) -> None:
        """A command in the container slows its start. But only that finds an admin port that the settings move."""
        began_at = looked_at = time.monotonic()
        started_at = datetime.fromisoformat(self._runner.api.inspect_container(BALANCER)["State"]["StartedAt"])
        while healthy.problem_with(READY_URL):
            time.sleep(READY_POLL_S)
            if time.monotonic() < looked_at + CLOSER_LOOK_EVERY_S:
                continue
            _, status, _ = self._runner.in_balancer("rosterd", "status", "--json")
            if _fields_of(status).get("ready"):
                return
            if errors := start_errors(self._runner.log_of(BALANCER, since=started_at.timestamp())):
                raise HostError(
                    f"the balancer cannot start; its settings are in {host.settings}/rosterd.toml:\n{errors}"
                )
            looked_at = time.monotonic()
            if looked_at > began_at + READY_WITHIN_S:
                raise HostError(f"the balancer is not ready after {READY_WITHIN_S:g} s: see `{advice.BALANCER_LOG}`")

    def _warn_of_snap(self, folder: str) -> None:
        is_snap = self._runner.api.inspect_volume(containers.HOST_VOLUME)["Mountpoint"].startswith("/var/snap/")
        if is_snap and not folder.startswith(("/home/", "/root/", "/var/snap/docker/")):
            say(f"warning: Docker's snap may not see {folder}: give --settings with a folder in your home")

    def _explain_ipv6(self) -> None:
        ipv6_bind = r"^ *bind .*(\[|::|ipv6@)"
        has_none, _, _ = self._runner.in_balancer("grep", "-Eq", ipv6_bind, "/var/lib/rosterd/haproxy.cfg")
        if has_none:
            say(
                "this host has IPv6, and its balancer listens on IPv4 alone. If your firewall covers both, you can set "
                'http_bind = ":80,[::]:80" under [proxy], and bind = ":443,[::]:443" under [tls]'
            )
        else:
            say("the balancer listens on IPv6 too: a firewall has to cover both families")

    @contextlib.contextmanager
    def _undone_on_failure(self) -> Iterator[None]:
        """A host that has not come up is left as it was, so that the same command can be repeated."""
        try:
            yield
        except FAILURES as error:
            say(_cause_of(error))
            self._print_logs()
            self.leave()
            sys.exit(EXIT_UNDONE)

    def _print_logs(self) -> None:
        """A log goes with its container. This also shows why a part has given up."""
        last_failure = ""
        for name in (AGENT, REGISTRAR, BALANCER):
            for line in self._runner.log_of(name):
                sys.stdout.write(f"{name}: {line}\n")
                if _fields_of(line).get("event") in ("host.failed", "registrar.failed"):
                    last_failure = f"{name}: {line}\n"
        sys.stderr.write(last_failure)


def is_whole_backup(archive: bytes) -> bool:
    """Half of one would damage the certificates that a host keeps after `leave`."""
    try:
        with tarfile.open(fileobj=io.BytesIO(gzip.decompress(archive))) as tar:
            return {"cluster/host.json", "cluster/keyring", "rosterd"} <= set(tar.getnames())
    except (tarfile.TarError, zlib.error, EOFError, OSError):
        return False


def start_errors(log: Iterable[str]) -> str:
    """Return the errors that HAProxy and the daemon have printed, each once."""
    messages = []
    for entry in map(_fields_of, log):
        if entry.get("level") == "error" and entry.get("event") in ("haproxy.logged", "rosterd.logged"):
            messages.append(entry["message"])  # noqa: PERF401
    return "\n".join(dict.fromkeys(messages))


def _fields_of(text: str) -> dict[str, Any]:
    try:
        return dict(json.loads(text))
    except (ValueError, TypeError):
        return {}


@contextlib.contextmanager
def _as_rosterd() -> Iterator[None]:
    """The agent has to own the files in the volume."""
    os.setegid(containers.USER_ID)
    os.seteuid(containers.USER_ID)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(0)


def _remember_rosterctl() -> None:
    """The containers advise its commands from their next start on."""
    if setups.in_use() is setups.Setup.ROSTERCTL:
        with _as_rosterd(), contextlib.suppress(OSError):  # a full disk must not keep a host from starting
            for mark in setups.MARKS:
                Path(mark).touch()


def _await_turn() -> None:
    """Hold the host's lock until this process ends."""
    volume = os.open(config.VOLUME, os.O_RDONLY)
    try:
        fcntl.flock(volume, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        say("waiting for the end of another command on this host")
        fcntl.flock(volume, fcntl.LOCK_EX)


def _cause_of(error: BaseException) -> str:
    if isinstance(error, APIError):
        return f"Docker says: {error.explanation}"
    if isinstance(error, DockerException):
        remedy = "a host needs an engine that runs as root; elsewhere use the sidecars of docs/setups/sidecars.md"
        return f"the host's /var/run/docker.sock cannot be used ({error}): {remedy}"
    return str(error) or "interrupted"


def _output_of(options: argparse.Namespace) -> str:
    life = Lifecycle(Runner(docker.APIClient(timeout=ENGINE_WITHIN_S), options.registrar_image), options)
    if options.command == "token":
        return life.token()
    if options.command == "firewall":
        return life.firewall()
    _await_turn()
    changes = {"init": life.init, "join": life.join, "up": life.up, "restore": life.restore, "leave": life.leave}
    changes[options.command]()
    token = setup.token() if options.command == "init" else ""
    return json.dumps({"host": _described(), "token": token or None}) if options.json else token


def _described() -> dict[str, str | None] | None:
    if not config.CONFIG.exists():
        return None
    host = HostConfig.read()
    return {"name": host.name, "address": host.address, "settings": host.settings or None}


def main() -> int:
    atexit.register(gc.freeze)  # else Python spends its last collections on every object of every module
    parser = argparse.ArgumentParser(prog="rosterd-host")
    parser.add_argument("command", choices=("init", "join", "up", "restore", "leave", "token", "firewall"))
    for option in ("--name", "--address", "--settings", "--registrar-image", "--balancer-image"):
        parser.add_argument(option, default="")
    parser.add_argument("--seed", action="append", default=[])
    for flag in ("--balancer", "--no-proxy", "--json"):
        parser.add_argument(flag, action="store_true")
    try:
        sys.stdout.write(_output_of(parser.parse_args()))
    except FAILURES as error:
        say(_cause_of(error))
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
