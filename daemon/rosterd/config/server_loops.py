"""Renders the server lines of a template apart from the rest, where that provably gives the same text.

Pure; it runs in the rendering process. A template is separable if `service.servers` is only tested for emptiness and
looped over, once, with one `server` line for each server, and if no state passes from one iteration to the next. Then
the text around the loops depends only on which services have servers, and each line only on its own server.

The template runs unchanged, with a stand-in for `service.servers` that refuses any other use. State is excluded by
reading the syntax tree. Whatever is refused is rendered whole instead, so a refusal costs only time.
"""

from __future__ import annotations

from collections.abc import Container, Iterator
from dataclasses import dataclass, field, replace
from functools import lru_cache
from types import CodeType
from typing import Final, NoReturn

from jinja2 import nodes

from rosterd.config.template import Template
from rosterd.config.template_engine import Sandbox, generated, place_of
from rosterd.config.template_types import PLACEHOLDER, Loops, Separated, ServiceView, Variables
from rosterd.errors import TemplateError
from rosterd.model import Server

_STATEFUL: Final = frozenset({"namespace", "cycler", "joiner"})
_MUTATORS: Final = frozenset(
    {"append", "extend", "insert", "pop", "popitem", "remove", "clear", "reverse", "sort", "update", "setdefault"}
    | {"changed"}
)
_LAZY: Final = frozenset(
    {"map", "select", "reject", "selectattr", "rejectattr", "unique", "batch", "slice", "items", "reverse"}
)
"""Filters that return an iterator, which is state if it is kept in a variable."""


class _Inseparable(Exception):
    pass


def separated(template: Template, variables: Variables, loops: Loops, max_text: int) -> Separated:
    """Return the frame and the lines of all servers in `variables`, or only the lines of `loops.changed`."""
    has_frame = loops.changed is None
    run, stand_ins = _stand_ins(_Same(variables), loops.nonempty, has_frame=has_frame)
    run.begin()
    wanted = variables.services if loops.changed is None else loops.changed
    changed = {each.name: _with_stand_in(each, run, loops.nonempty, is_skipped=False) for each in loops.changed or ()}
    services = tuple(changed.get(each.name, each) for each in stand_ins)
    try:
        for piece in generated(template, replace(variables, services=services), max_text, _Separating):
            run.pieces.append(piece)
    except (_Inseparable, TemplateError) as error:
        if run.obstacle == str(error):
            run.obstacle = f"{place_of(template, error.__traceback__)}: {error}"
        run.obstacle = run.obstacle or str(error)
    lines = [line for each in wanted for line in run.lines.get(each.name, ())]
    if len(lines) != sum(len(each.servers) for each in wanted):
        run.obstacle = run.obstacle or "a service's servers are not written by a loop of their own"
    return Separated(run.obstacle, "".join(run.pieces) if has_frame else "", "".join(lines))


@dataclass(frozen=True, eq=False)
class _Same:
    """Compares variables by identity."""

    variables: Variables

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Same) and other.variables is self.variables

    def __hash__(self) -> int:
        return id(self.variables)


@lru_cache(maxsize=1)  # each change has the same variables, which may have a thousand services
def _stand_ins(same: _Same, nonempty: frozenset[str], *, has_frame: bool) -> tuple[_Run, tuple[ServiceView, ...]]:
    run = _Run()
    return run, tuple(_with_stand_in(each, run, nonempty, is_skipped=not has_frame) for each in same.variables.services)


def _with_stand_in(service: ServiceView, run: _Run, nonempty: Container[str], *, is_skipped: bool) -> ServiceView:
    servers = _Servers(run, service, has_any=service.name in nonempty, is_skipped=is_skipped)
    return replace(service, servers=servers)  # type: ignore[arg-type]


