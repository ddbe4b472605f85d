"""Compiles and renders templates with Jinja2 in a sandbox. The daemon only parses; `render_process` renders.

- The same input gives the same output, byte for byte: there is no time, random number or unordered value.
- The sandbox refuses names that begin with an underscore, `range` beyond 100,000, and every other way from a value to
  Python itself. It cannot bound time and memory; the limits of the rendering process do.
- Compiling evaluates no expression, so its cost depends on the file's size, and not on what the template computes.
- The name of an included file is a literal, so that all files of a template are known before it is rendered: they are
  watched, compared and kept together with it. It is a path below the template's folder, or a shipped file.
- Templates share their unchanged files, and the unchanged `pieces` of a large file, so an edit only compiles what it
  changes. Compiled code stays in the memory of the process that has made it. The shipped files may come `precompiled`.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, fields
from functools import cache, lru_cache
from ipaddress import IPv4Address, IPv6Address
from types import CodeType, TracebackType
from typing import Any, NamedTuple, TypeAlias, cast
from weakref import WeakValueDictionary

from jinja2 import BaseLoader, Environment, StrictUndefined, TemplateNotFound, TemplateSyntaxError, Undefined, nodes
from jinja2 import Template as CompiledTemplate
from jinja2 import TemplateError as JinjaError
from jinja2.compiler import CodeGenerator, Frame
from jinja2.exceptions import SecurityError
from jinja2.sandbox import SandboxedEnvironment

from rosterd.config.templates import precompiled
from rosterd.config.templates.older_templates import older_uses, source_to_compile
from rosterd.config.templates.pieces import cut
from rosterd.config.templates.template import MAX_TEXT, SHIPPED, SHIPPED_PREFIX, Part, Template
from rosterd.config.templates.template_analysis import Tree, Trees
from rosterd.config.templates.template_types import (
    NAMES_IN_TEMPLATE,
    CheckView,
    ProxyView,
    Route,
    ServiceView,
    Variables,
)
from rosterd.errors import TemplateError
from rosterd.model import AdminState, Balancer, Server
from rosterd.proxy.config_text.without_values import line_keyword, run_check
from rosterd.proxy.runtime_api.free_text import HIDDEN

_OBJECT = re.compile(r"'(?:\w+\.)*(\w+) object'")
_MISSING_KEY = re.compile(r"'dict object' has no attribute '(.+)'")
_OPEN = frozenset({AdminState, Balancer, CheckView, IPv4Address, IPv6Address, ProxyView, Route, Server, ServiceView})
"""Types without a way to Python itself: their attributes are read without the sandbox's slower checks."""

_KEPT = 3
"""Compiled templates in the cache: the applied one, the one that it has replaced, and a candidate."""

_MAIN = ""
"""The name of the template's own file among its parts. No tag can name it."""

_EXTEND_SHIPPED = f'to extend the shipped template, write {{% extends "{SHIPPED}" %}}'
_STATEMENT = re.compile(r"(?m)^[ \t]*[^#\s]")
_COMMENT = re.compile(r"(?m)(?:^|[ \t])#")

Rewrite: TypeAlias = Callable[[str, nodes.Template], None]
"""Changes the syntax tree of the file with that name. It depends on nothing else, because the code is reused."""


class _NotEvaluating(CodeGenerator):
    """Even without its optimizer, Jinja computes constant output and the argument of `autoescape` while it compiles."""

    def _output_child_to_const(self, node: nodes.Expr, frame: Frame, finalize: CodeGenerator._FinalizeInfo) -> str:
        if not isinstance(node, nodes.TemplateData):
            raise nodes.Impossible
        return super()._output_child_to_const(node, frame, finalize)

    def visit_EvalContextModifier(self, node: nodes.EvalContextModifier, frame: Frame) -> None:  # noqa: N802  Jinja's
        for option in node.options:
            self.writeline(f"context.eval_ctx.{option.key} = ")
            self.visit(option.value, frame)
            if isinstance(option.value, nodes.Const):
                setattr(frame.eval_ctx, option.key, option.value.value)
            else:
                frame.eval_ctx.volatile = True  # the generated code asks for the value


