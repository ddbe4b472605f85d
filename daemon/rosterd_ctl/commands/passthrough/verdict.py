"""Makes one verdict of the balancer's status and of what rosterctl has seen on the hosts. Pure."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rosterd_node.shared.check_line import monitoring_line

if TYPE_CHECKING:
    from rosterd.api import schema

CRITICAL: Final = 2
_WORDS: Final = {0: "OK", 1: "WARNING", CRITICAL: "CRITICAL", 3: "UNKNOWN"}
"""By the exit codes of a monitoring plugin."""

MAX_CHECK_PROBLEMS: Final = 3


@dataclass(frozen=True, slots=True)
class Findings:
    """What the balancer does not know."""

    project: str = ""
    unreachable: Sequence[str] = ()
    problems: Sequence[str] = ()
    is_being_released: bool = False
    is_down_where_seen: bool = False
    failure_code: int = 0
    """The exit code of an error that has ended the survey."""
    address_problems: Sequence[str] = ()
    balancer_problems: Sequence[str] = ()
    """Those of the other balancers."""

    @property
    def all_problems(self) -> list[str]:
        return [*self.address_problems, *self.balancer_problems, *self.problems]

    def exit_code(self, balancer_code: int) -> int:
        return max(balancer_code, self.failure_code, int(bool(self.all_problems)))

    @property
    def is_down(self) -> bool:
        """True after a whole `rosterctl down`. A host that cannot be asked may still run workers."""
        return self.is_down_where_seen and not self.unreachable and not self.problems

    @property
    def remarks(self) -> list[str]:
        """What a verdict names, although it does not change the exit code."""
        remarks = [f"{url} cannot be asked" for url in self.unreachable]
        if self.is_down:
            remarks.append(f"{self.project} has been taken down")
        return remarks


def check_in_json(output: str) -> tuple[int, str] | None:
    """Return the exit code and the text of a check, from `status --json`; None if that has no verdict."""
    try:
        status: schema.Verdict = json.loads(output)
        exit_code = ("ok", "warning", "critical").index(status["severity"])
    except ValueError, KeyError:
        return None
    problems = [f"{each['kind']}: {each['text']}" for each in status["problems"] if each["listed"]]
    headlines = f"{status['health']['text']}, {status['sync']['text']}"
    return exit_code, "; ".join([headlines, *problems[:MAX_CHECK_PROBLEMS]])


def text_of_check(line: str, exit_code: int) -> str:
    """Return a line that `status --check` has printed, without its first word."""
    return line.strip().removeprefix(f"{_WORDS.get(exit_code)}: ")


def format_check(text: str, balancer_code: int, found: Findings) -> tuple[str, int]:
    """Return one line and its exit code. The graver part comes first, since a pager may cut the line."""
    exit_code = found.exit_code(balancer_code)
    own = [*found.remarks, *found.all_problems]
    text = text or "the balancer has printed no status"
    parts = [*own, f"the balancer: {text}"] if exit_code > balancer_code else [text, *own]
    return check_line(exit_code, "; ".join(parts)), exit_code


def check_line(exit_code: int, text: str) -> str:
    return monitoring_line(_WORDS.get(exit_code, "UNKNOWN"), text)


def headline(balancer_headline: str, found: Findings) -> str:
    parts = found.remarks
    if found.address_problems:
        parts.append("a host's address has changed")
    if found.balancer_problems:
        parts.append("another balancer has a problem")
    if count := len(found.problems):
        parts.append(f"{found.project} has {count} {'problem' if count == 1 else 'problems'}")
    if not parts:
        return balancer_headline
    return "; ".join([*parts, f"the balancer: {balancer_headline or 'no status'}"])


def as_json(status: str, balancer_code: int, found: Findings) -> str:
    """Raises ValueError if the balancer has printed no whole status."""
    project = {
        "name": found.project,
        "being_released": found.is_being_released,
        "down": found.is_down,
        "problems": found.problems,
    }
    added = {
        "ok": found.exit_code(balancer_code) == 0,
        "project": project if found.project else None,
        "unreachable_hosts": found.unreachable,
        "address_problems": found.address_problems,
        "balancer_problems": found.balancer_problems,
    }
    return json.dumps(added | json.loads(status), indent=2)
