"""The help of the commands that another program carries out needs nothing but the package."""

import re
import subprocess
import sys

import pytest
from click.testing import CliRunner

from rosterd.cli import app as daemon_app
from rosterd_ctl.cli import app
from rosterd_ctl.cli.passthrough import BALANCER_COMMANDS, HOST_COMMANDS


def help_of(words, flag="--help"):
    result = CliRunner().invoke(app, ["-f", "missing.yaml", *words.split(), flag], env={"PATH": ""})
    assert result.exit_code == 0, result.exception
    assert result.stdout.startswith(f"Usage: rosterctl {words} ")
    assert not re.search(r"`rosterd[\s-]", result.stdout)
    return set(re.findall(r"--[a-z-]+", result.stdout))


@pytest.mark.parametrize("name", BALANCER_COMMANDS)
def test_help_has_the_options_of_the_real_command(name):
    top = daemon_app.commands[name]
    below = {f"{name} {word}": command for word, command in getattr(top, "commands", {}).items()}
    for words, command in {name: top, **below}.items():
        flags = {flag for option in command.params for flag in option.opts if flag.startswith("--")}
        assert help_of(words) >= flags - {"--settings"} | {"--on"}


@pytest.mark.parametrize("flag", ["-h", "--help"])
def test_command_for_a_host_lists_only_its_own_options(flag):
    assert {name for name in HOST_COMMANDS if "--name" in help_of(name, flag)} == {"init", "join"}


@pytest.mark.parametrize(
    ("command", "loaded"),
    [
        ("deploy", ""),
        ("status", "rosterd.cli rosterd.cli.commands rosterd.cli.completion rosterd.errors rosterd.paths"),
    ],
)
def test_only_the_help_loads_the_declarations_and_none_of_the_daemon(command, loaded):
    """The daemon is slow to load, and needs Linux."""
    program = (
        "import sys; from rosterd_ctl.cli import app; app(standalone_mode=False); "
        "print(*sorted(name for name in sys.modules if name.startswith('rosterd.')))"
    )
    output = subprocess.check_output([sys.executable, "-c", program, command, "--help"], text=True)
    assert output.splitlines()[-1] == loaded
