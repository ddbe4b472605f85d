"""The names of images while they are built. The engine may be a host, on which colleagues build at the same time."""

import contextlib
import hashlib
import re
import secrets
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from rosterd_ctl.project.builds import BUILDS
from rosterd_ctl.remote.engine import Engine, ignore_failure

ASIDE: Final = "rosterd.invalid/aside"
"""Keeps an image of the user while a build borrows its name."""
KEPT_S: Final = 24 * 3600
"""For so long, a build that was not released may belong to a run that waits for an answer."""


@contextlib.contextmanager
def own_suffix(engine: Engine, project: str) -> Iterator[str]:
    """Yield an ending for the names of this run's builds, and afterwards remove the names that nobody needs."""
    now = engine.now()
    suffix = f".{now:.0f}-{secrets.token_hex(3)}"
    try:
        yield suffix
    finally:
        with ignore_failure("a later deploy removes these names"):
            for listed in engine.api.images(BUILDS):
                names = _names_of(engine, listed["Id"])  # the list has only those that match
                for name in needless_names(names, project, suffix, now):
                    engine.untag(name)


def needless_names(names: Sequence[str], project: str, suffix: str, now: float) -> list[str]:
    """Return those names of one image that the run with this suffix removes at its end.

    The run leaves its own name on an image that would have no other, since that is the next build's cache.
    """
    builds = [name for name in names if name.startswith(f"{BUILDS}:{project}.")]
    own = [name for name in builds if name.endswith(suffix)]
    expired = list(_given_before(builds, now - KEPT_S))
    has_other_name = bool(set(names) - {*own, *expired})
    return [*expired, *own] if has_other_name else expired


def _given_before(names: Iterable[str], time: float) -> Iterator[str]:
    for name in names:
        suffix = re.search(r"\.(?P<time>\d+)-[0-9a-f]{6}$", name)
        if suffix and int(suffix["time"]) < time:
            yield name


@contextlib.contextmanager
def borrowed(engine: Engine, name: str, build: str) -> Iterator[None]:
    """Let the block give a name to the image `build`, and then give it back to the image that has it now.

    If another run takes the name meanwhile, that run gives it back. So does the next run after one that was killed.
    """
    aside = f"{ASIDE}:{hashlib.sha256(name.encode()).hexdigest()[:16]}"
    holder = _names_of(engine, name)
    is_with_other_build = any(other.startswith(BUILDS) and other != build for other in holder)
    is_lent = is_with_other_build and engine.image(aside) is not None
    if holder and not is_lent:
        engine.tag(name, aside)
    try:
        yield
    finally:
        if has_name(engine, build, name) or engine.image(build) is None:
            if not holder:
                engine.untag(name)
            elif engine.image(aside):
                engine.tag(aside, name)
            engine.untag(aside)


def has_name(engine: Engine, build: str, name: str) -> bool:
    """Return whether a name leads to the image `build`."""
    return build in _names_of(engine, name)


def _names_of(engine: Engine, image: str) -> list[str]:
    return (engine.image(image) or {}).get("RepoTags") or []
