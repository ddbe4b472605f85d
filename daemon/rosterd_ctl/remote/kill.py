"""Kills a command of `exec`. The engine has no call for that, and the command's image may have no `kill`."""

from typing import Final

from rosterd_ctl.errors import CtlError
from rosterd_ctl.remote.execs import Exec
from rosterd_ctl.remote.hosts import Host

# It is sent as text, so that it runs in the image of any release. All processes are stopped before one is killed, or
# the last one of a pipeline would see the end of its input. It touches only processes of the given container.
_PROGRAM: Final = """
import contextlib, os, pathlib, signal, sys

container, leader = sys.argv[1], int(sys.argv[2])

def relatives(known):
    for folder in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            pid, fields = int(folder.name), (folder / "stat").read_bytes().rpartition(b")")[2].split()
            parent, session = int(fields[1]), int(fields[3])
            if (leader in (pid, session) or parent in known) and container in (folder / "cgroup").read_text():
                yield pid

def send(number, pids):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)

stopped = set()
while further := set(relatives(stopped)) - stopped:
    send(signal.SIGSTOP, further)
    stopped |= further
send(signal.SIGKILL, stopped)
sys.exit(0 if stopped else 1)
"""


def kill(host: Host, process: Exec) -> bool:
    """Kill a command with its children. Return False if it has ended by itself. Raises one of FAILURES."""
    api = host.engine.api
    state = api.exec_inspect(process.id)
    if not state["Running"]:
        return False
    config = api.create_host_config(
        pid_mode="host",
        userns_mode="host",
        network_mode="none",
        cap_drop=["ALL"],
        cap_add=["KILL"],
        security_opt=["label=disable"],
    )
    arguments = ["-I", "-S", "-c", _PROGRAM, state["ContainerID"], str(state["Pid"])]
    killer = api.create_container(host.image, arguments, entrypoint=["python"], user="0", host_config=config)["Id"]
    try:
        api.start(killer)
        has_killed = api.wait(killer, timeout=api.timeout)["StatusCode"] == 0
    finally:
        api.remove_container(killer, v=True, force=True)
    if not has_killed and api.exec_inspect(process.id)["Running"]:
        raise CtlError(f"process {state['Pid']} on {host.name} cannot be killed")
    return bool(has_killed)
