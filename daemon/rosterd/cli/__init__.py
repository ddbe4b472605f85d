"""The command line. Results go to standard output, errors with their remedy to standard error.

Every command whose output a script may read has `--json`. Exit codes: 0 success, 1 a negative result (`plan`: something
would change; `status`: not ready), 2 wrong usage, and one for each branch of errors.py; docs/reference/exit-codes.md
lists them.

To add a command, declare it in `commands` and implement it in the module of its subject.
"""

from rosterd.cli.commands import app

__all__ = ["app"]
