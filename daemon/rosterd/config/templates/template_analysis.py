"""What the syntax trees of a template prove about its loops. Pure.

Names are compared across all files and scopes, so the analysis may see a dependency that is none, but misses none.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property
from typing import Final, NamedTuple, TypeAlias

from jinja2 import nodes

from rosterd.config.templates.pieces import PIECE_PREFIX

_STATEFUL: Final = frozenset({"namespace", "cycler", "joiner"})
_MUTATORS: Final = frozenset(
    {"append", "extend", "insert", "pop", "popitem", "remove", "clear", "reverse", "sort", "update", "setdefault"}
    | {"changed"}
)
_LAZY: Final = frozenset(
    {"map", "select", "reject", "selectattr", "rejectattr", "unique", "batch", "slice", "items", "reverse"}
)
"""Filters that return an iterator, which is state if it is kept in a variable."""

REFERENCES: Final = nodes.Extends, nodes.Include, nodes.Import, nodes.FromImport


class State(NamedTuple):
    """A place by which one iteration of a loop could affect a later one."""

    line: int
    what: str


class Tree:
    """The syntax tree of one file, and what it shows without the others. Templates share it, so it never changes."""

    def __init__(self, root: nodes.Template) -> None:
        self.root = root

    @cached_property
    def references(self) -> list[nodes.Stmt]:
        return list(statements_in(self.root, *REFERENCES))

    @cached_property
    def outer_references(self) -> list[nodes.Extends | nodes.Include]:
        """Those that write another file straight to the output."""
        return [node for node, _ in _top_level(self.root) if isinstance(node, nodes.Extends | nodes.Include)]

    @cached_property
    def iterations(self) -> list[tuple[str, ...]]:
        """For each of the `outer_loops`, the names that an iteration mentions."""
        return [tuple(_mentioned(loop.iter_child_nodes(only=("test", "body")))) for loop in outer_loops(self.root)]

    @cached_property
    def blocks(self) -> list[nodes.Block]:
        return list(statements_in(self.root, nodes.Block))

    @cached_property
    def state(self) -> State | None:
        return next(state_in(self.root), None)

    @cached_property
    def reads_servers(self) -> bool:
        return any(node.attr == "servers" for node in self.root.find_all(nodes.Getattr))

    @cached_property
    def mentioned(self) -> tuple[str, ...]:
        return tuple(_mentioned([self.root]))

    @cached_property
    def definitions(self) -> list[tuple[str, tuple[str, ...]]]:
        """Each macro, block and top-level variable, with the names that it is made from."""
        found = []
        for block in self.blocks:
            found.append((f"block {block.name}", tuple(_mentioned([block]))))
            found.append(("self", (f"block {block.name}",)))
        for node, conditions in _top_level(self.root):
            for target, sources in _bindings(node):
                found.append((target, tuple(sources | _mentioned(conditions))))
        return found


Trees: TypeAlias = Mapping[str, Tree]
"""The files of a template by the names that include them."""


def statements_in[Statement: nodes.Stmt](node: nodes.Node, *kinds: type[Statement]) -> Iterator[Statement]:
    """Yield what `node.find_all` would, without searching the expressions, which are most of a tree."""
    for child in node.iter_child_nodes():
        if isinstance(child, kinds):
            yield child
        if isinstance(child, nodes.Stmt):
            yield from statements_in(child, *kinds)


def state_in(node: nodes.Node, parent: nodes.Node | None = None, *, in_loop: bool = False) -> Iterator[State]:
    match node:
        case nodes.Name(name=name) if name in _STATEFUL or (name == "loop" and not in_loop):
            yield State(node.lineno, f"uses `{name}`")
        case nodes.Getattr(attr=name) | nodes.Const(value=str(name)) if name in _MUTATORS and _is_key(node, parent):
            yield State(node.lineno, f"uses `{name}`")
        case nodes.Filter(name=name) if name in _LAZY and not isinstance(parent, nodes.For | nodes.Filter):
            yield State(node.lineno, f"keeps the result of `{name}` without `| list`")
    for child in node.iter_child_nodes():
        # A block or an included file can read the `loop` of a loop that does not mention it.
        is_inside = isinstance(node, nodes.For) and any(child is each for each in node.body)
        yield from state_in(child, node, in_loop=is_inside or (in_loop and not isinstance(node, nodes.Block)))


def _is_key(node: nodes.Node, parent: nodes.Node | None) -> bool:
    """True for the name in `list.append`, `list["append"]` and `list | attr("append")`."""
    is_filter = isinstance(parent, nodes.Filter) and parent.name == "attr"
    return isinstance(node, nodes.Getattr) or isinstance(parent, nodes.Getitem) or is_filter


def reads_position(loop: nodes.For) -> bool:
    def reads(node: nodes.Node) -> bool:
        if isinstance(node, nodes.Name):
            return node.name == "loop"
        # The body of an inner loop has a `loop` of its own.
        return any(map(reads, node.iter_child_nodes(exclude=("body",) if isinstance(node, nodes.For) else None)))

    return loop.recursive or any(map(reads, loop.body))


def outer_files(trees: Trees) -> Iterator[str]:
    """Yield the files that run at most once, and not within a loop, macro, block or capture."""
    named = _times_named(trees)
    pending = [name for name in trees if not named[name]]
    while pending:
        yield (file := pending.pop())
        for node in trees[file].outer_references:
            pending += (name for name in _files(node) if named[name] == 1 and name in trees)


def outer_loops(root: nodes.Template) -> list[nodes.For]:
    """Return the loops of an outer file that run once, write straight to the output, and can skip items unnoticed."""
    statements = [node for node, _ in _top_level(root)]
    if any(isinstance(node, nodes.Extends) for node in statements):  # the file's output is dropped
        return []
    return [node for node in statements if isinstance(node, nodes.For) and not (node.else_ or reads_position(node))]


def outer_files_without_servers(trees: Trees) -> Iterator[str]:
    """Yield the files that are included once, straight to the output, and that show no sign of a server line."""
    statements = (node for file in outer_files(trees) for node in trees[file].outer_references)
    outer = {name for node in statements if isinstance(node, nodes.Include) for name in _files(node)}
    named = _times_named(trees)
    return (name for name in sorted(outer & trees.keys()) if named[name] == 1 and not _has_servers(name, trees))


def _has_servers(name: str, trees: Trees, above: tuple[str, ...] = ()) -> bool:
    if name in above or name not in trees:
        return False
    tree = trees[name]
    inner = (each for node in tree.references if isinstance(node, nodes.Include) for each in _files(node))
    return (
        tree.reads_servers
        or name.startswith(PIECE_PREFIX)  # the head of its file may have given the servers another name
        or bool(tree.blocks)
        or any(isinstance(node, nodes.Extends) for node in tree.references)
        or any(_has_servers(each, trees, (*above, name)) for each in inner)
    )


def _times_named(trees: Trees) -> Counter[str]:
    references = (each for tree in trees.values() for each in tree.references)
    return Counter(name for each in references for name in _files(each))


class Dependencies:
    """For each macro, block, file and top-level variable of a template, the names that it is made from."""

    def __init__(self, trees: Trees) -> None:
        self._sources: defaultdict[str, set[str]] = defaultdict(set)
        for name, tree in trees.items():
            self._sources[f"file {name}"].update(tree.mentioned)
            for target, sources in tree.definitions:
                self._sources[target].update(sources)

    def of_iteration(self, mentioned: Iterable[str]) -> frozenset[str]:
        """Return all names that one of `Tree.iterations` may read, directly or through others."""
        found = set[str]()
        pending = set(mentioned)
        while pending:
            found.add(name := pending.pop())
            pending |= self._sources[name] - found
        return frozenset(found)


def _top_level(
    node: nodes.Node, conditions: tuple[nodes.Node, ...] = ()
) -> Iterator[tuple[nodes.Node, tuple[nodes.Node, ...]]]:
    """Yield the statements outside of loops, macros, blocks and captures, each with the conditions around it."""
    if isinstance(node, nodes.If):
        conditions = (*conditions, node.test, *(each.test for each in node.elif_))
    for child in node.iter_child_nodes(only=("body", "elif_", "else_")):
        yield child, conditions
        if isinstance(child, nodes.If | nodes.With):
            yield from _top_level(child, conditions)


def _bindings(node: nodes.Node) -> Iterator[tuple[str, set[str]]]:
    """Yield the names that a statement defines, each with those that it is made from."""
    match node:
        case nodes.Macro(name=target) | nodes.Import(target=target):
            yield target, _mentioned([node])
        case nodes.FromImport():
            pairs = ((each, each) if isinstance(each, str) else each for each in node.names)
            yield from ((alias, {name}) for name, alias in pairs)
        case nodes.Assign() | nodes.AssignBlock():
            yield from ((target, _mentioned([node])) for target in _mentioned([node.target]))
        case nodes.With():
            yield from ((target, _mentioned(node.values)) for target in _mentioned(node.targets))


def _mentioned(roots: Iterable[nodes.Node]) -> set[str]:
    found = set[str]()
    pending = list(roots)
    while pending:
        node = pending.pop()
        pending += node.iter_child_nodes()
        if isinstance(node, nodes.Name):
            found.add(node.name)
        elif isinstance(node, nodes.Block):
            found.add(f"block {node.name}")
        elif isinstance(node, REFERENCES):
            found.update(f"file {name}" for name in _files(node))
    return found


def _files(node: nodes.Node) -> list[str]:
    """Return the names in an `extends`, `include` or `import`, which the engine only accepts as literals."""
    given = getattr(node, "template")  # noqa: B009  the four kinds of node share no base class with it
    return [each.value for each in (given, *given.find_all(nodes.Const)) if isinstance(each, nodes.Const)]
