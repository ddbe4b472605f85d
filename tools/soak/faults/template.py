"""Mistakes in the template, and failures of its check."""

import shutil
from typing import TYPE_CHECKING, ClassVar

from rosterd.config.revision import is_of_revision
from tools.soak.faults.fault import Fault
from tools.soak.schedule import Part

if TYPE_CHECKING:
    from rosterd.model import Running

_TEMPLATE = frozenset({Part.TEMPLATE})


def with_header(template: str, value: str) -> str:
    """Return the template with an additional response header, which is an edit that needs a reload."""
    mark = "{% block frontend %}\n"
    if mark not in template:
        raise ValueError("the template has no block `frontend` to edit")
    return template.replace(mark, f"{mark}    http-response set-header x-soak {value}\n")


def runs_template_of(structure: str, running: Running | None) -> bool:
    """Return True if HAProxy answers and runs a text of the same template as that structure. Its servers may differ."""
    return running is not None and bool(running.structure) and is_of_revision(running.structure, structure)


def runs_other_template(structure: str, running: Running | None) -> bool:
    """Return True if HAProxy answers and runs a text of another template.

    Without an answer, no edit is known to be in force.
    """
    return running is not None and bool(running.structure) and not is_of_revision(running.structure, structure)


class Edited(Fault):
    """Base class of edits: they restore the original text."""

    parts = _TEMPLATE
    lasts: ClassVar[tuple[float, float]] = (0.5, 4.0)

    def remember(self) -> None:
        """Store the original text."""
        self.text = self.place.balancer.template.read_text(encoding="utf-8")

    async def until_error(self) -> None:
        """Wait until the daemon reports an error of the edit."""

        async def has_error() -> bool:
            status = await self.place.status()
            return bool(status and (status["blueprint"]["error"] or status["action_error"]))

        await self.place.until(has_error, "rosterd to report the mistake")

    async def heal(self) -> None:
        """Restore the text."""
        self.place.write_template(self.text)

    async def remaining_effect(self) -> str:
        """Report a HAProxy that does not run the original template yet."""
        is_back = runs_template_of(self.place.structure, await self.place.running())
        return "" if is_back else "HAProxy runs another structure, or does not answer"


class TemplateEdited(Edited):
    """A valid edit, which needs a reload, and its reversal, which needs another one."""

    name = "template-edited"
    what = "a valid edit of the template and its reversal: two reloads"

    async def inject(self) -> None:
        """Edit the template, and wait until HAProxy runs it."""
        self.remember()
        self.place.write_template(with_header(self.text, f"{self.rng.getrandbits(32):x}"))

        async def is_in_force() -> bool:
            return runs_other_template(self.place.structure, await self.place.running())

        await self.place.until(is_in_force, "HAProxy to run the edited template")


class TemplateBroken(Edited):
    """An edit that is no valid template or no valid configuration."""

    name = "template-broken"
    what = "an edit that Jinja or `haproxy -c` refuses"

    async def inject(self) -> None:
        """Edit the template, and wait for the daemon's error."""
        self.remember()
        mistake = self.rng.choice(["{% if an_end_that_is_missing %}\n", "backend broken\n    nonsense here\n"])
        self.place.write_template(self.text + mistake)
        await self.until_error()


class TemplateDeleted(Edited):
    """The template is missing."""

    name = "template-deleted"
    what = "the template is deleted"

    async def inject(self) -> None:
        """Delete the template."""
        self.remember()
        self.place.balancer.template.unlink()
        await self.until_error()


class TemplateUnreadable(Edited):
    """The template cannot be read, not even by root."""

    name = "template-unreadable"
    what = "the template cannot be read: there is a directory in its place"

    async def inject(self) -> None:
        """Replace the template by a directory."""
        self.remember()
        self.place.balancer.template.unlink()
        self.place.balancer.template.mkdir()
        await self.until_error()

    async def heal(self) -> None:
        """Restore the text."""
        self.place.balancer.template.rmdir()
        await super().heal()


class CheckHangs(Edited):
    """The text has to be checked, and the check does not end."""

    name = "check-hangs"
    what = "`haproxy -c` hangs while the template is edited, for 1 to 5 s after rosterd has reported it"
    lasts: ClassVar[tuple[float, float]] = (1.0, 5.0)
    script: ClassVar[str] = "#!/bin/sh\nexec sleep 60\n"

    async def inject(self) -> None:
        """Replace the program, edit the template, and wait for the daemon's error."""
        self.remember()
        self.spoil()
        self.place.write_template(with_header(self.text, "unchecked"))
        await self.until_error()

    def spoil(self) -> None:
        """Replace the program."""
        self.place.write_checker(self.script)

    async def heal(self) -> None:
        """Restore the program and the text."""
        self.place.write_checker()
        await super().heal()


class CheckMissing(CheckHangs):
    """The program for the check is missing."""

    name = "check-missing"
    what = "the `haproxy` for checks is missing while the template is edited"

    def spoil(self) -> None:
        """Delete the program."""
        self.place.checker.unlink()


class StateGone(Fault):
    """The state for a restart cannot be stored."""

    name = "state-gone"
    what = "the state directory is deleted while a web node's weight changes"
    parts = frozenset({Part.STATE})
    nodes = 1
    lasts: ClassVar[tuple[float, float]] = (1.0, 6.0)

    async def inject(self) -> None:
        """Delete the directory, and change a weight, which the daemon would store."""
        shutil.rmtree(self.place.state)
        await self.place.set_tags(self.victims[0], {"weight": "50"})

    async def heal(self) -> None:
        """Create the directory again, and restore the weight."""
        self.place.state.mkdir()
        await self.place.set_tags(self.victims[0], {"weight": ""})
