"""The command line of `rosterctl`."""

from __future__ import annotations

import contextlib
import functools
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

import click

from rosterd_ctl import operate
from rosterd_ctl.cluster import setup as cluster
from rosterd_ctl.cluster.script import run_script
from rosterd_ctl.console import interrupt_on_signals, say
from rosterd_ctl.errors import CtlError, Refused
from rosterd_ctl.logs import show_logs
from rosterd_ctl.output import check_writes
from rosterd_ctl.project.checkout import Checkout, Selection, Targets
from rosterd_ctl.release import commands as release
from rosterd_ctl.release import snapshot_commands
from rosterd_ctl.release.releaser import Options
from rosterd_ctl.release.switch import Judging
from rosterd_ctl.remote.engine import FAILURES, cause_of, connect
from rosterd_ctl.remote.hosts import balancer_among, reachable
from rosterd_node.route_syntax import check_path

Command = Callable[..., None]

OF_BALANCER: Final = {
    "status": "Show the sites, their containers, and all problems.",
    "top": "Watch sites, containers and changes live.",
    "explain": "Show why a container gets no requests, or where a URL leads.",
    "members": "List the members of the cluster.",
    "balancers": "List all balancers, and how they differ.",
    "events": "Show the balancer's recent events, or follow them.",
    "version": "Print the balancer's version.",
    "drain": "Stop sending new requests to containers, or to a host.",
    "maint": "Put containers or a site into maintenance.",
    "ready": "End a drain or a maintenance.",
    "watch": "Tell whether containers fail more requests than the others.",
    "forget": "Remove a site that has no containers.",
    "check": "Validate the settings that the balancer has.",
    "plan": "Show what the balancer has yet to change in HAProxy.",
    "render": "Print HAProxy's configuration.",
    "acme": "Retry certificate orders, or copy the ACME account key.",
    "keys": "List or rotate the gossip keys.",
    "record": "Save the balancer's recent decisions.",
    "replay": "Replay a recording.",
    "guard": "Override the isolation guard.",
}
OF_HOST: Final = {
    "backup": "Write an archive of a balancer's key, certificates and sites.",
    "restore": "Start an empty host from such an archive.",
    "leave": "Take a host out of the cluster.",
    "firewall": "Print a host's firewall rules.",
    "up": "Start rosterd's containers on a host again.",
    "init": "Start a new cluster on one host.",
    "token": "Print a token with which a host can join.",
    "join": "Add one host to a token's cluster.",
}


def _project_options(*file_flags: str) -> list[click.Option]:
    """They may stand before the command, as for Compose, or after it."""

    def note(context: click.Context, option: click.Parameter, value: str | tuple[object, ...] | None) -> None:
        chosen = context.meta.setdefault(__name__, {})
        if isinstance(value, tuple):
            chosen[option.name] = (*chosen.get(option.name, ()), *value)
        elif value:
            chosen[option.name] = value

    file = click.Path(dir_okay=False, path_type=Path)
    option = functools.partial(click.Option, expose_value=False, callback=note)
    return [
        option([*file_flags, "files"], type=file, multiple=True, help="A Compose file"),
        option(["-p", "--project-name", "name"], metavar="NAME", help="The project's name"),
        option(["--env-file", "env_files"], type=file, multiple=True, help="A file with variables for Compose"),
        option(["--profile", "profiles"], metavar="NAME", multiple=True, help="A Compose profile to turn on"),
        option(["--on", "hosts"], metavar="HOST", multiple=True, help="A host, in place of x-rosterd.hosts"),
    ]


def _selection() -> Selection:
    return Selection(**click.get_current_context().meta.get(__name__, {}))


class _Group(click.Group):
    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:  # noqa: ARG002
        own = [name for name in self.commands if name not in OF_BALANCER | OF_HOST]
        for title, names in (("A project", own), ("The balancer", OF_BALANCER), ("One host", OF_HOST)):
            with formatter.section(title):
                formatter.write_dl([(name, self.commands[name].get_short_help_str(70)) for name in names])


@click.group("rosterctl", cls=_Group, params=_project_options("-f", "--file"))
@click.version_option(package_name="rosterd")
def app() -> None:
    """Release a Compose project on Docker hosts, behind rosterd. Run it in the project's folder.

    Exit codes: 0 done, 1 failed or undone, 2 refused before anything was changed.
    """


