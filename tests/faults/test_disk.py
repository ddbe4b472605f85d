"""A disk that is full or read-only, and missing files: servers are still changed over the runtime socket."""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from compose import HOME
from demo.local.cluster import Kind
from demo.local.processes import signal_process
from demo.traffic.client import get_object
from demo.traffic.load import LoadPlan, failures
from demo.waiting import ask_until
from rosterd.api.problems.verdict import severity_of
from rosterd.model import AdminState
from testbed.balancer import Balancer
from testbed.load import PATIENT_S, load_in_a_task
from testbed.polling import until
from testbed.receivers import webhook
from tests.support.answering import answering
from tests.support.supervised_cluster import supervised_cluster

SIZE = "256k"
WITHIN_S = 120.0

WRITER_UNDER_SUPERVISORD = """
[supervisord]
nodaemon=true
[unix_http_server]
file=%(ENV_NODE_RUN)s/supervisor.sock
[rpcinterface:supervisor]
supervisor.rpcinterface_factory=supervisor.rpcinterface:make_main_rpcinterface
[eventlistener:fatal]
command=/bin/sh %(ENV_NODE_HOME)s/daemon/rosterd_node/fatal.sh
events=PROCESS_STATE_BACKOFF,PROCESS_STATE_FATAL
[program:writer]
command=/bin/sh -c 'echo started >"$NODE_RUN/written" && exec sleep 600'
startsecs=600
startretries=0
"""


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    """A small disk for one test."""
    if os.geteuid() != 0:
        pytest.skip("needs root to mount a small disk")
    place = tmp_path / "disk"
    place.mkdir()
    mount("-t", "tmpfs", "-o", f"size={SIZE}", "tmpfs", str(place))
    try:
        yield place
    finally:
        subprocess.run(["umount", str(place)], check=True, timeout=60)


def mount(*arguments: str) -> None:
    """Run `mount`."""
    subprocess.run(["mount", *arguments], check=True, timeout=60)


def on_disk(directory: Path, disk: Path) -> Balancer:
    """Return a balancer with its configuration and state on the disk."""
    balancer = Balancer(directory)
    balancer.haproxy.config = disk / "haproxy.cfg"
    balancer.settings["proxy"] |= {"config_file": str(disk / "haproxy.cfg"), "state_dir": str(disk)}
    balancer.write_settings()
    return balancer


def file_error(balancer: Balancer) -> str:
    """Return the error of the last action in the status."""
    status: dict[str, Any] = balancer.daemon.status()
    return str(status["action_error"])


def fill(disk: Path) -> Path:
    """Fill the disk completely, and return the file that fills it."""
    filler = disk / "filler"
    with filler.open("wb", buffering=0) as file, contextlib.suppress(OSError):
        while True:
            file.write(bytes(4096))
    return filler


def test_servers_are_added_on_a_full_disk_and_the_file_is_written_later(tmp_path: Path, disk: Path) -> None:
    """The status has the error until there is free space again, which ends the back-off."""
    with on_disk(tmp_path, disk) as balancer:
        balancer.write_settings({"reload": {"backoff_first_s": 3600.0, "backoff_max_s": 3600.0}})
        balancer.start()
        first = balancer.add_web()
        balancer.wait_served(first)
        filler = fill(disk)
        with balancer.traffic():
            second = balancer.add_web()
            balancer.until(lambda: second.address in balancer.answering(), "the newcomer to answer")
            balancer.until(lambda: "the disk is full" in file_error(balancer), "the daemon to say so")
            balancer.daemon.wait_event("disk.full")
            filler.unlink()
            balancer.wait_served(first, second)
        balancer.until(lambda: file_error(balancer) == "", "the error to be over")
        assert second.name in balancer.haproxy.config.read_text()
        assert balancer.daemon.status()["reloads"] == 0


def test_servers_are_added_on_a_read_only_disk_and_the_file_is_written_later(tmp_path: Path, disk: Path) -> None:
    """Linux remounts a disk read-only after errors."""
    with on_disk(tmp_path, disk) as balancer:
        balancer.start()
        first = balancer.add_web()
        balancer.wait_served(first)
        mount("-o", "remount,ro", str(disk))
        with balancer.traffic():
            second = balancer.add_web()
            balancer.until(lambda: second.address in balancer.answering(), "the newcomer to answer")
            balancer.until(lambda: "read-only" in file_error(balancer), "the daemon to say so")
            mount("-o", "remount,rw", str(disk))
            balancer.wait_served(first, second)
        balancer.until(lambda: file_error(balancer) == "", "the error to be over")
        assert second.name in balancer.haproxy.config.read_text()