class Sandbox(SandboxedEnvironment):
    """Jinja's sandbox, with faster access to the attributes of servers and settings."""

    code_generator_class = _NotEvaluating

    def __init__(self) -> None:
        super().__init__(
            undefined=StrictUndefined,  # a misspelt name is an error with its line, not an empty string
            trim_blocks=True,
            lstrip_blocks=True,
            keep_trailing_newline=True,
            optimized=False,
            cache_size=-1,  # all files and pieces of its one template
        )
        del self.globals["lipsum"]  # random, and unbounded
        del self.filters["random"]

    def getattr(self, obj: Any, attribute: str) -> Any:  # noqa: ANN401  Jinja's signature
        if type(obj) in _OPEN and attribute[:1] != "_":
            try:
                return getattr(obj, attribute)
            except AttributeError:
                pass
        if _are_services(obj) and not hasattr(obj, attribute):
            return self._service_named(attribute, obj)
        return super().getattr(obj, attribute)

    def getitem(self, obj: Any, argument: Any) -> Any:  # noqa: ANN401  Jinja's signature
        """Filters such as `selectattr` come this way, for each service."""
        if type(obj) is ServiceView and type(argument) is str:
            return self.getattr(obj, argument)
        if type(argument) is str and _are_services(obj):
            return self._service_named(argument, obj)
        return super().getitem(obj, argument)

    def _service_named(self, name: str, services: tuple[ServiceView, ...]) -> ServiceView | Undefined:
        if (service := _INDEX.of(services).get(name)) is not None:
            return service
        names = ", ".join(service.name for service in services if service.source == "settings") or "none"
        return self.undefined(f"there is no service {name!r}; the settings have {names}")

    def prepare(self, template: Template, trees: Trees, first_state: str) -> dict[str, list[Rewrite]]:  # noqa: ARG002  for subclasses
        """Return the rewrites that each of a template's files gets before it is compiled.

        `first_state` says where the template first keeps state, such as a `namespace`; it is empty without one.
        """
        return {name: [] for name in trees}


def _are_services(value: object) -> bool:
    return type(value) is tuple and bool(value) and type(value[0]) is ServiceView


class _ServiceIndex:
    """The last tuple of services that a template has searched, by name: a file may have a search in each backend."""

    def __init__(self) -> None:
        self._services: tuple[ServiceView, ...] = ()
        self._by_name: dict[str, ServiceView] = {}

    def of(self, services: tuple[ServiceView, ...]) -> Mapping[str, ServiceView]:
        if services is not self._services:
            self._by_name = {service.name: service for service in services}
            self._services = services
        return self._by_name


_INDEX = _ServiceIndex()
_PARSER = Sandbox()


def included_names(source: str, label: str) -> tuple[str, ...]:
    """Return the names of the files that a source includes; none if it has a mistake, which `compiled` reports."""
    try:
        return tuple(reference.name for reference in _references(_File(label, _Version(_MAIN, source))))
    except TemplateSyntaxError, TemplateError, SyntaxError, ValueError, RecursionError:
        return ()


def compiled(template: Template, kind: type[Sandbox] = Sandbox) -> CompiledTemplate:
    """Compile a template and its parts. Raises `TemplateError` with the file and the line of a mistake."""
    return _compiled(template, (template.labels, template.absent), kind)  # type: ignore[arg-type]


def rendered(template: Template, variables: Variables, max_text: int = MAX_TEXT) -> str:
    """Raise `TemplateError` with the file and the line of a mistake."""
    return "".join(generated(template, variables, max_text))


def generated(template: Template, variables: Variables, max_text: int, kind: type[Sandbox] = Sandbox) -> Iterator[str]:
    """Yield the output in the pieces in which the template writes it. Raises `TemplateError` as `rendered` does."""
    values = {each.name: getattr(variables, each.name) for each in fields(variables)}
    try:
        yield from _bounded(compiled(template, kind).generate(values), max_text)
    except _TooLong:
        size = f"the rendered configuration is longer than {max_text:,} characters"
        raise TemplateError(f"{template.label}: {size}: is there a loop that writes too much?") from None
    except SecurityError as error:
        place = place_of(template, error.__traceback__)
        message = f"{error}; templates are rendered in a sandbox: leave it out"
        raise _quoting_error(place, message, _line_at(template, place)) from error
    except (JinjaError, TypeError, ValueError, ArithmeticError, LookupError, AttributeError, RuntimeError) as error:
        # An expression or macro in a template can raise these; the traceback has the line, with the template's path.
        place = place_of(template, error.__traceback__)
        line = _line_at(template, place)
        raise _quoting_error(place, _plainly(str(error), line), line) from error


