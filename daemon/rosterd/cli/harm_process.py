"""The process that reviews an applied edit for `daemon/harm_watch`, as `rosterd check` would have before the edit.

It reads a pickle of the edit's files and the earlier ones, and prints a `Review` as JSON.
"""

import asyncio
import contextlib
import json
import pickle
import signal
import sys
from collections.abc import Iterable
from hashlib import blake2b
from pathlib import Path
from typing import Final

from rosterd.cli.check_report import USUAL
from rosterd.cli.new_harms import excusing, findings_of
from rosterd.config.rendering.renderer import Renderer
from rosterd.config.review.finding import Finding
from rosterd.config.review.harms import Files, Harm, Review
from rosterd.system.process import forbid_core_dumps

MAX_LIFE_S: Final = 300
"""Ends the process even if its parent was killed."""


def review_edit(renderer: Renderer, files: Files, earlier: Iterable[Files]) -> Review:
    """Return the harms of the files, by whether the earlier files have them too."""
    harmful = _harmful(renderer, files)
    if not harmful:
        return Review()
    known = [finding for each in earlier for finding in _harmful(renderer, each)]
    judged = list(zip(map(_without_text, harmful), excusing(harmful, known), strict=True))
    return Review(
        new=tuple(harm for harm, finding in judged if finding.harm),
        kept=tuple(harm for harm, finding in judged if not finding.harm),
    )


def _harmful(renderer: Renderer, files: Files) -> list[Finding]:
    revision = asyncio.run(renderer.revision(files.settings, files.template))
    return [each for each in findings_of(renderer, revision, USUAL) if each.harm]


def _without_text(finding: Finding) -> Harm:
    digest = blake2b(ascii((finding.kind.id, finding.harm)).encode(), digest_size=8).hexdigest()
    return Harm(finding.kind.id, finding.place, digest)


def main() -> None:
    signal.alarm(MAX_LIFE_S)
    forbid_core_dumps()
    with contextlib.suppress(OSError):  # without memory, the kernel ends this process before the daemon and HAProxy
        Path("/proc/self/oom_score_adj").write_text("1000", encoding="ascii")
    files, earlier = pickle.load(sys.stdin.buffer)  # noqa: S301  the bytes come from the parent
    with (
        contextlib.closing(Renderer()) as renderer,
        contextlib.redirect_stdout(sys.stderr),
    ):  # a log event is no response
        review = review_edit(renderer, files, earlier)
    json.dump(review, sys.stdout)


if __name__ == "__main__":
    main()
