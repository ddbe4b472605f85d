"""Reuses what a template wrote for a service, where it provably would write the same. Runs in the rendering process.

An iteration of a loop such as `for service in services` is a function of that service and of the variables that the
loop's body reads, if the template keeps no state (`template_analysis`). Its output is cached under a digest of these
values. A loop that looks at other services, or at its own position, runs in full each time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextvars import ContextVar
from dataclasses import fields
from hashlib import blake2b
from typing import Final, cast

from jinja2 import nodes, pass_context
from jinja2.runtime import Context

from rosterd.config.template import Template
from rosterd.config.template_analysis import Dependencies, Trees, outer_files, outer_loops
from rosterd.config.template_engine import Rewrite, Sandbox, compiled, generated
from rosterd.config.template_types import UNPACKED, ServiceView, Variables, packed, pickled
from rosterd.model.memo import once_for_each

FILTER_PREFIX: Final = "rosterd:"

_VARIABLES: Final = frozenset(each.name for each in fields(Variables))
_OF_ALL_SERVICES: Final = frozenset({"services", "routes", "structure"})
"""Variables that change with any service."""


@once_for_each
def digest_of(service: ServiceView) -> str:
    return _digest(packed(service))


class Rendering:
    """One run of a template. Jinja yields each piece before it goes on, so a loop knows which pieces are its own."""

    def __init__(
        self, variables: Variables, known: dict[str, str] | None, digest: Callable[[ServiceView], str] = digest_of
    ) -> None:
        """`known` is the output of each iteration in the last run, by its key; with None, nothing is cached."""
        self.pieces: list[str] = []
        self.key = ""
        """The key of the current iteration; empty outside of one that is cached."""
        self._variables, self._known = variables, known
        self._found: dict[str, str] = {}
        self._digest = digest

    def text(self, template: Template, max_text: int, kind: type[Reusing]) -> str:
        """Run the template, and leave the iterations of this run in `known`. Raises `TemplateError`."""
        token, keeps_state = _RENDERING.set(self), True
        try:
            for piece in generated(template, self._variables, max_text, kind):
                self.pieces.append(piece)
            keeps_state = bool(cast("Reusing", compiled(template, kind).environment).state)
        finally:
            _RENDERING.reset(token)
            if keeps_state:
                UNPACKED.clear()  # it may have changed a service, which no later request must see
        if self._known is not None:
            self._known.clear()
            self._known.update(self._found)
        return "".join(self.pieces)

    def uncached(self, items: Iterable[object], loop: str, reads: Iterable[str]) -> Iterable[object]:
        """Return the items that the loop has to run for; the output of the others is written in their place."""
        is_cached = self._known is not None and type(items) in (list, tuple)
        return self._missing(items, loop, reads, self._known or {}) if is_cached else items

    def _missing(
        self, items: Iterable[object], loop: str, reads: Iterable[str], known: Mapping[str, str]
    ) -> Iterator[object]:
        basis = _digest(pickled((loop, [getattr(self._variables, name) for name in reads])))
        for item in items:
            if type(item) is not ServiceView:
                yield item
                continue
            key = basis + self._digest(item)
            if (text := known.get(key)) is None:
                self.key, begin = key, len(self.pieces)
                yield item
                self.key, text = "", "".join(self.pieces[begin:])
                del self.pieces[begin:]
            self.pieces.append(text)
            self._found[key] = text


def _digest(data: bytes) -> str:
    """Unlike `==`, a pickle tells 1 from 1.0 and one order of a mapping from another, as a template does."""
    return blake2b(data, digest_size=16).hexdigest()


_RENDERING: ContextVar[Rendering] = ContextVar("rendering")


class Reusing(Sandbox):
    """Compiles a template so that each loop whose iterations can be cached passes through `Rendering.uncached`."""

    state = ""
    """The first place at which the template keeps state. Such a template is compiled as it is."""

    def __init__(self) -> None:
        super().__init__()
        self._cached_loops: dict[tuple[str, int], tuple[str, list[str]]] = {}
        """By file and number, a loop's name among those of all templates, and the variables that it reads."""
        self.add_filters(uncached=self._uncached)

    def add_filters(self, **filters: Callable[..., object]) -> None:
        """Each needs `pass_context`, or Jinja would call it at compile time for a constant."""
        for name, function in filters.items():
            self.filters[FILTER_PREFIX + name] = function

    def prepare(self, template: Template, trees: Trees) -> dict[str, list[Rewrite]]:
        rewrites = super().prepare(template, trees)
        labels = {part.name: part.label for part in template.parts}
        places = (f"{labels.get(name, template.label)}:{tree.state}" for name, tree in trees.items() if tree.state)
        self.state = next(places, "")
        if not self.state:
            self.add_rewrites(template, trees, rewrites)
        return rewrites

    def add_rewrites(self, template: Template, trees: Trees, rewrites: Mapping[str, list[Rewrite]]) -> None:
        sources = (template.source, [(part.name, part.source) for part in template.parts])
        dependencies, digest = Dependencies(trees), _digest(ascii(sources).encode())
        for file in outer_files(trees):
            rewrites[file].append(_reuse_iterations)
            for number, mentioned in enumerate(trees[file].iterations):
                reads = dependencies.of_iteration(mentioned) & _VARIABLES
                if reads.isdisjoint(_OF_ALL_SERVICES):
                    self._cached_loops[file, number] = f"{digest} {file} {number}", sorted(reads)

    @pass_context
    def _uncached(self, _: Context, items: Iterable[object], file: str, number: int) -> Iterable[object]:
        if (file, number) not in self._cached_loops:
            return items
        return _RENDERING.get().uncached(items, *self._cached_loops[file, number])


def _reuse_iterations(file: str, root: nodes.Template) -> None:
    for number, loop in enumerate(outer_loops(root)):
        loop.iter = filtered(loop.iter, "uncached", file, number)


def filtered(value: nodes.Node, name: str, *constants: object) -> nodes.Filter:
    """Return an expression for what a filter of `Reusing.add_filters` makes of a value."""
    arguments = [nodes.Const(constant, lineno=value.lineno) for constant in constants]
    return nodes.Filter(value, FILTER_PREFIX + name, arguments, [], None, None, lineno=value.lineno)