def _quoting_error(place: str, message: str, line: str) -> TemplateError:
    """Return the error for a message of Jinja, which may quote any value of the template."""
    keyword = line_keyword(line)
    what = "this line" if keyword == HIDDEN else f"this `{keyword}` line"
    return TemplateError(f"{place}: {message}").logged_as(f"{place}: {what} cannot be rendered; {run_check()}")


def place_of(template: Template, traceback: TracebackType | None) -> str:
    """Return file and line of the innermost frame in the template, preferably in a file that the user wrote."""
    labels = template.labels
    shipped = [part.label for part in template.parts if part.is_shipped]
    places = []
    while traceback is not None:
        if (label := traceback.tb_frame.f_code.co_filename) in labels:
            places.append((label, traceback.tb_lineno))
        traceback = traceback.tb_next
    if not places:
        return f"{template.label}:?"
    # The outermost frame is the `extends` tag itself, which explains nothing.
    label, line = ([each for each in places[1:] if each[0] not in shipped] or places)[-1]
    return f"{label}:{line}"


def ignored_lines(template: Template) -> list[str]:
    """Return a warning for each line of a valid template that has no effect because its file extends another one."""
    return list(_ignored(_parsed(template)))


class _TooLong(Exception):
    """The output has passed its limit."""


def _bounded(pieces: Iterable[str], max_text: int) -> Iterator[str]:
    room = max_text
    for piece in pieces:
        room -= len(piece)
        if room < 0:
            raise _TooLong
        if not piece.isascii():
            piece.encode("utf-8", "surrogateescape")  # or the write fails later, without the template's name
        yield piece


def _line_at(template: Template, place: str) -> str:
    """Return the line that a result of `place_of` names; empty if it names none."""
    label, _, number = place.rpartition(":")
    source = next((part.source for part in template.parts if part.label == label), template.source)
    return "".join(source.split("\n")[int(number) - 1 : int(number)]) if number.isdecimal() else ""


def _plainly(message: str, line: str) -> str:
    """Return Jinja's message about a line in the terms of templates. A missing key usually is one of `server.tags`."""
    named = _OBJECT.sub(_named, message)
    if not (found := _MISSING_KEY.fullmatch(message)):
        return named
    tag = found[1]
    remedy = f'name it in services.tags with a pattern for its values, as in tags = {{ "{tag}" = "[a-z0-9-]+" }}'
    if re.search(rf"""\btags(\.|\[["']){re.escape(tag)}\b""", line):
        return f"the tag `{tag}` is not declared: {remedy}"
    return f"{named}; if that is a tag of members, {remedy}"


def _named(match: re.Match[str]) -> str:
    return NAMES_IN_TEMPLATE.get(match[1], match[1])


class _Version:
    """One version of a file, at whatever path, with the code that was made of it."""

    def __init__(self, name: str, source: str) -> None:
        self._name = name
        self.tree = Tree(_copied(_PARSER.parse(source)))  # a copy has no environment, so it can be stored
        self._codes: dict[object, CodeType] = {}

    def code(self, environment: Environment, rewrites: list[Rewrite], label: str) -> CodeType:
        key = type(environment), *rewrites
        if key not in self._codes:
            root = _copied(self.tree.root)  # the rewrites change it
            for rewrite in rewrites:
                rewrite(self._name, root)
            root.set_environment(environment)
            self._codes[key] = environment.compile(root, self._name or None, label)
        return _labelled(self._codes[key], label)


def _labelled(code: CodeType, label: str) -> CodeType:
    """Error messages take a file's path from its code."""
    if code.co_filename == label:
        return code
    constants = (_labelled(value, label) if isinstance(value, CodeType) else value for value in code.co_consts)
    return code.replace(co_filename=label, co_consts=tuple(constants))


@cache  # there are only those of this release, and those of the last good template
def shipped_version(name: str, source: str) -> _Version:
    stored = precompiled.load(name, source)
    return stored if isinstance(stored, _Version) else _Version(name, source)


_CUSTOM_VERSIONS = WeakValueDictionary[tuple[str, str], _Version]()
"""The user's files in the compiled templates, by name and source."""


def _custom_version(name: str, source: str) -> _Version:
    version = _CUSTOM_VERSIONS[name, source] = _CUSTOM_VERSIONS.get((name, source)) or _Version(name, source)
    return version


class _File(NamedTuple):
    """A file, or a piece of it."""

    label: str
    version: _Version
    lines_above: int = 0

    @property
    def tree(self) -> Tree:
        return self.version.tree

    def place(self, line: int) -> str:
        return f"{self.label}:{self.lines_above + line}"


