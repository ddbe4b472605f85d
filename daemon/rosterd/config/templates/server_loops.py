"""Renders the server lines of a template apart from the rest, where that provably gives the same text.

Pure; it runs in the rendering process. A template is separable if `service.servers` is only tested for emptiness and
looped over, once, with one `server` line for each server, and if no state passes from one iteration to the next. Then
the text around the loops depends only on which services have servers, and each line only on its own server.

The template runs unchanged, with a stand-in for `service.servers` that refuses any other use. State is excluded by
`template_analysis`. Whatever is refused is rendered whole instead, so a refusal costs only time. One compiled
template serves both ways of rendering.

The *frame* is the text around the server lines, with a placeholder line for each loop. An *obstacle* is the reason why
a template is not separable.
"""

from collections.abc import Container, Iterable, Iterator, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import lru_cache
from typing import Any, Final, NoReturn, cast

from jinja2 import nodes, pass_context
from jinja2.runtime import Context

from rosterd.config.templates.service_loops import FILTER_PREFIX, CachingSandbox, Rendering, digest_of, filtered
from rosterd.config.templates.template import Template
from rosterd.config.templates.template_analysis import (
    Trees,
    outer_files,
    outer_files_without_servers,
    outer_loops,
    reads_position,
    statements_in,
)
from rosterd.config.templates.template_engine import Rewrite, compiled, place_of, rendered
from rosterd.config.templates.template_types import PLACEHOLDER, Loops, Separated, ServiceView, Variables, changed
from rosterd.errors import TemplateError
from rosterd.model import Server

_LIST_FILTERS: Final = frozenset({"map", "select", "reject", "selectattr", "rejectattr", "unique", "sort", "list"})


class _Output(Enum):
    WHOLE = auto()
    FRAME = auto()
    LINES = auto()


_OUTPUT: Final = ContextVar[_Output]("output")
"""What the current rendering is for."""


class _Inseparable(Exception):
    """The template has met an obstacle, which is the text."""


def prepared(template: Template) -> CachingSandbox:
    """Compile a template for `whole` and `separated`, and return its environment. Raises `TemplateError`."""
    return cast("CachingSandbox", compiled(template, _SeparatingSandbox).environment)


def whole(template: Template, variables: Variables, max_text: int, cache: dict[str, str]) -> str:
    """Return the whole text, as `template_engine.rendered` does; `cache` is shared by similar renderings."""
    _OUTPUT.set(_Output.WHOLE)
    text = Rendering(variables, cache).text(template, max_text, _SeparatingSandbox)
    if len(text) > max_text:
        # Cached output has bypassed the limit. Render without the cache, for the error with its line.
        return rendered(template, variables, max_text)
    return text


def separated(
    template: Template, variables: Variables, loops: Loops, max_text: int, cache: dict[str, str] | None = None
) -> Separated:
    """Return the frame, or the lines of `loops.changed`. `cache` is shared by a series of frames."""
    is_frame = loops.changed is None
    separation = _separation_for(_ByIdentity(variables), loops.nonempty)
    rendering = Rendering(separation.variables, cache if is_frame else None, _frame_digest)
    separation.begin(loops.changed, rendering)
    _OUTPUT.set(_Output.FRAME if is_frame else _Output.LINES)
    text = ""
    try:
        if first_state := prepared(template).first_state:
            return Separated(obstacle=first_state, frame="", lines="")
        text = rendering.text(template, max_text, _SeparatingSandbox)
    except (_Inseparable, TemplateError) as error:
        if separation.obstacle == str(error):  # the refusal itself has ended the rendering, so its line is known
            separation.obstacle = f"{place_of(template, error.__traceback__)}: {error}"
        separation.record_obstacle((isinstance(error, TemplateError) and error.for_log) or str(error))
    lines = [line for service in separation.wanted for line in separation.lines.get(service, ())]
    wanted_count = sum(len(servers) for servers in separation.wanted.values())
    if len(lines) != wanted_count:
        separation.record_obstacle("a service's servers are not written by a loop of their own")
    if separation.obstacle and cache:
        cache.clear()  # an iteration may have swallowed the obstacle, which its cached output would hide next time
    return Separated(separation.obstacle, frame=text if is_frame else "", lines="".join(lines))


