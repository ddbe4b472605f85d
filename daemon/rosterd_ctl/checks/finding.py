"""What a check has found. Its weight is in the table. Pure."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace

from rosterd_ctl.checks.kinds import Check
from rosterd_ctl.remote.removals import Removal


@dataclass(frozen=True, slots=True)
class Finding:
    """A fact about one service, or about the project if `service` is empty."""

    check: Check
    service: str
    fact: str
    remedy: str = ""
    """It goes on with the fact's sentence, unless it begins with a capital letter. It may have several lines."""
    paths: Sequence[str] = field(default=(), compare=False)
    """The entries of `x-rosterd.accept` that would end it, if it is about stored files."""
    removals: Sequence[Removal] = field(default=(), compare=False)
    """The containers that it advises to remove. What that deletes is added before it is printed."""

    @property
    def text(self) -> str:
        """The fact and the remedy in running text. The ledger has the digest of this for each printed note."""
        if not self.remedy:
            return self.fact
        separator = "." if self.remedy[0].isupper() else ":"
        return " ".join([self.fact + separator, *self.remedy.splitlines()])

    @property
    def sentence(self) -> str:
        """All of it but the id, for a message outside a plan."""
        return f"{self.service}: {self.text}" if self.service else self.text

    def __str__(self) -> str:
        """Return it as a plan prints it: the fact with the id, and the remedy below."""
        subject = f"{self.service}: " if self.service else ""
        lines = [f"{subject}{self.fact} [{self.check.id}]"]
        lines += [f"  {line[0].upper()}{line[1:]}" for line in self.remedy.splitlines() if line]
        return "\n".join(lines)


def merged(findings: Iterable[Finding]) -> list[Finding]:
    """Return each finding once, with the names of all services that have it."""
    services: dict[Finding, list[str]] = {}
    for finding in dict.fromkeys(findings):
        services.setdefault(replace(finding, service=""), []).append(finding.service)
    return [replace(finding, service=", ".join(names)) for finding, names in services.items()]


def first_of(names: Sequence[str], limit: int) -> str:
    """Return a list such as "a, b and 3 more"."""
    listed = ", ".join(names[:limit])
    return f"{listed} and {len(names) - limit} more" if len(names) > limit else listed