class _CompiledFile(CompiledTemplate):
    lines_above = 0

    def get_corresponding_lineno(self, lineno: int) -> int:
        """Return the line in the whole file, for a traceback."""
        return self.lines_above + super().get_corresponding_lineno(lineno)


def _copied(value: Any) -> Any:  # noqa: ANN401  a node, or any of its fields
    """`copy.deepcopy` would take longer than parsing again."""
    if isinstance(value, list):
        return [_copied(item) for item in value]
    if isinstance(value, nodes.Node):
        return type(value)(*[_copied(getattr(value, name)) for name in value.fields], lineno=value.lineno)
    return value


class _Loader(BaseLoader):
    def __init__(self, files: Mapping[str, _File], rewrites: Mapping[str, list[Rewrite]]) -> None:
        self._files = files
        self._rewrites = rewrites

    def load(self, environment: Environment, name: str, _globals: object = None) -> CompiledTemplate:
        if name not in self._files:
            raise TemplateNotFound(name)
        label, version, lines_above = self._files[name]
        with _syntax_errors(label, lines_above):
            code = version.code(environment, self._rewrites[name], label)
        loaded = cast("_CompiledFile", _CompiledFile.from_code(environment, code, environment.globals))
        loaded.lines_above = lines_above
        return loaded


@lru_cache(maxsize=_KEPT)
def _compiled(template: Template, _uncompared: object, kind: type[Sandbox]) -> CompiledTemplate:
    environment = kind()
    environment.globals["older"] = older_uses(template)
    files = _parsed(template)
    for file in files.values():
        _check_references(file, files, dict(template.absent))
    # Earlier releases accepted such lines in a template that extends a file of the user's; `rosterd check` warns.
    if SHIPPED in files and (ignored := list(_ignored(files))):
        raise TemplateError("\n".join(ignored))
    with _syntax_errors(template.label):
        rewrites = environment.prepare(template, {name: file.tree for name, file in files.items()}, _first_state(files))
    environment.loader = _Loader(files, rewrites)
    for name in _compiled_at_once(files):
        environment.get_template(name)
    return environment.get_template(_MAIN)


def _first_state(files: Mapping[str, _File]) -> str:
    for file in files.values():
        if state := file.tree.state:
            return f"{file.place(state.line)} {state.what}"
    return ""


def _compiled_at_once(files: Mapping[str, _File]) -> Iterator[str]:
    """Yield the files that do not wait for their first use.

    A mistake in a user's file is also found if no condition includes it yet. Nearly each configuration needs the
    fragments of the shipped outline, and at a start they are compiled while the parent loads its modules.
    """
    for name, file in files.items():
        if name == SHIPPED or not name.startswith(SHIPPED_PREFIX):
            yield name
            yield from (used.name for used in _references(file) if used.name in files)


def _parsed(template: Template) -> dict[str, _File]:
    files = {}
    for part in (Part(_MAIN, template.source, template.label), *template.parts):
        source = source_to_compile(template, part)
        with _syntax_errors(part.label):
            if part.is_shipped:
                files[part.name] = _File(part.label, shipped_version(part.name, source))
            else:
                files |= _custom_file(part, source)
    return files


def _custom_file(part: Part, source: str) -> dict[str, _File]:
    """Return a user's file as its head and its pieces; whole if they do not parse, which also finds a mistake."""
    head, pieces = cut(part.name, source)
    if pieces:
        with suppress(TemplateSyntaxError):
            files = {part.name: _File(part.label, _custom_version(part.name, head))}
            for name, text, lines_above in pieces:
                files[name] = _File(part.label, _custom_version(name, text), lines_above)
            return files
    return {part.name: _File(part.label, _custom_version(part.name, source))}


@contextmanager
def _syntax_errors(label: str, lines_above: int = 0) -> Iterator[None]:
    try:
        yield
    except TemplateSyntaxError as error:
        line = "".join((error.source or "").split("\n")[error.lineno - 1 : error.lineno])
        raise _quoting_error(f"{label}:{lines_above + error.lineno}", str(error.message), line) from error
    except (SyntaxError, RecursionError) as error:  # nested deeper than Python can follow
        raise TemplateError(f"{label}: cannot be compiled: {error}") from error


@dataclass(frozen=True, slots=True)
class _Reference:
    """A name in an `include`, `import` or `extends`. It is optional with `ignore missing`, and in a list of names."""

    name: str
    place: str
    is_optional: bool
    is_base: bool


