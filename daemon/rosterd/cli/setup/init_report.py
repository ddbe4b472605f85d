"""Runs `rosterd init`, and prints its outcome for a person or as JSON."""

import json
import os
import subprocess
import sys
from collections.abc import Collection, Iterator
from contextlib import contextmanager, redirect_stdout

import click

from rosterd.cli.setup.balancer import Request, init, line_for_nodes
from rosterd.cli.setup.balancer_setup import NODE_COMMAND
from rosterd.errors import RosterdError, SetupRefused

_STDOUT = 1
_STDERR = 2


def as_text(request: Request) -> int:
    outcome = init(request, may_ask=sys.stdin.isatty() and sys.stdout.isatty())
    if outcome.problem:
        raise SetupRefused(outcome.problem)
    if outcome.serves:
        click.echo("this machine is a balancer; `rosterd status` shows what it serves")
    else:
        click.echo("machines can join now; then `rosterd init --swap` makes this machine their balancer")
    if (token := _token()) and outcome.settings.services:
        click.echo("\nOn each web node, with rosterd-node installed, as root (the line has a secret, for 24 hours):\n")
        click.echo(f"  {line_for_nodes(token, outcome.settings.services[0])}")
    return 0


def as_json(request: Request, *, with_token: bool) -> int:
    """Print one object, also before an error is raised. All other output goes to standard error."""
    try:
        with _output_as_errors():
            outcome = init(request, may_ask=False)
    except RosterdError as error:
        _print(changes=(), serves=None, error=str(error))
        raise
    token = {"token": _token()} if with_token else {}
    _print(outcome.changes, serves=outcome.serves, error=outcome.problem or None, **token)
    if outcome.problem:
        raise SetupRefused(outcome.problem)
    return 0


def _print(changes: Collection[str], **fields: object) -> None:
    click.echo(json.dumps({"changed": bool(changes), "changes": sorted(changes), **fields}, indent=2))


@contextmanager
def _output_as_errors() -> Iterator[None]:
    """Redirect the descriptor too, which other programs inherit."""
    saved = os.dup(_STDOUT)
    os.dup2(_STDERR, _STDOUT)
    try:
        with redirect_stdout(sys.stderr):
            yield
    finally:
        os.dup2(saved, _STDOUT)
        os.close(saved)


def _token() -> str | None:
    done = subprocess.run([NODE_COMMAND, "token"], stdout=subprocess.PIPE, text=True, check=False)  # noqa: S603
    return done.stdout.strip() if done.returncode == 0 else None
