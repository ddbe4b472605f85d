"""Runs `rosterd-host` here, against a host's engine. It starts the program that fits the release of the image."""

import gzip
import subprocess
import sys
import zlib
from collections.abc import Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from typing import IO, Final, cast

from rosterd_ctl.cluster import own_images, settings
from rosterd_ctl.cluster.own_images import BALANCER_IMAGE, REGISTRAR_IMAGE
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import CtlError
from rosterd_ctl.hints import on_option
from rosterd_ctl.jobs import open_process, run_process
from rosterd_ctl.output import write_output
from rosterd_ctl.remote.engine import Engine, connect
from rosterd_ctl.remote.hosts import AGENT
from rosterd_node.shared.setups import BY_ROSTERCTL

SCRIPT: Final = Path(__file__).parent.with_name("rosterd-host")


def require(engine: Engine, *arguments: str, text: str = "") -> str:
    """Run `rosterd-host` with the images that were sent, and return its output, which may be a token."""
    names = {"ROSTERD_BALANCER_IMAGE": BALANCER_IMAGE, "ROSTERD_REGISTRAR_IMAGE": REGISTRAR_IMAGE}
    command = ["sh", str(SCRIPT), *arguments]
    environ = _environ(engine) | names | {"ROSTERD_HIDE_TOKEN": "1"}
    pipe = subprocess.PIPE
    with open_process(command, environ, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as script:
        with cast("IO[str]", script.stdin) as stdin:
            stdin.write(text)
        for line in script.stderr or ():
            print_message(line.rstrip().removeprefix("rosterd-host: ").removeprefix("rosterctl: "))
        output = "".join(script.stdout or ())
    if script.returncode:
        raise CtlError("the setup has stopped, and further hosts are as they were: mend the cause, and run it again")
    return output


def run_script(engine: Engine, arguments: Sequence[str], project: Path) -> int:
    """Run `rosterd-host` with the user's input and output. A new host first gets the images and the settings."""
    if arguments[0] in ("init", "join", "restore") and not engine.container(AGENT):
        with connect("") as local:
            own_images.equip(local, engine)
        if arguments[0] != "join":  # only its token says whether that host gets a balancer
            settings.check(engine, BALANCER_IMAGE, _first_settings(engine, arguments, project))
        if "--settings" not in arguments:
            settings.write(engine, REGISTRAR_IMAGE, settings.ON_HOST, settings.read_folder(project / settings.LOCAL))
            arguments = [*arguments, "--settings", settings.ON_HOST]
    command = ["sh", str(SCRIPT), *arguments]
    if arguments[0] == "backup" and not sys.stdout.isatty():  # the script refuses a terminal
        return _back_up(command, _environ(engine))
    return run_process(command, _environ(engine)).returncode


def _first_settings(engine: Engine, arguments: Sequence[str], project: Path) -> settings.Files:
    """Return the files with which a new balancer would start."""
    for option, folder in pairwise(arguments):
        if option == "--settings":
            is_valid = folder and ":" not in folder  # the script refuses any other
            return settings.read(engine, REGISTRAR_IMAGE, str(Path(folder).absolute())) if is_valid else {}
    present = settings.read(engine, REGISTRAR_IMAGE, settings.ON_HOST)
    return {**present, **settings.read_folder(project / settings.LOCAL)}


def _back_up(command: Sequence[str], environ: Mapping[str, str]) -> int:
    """Write the script's archive only if it is whole, which the exit code of `docker run` does not prove."""
    done = run_process(command, environ, stdout=subprocess.PIPE)
    if done.returncode:
        return done.returncode
    if not _is_whole_gzip(done.stdout):
        raise CtlError("the archive has not arrived whole, and nothing was written: run this again")
    write_output(done.stdout)
    return 0


def _is_whole_gzip(content: bytes) -> bool:
    try:
        return bool(gzip.decompress(content))
    except EOFError, gzip.BadGzipFile, zlib.error:
        return False


def _environ(engine: Engine) -> dict[str, str]:
    of_this_machine = ("ROSTERD_BALANCER_IMAGE", "ROSTERD_REGISTRAR_IMAGE", "DOCKER_DEFAULT_PLATFORM")
    return {name: value for name, value in engine.environ.items() if name not in of_this_machine} | {
        "ROSTERD_REMOTE": "1",
        "ROSTERCTL_ON": on_option(engine.url),
        BY_ROSTERCTL: "1",
    }