def _references(file: _File) -> Iterator[_Reference]:
    for node in file.tree.references:
        place = file.place(node.lineno)
        given = getattr(node, "template", None)
        is_base = isinstance(node, nodes.Extends)
        hint = f"; {_EXTEND_SHIPPED}" if is_base else ""
        items = given.items if isinstance(given, nodes.List | nodes.Tuple) else [given]
        for item in items:
            if not (isinstance(item, nodes.Const) and isinstance(name := item.value, str)):
                raise TemplateError(
                    f"{place}: the name of an included file has to be written out, such as "
                    f'{{% include "parts/limits.cfg.j2" %}}, so that rosterd knows which files to watch{hint}'
                )
            if any(step in ("", ".", "..") for step in name.split("/")) or "\\" in name or "\0" in name:
                raise TemplateError(
                    f"{place}: {name!r} is not a path below the template's folder: "
                    f"put the file there, and write its name without a leading '/' and without '.' and '..'{hint}"
                )
            is_optional = item is not given or (isinstance(node, nodes.Include) and node.ignore_missing)
            yield _Reference(name, place, is_optional, is_base)


def _check_references(file: _File, files: Mapping[str, _File], absent: Mapping[str, str]) -> None:
    with _syntax_errors(file.label):
        references = list(_references(file))
    for each in references:
        if each.is_base and each.name in files and files[each.name].label == file.label:
            raise TemplateError(f"{each.place}: {each.name} is this file itself; {_EXTEND_SHIPPED}")
        if each.name not in files and not each.is_optional:
            why = absent.get(each.name, "is not there")
            hint = f"; {_EXTEND_SHIPPED}" if each.is_base else ""
            if not each.name.startswith(SHIPPED_PREFIX):
                why += "; it has to be in the folder of proxy.template_file"
            raise TemplateError(f"{each.place}: {each.name} {why}{hint}")


def _bases(name: str, files: Mapping[str, _File]) -> list[str]:
    """Return the names of the files that a file extends, directly or through others."""
    found = list[str]()
    pending = [name]
    while pending:
        file = files[pending.pop()]
        for each in _references(file):
            if each.is_base and each.name in files and each.name not in found:
                found.append(each.name)
                pending.append(each.name)
    return found


def _ignored(files: Mapping[str, _File]) -> Iterator[str]:
    """Yield what Jinja would drop without a word from the files that extend another one."""
    for name, file in files.items():
        body = file.tree.root.body
        start = next((index for index, node in enumerate(body) if isinstance(node, nodes.Extends)), None)
        if start is None:
            continue
        bases = _bases(name, files)
        blocks = dict.fromkeys(block.name for base in bases for block in files[base].tree.blocks)
        for node in body[start + 1 :]:
            for line, why in _dropped(node, blocks, is_nested=False):
                yield f"{file.label}:{line}: {why}"
        for block in file.tree.blocks if SHIPPED in bases else ():
            for data in block.find_all(nodes.TemplateData) if block.name == "server_options" else ():
                if line := _line_of(_COMMENT, data):
                    why = "a # comment would hide the rest of the server line: write {# ... #} in server_options"
                    yield f"{file.label}:{line}: {why}"


def _dropped(node: nodes.Node, blocks: Collection[str], *, is_nested: bool) -> Iterator[tuple[int, str]]:
    match node:
        case nodes.Block() if node.name not in blocks:
            yield node.lineno, f"the extended template has no block {node.name!r}; its blocks are {', '.join(blocks)}"
        case nodes.Block() if is_nested:
            yield node.lineno, f"block {node.name!r} ignores the condition or loop around it: move that into the block"
        case nodes.Output():
            lines = (
                _line_of(_STATEMENT, each) if isinstance(each, nodes.TemplateData) else each.lineno
                for each in node.nodes
            )
            if line := next(filter(None, lines), 0):
                yield line, f"a line outside any block is ignored: move it into one of {', '.join(blocks)}"
        case nodes.If() | nodes.For() | nodes.With():
            for child in node.iter_child_nodes():
                yield from _dropped(child, blocks, is_nested=True)


def _line_of(pattern: re.Pattern[str], text: nodes.TemplateData) -> int:
    """Return the line of the first match in a template's literal text; 0 without one."""
    found = pattern.search(text.data)
    return text.lineno + text.data.count("\n", 0, found.start()) if found else 0