@dataclass(frozen=True, eq=False)
class _ByIdentity:
    """Makes variables a key of `lru_cache`, without comparing their services."""

    variables: Variables

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _ByIdentity) and other.variables is self.variables

    def __hash__(self) -> int:
        return id(self.variables)


@lru_cache(maxsize=1)  # each change has the same variables, which may have a thousand services
def _separation_for(key: _ByIdentity, nonempty: frozenset[str]) -> _Separation:
    return _Separation(key.variables, nonempty)


class _Separation:
    """The variables with a stand-in for each `service.servers`, and what the current rendering has found with them."""

    def __init__(self, variables: Variables, nonempty: Container[str]) -> None:
        services = []
        for service in variables.services:
            stand_in = _ServersStandIn(self, service, has_any=service.name in nonempty)
            services.append(changed(service, servers=stand_in))
        self.variables = replace(variables, services=tuple(services))
        self.begin(None, Rendering(self.variables, None))

    def begin(self, wanted: Iterable[ServiceView] | None, rendering: Rendering) -> None:
        """Start a rendering of the frame, or of the lines of the `wanted` services, which skips all others."""
        self.rendering = rendering
        self.wanted = {service.name: service.servers for service in wanted or ()}
        self.lines: dict[str, list[str]] = {}
        """The server lines of each service whose loop has begun."""
        self.is_in_loop = False
        self.obstacle = ""

    def record_obstacle(self, why: str) -> None:
        """Keep the first obstacle."""
        self.obstacle = self.obstacle or why

    def refuse(self, why: str) -> NoReturn:
        self.record_obstacle(why)  # raising is not enough: some of Jinja's tests swallow exceptions
        raise _Inseparable(why)

    def loop(self, service: str) -> Iterator[Server]:
        """Yield a service's wanted servers, move each one's output to `lines`, and leave a placeholder instead."""
        if self.is_in_loop or service in self.lines:
            self.refuse(f"there are several loops over the servers of {service}")
        self.is_in_loop = True
        self.lines[service] = []
        pieces = self.rendering.pieces
        start = len(pieces)
        for server in self.wanted.get(service, ()):
            yield server  # the loop's body runs now, and its output is appended to `pieces`
            line = "".join(pieces[start:])
            del pieces[start:]
            is_its_server = line.split(None, 2)[:2] == ["server", server.name]
            is_one_line = line.find("\n") == len(line) - 1
            if not (is_its_server and is_one_line):
                self.refuse("the loop over service.servers writes more or less than one `server` line for each")
            self.lines[service].append(line)
        pieces.append(f"server {PLACEHOLDER} {service} #{self.rendering.key}\n")
        self.is_in_loop = False


class _ServersStandIn:
    """Replaces `service.servers`, and allows only a test for emptiness and `_loop_over_servers`.

    Its attributes are private because the sandbox hides those from templates. The filters below do use them.
    """

    def __init__(self, separation: _Separation, service: ServiceView, *, has_any: bool) -> None:
        self._separation = separation
        self._service = service.name
        self._has_any = has_any
        self._digest = f"{digest_of(service)}{has_any:d}"  # the frame depends on nothing else of the servers

    def __bool__(self) -> bool:
        return self._has_any

    def _refuse(self, *_: object) -> NoReturn:
        self._separation.refuse("service.servers is used by a filter, an index, or a loop that reads `loop`")

    __iter__ = __len__ = __getitem__ = __contains__ = __getattr__ = __eq__ = __hash__ = __repr__ = _refuse


def _frame_digest(service: ServiceView) -> str:
    return cast("_ServersStandIn", service.servers)._digest  # noqa: SLF001


@pass_context
def _loop_over_servers(_: Context, value: object) -> object:
    """Return what a `for` loop iterates over. Every loop passes through here, whatever it loops over."""
    if not isinstance(value, _ServersStandIn):
        return value
    return value._separation.loop(value._service) if value else ()  # noqa: SLF001


@pass_context
def _lacks_servers(_: Context, value: object) -> bool:
    has_servers = isinstance(value, _ServersStandIn) and bool(value)
    return not has_servers


@pass_context
def _wants_frame(_: Context, _value: None) -> bool:
    return _OUTPUT.get() is not _Output.LINES


