"""Renders the server lines of a template apart from the rest, where that provably gives the same text.

Pure; it runs in the rendering process. A template is separable if `service.servers` is only tested for emptiness and
looped over, once, with one `server` line for each server, and if no state passes from one iteration to the next. Then
the text around the loops depends only on which services have servers, and each line only on its own server.

The template runs unchanged, with a stand-in for `service.servers` that refuses any other use. State is excluded by
`template_analysis`. Whatever is refused is rendered whole instead, so a refusal costs only time. One compiled
template serves both ways of rendering.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import lru_cache
from typing import Any, Final, NoReturn, cast

from jinja2 import nodes, pass_context
from jinja2.runtime import Context

from rosterd.config.service_loops import FILTER_PREFIX, Rendering, Reusing, digest_of, filtered
from rosterd.config.template import Template
from rosterd.config.template_analysis import (
    Trees,
    outer_files,
    outer_files_without_servers,
    outer_loops,
    reads_position,
    statements_in,
)
from rosterd.config.template_engine import Rewrite, compiled, place_of, rendered
from rosterd.config.template_types import PLACEHOLDER, Loops, Separated, ServiceView, Variables, changed
from rosterd.errors import TemplateError
from rosterd.model import Server

_SCANS: Final = frozenset({"map", "select", "reject", "selectattr", "rejectattr", "unique", "sort", "list"})


class _Output(Enum):
    WHOLE = auto()
    FRAME = auto()
    LINES = auto()


_OUTPUT: Final = ContextVar[_Output]("output")
"""What the current rendering is for."""


class _Inseparable(Exception):
    pass


def prepared(template: Template) -> Reusing:
    """Compile a template for `whole` and `separated`, and return its environment. Raises `TemplateError`."""
    return cast("Reusing", compiled(template, _Separating).environment)


def whole(template: Template, variables: Variables, max_text: int, known: dict[str, str]) -> str:
    """Return what `template_engine.rendered` does; `known` is the cache of a series of similar renderings."""
    _OUTPUT.set(_Output.WHOLE)
    text = Rendering(variables, known).text(template, max_text, _Separating)
    return text if len(text) <= max_text else rendered(template, variables, max_text)  # for the error with its line


def separated(
    template: Template, variables: Variables, loops: Loops, max_text: int, known: dict[str, str] | None = None
) -> Separated:
    """Return the frame, or the lines of `loops.changed`. `known` is the cache of a series of frames."""
    run, text, is_frame = _run_for(_Same(variables), loops.nonempty), "", loops.changed is None
    run.begin(loops.changed, Rendering(run.variables, known if is_frame else None, _frame_digest))
    _OUTPUT.set(_Output.FRAME if is_frame else _Output.LINES)
    try:
        if state := prepared(template).state:
            return Separated(state, "", "")
        text = run.rendering.text(template, max_text, _Separating)
    except (_Inseparable, TemplateError) as error:
        if run.obstacle == str(error):
            run.obstacle = f"{place_of(template, error.__traceback__)}: {error}"
        run.obstacle = run.obstacle or str(error)
    lines = [line for name in run.wanted for line in run.lines.get(name, ())]
    if len(lines) != sum(map(len, run.wanted.values())):
        run.obstacle = run.obstacle or "a service's servers are not written by a loop of their own"
    if run.obstacle and known:
        known.clear()  # an iteration may have swallowed the obstacle
    return Separated(run.obstacle, text if is_frame else "", "".join(lines))


@dataclass(frozen=True, eq=False)
class _Same:
    """Compares variables by identity."""

    variables: Variables

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Same) and other.variables is self.variables

    def __hash__(self) -> int:
        return id(self.variables)


@lru_cache(maxsize=1)  # each change has the same variables, which may have a thousand services
def _run_for(same: _Same, nonempty: frozenset[str]) -> _Run:
    return _Run(same.variables, nonempty)


class _Run:
    """Variables with stand-ins, and the server lines so far."""

    def __init__(self, variables: Variables, nonempty: Container[str]) -> None:
        services = (
            changed(each, servers=_Servers(self, each, has_any=each.name in nonempty)) for each in variables.services
        )
        self.variables = replace(variables, services=tuple(services))
        self.begin(None, Rendering(self.variables, None))

    def begin(self, wanted: Iterable[ServiceView] | None, rendering: Rendering) -> None:
        """Start a rendering of the frame, or of the lines of some services, which skips all others."""
        self.rendering = rendering
        self.wanted = {each.name: each.servers for each in wanted or ()}
        self.lines: dict[str, list[str]] = {}
        self.is_in_loop, self.obstacle = False, ""

    def refuse(self, why: str) -> NoReturn:
        self.obstacle = self.obstacle or why  # some tests of Jinja swallow exceptions
        raise _Inseparable(why)

    def loop(self, service: str) -> Iterator[Server]:
        if self.is_in_loop or service in self.lines:
            self.refuse(f"there are several loops over the servers of {service}")
        pieces = self.rendering.pieces
        self.is_in_loop, self.lines[service], begin = True, [], len(pieces)
        for server in self.wanted.get(service, ()):
            yield server
            line = "".join(pieces[begin:])
            del pieces[begin:]
            if line.split(None, 2)[:2] != ["server", server.name] or line.find("\n") != len(line) - 1:
                self.refuse("the loop over service.servers writes more or less than one `server` line for each")
            self.lines[service].append(line)
        pieces.append(f"server {PLACEHOLDER} {service} #{self.rendering.key}\n")
        self.is_in_loop = False


class _Servers:
    """Stands in for `service.servers`. The sandbox hides its attributes from templates."""

    def __init__(self, run: _Run, service: ServiceView, *, has_any: bool) -> None:
        self._run, self._service, self._has_any = run, service.name, has_any
        self._digest = f"{digest_of(service)}{has_any:d}"  # the frame depends on nothing else of the servers

    def __bool__(self) -> bool:
        return self._has_any

    def _refuse(self, *_: object) -> NoReturn:
        self._run.refuse("service.servers is used by a filter, an index, or a loop that reads `loop`")

    __iter__ = __len__ = __getitem__ = __contains__ = __getattr__ = __eq__ = __hash__ = __repr__ = _refuse


def _frame_digest(service: ServiceView) -> str:
    return cast("_Servers", service.servers)._digest  # noqa: SLF001


@pass_context
def _each(_: Context, value: object) -> object:
    if not isinstance(value, _Servers):
        return value
    return value._run.loop(value._service) if value else ()  # noqa: SLF001


@pass_context
def _lacks_servers(_: Context, value: object) -> bool:
    return not (isinstance(value, _Servers) and value)


@pass_context
def _wants_frame(_: Context, _value: None) -> bool:
    return _OUTPUT.get() is not _Output.LINES


@pass_context
def _wanted(_: Context, value: Any) -> object:  # noqa: ANN401  whatever a template loops over
    """Leave out the services whose sections are not wanted."""
    if _OUTPUT.get() is not _Output.LINES:
        return value
    if type(value) not in (list, tuple) or not value or type(value[0]) is not ServiceView:
        return value
    stand_in: Any = value[0].servers
    run: _Run = stand_in._run  # noqa: SLF001
    return [each for each in value if type(each) is not ServiceView or each.name in run.wanted]


class _Separating(Reusing):
    """Compiles each file so that its loops pass through `_each` and `_wanted`."""

    def __init__(self) -> None:
        super().__init__()
        self._last_scans: dict[str, tuple[object, list[object]]] = {}
        self.add_filters(
            each=_each, wanted=_wanted, lacks_servers=_lacks_servers, wants_frame=_wants_frame, memoized=self._memoized
        )

    def add_rewrites(self, template: Template, trees: Trees, rewrites: Mapping[str, list[Rewrite]]) -> None:
        for file in outer_files(trees):
            rewrites[file].append(_skip_unwanted_services)
        super().add_rewrites(template, trees, rewrites)
        for file in trees:
            rewrites[file].extend((_memoize_scans, _separate_loops))
        for file in outer_files_without_servers(trees):
            rewrites[file].append(_run_only_for_frame)

    @pass_context
    def _memoized(
        self, context: Context, value: object, place: str, name: str, /, *args: object, **kwargs: object
    ) -> object:
        if _OUTPUT.get() is _Output.WHOLE or type(value) not in (list, tuple):
            return self.call_filter(name, value, args, kwargs, context)
        scanned, result = self._last_scans.get(place, (None, []))
        if value is not scanned:
            result = list(self.call_filter(name, value, args, kwargs, context))
            self._last_scans[place] = value, result
        return result


def _skip_unwanted_services(_file: str, root: nodes.Template) -> None:
    for loop in outer_loops(root):
        loop.iter = filtered(loop.iter, "wanted")


def _memoize_scans(file: str, root: nodes.Template) -> None:
    """Let a filter such as `services | selectattr("mode", "eq", "http")` keep its result for the same input.

    Filters are pure, and no list is ever modified. Among a thousand services each would cost a change 4 ms.
    """
    for number, node in enumerate(list(root.find_all(nodes.Filter))):
        arguments = (*node.args, *(keyword.value for keyword in node.kwargs), node.dyn_args, node.dyn_kwargs)
        if node.name in _SCANS and all(isinstance(argument, nodes.Const | None) for argument in arguments):
            node.args = [nodes.Const(f"{file} {number}"), nodes.Const(node.name), *node.args]
            node.name = f"{FILTER_PREFIX}memoized"


def _separate_loops(_file: str, root: nodes.Template) -> None:
    for loop in list(statements_in(root, nodes.For)):
        if loop.test is not None or reads_position(loop):
            continue
        if loop.else_:  # in the frame, the loop has no iteration although there are servers
            loop.else_ = _only_if(filtered(loop.iter, "lacks_servers"), loop.else_)
        loop.iter = filtered(loop.iter, "each")


def _run_only_for_frame(_file: str, root: nodes.Template) -> None:
    """A server line that this misses is an obstacle, as any missing line."""
    root.body = _only_if(filtered(nodes.Const(None, lineno=1), "wants_frame"), root.body)


def _only_if(test: nodes.Node, body: list[nodes.Node]) -> list[nodes.Node]:
    """Directly in a condition, Jinja would report an unknown filter only once it is used. A scope prevents that."""
    return [nodes.If(test, [nodes.Scope(body, lineno=test.lineno)], [], [], lineno=test.lineno)]
