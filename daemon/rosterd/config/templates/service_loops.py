"""Caches a template's output for each service, where it provably stays the same. Runs in the rendering process.

An iteration of a loop such as `for service in services` is a function of that service and of the variables that the
loop's body reads, if the template keeps no state (`template_analysis`). Its output is cached under a digest of these
values. A loop that looks at other services, or at its own position, runs in full each time.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextvars import ContextVar
from dataclasses import fields
from hashlib import blake2b
from typing import Final, NamedTuple, cast

from jinja2 import nodes, pass_context
from jinja2.runtime import Context

from rosterd.config.templates.template import Template
from rosterd.config.templates.template_analysis import Dependencies, Trees, outer_files, outer_loops
from rosterd.config.templates.template_engine import Rewrite, Sandbox, compiled, generated
from rosterd.config.templates.template_types import UNPACKED, ServiceView, Variables, packed, pickled
from rosterd.model.memo import once_for_each

FILTER_PREFIX: Final = "rosterd:"

_VARIABLES: Final = frozenset(each.name for each in fields(Variables))
_OF_ALL_SERVICES: Final = frozenset({"services", "routes", "structure"})
"""Variables that change whenever any service does. A loop that reads one of them is not cached."""


@once_for_each
def digest_of(service: ServiceView) -> str:
    return _digest(packed(service))


class Rendering:
    """One run of a template. Jinja yields each piece before it goes on, so a loop knows which pieces are its own."""

    def __init__(
        self, variables: Variables, cache: dict[str, str] | None, digest: Callable[[ServiceView], str] = digest_of
    ) -> None:
        """`cache` has the output of each iteration of the last run, by its key; with None, nothing is cached."""
        self.pieces: list[str] = []
        """The output so far."""
        self.key = ""
        """The key of the current iteration; empty outside of one that is cached."""
        self._variables = variables
        self._digest = digest
        self._cache = cache
        self._next_cache: dict[str, str] = {}
        """The iterations of this run. They replace the cache, so that it does not grow with each change."""

    def text(self, template: Template, max_text: int, kind: type[CachingSandbox]) -> str:
        """Run the template, and leave the iterations of this run in the cache. Raises `TemplateError`."""
        token = _RENDERING.set(self)
        may_keep_state = True  # also if it fails
        try:
            for piece in generated(template, self._variables, max_text, kind):
                self.pieces.append(piece)
            sandbox = cast("CachingSandbox", compiled(template, kind).environment)
            may_keep_state = bool(sandbox.first_state)
        finally:
            _RENDERING.reset(token)
            if may_keep_state:
                UNPACKED.clear()  # the template may have modified a service, which no later request must see
        if self._cache is not None:
            self._cache.clear()
            self._cache.update(self._next_cache)
        return "".join(self.pieces)

    def uncached(self, items: Iterable[object], loop: str, reads: Iterable[str]) -> Iterable[object]:
        """Return the items that the loop has to run for; the output of the others is written in their place."""
        if self._cache is None or type(items) not in (list, tuple):
            return items
        return self._uncached_items(items, loop, reads, self._cache)

    def _uncached_items(
        self, items: Iterable[object], loop: str, reads: Iterable[str], cache: Mapping[str, str]
    ) -> Iterator[object]:
        read_values = [getattr(self._variables, name) for name in reads]
        loop_digest = _digest(pickled((loop, read_values)))
        for item in items:
            if type(item) is not ServiceView:
                yield item
                continue
            key = loop_digest + self._digest(item)
            text = cache.get(key)
            if text is None:
                start = len(self.pieces)
                self.key = key
                yield item  # the loop's body runs now, and its output is appended to `pieces`
                self.key = ""
                text = "".join(self.pieces[start:])
                del self.pieces[start:]
            self.pieces.append(text)
            self._next_cache[key] = text


def _digest(data: bytes) -> str:
    """Return a cache key. Values are pickled for it: as in a template, 1 and 1.0 differ, and so do orders of a dict."""
    return blake2b(data, digest_size=16).hexdigest()


_RENDERING: ContextVar[Rendering] = ContextVar("rendering")


class _CachedLoop(NamedTuple):
    name: str
    """Unique among the loops of all templates."""
    reads: list[str]
    """The variables that the loop's body reads."""


class CachingSandbox(Sandbox):
    """Compiles a template so that each loop whose iterations can be cached passes through `Rendering.uncached`."""

    first_state = ""
    """Where the template first keeps state, such as a `namespace`. Such a template is compiled without rewrites."""

    def __init__(self) -> None:
        super().__init__()
        self._cached_loops: dict[tuple[str, int], _CachedLoop] = {}
        """By file, and by the loop's number in it."""
        self.add_filters(uncached=self._uncached)

    def add_filters(self, **filters: Callable[..., object]) -> None:
        """Register filters for `filtered`. Each needs `pass_context`, or Jinja may call it at compile time."""
        for name, function in filters.items():
            self.filters[FILTER_PREFIX + name] = function

    def prepare(self, template: Template, trees: Trees, first_state: str) -> dict[str, list[Rewrite]]:
        rewrites = super().prepare(template, trees, first_state)
        self.first_state = first_state
        if not first_state:
            self.add_rewrites(template, trees, rewrites)
        return rewrites

    def add_rewrites(self, template: Template, trees: Trees, rewrites: Mapping[str, list[Rewrite]]) -> None:
        """Add the rewrites of each file's syntax tree, and find the loops that can be cached."""
        sources = (template.source, [(part.name, part.source) for part in template.parts])
        template_digest = _digest(ascii(sources).encode())
        dependencies = Dependencies(trees)
        for file in outer_files(trees):
            rewrites[file].append(_cache_iterations)
            for number, mentioned in enumerate(trees[file].iterations):
                reads = dependencies.of_iteration(mentioned) & _VARIABLES
                if reads.isdisjoint(_OF_ALL_SERVICES):
                    self._cached_loops[file, number] = _CachedLoop(f"{template_digest} {file} {number}", sorted(reads))

    @pass_context
    def _uncached(self, _: Context, items: Iterable[object], file: str, number: int) -> Iterable[object]:
        loop = self._cached_loops.get((file, number))
        if loop is None:
            return items
        return _RENDERING.get().uncached(items, loop.name, loop.reads)


def _cache_iterations(file: str, root: nodes.Template) -> None:
    for number, loop in enumerate(outer_loops(root)):
        loop.iter = filtered(loop.iter, "uncached", file, number)


def filtered(value: nodes.Node, name: str, *constants: object) -> nodes.Filter:
    """Return the syntax tree of `value | name(*constants)`, for a filter of `CachingSandbox.add_filters`."""
    arguments = [nodes.Const(constant, lineno=value.lineno) for constant in constants]
    return nodes.Filter(value, FILTER_PREFIX + name, arguments, [], None, None, lineno=value.lineno)
