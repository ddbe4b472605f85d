"""Finds out which referenced files HAProxy rejects, and has it read copies in their place.

HAProxy reads the files themselves. With `reload.watch_files` there are two exceptions, in which it reads a copy:

- For a file that it rejects, the content that it last loaded. So one bad list keeps no other change from being applied,
  and HAProxy can still restart.
- For a file that is being written, the last complete content. So no reload finds half of a list.

HAProxy always names a list that it rejects. So any other error is no list's fault, and holds up no ban.
"""

import re
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence

import structlog

from rosterd.errors import ConfigRefused
from rosterd.proxy.config_text.without_values import refusal_without_values
from rosterd.proxy.referenced_files.references import Reference, with_copies, without_copies
from rosterd.proxy.referenced_files.tracked_file import Rejection, TrackedFile
from rosterd.proxy.referenced_files.tracker import FileTracker

log = structlog.get_logger(__name__)


class Rejections:
    def __init__(self, tracker: FileTracker) -> None:
        self.awaited_since = 0.0
        """The Unix time of the check that was refused for the tracker's `awaited` files."""
        self._tracker = tracker

    @property
    def current(self) -> dict[str, Rejection]:
        return {name: each.rejection for name, each in self._tracker.files.items() if each.rejection}

    async def try_with_copies[T](
        self, text: str, attempt: Callable[[str], Awaitable[T]], *, to_reload: bool = False
    ) -> T:
        """Return what `attempt` does with `text`, in which copies replace the files that HAProxy cannot use.

        A file counts as rejected if HAProxy refuses the text with it, and accepts the text with its last good copy.
        If no copy helps, the text is at fault, and the first `ConfigRefused` is raised.
        """
        tracker = self._tracker
        if not tracker.is_watching:
            return await attempt(text)
        began_at = time.time()
        if not to_reload:  # a reload has just read them
            await tracker.read_all()
        files = {name: each for name, each in tracker.files.items() if each.disk.version is not None}
        rejections = _unfit_for_check(files[name] for name in tracker.references.keys() & files.keys())
        latest = {name: each.version.digest for name, each in files.items() if to_reload and each.is_unsteady}
        first: ConfigRefused | None = None
        while True:
            copies = self._copies_of(latest | {name: files[name].good for name in rejections})
            try:
                result = await attempt(with_copies(text, copies))
            except ConfigRefused as refusal:
                first = first or refusal
                error = _with_names(str(refusal), copies)
                suspects = [files[name] for name in self._replaceable() if name in files and name not in rejections]
                if not (blamed := _blamed(error, suspects)):
                    await self._await_files(text, str(first), began_at)
                    raise first from None
                rejections |= _rejections_of(blamed, error)
            else:
                self._set(rejections)
                return result

    async def passes(self, lists: Sequence[TrackedFile], check: Callable[[str], Awaitable[object]]) -> bool:
        """Check the configuration with these versions of lists. Return False if that rejects any of them."""
        good = {name: self._tracker.files[name].good for name in self._replaceable()}
        digests = {each.name: each.version.digest for each in lists}
        copies = self._copies_of(good | digests)
        try:
            await check(with_copies(without_copies(self._tracker.text), copies))
        except ConfigRefused as refusal:
            error = _with_names(str(refusal), copies)
            blamed = [each for each in lists if _is_named(each.reference, error)]
            self._set(self.current | _rejections_of(blamed, error))
            self._tracker.needs_check |= bool(blamed)
            return not blamed
        return True

    def reject_changed(self, error: str, *, at_start: bool, if_named: bool = False) -> None:
        """Blame an error on the changed files that it names, or else on all but lists, unless `if_named`."""
        tracker = self._tracker
        suspects = [each for each in tracker.in_use if each.is_changed and not each.is_rejected and tracker.is_watching]
        blamed = [each for each in _blamed(error, suspects) if not if_named or _is_named(each.reference, error)]
        self._set(self.current | _rejections_of(blamed, error, at_start=at_start))
        tracker.needs_check |= at_start and bool(blamed)

    def retry(self) -> None:
        """Let the next reload try the rejected files again: what they lacked may exist now."""
        self._set({name: Rejection((-1,), each.error) for name, each in self.current.items()})

    def _replaceable(self) -> list[str]:
        """Return the files that have a last good copy, and may differ from it."""
        files = self._tracker.files.values()
        differing = (each for each in files if each.disk.is_being_written or each.version.digest != each.good)
        return list(self._copies_of({each.name: each.good for each in differing}))

    def _copies_of(self, digests: Mapping[str, str]) -> dict[str, str]:
        return {name: copy for name, digest in digests.items() if (copy := self._tracker.disk.copy_of(name, digest))}

    async def _await_files(self, text: str, error: str, since: float) -> None:
        references = await self._tracker.references_of(text)
        self._tracker.await_files({name: each for name, each in references.items() if _is_named(each, error)})
        self.awaited_since = since

    def _set(self, rejections: Mapping[str, Rejection]) -> None:
        before = self.current
        for name, rejection in rejections.items():
            if name not in before or before[name].error != rejection.error:
                effect = "HAProxy goes on with the content that it has"
                log.error("file.rejected", file=name, error=rejection.error, effect=effect)
        for name in before.keys() - rejections.keys():
            log.info("file.accepted", file=name)
        self._tracker.note(before.keys() | rejections.keys(), lambda each: each.judged(rejections.get(each.name)))


def _unfit_for_check(files: Iterable[TrackedFile]) -> dict[str, Rejection]:
    """Return the files that `haproxy -c` cannot judge: they have an obstacle, or have passed it in vain."""
    found: dict[str, Rejection] = {}
    for each in files:
        if each.version.obstacle:
            found[each.name] = Rejection(each.version.stamp, each.version.obstacle)
        elif each.rejection is not None and each.rejection.at_start and each.is_rejected:
            found[each.name] = each.rejection
    return found


def _blamed(error: str, suspects: list[TrackedFile]) -> list[TrackedFile]:
    named = [each for each in suspects if _is_named(each.reference, error)]
    return named or [each for each in suspects if not each.is_list]


def _rejections_of(files: Iterable[TrackedFile], error: str, *, at_start: bool = False) -> dict[str, Rejection]:
    return {each.name: Rejection(each.version.stamp, refusal_without_values(error), at_start) for each in files}


def _with_names(error: str, copies: Mapping[str, str]) -> str:
    for name, copy in copies.items():
        error = error.replace(copy, name)
    return error


def _is_named(reference: Reference, error: str) -> bool:
    """Return whether an error has the file's name, as it is written or with the values of its variables."""
    names = (name for name in (reference.name, reference.expanded) if name and name in error)
    return any(re.search(rf"(?<![\w.-]){re.escape(name)}(?![\w-])", error) for name in names)
