"""The first step of a session: from the user's options to the project's name and the URLs of its hosts."""

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from rosterd_ctl.commands.needs import Needs, Option, Reads
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.project.checkout import Checkout, Selection, Targets
from rosterd_ctl.project.model import Document, External


@dataclass(frozen=True, slots=True)
class ChosenProject:
    """`config` and `written` are those of `Checkout.read`, for a command that reads the whole file."""

    selection: Selection
    checkout: Checkout
    targets: Targets
    config: Document = field(default_factory=dict)
    written: Document = field(default_factory=dict)
    external: External = field(default_factory=External)

    def named_urls(self, needs: Needs) -> Sequence[str]:
        """Return the hosts that the Compose file and --on name for a command."""
        if needs.on_replaces_all_hosts and self.selection.hosts:
            return self.selection.hosts
        return self.targets.urls


def choose_project(command: str, needs: Needs, selection: Selection, *, has_empty_name: bool) -> ChosenProject:
    """Read as much of the checkout as a command needs, and print what its options will not do. Raises Refused."""
    if has_empty_name:  # Compose would take the file's own project, which a preview's job must never reach
        raise Refused("the name after -p is empty: give the project's name, or leave -p out")
    chosen = _read(needs, selection)
    for line in _notes_on_options(command, needs, chosen):
        print_message(line)
    for ignored in (*chosen.targets.dotted_keys, *chosen.targets.lost_keys):  # it may be why no host responds
        print_message(f"warning: {ignored}")
    if needs.reads_external and chosen.checkout.has_project:
        try:
            chosen = replace(chosen, external=chosen.checkout.external(chosen.targets.name))
        except Refused as error:
            print_message(f"warning: only the records on the hosts can tell which volumes are external. {error}")
    return chosen


def _read(needs: Needs, selection: Selection) -> ChosenProject:
    checkout = Checkout(selection)
    if needs.reads is Reads.WHOLE_FILE:
        return ChosenProject(selection, checkout, *checkout.read())
    if needs.compares_file:
        with contextlib.suppress(Refused):
            return ChosenProject(selection, checkout, *checkout.read())
    if needs.reads is Reads.TARGETS_IF_POSSIBLE:
        return ChosenProject(selection, checkout, checkout.kept_targets())
    if needs.reads is Reads.TARGETS_UNLESS_ON and selection.hosts:
        return ChosenProject(selection, checkout, Targets(selection.name, selection.hosts))
    return ChosenProject(selection, checkout, checkout.targets())


def _notes_on_options(command: str, needs: Needs, chosen: ChosenProject) -> Iterator[str]:
    """Yield a line for each given option that does less than it suggests."""
    selection = chosen.selection
    name = chosen.targets.name
    acts_on = needs.acts_on.format(project=name or "the project")
    for option, value in ((Option.NAME, selection.name), (Option.ON, selection.hosts)):
        if value and option not in needs.follows:
            yield f"note: {option} does not limit {command}. It acts on {acts_on}"
    if selection.profiles and Option.PROFILE not in needs.follows:
        yield f"note: --profile chooses no services for {command}. It acts on {acts_on}"
    if selection.env_files and Option.ENV_FILE not in needs.follows:
        yield (
            f"warning: --env-file sets no variable for {command}, which uses those of the release on the hosts. "
            "A deploy changes those; for exec and run, -e sets a variable"
        )
    elif selection.env_files and not chosen.checkout.has_project:
        yield "note: --env-file has no effect, since there is no Compose file here"