@dataclass(slots=True)
class _Run:
    """The output so far. Jinja yields each piece before it goes on, so a loop knows which pieces are its own."""

    pieces: list[str] = field(default_factory=list)
    lines: dict[str, list[str]] = field(default_factory=dict)
    is_in_loop: bool = False
    obstacle: str = ""

    def begin(self) -> None:
        self.pieces, self.lines, self.is_in_loop, self.obstacle = [], {}, False, ""

    def refuse(self, why: str) -> NoReturn:
        self.obstacle = self.obstacle or why  # some tests of Jinja swallow exceptions
        raise _Inseparable(why)

    def loop(self, service: ServiceView) -> Iterator[Server]:
        if self.is_in_loop or service.name in self.lines:
            self.refuse(f"there are several loops over the servers of {service.name}")
        self.is_in_loop, self.lines[service.name], begin = True, [], len(self.pieces)
        for server in service.servers:
            yield server
            line = "".join(self.pieces[begin:])
            del self.pieces[begin:]
            if line.split(None, 2)[:2] != ["server", server.name] or line.find("\n") != len(line) - 1:
                self.refuse("the loop over service.servers does not write exactly one `server` line for each")
            self.lines[service.name].append(line)
        self.pieces.append(f"server {PLACEHOLDER} {service.name}\n")
        self.is_in_loop = False


class _Servers:
    """Stands in for `service.servers`."""

    def __init__(self, run: _Run, service: ServiceView, *, has_any: bool, is_skipped: bool) -> None:
        self._run, self._service, self._has_any, self._is_skipped = run, service, has_any, is_skipped

    def __bool__(self) -> bool:
        return self._has_any

    def _refuse(self, *_: object) -> NoReturn:
        self._run.refuse("service.servers is used by a filter, an index, or a loop that reads `loop`")

    __iter__ = __len__ = __getitem__ = __contains__ = __getattr__ = __eq__ = __hash__ = __repr__ = _refuse


# The two filters that `_Separating` inserts.


def _each(value: object) -> object:
    if not isinstance(value, _Servers):
        return value
    return value._run.loop(value._service) if value else ()  # noqa: SLF001  hidden from templates, not from this module


def _is_wanted(value: object) -> bool:
    servers: object = value.servers if isinstance(value, ServiceView) else None
    return not (isinstance(servers, _Servers) and servers._is_skipped)  # noqa: SLF001  as above


class _Separating(Sandbox):
    """Compiles each file so that its loops pass through the filters above."""

    def compile(self, tree: nodes.Template, name: str | None, label: str) -> CodeType:  # type: ignore[override]
        self.filters.update(rosterd_each=_each, rosterd_is_wanted=_is_wanted)
        _refuse_state(tree, tree, label, in_loop=False)
        for loop in list(tree.find_all(nodes.For)):
            if (
                not loop.recursive
                and loop.test is None
                and all(name.name != "loop" for name in loop.find_all(nodes.Name))
            ):
                loop.iter = _filtered(loop.iter, "rosterd_each")
            if isinstance(loop.target, nodes.Name):
                is_wanted = _filtered(nodes.Name(loop.target.name, "load"), "rosterd_is_wanted")
                loop.body = [nodes.If(is_wanted, loop.body, [], [])]
        tree.set_lineno(1).set_environment(self)
        return super().compile(tree, name, label)


def _filtered(value: nodes.Node, name: str) -> nodes.Filter:
    return nodes.Filter(value, name, [], [], None, None)


def _refuse_state(node: nodes.Node, parent: nodes.Node, label: str, *, in_loop: bool) -> None:
    match node:
        case nodes.Name(name=name) if name in _STATEFUL or (name == "loop" and not in_loop):
            raise _Inseparable(f"{label}:{node.lineno} uses `{name}`")
        case nodes.Getattr(attr=name) if name in _MUTATORS:
            raise _Inseparable(f"{label}:{node.lineno} uses `{name}`")
        case nodes.Filter(name=name) if name in _LAZY and not isinstance(parent, nodes.For | nodes.Filter):
            raise _Inseparable(f"{label}:{node.lineno} keeps the result of `{name}` without `| list`")
    for child in node.iter_child_nodes():
        # A block or an included file can read the `loop` of a loop that does not mention it.
        is_inside = any(child is each for each in node.body) if isinstance(node, nodes.For) else False
        _refuse_state(child, node, label, in_loop=is_inside or (in_loop and not isinstance(node, nodes.Block)))
