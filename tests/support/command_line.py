"""What a command line offers."""

import click


def command_names(app: click.Group) -> frozenset[str]:
    """Return the names of the commands and groups that `--help` shows."""
    return frozenset(name for name, command in app.commands.items() if not command.hidden)