@pass_context
def _wanted_services(_: Context, value: Any) -> object:  # noqa: ANN401  whatever a template loops over
    """Leave out the services whose sections are not wanted."""
    if _OUTPUT.get() is not _Output.LINES:
        return value
    are_services = type(value) in (list, tuple) and value and type(value[0]) is ServiceView
    if not are_services:
        return value
    stand_in: _ServersStandIn = value[0].servers
    wanted = stand_in._separation.wanted  # noqa: SLF001
    return [each for each in value if type(each) is not ServiceView or each.name in wanted]


class _SeparatingSandbox(CachingSandbox):
    """Compiles each file so that its loops pass through `_loop_over_servers` and `_wanted_services`."""

    def __init__(self) -> None:
        super().__init__()
        self._last_results: dict[str, tuple[object, list[object]]] = {}
        """For each use of a list filter in the template, its last input and the result for that."""
        self.add_filters(
            loop_over_servers=_loop_over_servers,
            wanted_services=_wanted_services,
            lacks_servers=_lacks_servers,
            wants_frame=_wants_frame,
            memoized=self._memoized,
        )

    def add_rewrites(self, template: Template, trees: Trees, rewrites: Mapping[str, list[Rewrite]]) -> None:
        for file in outer_files(trees):
            rewrites[file].append(_skip_unwanted_services)
        super().add_rewrites(template, trees, rewrites)
        for file in trees:
            rewrites[file].extend((_memoize_list_filters, _separate_loops))
        for file in outer_files_without_servers(trees):
            rewrites[file].append(_run_only_for_frame)

    @pass_context
    def _memoized(
        self, context: Context, value: object, place: str, name: str, /, *args: object, **kwargs: object
    ) -> object:
        """Apply the filter `name`, or return its last result at this `place` if the input is the same object."""
        if _OUTPUT.get() is _Output.WHOLE or type(value) not in (list, tuple):
            return self.call_filter(name, value, args, kwargs, context)
        last_input, result = self._last_results.get(place, (None, []))
        if value is not last_input:
            result = list(self.call_filter(name, value, args, kwargs, context))
            self._last_results[place] = value, result
        return result


def _skip_unwanted_services(_file: str, root: nodes.Template) -> None:
    for loop in outer_loops(root):
        loop.iter = filtered(loop.iter, "wanted_services")


def _memoize_list_filters(file: str, root: nodes.Template) -> None:
    """Let a filter such as `services | selectattr("mode", "eq", "http")` keep its result for the same input.

    Filters are pure, and no list is ever modified. Among a thousand services each would cost a change 4 ms.
    """
    for number, node in enumerate(list(root.find_all(nodes.Filter))):
        arguments = (*node.args, *(keyword.value for keyword in node.kwargs), node.dyn_args, node.dyn_kwargs)
        are_constant = all(isinstance(argument, nodes.Const | None) for argument in arguments)
        if node.name in _LIST_FILTERS and are_constant:
            node.args = [nodes.Const(f"{file} {number}"), nodes.Const(node.name), *node.args]
            node.name = f"{FILTER_PREFIX}memoized"


def _separate_loops(_file: str, root: nodes.Template) -> None:
    """Pass each loop through `_loop_over_servers`.

    A loop that has an `if` or reads `loop` is left as it is. If it is over `service.servers`, the stand-in refuses it.
    """
    for loop in list(statements_in(root, nodes.For)):
        if loop.test is not None or reads_position(loop):
            continue
        if loop.else_:  # in the frame, the loop has no iteration although there are servers
            loop.else_ = _only_if(filtered(loop.iter, "lacks_servers"), loop.else_)
        loop.iter = filtered(loop.iter, "loop_over_servers")


def _run_only_for_frame(_file: str, root: nodes.Template) -> None:
    """Skip a file while only lines are wanted. Should it have a server line after all, its absence is an obstacle."""
    root.body = _only_if(filtered(nodes.Const(None, lineno=1), "wants_frame"), root.body)


def _only_if(test: nodes.Node, body: list[nodes.Node]) -> list[nodes.Node]:
    """Return the syntax tree of `{% if test %}body{% endif %}`.

    The body gets a scope: directly in a condition, Jinja would report an unknown filter only once it is used.
    """
    return [nodes.If(test, [nodes.Scope(body, lineno=test.lineno)], [], [], lineno=test.lineno)]
