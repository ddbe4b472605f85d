"""A whole Debian with systemd as its first process, in namespaces of its own.

Its root file system is a layer over a file system that several machines share, so a machine costs no copy. Commands run
inside by `nsenter`. A command that needs a mirror of Debian has the network of this host; the services that it starts
have the machine's own, because systemd starts them.
"""

import contextlib
import os
import shutil
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Self

from tests.machines.host import ENDS_WITH_TESTS, NAMESPACES, control_groups
from tools.fresh.machine import apt_settings

if TYPE_CHECKING:
    from collections.abc import Sequence
    from types import TracebackType

    from testbed.island import SharedNetwork

BOOT_S = 120.0
COMMAND_S = 600.0
STOP_S = 60.0
PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
NOT_HERE = ("console-getty.service", "systemd-modules-load.service", "systemd-networkd-wait-online.service")
"""Units that need a console, a kernel or a network daemon, which the machine does not have."""

INIT = """
# With `volatile`, no fsync waits for the disk. It leaves a mark that would refuse the next mount.
rm -rf {top}/work/work
mount -t overlay overlay -o volatile,lowerdir={lower},upperdir={top}/changes,workdir={top}/work {top}/root
cd {top}/root
mount -t proc proc proc
mount -t sysfs sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=1777 tmpfs tmp
mount --rbind /dev dev
# Programs notice a reboot by this id, which would be the host's.
cat /proc/sys/kernel/random/uuid >run/boot_id
mount --bind run/boot_id proc/sys/kernel/random/boot_id
hostname {name}
export container=test
pivot_root . mnt
umount --lazy mnt
exec chroot . /lib/systemd/systemd
"""


@dataclass(frozen=True, slots=True)
class Done:
    """A command that has ended."""

    code: int
    output: str


