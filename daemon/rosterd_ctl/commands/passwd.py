"""`rosterctl passwd`."""

import sys
from pathlib import Path

import click

from rosterd_ctl.cluster import settings
from rosterd_ctl.commands.session import Session
from rosterd_ctl.console import asking, confirm, print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.jobs import in_parallel


def set_password(session: Session, file: Path, user: str) -> None:
    """Change a file of `rosterd/`, here and on every balancer."""
    folder = session.chosen.checkout.folder / settings.LOCAL
    if not file.resolve().is_relative_to(folder.resolve()):
        raise Refused(f"the balancers get only the files in {folder}: name one there, such as {settings.LOCAL}/users")
    name = file.resolve().relative_to(folder.resolve()).as_posix()
    balancers = [host for host in session.hosts if host.settings]
    first = session.balancer
    before = file.read_bytes() if file.exists() else settings.read_balancer(first).get(name, b"")
    confirm(list(settings.Edit({name: before}, balancers).overwritten()), yes=session.options.yes)
    if sys.stdin.isatty():
        with asking():
            password = click.prompt("Password", hide_input=True, confirmation_prompt=True, err=True).encode()
    else:
        password = sys.stdin.buffer.read()
    after = settings.with_password(first, before, user, password)
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(after)
    in_parallel(settings.Edit({name: after}, balancers).apply, balancers)
    print_message(f"done: set the password of {user} in {file}")
