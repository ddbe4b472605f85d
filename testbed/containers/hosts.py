"""A Docker host of a test's own: an engine in namespaces, which no other program on the machine can see.

`testbed.containers.lab` puts several on one network.
"""

import os
import shlex
import shutil
import signal
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

import psutil

from testbed.island import SharedNetwork
from testbed.polling import until

WITHIN_S = 120.0
COMMAND_S = 270.0  # longer than the longest watch of a deploy

# An engine drops forwarded packets by default only if it has turned forwarding on itself, as on a usual host.
# /run is private, so that the engine has its usual sockets, and /etc/docker, since older engines keep their id there.
# /sys is mounted anew, since it shows the interfaces of the namespace that mounted it. The old one has to go, or runc
# would use control groups that are hidden below the new one. The shell reaps orphans.
_BOOT = r"""
set -e
hostname {name}
echo 0 >/proc/sys/net/ipv4/ip_forward
mount -t tmpfs tmpfs /run
mkdir -p /etc/docker
mount --bind {folder}/etc /etc/docker
mount --mkdir --bind {folder}/rosterctl /var/lib/rosterctl
mount --bind {folder}/resolv.conf /etc/resolv.conf
umount --lazy /sys
mount -t sysfs sysfs /sys
if [ "$(wc -l </proc/self/cgroup)" = 1 ]; then
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
else
    mount -t tmpfs tmpfs /sys/fs/cgroup
    for controllers in $(cut -d: -f2 /proc/self/cgroup | grep -v =); do
        mount --mkdir -t cgroup -o "$controllers" cgroup "/sys/fs/cgroup/$controllers"
    done
fi
echo booted
sleep infinity &
wait
"""
_ENGINE = """
dockerd {store} --data-root {folder}/data -H unix:///var/run/docker.sock -H unix://{folder}/socket \
    </dev/null >>{folder}/log 2>&1 &
"""
# containerd 1.6 wakes up after 50 times the length of its garbage collection, which in memory is every few ms. Without
# that rule, it does so once a second. The engine writes the file at each start, and names it after `--config`.
_CALM_CONTAINERD = r"""#!/bin/sh
if [ "$1" = --config ] && ! grep -q '^version = [2-9]' "$2"; then
    printf '\n[plugins.scheduler]\npause_threshold = 0.0\n' >>"$2"
fi
exec {program} "$@"
"""
_COPY = r"""
cd "$1"
cp --archive bin data etc home rosterctl "$2"
sed --in-place "s|$1/|$2/|g" "$2"/data/containers/*/config.v2.json
"""