class Machine:
    """One machine. Entering the context boots it, and leaving the context removes it.

    `layers` are the folders below its own changes, the topmost first. A new `address` applies at the next boot.
    """

    def __init__(
        self, name: str, layers: Sequence[Path], top: Path, network: SharedNetwork, *, has_gateway: bool
    ) -> None:
        self.name = name
        self.address = network.new_address()
        self.layers = layers
        self._has_gateway = has_gateway
        self._top = top
        self._network = network
        self._process: subprocess.Popen[bytes] | None = None
        self._pid = 0

    @property
    def _group(self) -> Path:
        """The control group of all processes of the machine."""
        return control_groups() / f"rosterd-{self._top.name}"

    @property
    def root(self) -> Path:
        """The root file system of the running machine, seen from here."""
        return Path(f"/proc/{self._pid}/root")

    def __enter__(self) -> Self:
        for folder in ("changes/etc/systemd/system", "changes/etc/apt/apt.conf.d", "work", "root"):
            (self._top / folder).mkdir(parents=True)
        etc = self._top / "changes/etc"
        for unit in NOT_HERE:
            (etc / "systemd/system" / unit).symlink_to("/dev/null")
        shutil.copyfile("/etc/resolv.conf", etc / "resolv.conf")
        (etc / "apt/apt.conf.d/99present").write_text(apt_settings(), encoding="utf-8")
        (etc / "hostname").write_text(f"{self.name}\n", encoding="utf-8")
        (etc / "hosts").write_text(f"127.0.0.1 localhost\n127.0.1.1 {self.name}\n", encoding="utf-8")
        self.boot()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.cut_power()
        shutil.rmtree(self._top, ignore_errors=True)

    def boot(self) -> None:
        """Start the machine, and wait until systemd has completed the boot."""
        # systemd takes the control group in which it starts for the root of the machine's groups.
        self._group.mkdir()
        script = INIT.format(lower=":".join(map(str, self.layers)), top=self._top, name=self.name)
        log = (self._top / "console.log").open("ab")
        self._process = subprocess.Popen(
            [
                *ENDS_WITH_TESTS,
                *("sh", "-euc", 'echo $$ >"$0/cgroup.procs"; exec "$@"', str(self._group)),
                *("unshare", *NAMESPACES, "--propagation=private", "sh", "-euc", script),
            ],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
        )
        log.close()
        children = Path(f"/proc/{self._process.pid}/task/{self._process.pid}/children")
        until = time.monotonic() + BOOT_S
        while not (found := children.read_text(encoding="ascii").split()):
            time.sleep(0.01)
        self._pid = int(found[0])
        self._network.connect_process(self._pid, self.address)
        if self._has_gateway:  # the test's own bridge, which leads nowhere else
            route = ("ip", "route", "add", "default", "via", self._network.address)
            subprocess.run(["nsenter", f"--target={self._pid}", "--net", *route], check=True)
        while self.run("systemctl is-system-running").output.strip() not in ("running", "degraded"):
            assert time.monotonic() < until, f"{self.name} did not boot: {self.run('systemctl list-jobs').output}"
            time.sleep(0.3)

    def reboot(self) -> None:
        self.shut_down()
        self.boot()

    def boot_if_ended(self) -> None:
        """Boot the machine if it has ended by a command of its own, such as `reboot`."""
        if self._process is not None and self._process.poll() is not None:
            self._end(self._process)
            self.boot()

    def copy_disk(self, layer: Path) -> None:
        """Save this machine's changes as a layer for other machines."""
        candidate = self._top / "copy"
        subprocess.run(["cp", "--archive", self._top / "changes", candidate], check=True)
        layer.parent.mkdir(parents=True, exist_ok=True)
        candidate.rename(layer)

    def cut_power(self) -> None:
        """End the machine at once."""
        if self._process is not None:
            self._process.kill()
            self._end(self._process)

    def shut_down(self) -> None:
        """Shut the machine down gracefully."""
        assert self._process is not None
        self.run("systemctl poweroff")
        self._end(self._process)

    def _end(self, process: subprocess.Popen[bytes]) -> None:
        """Wait until the machine's processes have ended, and remove their control groups."""
        process.wait(STOP_S)
        self._process = None
        until = time.monotonic() + STOP_S
        while self._group.exists():
            for folder, _, _ in os.walk(self._group, topdown=False):
                with contextlib.suppress(OSError):  # a process there has not quite ended
                    Path(folder).rmdir()
            assert time.monotonic() < until, f"{self.name}: processes are left"

    def run(self, command: str, typed: str = "") -> Done:
        """Run a shell command inside, with this text on its standard input."""
        return self._enter(["--net"], command, typed)

    def succeed(self, command: str, typed: str = "") -> str:
        """Run a shell command inside that must succeed; return its output."""
        done = self.run(command, typed)
        assert done.code == 0, f"{self.name}: {command}: exit code {done.code}\n{done.output}"
        return done.output

    def apt(self, arguments: str) -> str:
        """Run apt-get with this host's network."""
        done = self._enter([], f"DEBIAN_FRONTEND=noninteractive apt-get --yes {arguments}", "")
        assert done.code == 0, f"{self.name}: apt-get {arguments}: exit code {done.code}\n{done.output}"
        return done.output

    def inside(self, command: str, *net: str) -> list[str]:
        """Return the command line that runs a shell command inside; `--net` for the machine's own network."""
        # nsenter waits for the command, and only the command may handle Ctrl-C.
        enter = ["env", "--ignore-signal=INT", "nsenter", f"--target={self._pid}"]
        enter += ["--mount", "--pid", "--uts", "--ipc", "--cgroup", *net]
        # Tests that run in the background ignore Ctrl-C, and so would the command.
        environ = ["env", "-i", "--default-signal", f"PATH={PATH}", "HOME=/root", "LANG=C.UTF-8"]
        return [*enter, "--root", "--wd", *environ, "bash", "-c", command]

    def _enter(self, net: list[str], command: str, typed: str) -> Done:
        done = subprocess.run(
            self.inside(command, *net),
            input=typed,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_S,
            check=False,
        )
        return Done(done.returncode, done.stdout)
