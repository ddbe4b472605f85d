"""Gives each finding its level, and prints it, asks it or refuses the command."""

import hashlib
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from rosterd_ctl import log
from rosterd_ctl.checks.consent import Consent
from rosterd_ctl.checks.finding import Finding, first_of, merged
from rosterd_ctl.checks.kinds import NOTES, QUESTIONS, WITHOUT_STEPS, Check, Level
from rosterd_ctl.console import ask_to_go_on, print_message
from rosterd_ctl.errors import Refused

SeenNotes = Mapping[str, Sequence[str]]
"""The digests of the notes that releases have printed, by service."""

_SHOWN_NAMES: Final = 5
_COMMAND_OR_LONG_LIST: Final = re.compile(r"`[^`]*`|(?P<names>[\w.-]+(?:, [\w.-]+){7,})")


class Report:
    """The findings of one command. `has_steps` is false for a plan with nothing to do."""

    def __init__(self, consent: Consent, *, has_steps: bool = True) -> None:
        self._consent = consent
        self._has_steps = has_steps
        self._levels: dict[Finding, Level] = {}

    def add(self, findings: Iterable[Finding]) -> None:
        """Keep the findings that apply. Raises Refused with the refusals, and with what `--yes` would not answer."""
        for finding in findings:
            level = self._level_of(finding.check)
            if level and not self._consent.is_meant(finding):
                self._levels[finding] = level
        if refusals := merged(self.at(Level.REFUSE)):
            unanswered = map(self._consent.with_lasting_answer, self.at(Level.ASK_ALWAYS))
            questions = [f"attention: {finding}" for finding in merged(unanswered)]
            raise Refused("\n".join([*map(str, refusals), *questions]))

    def _level_of(self, check: Check) -> Level | None:
        level = check.levels[self._consent.command]
        if self._has_steps or level is None:
            return level
        return WITHOUT_STEPS.get(check, None if level in QUESTIONS else level)

    def at(self, *levels: Level) -> list[Finding]:
        """Return the findings of these levels, in that order."""
        return [finding for level in levels for finding, own in self._levels.items() if own is level]

    # --- questions and warnings ------------------------------------------------------------------------------------

    def print_questions(self) -> None:
        _print("attention", map(self._consent.with_lasting_answer, self.at(*QUESTIONS)))

    def print_warnings(self) -> None:
        _print("warning", self.at(Level.WARN))

    def ask(self) -> None:
        """Return if the user agrees to each question. Raises Refused."""
        unanswered = [finding for finding in self.at(*QUESTIONS) if self._consent.needs_answer(finding.check)]
        if not unanswered:
            return
        if not self._consent.has_terminal:
            options = " ".join(dict.fromkeys(f"--accept {finding.check.id}" for finding in unanswered))
            way = f"run this in a terminal, or add `{options}`"
            if any(self._levels[finding] is Level.ASK_ALWAYS for finding in unanswered):
                raise Refused(f"nothing was changed, and --yes does not agree to this: to lose those files, {way}")
            raise Refused(f"nothing was changed: to agree, {way}")
        # The plan has the remedies.
        ask_to_go_on([f"attention: {replace(finding, remedy='')}" for finding in merged(unanswered)])

    # --- notes -----------------------------------------------------------------------------------------------------

    def print_notes(self, seen: SeenNotes) -> None:
        """Print the notes. Without `--verbose`, leave out the advice that an earlier release has printed."""
        if log.is_enabled():
            _print("note", self.at(*NOTES))
            return
        repeated = {note for note in self.at(Level.NOTE_ONCE) if _digest(note) in seen.get(note.service, ())}
        for note in merged(note for note in self.at(*NOTES) if note not in repeated):
            print_message(f"note: {abridged(str(note))}")
        if repeated:
            print_message(f"notes as before: {len(merged(repeated))}, which --verbose shows")

    def seen_after(self, seen: SeenNotes, untouched: Collection[str]) -> dict[str, tuple[str, ...]]:
        """Return the notes that count as seen once these are printed.

        Most notes are made only for a service that gets new containers, so the `untouched` ones keep theirs. Any other
        forgets a note that is gone, and gets it again if its cause returns.
        """
        digests = {service: set(own) for service, own in seen.items() if service in untouched}
        for note in self.at(Level.NOTE_ONCE):
            digests.setdefault(note.service, set()).add(_digest(note))
        return {service: tuple(sorted(own)) for service, own in digests.items()}


def abridged(note: str) -> str:
    """Return a note with only the start of each long list of names. What the user is to paste stays whole."""

    def shorten(found: re.Match[str]) -> str:
        return first_of(found["names"].split(", "), _SHOWN_NAMES) if found["names"] else found[0]

    return _COMMAND_OR_LONG_LIST.sub(shorten, note)


def _print(label: str, findings: Iterable[Finding]) -> None:
    for finding in merged(findings):
        print_message(f"{label}: {finding}")


def _digest(note: Finding) -> str:
    return hashlib.sha256(note.text.encode()).hexdigest()[:12]