@pytest.mark.stored_data
def test_machine_that_is_taken_out_on_a_full_disk_stays_out_after_a_reboot(tmp_path: Path, disk: Path) -> None:
    """The reboot is a power cut, so the daemon has to store the state while it runs."""
    with on_disk(tmp_path, disk) as balancer:
        balancer.start()
        stays, web1 = balancer.add_web(), balancer.add_web(name="web1")
        balancer.wait_served(stays, web1)
        filler = fill(disk)
        assert balancer.daemon.command("maint", "--local", "web1").returncode == 0
        balancer.leave(web1)
        balancer.daemon.wait_event("member.left", member="web1")
        web1.close()
        balancer.daemon.wait_event("manual_states.backup_failed")
        filler.unlink()
        balancer.until((disk / "manual-states.json").exists, "the stored state")
        balancer.wait_converged()

        balancer.daemon.end(signal.SIGKILL)
        balancer.kill_haproxy()
        balancer.daemon.start()
        balancer.start_haproxy()
        balancer.add_web(web1.address, "web1")
        balancer.until(lambda: balancer.daemon.member("web1").get("status") == "alive", "the machine's return")
        balancer.until(lambda: "web1" in balancer.running_names(), "its server")
        balancer.wait_converged()
        assert balancer.running_server("web1").state is AdminState.MAINT
        assert balancer.answering() == {stays.address}
        assert len(balancer.daemon.events("manual_states.backup_failed")) == 1


