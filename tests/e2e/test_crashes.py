"""Containers and programs that crash on a real engine, also on a full disk."""

import json

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.quick_start import failed
from testbed.containers.workstation import ROSTERCTL
from testbed.polling import until
from tests.e2e.readme import PYTHON, SHOP, containers, until_served, usual_images, write_project

pytestmark = [needs_lab, pytest.mark.release]

WORKER = {"image": "my-app", "command": [*PYTHON, "import time; time.sleep(9999)"], "restart": "always", "init": True}
WITHIN_S = 120.0


def crash(host: Host, container: str) -> None:
    def pid() -> str:
        return host.docker("inspect", "--format={{.State.Pid}}", container).strip()

    before = pid()
    host.run(f"kill -9 {before}")
    until(lambda: pid() not in ("0", before), f"the restart of {container}", WITHIN_S)


def until_crashing(host: Host, expected: dict[str, int]) -> None:
    def crashing() -> dict[str, int] | None:
        status = host.attempt("docker exec rosterd-balancer rosterd status --json").stdout
        return {row["container"]: row["crashes"] for row in json.loads(status)["crashing"]} if status else None

    until(lambda: crashing() == expected, f"the crashes {expected}", WITHIN_S, details=lambda: str(crashing()))


def test_crashes_of_a_site_and_a_worker_are_a_warning_until_they_are_replaced(lab: Lab, web: Host) -> None:
    write_project(web, "shop", {"app": SHOP, "worker": WORKER})
    web.run("cd shop; rosterctl deploy")
    [app], [worker] = containers(web, "shop"), containers(web, "shop", "worker")
    with lab.stranger.traffic(web.address):
        for _ in range(3):
            web.docker("restart", worker)  # by hand, which does not count
        for container in (app, worker) * 3:
            crash(web, container)
        until_served(lab, web, 1)
        until_crashing(web, {app: 3, worker: 3})
    for folder in (".", "shop"):
        done = web.attempt(f"cd {folder}; rosterctl status --check")
        assert (done.returncode, app in done.stdout, worker in done.stdout) == (1, True, True), done.stdout

    web.docker("restart", "rosterd-registrar", "rosterd-agent", "rosterd-balancer")
    until_crashing(web, {app: 3, worker: 3})

    web.docker("stop", worker)
    until_crashing(web, {app: 3})
    web.run("cd shop; rosterctl restart app worker")
    until_crashing(web, {})
    web.run("cd shop; rosterctl status --check")


def add_host_with_small_disk(lab: Lab) -> Host:
    host = lab.add("small", newest=True)
    host.install("rosterctl", ROSTERCTL)
    host.stop_engine()
    host.run("cd ..; truncate -s 1500M disk; mkfs.ext4 -q -m0 disk; mount -o loop disk data")
    host.start_engine()
    app = usual_images()["my-app"]
    host.load("rosterd-balancer", "rosterd-registrar", app)
    host.docker("tag", app, "my-app")
    return host


def crash_program(host: Host, container: str, program: str) -> None:
    """Kill a program, and wait until its container has started it again."""

    def pid() -> str:
        return host.attempt(f"docker top {container} | awk '/{program}/ {{print $2; exit}}'").stdout.strip()

    before = pid()
    assert before, f"{program} does not run:\n{host.docker('top', container)}"
    host.run(f"kill -9 {before}")
    until(lambda: pid() not in ("", before), f"the restart of {program} in {container}", WITHIN_S)


def until_check(host: Host, exit_code: int, *parts: str) -> None:
    def holds() -> bool:
        done = host.attempt("rosterctl status --check")
        return done.returncode == exit_code and all(part in done.stdout for part in parts)

    until(
        holds, f"exit code {exit_code} with {parts}", WITHIN_S, details=lambda: host.attempt("rosterctl status").stdout
    )


def test_host_serves_on_a_full_disk_and_names_it(lab: Lab) -> None:
    host = add_host_with_small_disk(lab)
    write_project(host, "shop", {"app": SHOP})
    host.run("rosterctl setup; cd shop; rosterctl deploy")
    until_served(lab, host, 1)
    top_up = "while printf %4096s >>../data/filler; do :; done"
    with lab.stranger.traffic(host.address) as responses:
        host.run("fallocate -l $(($(df -B1 --output=avail ../data | tail -1) - 1000000)) ../data/filler")
        for program in ("serf agent", "rosterd run", "rsyslogd"):
            host.run(top_up)
            crash_program(host, "rosterd-balancer", program)
        crash_program(host, "rosterd-agent", "serf agent")
        until_check(host, 1, "disk full: ", "host: small: ")
        host.run("rm ../data/filler")
        until_check(host, 0)
    assert not failed(responses)

    # Docker does not restart a container that ends on a full disk, not even later.
    host.run(f"fallocate -l $(($(df -B1 --output=avail ../data | tail -1) - 1000000)) ../data/filler; {top_up}")
    pid = host.docker("inspect", "--format={{.State.Pid}}", "rosterd-registrar").strip()
    host.run(f"kill -9 {pid}")
    until(lambda: "restartmanger wait error" in (host.folder / "log").read_text(), "Docker to give up", WITHIN_S)
    host.run("rm ../data/filler")
    until_check(host, 1, "registrar")
    host.run("rosterctl setup")
    until_check(host, 0)
