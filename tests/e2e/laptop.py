"""A laptop in a lab, with checkouts of the projects in `projects/`."""

import json
import shlex
import shutil
import subprocess
from contextlib import contextmanager
from functools import cache
from pathlib import Path

import psutil

from testbed.containers.hosts import Host, attempt
from testbed.containers.quick_start import build
from testbed.containers.workstation import Workstation
from tests.e2e.terminal import terminal

PROJECTS = Path(__file__).with_name("projects")
WITHIN_S = 400


@cache
def stand_in(target: str) -> str:
    """Build an image of projects/Dockerfile, and return its name."""
    return build(f"rosterd-test-{target}", "--target", target, str(PROJECTS))


def base_images() -> dict[str, str]:
    """Return rosterd's images and those that the projects build on, for `Lab.add`."""
    own = {each: each for each in ("rosterd-balancer", "rosterd-registrar")}
    return own | {"django": stand_in("django"), "postgres:17": stand_in("postgres")}


class Laptop(Workstation):
    # The default key exchange takes a third of a CPU second for each login.
    ssh_options = "KexAlgorithms curve25519-sha256\nCiphers aes128-gcm@openssh.com\n"

    def check_out(self, project: str, folder: str, version: str = "1") -> Checkout:
        checkout = Checkout(self, shutil.copytree(PROJECTS / project, self.home / folder))
        checkout.write("VERSION", version)
        return checkout


class Checkout:
    def __init__(self, laptop: Laptop, folder: Path, program: str = "rosterctl") -> None:
        self._laptop, self.folder, self._program = laptop, folder, program

    def write(self, name: str, text: str) -> None:
        (self.folder / name).parent.mkdir(exist_ok=True)
        (self.folder / name).write_text(text)

    def edit(self, old: str, new: str) -> None:
        text = (self.folder / "compose.yaml").read_text()
        assert old in text
        self.write("compose.yaml", text.replace(old, new))

    def run(self, arguments: str, exit_code: int = 0, text: str = "") -> str:
        """Run `rosterctl`, and return all that it has printed."""
        with self._started(arguments) as process:
            output, _ = process.communicate(text, WITHIN_S)
        print(f"$ rosterctl {arguments}\n{output}")  # noqa: T201  shown if the test fails
        assert process.returncode == exit_code
        assert "Traceback (most recent call last):\n  File" not in output
        return output

    def paste(self, commands: str, exit_code: int = 0, **variables: str) -> str:
        """Run commands of the manual in a plain shell, where `~` is the laptop's home, and return their output."""
        settings = shlex.join(f"{name}={value}" for name, value in {"HOME": self._laptop.home, **variables}.items())
        plugins = 'DOCKER_CONFIG="${DOCKER_CONFIG:-$HOME/.docker}"'
        script = f"cd {shlex.quote(str(self.folder))}; exec 2>&1 env {plugins} {settings} sh -c {shlex.quote(commands)}"
        done = attempt(*self._laptop.command(script))
        print(f"$ {commands}{done.stdout}")  # noqa: T201
        assert done.returncode == exit_code
        return done.stdout

    def paste_and_agree_to_down(self, commands: str, exit_code: int = 0) -> str:
        """Paste commands at a terminal, and say no to any question but that of `down`."""
        with terminal(lambda question: "y" if "its volumes stay" in question else "n") as device:
            return self.paste(f"exec <>{device}\n{commands}", exit_code)

    @contextmanager
    def at(self, arguments: str, words: str):
        """Yield the process of `rosterctl` once it has printed these words, and then await its end."""
        with self._started(arguments) as process:
            output = ""
            while words not in output:
                line = process.stdout.readline()
                assert line, output
                output += line
            yield psutil.Process(process.pid).children()[0]
            print(f"$ rosterctl {arguments}\n{output}{process.communicate(timeout=WITHIN_S)[0]}")  # noqa: T201

    def outcomes(self) -> list[str]:
        return [each["outcome"] for each in json.loads(self.run("history --json"))["releases"]]

    @contextmanager
    def _started(self, arguments: str):
        # A test that runs in the background of a shell has inherited an ignored SIGINT.
        script = f"cd {shlex.quote(str(self.folder))}; exec 2>&1 env --default-signal {self._program} {arguments}"
        with subprocess.Popen(
            self._laptop.command(script), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        ) as process:
            try:
                yield process
            finally:
                process.kill()


def logins(host: Host) -> int:
    return (host.folder / "sshd").read_text().count("Accepted publickey")


def connect_by_wireguard(first: Host, second: Host, config: str) -> None:
    """Give two hosts the addresses 10.8.0.1 and 10.8.0.2 in their namespaces. `config` is that of the first."""
    public = {host: host.run("umask 77; wg genkey | tee private | wg pubkey").strip() for host in (first, second)}
    exchanged = config.replace(".1/24", ".2/24").replace(".2/32", ".1/32")
    for host, other, text in ((first, second, config), (second, first, exchanged)):
        filled = (
            text.replace("PRIVATE_KEY_OF_THIS_HOST", (host.home / "private").read_text().strip())
            .replace("PUBLIC_KEY_OF_THE_OTHER_HOST", public[other])
            .replace("ADDRESS_OF_THE_OTHER_HOST", other.address)
        )
        (host.home / "wg0.conf").write_text(filled)
        host.run("wg-quick up ./wg0.conf >wg.log 2>&1 || ! cat wg.log")