def test_daemon_works_although_its_log_is_on_a_full_disk(tmp_path: Path, disk: Path) -> None:
    """Only log lines are lost."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        first = balancer.add_web()
        balancer.wait_served(first)
        assert balancer.daemon.end() == 0
        (disk / "rosterd.log").touch()
        log = tmp_path / "rosterd.log"
        log.unlink()
        log.symlink_to(disk / "rosterd.log")
        fill(disk)
        balancer.daemon.start()
        with balancer.traffic():
            second = balancer.add_web()
            balancer.wait_served(first, second)
        assert balancer.daemon.log == ""


async def test_programs_beside_haproxy_start_again_on_a_full_disk(
    tmp_path_factory: pytest.TempPathFactory, disk: Path, request: pytest.FixtureRequest
) -> None:
    """No request fails, a node joins meanwhile, and the status names the disk until there is room."""
    with supervised_cluster(tmp_path_factory.mktemp("c")) as cluster:
        balancer = cluster.register(Kind.BALANCER, "balancer")
        mount("-o", "remount,size=2m", str(disk))
        shutil.copytree(balancer.directory, disk, dirs_exist_ok=True)
        mount("--bind", str(disk), str(balancer.directory))
        request.addfinalizer(partial(subprocess.run, ["umount", "--lazy", balancer.directory], check=True))
        cluster.start(balancer)
        webs = [cluster.add_web()]

        async def all_answer() -> bool:
            return await answering(balancer.address, cluster.ports.http, 8) == {web.address for web in webs}

        async def verdict_is(severity: int, *, names_disk: bool) -> bool:
            if not (status := await get_object(balancer.address, cluster.ports.admin, "/v1/status", 10.0)):
                return False
            kinds = {problem["kind"] for problem in status["problems"]}
            return (severity_of(status), "disk full" in kinds) == (severity, names_disk)

        await ask_until(all_answer, WITHIN_S, "the first node to answer")
        pids = (await cluster.supervisorctl(balancer, "pid", "serf", "rosterd", "syslog")).stdout.split()
        assert len(pids) == 3
        async with load_in_a_task(LoadPlan(balancer.address, cluster.ports.http, timeout_s=PATIENT_S)) as load:
            os.link(disk / "serf.json", disk / "kept")  # otherwise the next agent would get the room of this file
            filler = fill(disk)
            for pid in pids:
                signal_process(int(pid), signal.SIGKILL)
            webs.append(cluster.add_web())
            await ask_until(all_answer, WITHIN_S, "the second node to answer")
            assert not (disk / "serf.json").exists()
            await ask_until(partial(verdict_is, 2, names_disk=True), WITHIN_S, "the disk and the unwritten file")
            filler.unlink()
            await ask_until(partial(verdict_is, 0, names_disk=False), WITHIN_S, "the end of the warning")
        assert failures(load.samples, 0.0, float("inf")) == ()
        assert (balancer.logs / "supervisord.log").read_text().count("spawned: 'syslog'") <= 2


def test_program_that_needs_room_does_not_end_its_container(tmp_path: Path, disk: Path) -> None:
    """Supervisord gives up on it, and the listener has it tried again until it runs."""
    (tmp_path / "supervisord.conf").write_text(WRITER_UNDER_SUPERVISORD)
    filler, log, written = fill(disk), tmp_path / "supervisord.log", disk / "written"
    environ = {"NODE_RUN": str(disk), "NODE_HOME": str(HOME), "NODE_PYTHON": sys.executable}
    environ["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    command = ["supervisord", "--configuration=supervisord.conf"]
    with subprocess.Popen(command, cwd=tmp_path, env=os.environ | environ, stdout=subprocess.DEVNULL) as supervisord:
        try:
            until(lambda: log.exists() and log.read_text().count("gave up: writer") >= 2, "a further try", WITHIN_S)
            filler.unlink()
            until(lambda: written.read_text() == "started\n", "the program to run", WITHIN_S)
            assert supervisord.poll() is None
        finally:
            supervisord.terminate()


def test_daemon_works_without_its_state_directory(tmp_path: Path) -> None:
    """Its files are written again when the directory exists again."""
    state = tmp_path / "state"
    state.mkdir()
    with Balancer(tmp_path, {"proxy": {"state_dir": str(state)}}) as balancer:
        balancer.start()
        first = balancer.add_web()
        balancer.wait_served(first)
        state.rename(tmp_path / "elsewhere")  # in one step, since the daemon may write there
        with balancer.traffic():
            second = balancer.add_web()
            balancer.wait_served(first, second)
            event = balancer.daemon.wait_event("config.backup_failed")
            assert str(state) in event["error"]
            state.mkdir()
            third = balancer.add_web()
            balancer.wait_served(first, second, third)
            balancer.until((state / "haproxy.cfg.good").exists, "the last good configuration")


def test_last_good_template_is_used_while_the_present_one_cannot_be_read(tmp_path: Path) -> None:
    """A directory replaces the template, then the file is missing; both are logged."""
    with Balancer(tmp_path) as balancer:
        balancer.start()
        first = balancer.add_web()
        balancer.wait_served(first)
        text = balancer.template.read_text()
        with balancer.traffic():
            for spoil in (Path.mkdir, None):
                mark = balancer.daemon.mark()
                balancer.template.unlink()
                if spoil:
                    spoil(balancer.template)
                event = balancer.daemon.wait_event("config.candidate_rejected", mark)
                assert str(balancer.template) in event["error"]
                web = balancer.add_web()
                balancer.wait_served(first, web)
                if spoil:
                    balancer.template.rmdir()
                balancer.template.write_text(text)
                balancer.until(lambda: balancer.daemon.status()["blueprint"]["error"] == "", "the end of the error")
        assert balancer.daemon.status()["reloads"] == 0


def test_full_disk_is_sent_once_although_the_daemon_restarts(tmp_path: Path, disk: Path) -> None:
    with webhook() as hook, on_disk(tmp_path, disk) as balancer:
        balancer.start()
        balancer.wait_served(balancer.add_web())
        balancer.wait_converged()
        filler = fill(disk)
        balancer.write_settings({"notify": {"urls": [hook.url], "heartbeat_url": hook.heartbeat_url, "after_s": 1}})
        balancer.daemon.wait_event("message.sent")
        balancer.until(lambda: hook.heartbeats, "the first daemon's heartbeat")
        balancer.restart_daemon()
        balancer.until(lambda: hook.heartbeats[1:], "the second daemon's heartbeat")
        filler.unlink()
        balancer.until(lambda: "RESOLVED: the disk" in hook.messages[-1], "the end")
        assert sum("WARNING: disk full" in each for each in hook.messages) == 1
