"""Runs commands in a simulated world, and follows the advice of their refusals."""

from rosterd_ctl.commands import needs
from rosterd_ctl.commands.passthrough import status
from tests.simulation.releases.rename_sequences import stop_as_advised


def ends(command, exit_code, *words):
    assert command.exit_code == exit_code, command.output
    for word in words:
        assert word in command.output
    return command


def as_advised(world, action, *named):
    """Run a command that is refused, stop what it names, and run it again."""
    assert stop_as_advised(world, ends(action(*named), 2, "[renamed-service]"))
    return action(*named)


def check(world):
    """Run `rosterctl status --check` beside a balancer that is well."""
    world.web1.programs["rosterd", "status", "--check"] = lambda _container: (0, "OK: in sync\n", "")
    world.web1.programs["rosterd", "status", "--unhealthy", "--json"] = lambda _container: (0, "{}", "")
    return world.run(needs.STATUS, lambda session: status.show(session, ["--check"]))