def _checked_paths(_context: click.Context, _option: click.Parameter, paths: Sequence[str]) -> Sequence[str]:
    try:
        return [check_path(each) for each in paths]
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


_yes = click.option("--yes", is_flag=True, help="Agree to all questions")


def _of_release(command: Command) -> Command:
    paths = functools.partial(click.option, metavar="PATH", multiple=True, callback=_checked_paths)
    seconds = functools.partial(click.option, metavar="SECONDS")
    options = [
        click.option("--dry-run", is_flag=True, help="Print the plan, and change nothing on the hosts"),
        _yes,
        paths("--try", "paths", help="Rehearse this page too, before the switch"),
        paths("--closes", "closed", help="The new version refuses this path on purpose"),
        seconds(
            "--wait",
            "given_wait_s",
            type=click.IntRange(1),
            help="Time for a start [default: 60, or the HEALTHCHECK's]",
        ),
        seconds("--watch", "watch_s", type=click.IntRange(0), help="Limit of the watch; 0 skips the verdict"),
        click.option("--new-data", is_flag=True, help="Create volumes and folders that are gone anew, and empty"),
        click.option("--no-fallback", is_flag=True, help="Do not repeat a failed read on the old version"),
        click.option("--skip-balancer", "skipped", metavar="NAME", multiple=True, help="Go on without this balancer"),
    ]
    for option in reversed(options):
        command = option(command)
    return command


@app.command(params=_project_options("-f", "--file"))
@_yes
@click.option(
    "--open",
    "opened",
    metavar="PROJECT",
    multiple=True,
    help="After a balancer's loss, open this project too; * for all",
)
@click.option("--rebuild", is_flag=True, help="Build rosterd's images anew, with Debian's security updates")
@click.option("--dry-run", is_flag=True, help="Print the plan, check the settings, and change nothing on the hosts")
def setup(*, yes: bool, opened: Sequence[str], rebuild: bool, dry_run: bool) -> None:
    """Make the hosts a cluster, send the settings, and upgrade rosterd.

    The settings are the folder rosterd/ beside the Compose file. Run this again after any change.
    """
    cluster.setup(Checkout(_selection()), yes=yes, opened=opened, rebuild=rebuild, dry_run=dry_run)


@app.command(params=_project_options("-f", "--file"))
@click.argument("services", metavar="[SERVICE]...", nargs=-1)
@_of_release
@click.option("--skip-init", is_flag=True, help="Run no migration")
@click.option("--rollback", "is_rollback", is_flag=True, help="The same as `rosterctl rollback`")
def deploy(
    *,
    services: Sequence[str],
    dry_run: bool,
    yes: bool,
    skip_init: bool,
    new_data: bool,
    **judging: Any,  # noqa: ANN401
) -> None:
    """Release the project, and undo that if it is worse.

    It builds, migrates, switches the sites, and replaces the workers. A service with data changes only if it is named.
    """
    options = Options(Judging(**judging), dry_run, yes, skip_init, new_data)
    if not options.judging.is_rollback:
        release.deploy(Checkout(_selection()), services, options)
    elif services:
        raise Refused("a rollback is for the whole project: name no service")
    else:
        release.rollback(Checkout(_selection()), None, options)


@app.command(params=_project_options("-f", "--file"))
@click.argument("number", metavar="[RELEASE]", type=click.IntRange(1), required=False)
@_of_release
def rollback(
    *,
    number: int | None,
    dry_run: bool,
    yes: bool,
    new_data: bool,
    **judging: Any,  # noqa: ANN401
) -> None:
    """Return sites and workers to the previous release, or to RELEASE.

    It runs no migration, and leaves the services with data alone.
    """
    options = Options(Judging(**judging, is_rollback=True), dry_run, yes, allows_new_data=new_data)
    release.rollback(Checkout(_selection()), number, options)


@app.command(params=_project_options("-f", "--file"))
@click.option("--json", "as_json", is_flag=True, help="Print JSON")
def history(*, as_json: bool) -> None:
    """List the project's releases."""
    operate.show_history(Checkout(_selection()).targets(), as_json=as_json)