class Host:
    """One host, whose files are in `folder`. The folders `programs` have another Docker, and come first in PATH."""

    def __init__(
        self, folder: Path, network: SharedNetwork, programs: Sequence[Path] = (), *, containerd_store: bool = False
    ) -> None:
        self.name = self.host_name = folder.name
        self.folder = folder
        self.address = network.new_address()
        self.pid = 0  # the first process of its namespaces
        self._network = network
        self._path = ":".join([str(folder / "bin"), *map(str, programs), os.environ["PATH"]])
        self._store = "--feature containerd-snapshotter" if containerd_store else "--storage-driver overlay2"
        self._unshare: subprocess.Popen[bytes] | None = None
        for name in ("bin", "data", "etc", "home", "rosterctl"):
            (folder / name).mkdir(parents=True)
        (folder / "resolv.conf").write_text(f"nameserver {network.address}\n")  # which refuses at once
        containerd = folder / "bin" / "containerd"
        containerd.write_text(_CALM_CONTAINERD.format(program=shutil.which("containerd", path=self._path)))
        containerd.chmod(0o755)

    @property
    def url(self) -> str:
        """The value of DOCKER_HOST, for a client anywhere on the machine."""
        return f"unix://{self.folder}/socket"

    @property
    def home(self) -> Path:
        """The working directory of commands."""
        return self.folder / "home"

    @property
    def inside(self) -> tuple[str, ...]:
        """Goes before a command that is to run on the host."""
        return ("nsenter", f"--target={self.pid}", "--net", "--mount", "--uts", "--pid", f"--wdns={self.home}")

    @property
    def is_on(self) -> bool:
        return self._unshare is not None

    # --- commands -----------------------------------------------------------------------------------------------

    def attempt(self, script: str, environ: Mapping[str, str] | None = None) -> subprocess.CompletedProcess[str]:
        """Run a shell script on the host, where `docker` is the host's own client and engine."""
        # A worker of xdist has COLUMNS=80. An engine that inherits it cuts the commands in `docker top`.
        inherited = {name: value for name, value in os.environ.items() if name not in ("DOCKER_HOST", "COLUMNS")}
        return attempt(*self.inside, "sh", "-ec", script, environ={**inherited, "PATH": self._path, **(environ or {})})

    def run(self, script: str, environ: Mapping[str, str] | None = None) -> str:
        """Run a shell script that must succeed, and return its output."""
        return _output_of(self.attempt(script, environ))

    def docker(self, *arguments: str) -> str:
        """Run a command of Docker that must succeed, and return its output."""
        return run("docker", f"--host={self.url}", *arguments)

    def container_logs(self) -> str:
        """Return the last lines of each container, for the message of a failure."""
        names = "$(docker ps --all --format {{.Names}})"
        return self.attempt(f'for name in {names}; do echo "--- $name"; docker logs --tail 40 $name 2>&1; done').stdout

    def install(self, name: str, command: str) -> None:
        """Give the host's scripts a program that runs this command."""
        program = self.folder / "bin" / name
        program.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        program.chmod(0o755)

    def load(self, *images: str) -> None:
        """Copy images from the machine's engine. This takes seconds; `Lab.add` has a quicker way."""
        run("bash", "-o", "pipefail", "-c", f"docker save {shlex.join(images)} | docker --host={self.url} load")

    # --- life and faults ----------------------------------------------------------------------------------------

    def boot(self) -> None:
        """Start the host with its stored containers, and with no firewall rule or interface of an earlier boot."""
        namespaces = ("--net", "--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc")
        script = _BOOT.format(name=self.host_name, folder=self.folder)
        command = ("unshare", *namespaces, "sh", "-c", script)
        with (self.folder / "log").open("ab") as log:
            self._unshare = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log)
        assert self._unshare.stdout is not None
        with self._unshare.stdout as output:
            assert output.readline() == b"booted\n", (self.folder / "log").read_text()
        self.pid = psutil.Process(self._unshare.pid).children()[0].pid
        self._network.connect_process(self.pid, self.address)
        mac = f"02:00:00:00:01:{int(self.address.rpartition('.')[2]):02x}"  # the same after a reboot
        self.run(f"ip link set eth0 address {mac}; ip route add default via {self._network.address}")
        self.start_engine()

    def kill(self) -> None:
        """Cut the power. The cable goes first, so that no peer sees a connection close."""
        if self._unshare is None:
            return
        if self.pid:
            self.cut()
            os.kill(self.pid, signal.SIGKILL)
        else:
            self._unshare.kill()
        self._unshare.wait(WITHIN_S)
        self._unshare, self.pid = None, 0

    def shut_down(self) -> None:
        """Stop the containers gracefully, and cut the power."""
        self.stop_engine()
        self.kill()

    def reboot(self) -> None:
        """Shut down gracefully, and boot."""
        self.shut_down()
        self.boot()

    def renumber(self) -> None:
        """Give a host that is off another address."""
        assert not self.is_on
        self.address = self._network.new_address()

    def copy_disk(self, original: Host) -> None:
        """Take the files and the host name of a host that is off. Linked images stay links."""
        assert not original.is_on
        self.host_name, self._store = original.host_name, original._store
        self._path = original._path.replace(str(original.folder), str(self.folder))
        run("sh", "-ec", _COPY, "sh", str(original.folder), str(self.folder))

    def start_engine(self) -> None:
        """Start the engine, and wait until it answers."""
        self.run(_ENGINE.format(folder=self.folder, store=self._store))
        log = self.folder / "log"
        until(self._answers, f"the engine of {self.name}", WITHIN_S, details=log.read_text, every_s=0.2)

    def stop_engine(self) -> None:
        """Stop the engine gracefully, and with it the containers."""
        self.run("pid=$(cat /run/docker.pid); kill $pid; while [ -e /proc/$pid ]; do sleep 0.05; done")

    def restart_engine(self) -> None:
        """Do as `systemctl restart docker` does. Firewall rules stay."""
        self.stop_engine()
        self.start_engine()

    def cut(self) -> None:
        """Lose all packets from and to the host."""
        self._network.cut_process(self.address)

    def heal(self) -> None:
        """End a cut."""
        self._network.heal_process(self.address)

    def remove(self) -> None:
        """End the host for good."""
        if self.is_on:  # the control groups of running containers would stay on the machine
            self.attempt("docker ps --quiet | xargs --no-run-if-empty docker rm --force")
        self.kill()

    def _answers(self) -> bool:
        return attempt("docker", f"--host={self.url}", "version").returncode == 0


def attempt(*command: str, environ: Mapping[str, str] | None = None) -> subprocess.CompletedProcess[str]:
    """Run a command to its end."""
    try:
        return subprocess.run(
            command,
            env=environ,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_S,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        error.add_note((error.stderr or b"").decode(errors="replace"))
        raise


def run(*command: str) -> str:
    """Run a command that must succeed, and return its output."""
    return _output_of(attempt(*command))


def _output_of(done: subprocess.CompletedProcess[str]) -> str:
    assert done.returncode == 0, f"{shlex.join(done.args)}: {done.stdout}{done.stderr}"
    return done.stdout
