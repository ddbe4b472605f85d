"""The first step of a session: from the user's options to the project's name and the URLs of its hosts."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Final

from rosterd_ctl.commands.needs import Needs, Reads
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.project.checkout import Checkout, Selection, Targets
from rosterd_ctl.project.model import Document

EMPTY_NAME: Final = "the name after -p is empty: give the project's name, or leave -p out"


@dataclass(frozen=True, slots=True)
class ChosenProject:
    """`config` and `written` are those of `Checkout.read`, for a command that reads the whole file."""

    selection: Selection
    checkout: Checkout
    targets: Targets
    config: Document = field(default_factory=dict)
    written: Document = field(default_factory=dict)
    has_empty_name: bool = False


def choose_project(needs: Needs, selection: Selection, *, has_empty_name: bool) -> ChosenProject:
    """Read as much of the checkout as a command needs. Raises Refused."""
    if has_empty_name and not needs.accepts_empty_name:
        raise Refused(EMPTY_NAME)
    chosen = replace(_read(needs, selection), has_empty_name=has_empty_name)
    if has_empty_name:
        effect = f"so the project is {chosen.targets.name}" if chosen.targets.name else "and has no effect"
        print_message(f"warning: the name after -p is empty, {effect}")
    return chosen


def _read(needs: Needs, selection: Selection) -> ChosenProject:
    checkout = Checkout(selection)
    if needs.reads is Reads.WHOLE_FILE:
        return ChosenProject(selection, checkout, *checkout.read())
    if needs.reads is Reads.TARGETS_IF_POSSIBLE:
        return ChosenProject(selection, checkout, checkout.kept_targets())
    if needs.reads is Reads.TARGETS_UNLESS_ON and selection.hosts:
        return ChosenProject(selection, checkout, Targets(selection.name, selection.hosts))
    return ChosenProject(selection, checkout, checkout.targets())
