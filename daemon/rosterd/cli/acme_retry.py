"""`rosterd acme retry`, which sends the daemon the SIGHUP that ends its own delays."""

import signal
from pathlib import Path

import click

from rosterd.cli.queries import ask_status, signal_daemon
from rosterd_node.shared import advice


def retry(settings_file: Path | None) -> int:
    status = ask_status(settings_file, limit="1")
    acme = status["acme"]
    if not acme:
        click.echo("rosterd: there are no automatic certificates: acme.enabled is not set", err=True)
        return 1
    signal_daemon(status["pid"], signal.SIGHUP)
    waiting = [row["name"] for row in acme["names"] if row["state"] in {"overdue", "failed", "pending"}]
    if not waiting:
        click.echo("no name waits for a certificate")
        return 0
    click.echo(f"retrying {', '.join(waiting)}")
    click.echo(f"The CA's rate limits and the budgets still hold. `{advice.STATUS}` shows the result.")
    return 0
