"""Makes `docs/reference/exit-codes.md` from the classes of errors."""

from types import ModuleType
from typing import Final, NamedTuple

import click

import rosterd.errors
import rosterd_ctl.errors
from tools.reference.tables import as_code, read_meanings, require_same, table

MEANINGS: Final = "exit_codes.toml"

PAGE: Final = """\
# Exit codes

<!-- Made by `python -m tools.generated_docs` from the classes of errors and tools/reference/exit_codes.toml. -->

Errors go to standard error, each with its remedy.

## Commands for a project or a host

These are `rosterctl deploy`, `setup`, `backup` and [the like](commands.md).
Once `exec` or `run` has started your command, the exit code is that command's.

{of_rosterctl}
## The balancer's commands

[These commands](commands.md#the-balancer) have the same codes under `rosterctl` and `rosterd`. If rosterctl cannot
reach a balancer, the table above applies. The *kinds* are the names of the errors in the log event `reload.failed`.

{of_rosterd}
## The status

`rosterctl status --check` has the codes of a monitoring plugin:

| situation | `status` | `status --check` |
|---|---|---|
| All is well. | 0 | 0, OK |
| A server is down, a service is degraded, or something else needs attention. | 0 | 1, warning |
| A service is down or has too few servers, the balancer is not ready, or a change has failed. | 1 | 2, critical |
| No daemon responds. | 7 | 3, unknown |
| The settings cannot be read. | 3 | 3, unknown |

rosterctl turns a 0 into 1 if a container of the project is missing, or is not of the current release.
The containers of a host that it cannot reach count as missing. With `--check`, reaching no balancer is critical.

## rosterd-node

`rosterd-node` exits with 0 on success, 1 on failure, and 2 for wrong usage. `rosterd-node status` exits with 1 if the
node is not in service.
"""


class ExitCode(NamedTuple):
    code: str
    kinds: list[str]
    meaning: str


def of_rosterd() -> list[ExitCode]:
    return _exit_codes("rosterd", rosterd.errors)


def _exit_codes(program: str, errors: ModuleType) -> list[ExitCode]:
    kinds: dict[str, list[str]] = {"0": [], str(click.UsageError.exit_code): []}
    for name, error in vars(errors).items():
        if hasattr(error, "exit_code"):
            kinds.setdefault(str(error.exit_code), []).append(name)
    meanings = read_meanings(MEANINGS)[program]
    require_same(MEANINGS, explained=meanings, in_code=kinds)
    return [ExitCode(code, kinds[code], meaning) for code, meaning in meanings.items()]


def page() -> str:
    ctl_rows = [(each.code, each.meaning) for each in _exit_codes("rosterctl", rosterd_ctl.errors)]
    daemon_rows = [(each.code, as_code(each.kinds), each.meaning) for each in of_rosterd()]
    return PAGE.format(
        of_rosterctl=table(("code", "when"), ctl_rows), of_rosterd=table(("code", "kinds", "when"), daemon_rows)
    )
