"""Finds the new errors of `rosterd check` that an applied edit has brought, so that the status can name them.

The review of a large template takes seconds of CPU time. So `cli/harm_process` makes it, and the daemon neither imports
that code nor shares its interpreter with it.
"""

import asyncio
import contextlib
import os
import pickle
import sys
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Final

import structlog

from rosterd.config.review.harms import Files, Harm, NamedHarm, Review, may_have_harms, named_after
from rosterd.config.revision import ConfigRevision
from rosterd.config.rollout import EditRollout
from rosterd.system.event_loop import pause

log = structlog.get_logger(__name__)

CHECK_EVERY_S: Final = 2.0
NICENESS: Final = 10


class HarmWatch:
    """Compares each revision that HAProxy is proven to run with the one that was reviewed before it."""

    def __init__(self, rollout: EditRollout, clock: Callable[[], float]) -> None:
        self.named: tuple[NamedHarm, ...] = ()
        self._rollout = rollout
        self._clock = clock
        self._reviewed = [_files_of(each) for each in (rollout.last_good, rollout.candidate) if each]
        """At the start there may be two, and HAProxy may come to run either."""
        self._failed: Files | None = None

    async def run(self) -> None:
        while True:
            await pause(CHECK_EVERY_S)
            await self.check()

    async def check(self) -> None:
        """Review the last good revision, unless that has been done or has failed."""
        files = _files_of(self._rollout.last_good_or_candidate)
        if files in (*self._reviewed, self._failed):
            return
        try:
            review = await _review_in_process(files, self._reviewed) if may_have_harms(files) else Review()
        except OSError as error:
            self._failed = files
            log.warning("config.review_failed", error=str(error), effect="the next edit is reviewed again")
            return
        self._reviewed = [files]
        self._failed = None
        self.named = named_after(review, self.named, self._clock())
        _log_new(review.new)


def _files_of(revision: ConfigRevision) -> Files:
    return Files(revision.settings, revision.template)


def _log_new(harms: Sequence[Harm]) -> None:
    if harms:
        log.warning("config.harm_found", findings=sorted({each.id for each in harms}), effect="the edit is applied")


async def _review_in_process(files: Files, earlier: Sequence[Files]) -> Review:
    """Return the review by a process of low priority. Raises `OSError`."""
    request = await asyncio.to_thread(partial(pickle.dumps, (files, earlier)))
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(path or str(Path.cwd()) for path in sys.path)}
    command = (sys.executable, "-s", "-P", "-m", "rosterd.cli.harm_process")
    # A traceback may quote the template.
    process = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE, stderr=DEVNULL, env=environment)
    try:
        with contextlib.suppress(OSError):
            os.setpriority(os.PRIO_PROCESS, process.pid, NICENESS)
        response, _ = await process.communicate(request)
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
    if process.returncode:
        raise ChildProcessError(f"the process that reviews the edit has ended with code {process.returncode}")
    return Review.from_json(response)