@app.command(params=_project_options("-f", "--file"))
def snapshots() -> None:
    """List the copies of the sites' data that x-rosterd.snapshot has made."""
    snapshot_commands.show(Checkout(_selection()), _selection().hosts)


@app.command("restore-snapshot", params=_project_options("-f", "--file"))
@click.argument("number", metavar="SNAPSHOT", type=click.IntRange(1))
@_yes
@click.option("--no-start", is_flag=True, help="Leave the site stopped, for a rollback")
def restore_snapshot(*, number: int, yes: bool, no_start: bool) -> None:
    """Give a site the data of a snapshot, which takes later writes back.

    It names the snapshot's age, and asks. The replaced data becomes a snapshot too.
    """
    snapshot_commands.restore(Checkout(_selection()), _selection().hosts, number, yes=yes, starts=not no_start)


@app.command(params=_project_options("--file"))
@click.argument("services", metavar="[SERVICE]...", nargs=-1)
@click.option("-f", "--follow", is_flag=True, help="Go on printing new lines, also of new containers")
@click.option("-n", "--tail", type=click.IntRange(1), default=100, show_default=True, help="Lines of each container")
def logs(*, services: Sequence[str], follow: bool, tail: int) -> None:
    """Print the logs from all hosts.

    SERVICE may also be rosterd-balancer, rosterd-registrar or rosterd-agent.
    """
    with contextlib.suppress(KeyboardInterrupt):
        show_logs(Checkout(_selection()).targets(), services, tail, follow=follow)


@app.command(params=_project_options("-f", "--file"))
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
@click.argument("user")
@_yes
def passwd(*, file: Path, user: str, yes: bool) -> None:
    """Set a user's password, here and on every balancer.

    FILE is in the folder rosterd/, such as rosterd/users.
    """
    operate.set_password(Checkout(_selection()), file, user, yes=yes)


def _on_balancer(name: str, arguments: Sequence[str]) -> None:
    selection = _selection()
    targets = Checkout(selection).targets()
    if selection.hosts:
        targets = Targets("", selection.hosts)
    sys.exit(operate.on_balancer(targets, [name, *arguments]))


def _on_host(name: str, arguments: Sequence[str]) -> None:
    selection = _selection()
    checkout = Checkout(selection)
    urls = selection.hosts or checkout.targets().urls
    if name in ("init", "join", "restore") and "--address" not in arguments:
        address = checkout.targets().addresses.get(urls[0])
        if address:
            arguments = [*arguments, "--address", address]
    with contextlib.ExitStack() as stack:
        if len(urls) == 1:
            engine = stack.enter_context(connect(urls[0]))
        elif name in ("backup", "token"):
            engine = balancer_among(reachable(urls, stack)).engine
        else:
            raise Refused(f"`{name}` is for one host: name it, as in `rosterctl {name} --on {urls[-1]}`")
        exit_code = run_script(engine, [name, *arguments], checkout.folder)
    if name == "restore" and not exit_code and {"-h", "--help"}.isdisjoint(arguments):
        say("done: the balancer is back; `rosterctl deploy` starts each project's containers")
    sys.exit(exit_code)


def _pass_on(name: str, summary: str, run: Callable[[str, Sequence[str]], None]) -> None:
    """Add a command whose arguments, and whose help, are another program's."""
    file_flags = ("--file",) if name == "events" else ("-f", "--file")  # there, -f follows
    command = click.Command(
        name,
        {"ignore_unknown_options": True},
        callback=functools.partial(run, name),
        params=[*_project_options(*file_flags), click.Argument(["arguments"], nargs=-1, type=click.UNPROCESSED)],
        help=summary,
        add_help_option=False,
    )
    app.add_command(command)


for _name, _summary in OF_BALANCER.items():
    _pass_on(_name, _summary, _on_balancer)
for _name, _summary in OF_HOST.items():
    _pass_on(_name, _summary, _on_host)


def main() -> None:
    interrupt_on_signals()
    check_writes()
    try:
        app(prog_name="rosterctl")
    except FAILURES as error:
        say(f"rosterctl: {cause_of(error)}")
        sys.exit(error.exit_code if isinstance(error, CtlError) else 1)
