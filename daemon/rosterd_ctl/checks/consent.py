"""What the user has agreed to beforehand: by `--yes`, by `--accept`, or by a service's `x-rosterd.accept`. Pure."""

import json
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from difflib import get_close_matches
from typing import Final

from rosterd_ctl.checks.finding import Finding
from rosterd_ctl.checks.kinds import BY_ID, QUESTIONS, Check, Command, Level
from rosterd_ctl.checks.stored_files import is_within
from rosterd_ctl.errors import Refused

_TABLE: Final = "docs/reference/checks.md"
_ACCEPTED_BY_PATH: Final = (Check.LOST_FILES, Check.UNCOPIED_FILES)
"""Their id would also accept a database that the app creates later."""
_LASTING_QUESTIONS: Final = (
    Check.SHARED_DATA,
    Check.SQLITE_WAL,
    Check.OPEN_COPY,
    Check.UNCHECKED_FILES,
    Check.SHARED_ROUTE,
)
"""They are about how a service is, and not about one change. So the service can answer them for good."""
_NEVER_OF_ONE_SERVICE: Final = (Check.PROJECT_NAME, Check.UNAPPLIED_EDIT, Check.GUESSED_DATA, Check.UNLISTED_DATA)
_PLAIN_IN_YAML: Final = re.compile(r"[\w/.-]+")


@dataclass(frozen=True, slots=True)
class Consent:
    command: Command
    yes: bool = False
    accepted: Collection[Check] = ()
    """From `--accept`."""
    in_file: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The ids and paths of `x-rosterd.accept`, by service."""
    has_terminal: bool = False

    def needs_answer(self, check: Check) -> bool:
        """Return whether a finding of this check stops the command, unless a person agrees at the terminal."""
        level = check.levels[self.command]
        if level not in QUESTIONS or check in self.accepted:
            return False
        return level is Level.ASK_ALWAYS or not self.yes

    def is_meant(self, finding: Finding) -> bool:
        """Return whether the Compose file ends this warning, or answers this question."""
        if finding.paths:
            spared = dispensable_paths(self.in_file, finding.service)
            return all(any(is_within(path, place) for place in spared) for path in finding.paths)
        is_listed = finding.check.id in self.in_file.get(finding.service, ())
        return is_listed and not _why_not_in_file(finding.check.id)

    def with_lasting_answer(self, finding: Finding) -> Finding:
        """Return a question with the line that answers it for good, if there is such a line."""
        entries = [finding.check.id] if finding.check in _LASTING_QUESTIONS else finding.paths
        if not entries:
            return finding
        listed = dict.fromkeys([*self.in_file.get(finding.service, ()), *entries])
        key = f"x-rosterd: {{accept: [{', '.join(map(_as_yaml, listed))}]}}"
        purpose = "To let each release delete that" if finding.paths else "If that is safe, and to agree for good"
        return replace(finding, remedy=f"{finding.remedy}\n{purpose}, give the service `{key}`".lstrip())


def _as_yaml(entry: str) -> str:
    return entry if _PLAIN_IN_YAML.fullmatch(entry) else json.dumps(entry.replace("$", "$$"), ensure_ascii=False)


def dispensable_paths(in_file: Mapping[str, Sequence[str]], service: str) -> list[str]:
    """Return the files and folders that may end with a service's container."""
    return [entry for entry in in_file.get(service, ()) if entry.startswith("/")]


def parse_question(word: str) -> Check:
    """Return the check that `--accept` names. Raises ValueError."""
    if word.startswith("/"):
        raise ValueError(f"{word} is a path: list it as `accept` below the service's x-rosterd")
    if word not in BY_ID:
        raise ValueError(_describe_unknown(word, [check.id for check in Check if check.is_question]))
    check = BY_ID[word]
    if check.is_question:
        return check
    if Level.REFUSE in check.levels.values():
        raise ValueError(f"{word} is a refusal, which no option lifts: follow the remedy that the plan prints")
    if not _why_not_in_file(word):
        raise ValueError(f"{word} is a warning: to end it, list it as `accept` below the service's x-rosterd")
    raise ValueError(f"{word} is no question, and stops no command: omit it")


def require_valid_keys(in_file: Mapping[str, Sequence[str]]) -> None:
    """Raise Refused for each entry of `x-rosterd.accept` that would have no effect."""
    errors = []
    for service, entries in in_file.items():
        causes = (_why_not_in_file(entry) for entry in entries if not entry.startswith("/"))
        errors += [f"{service}: in x-rosterd.accept, {cause}" for cause in causes if cause]
    if errors:
        raise Refused("\n".join(errors))


def _why_not_in_file(word: str) -> str:
    """Return why a service cannot accept an id, with the remedy; empty if it can."""
    check = BY_ID.get(word)
    if check is None:
        usable = [known for known in BY_ID if not _why_not_in_file(known)]
        return f"{_describe_unknown(word, usable)}. A path begins with /"
    if check in _ACCEPTED_BY_PATH:
        return f"{word} would accept later files too: list the paths that may go, such as /app/static"
    if check in _LASTING_QUESTIONS or (check.is_warning and check not in _NEVER_OF_ONE_SERVICE):
        return ""
    if check.is_question:
        return f"{word} is a question: remove it, and give `--accept {word}` to the command"
    if Level.REFUSE in check.levels.values():
        return f"{word} is a refusal, which no key lifts: remove it"
    return f"{word} is no warning about one service: remove it"


def _describe_unknown(word: str, usable: Sequence[str]) -> str:
    if similar := get_close_matches(word.lower(), usable, n=1, cutoff=0.75):
        return f"{word!r} is not the id of a check: write {similar[0]}, or see {_TABLE}"
    return f"{word!r} is not the id of a check: the plan prints each id in brackets, and {_TABLE} lists them"
