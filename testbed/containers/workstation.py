"""A machine of a lab with `rosterctl`, which reaches the other hosts over real ssh."""

import os
import shutil
import sys

from testbed.containers.hosts import Host, run
from testbed.containers.lab import Lab

ROSTERCTL = f"{sys.executable} -m rosterd_ctl"


class Workstation:
    ssh_options = ""
    """Further lines of ssh's configuration, for all hosts."""

    def __init__(self, lab: Lab, images: dict[str, str], name: str = "laptop", **options: bool) -> None:
        self._lab = lab
        self.host = lab.add(name, images, **options)
        self.home, self._tools = self.host.home, self.host.folder / "tools"
        self._tools.mkdir()
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(self._tools / "key"))
        (self._tools / "config").write_text(
            f"IdentityFile {self._tools}/key\nUserKnownHostsFile {self._tools}/known\nStrictHostKeyChecking no\n"
            + self.ssh_options
        )
        # ssh finds its configuration by the user, and not by HOME.
        self.host.install("ssh", f"{shutil.which('ssh')} -F {self._tools}/config")
        self.host.install("rosterctl", ROSTERCTL)

    def add_host(self, name: str, images: dict[str, str], **options: bool) -> Host:
        """Add a bare host with sshd. It has the images under other names, which saves the time to send them."""
        host = self._lab.add(name, {f"other-{tag}": image for tag, image in images.items()}, **options)
        self.open_ssh(host)
        return host

    def open_ssh(self, host: Host, *, forwards: bool = True) -> None:
        """Start sshd on a host, also after its reboot."""
        self.start_sshd(host, host.name, 22, f"-oDisableForwarding={'no' if forwards else 'yes'}")

    def start_sshd(self, host: Host, alias: str, port: int, options: str) -> None:
        options += f" -p {port} -oAuthorizedKeysFile={self._tools}/key.pub -oStrictModes=no -oUsePAM=yes"
        options += f" -oSetEnv=HOME={host.home}"
        host.run(
            f"mkdir -p /run/sshd; /usr/sbin/sshd -f /dev/null -h {self._tools}/key -E {host.folder}/sshd {options}"
        )
        with (self._tools / "config").open("a") as config:
            config.write(f"Host {alias}\n  HostName {host.address}\n  Port {port}\n")

    def command(self, script: str) -> list[str]:
        return [
            *self.host.inside,
            "env",
            "-u",
            "DOCKER_HOST",
            f"PATH={self.host.folder}/bin:{os.environ['PATH']}",
            "sh",
            "-ec",
            script,
        ]
