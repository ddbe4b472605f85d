"""Jinja2 in a sandbox, and the files that a template includes."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, fields
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address
from types import CodeType, TracebackType
from typing import Any

from jinja2 import Environment, FunctionLoader, StrictUndefined, TemplateSyntaxError, nodes
from jinja2 import Template as CompiledTemplate
from jinja2 import TemplateError as JinjaError
from jinja2.exceptions import SecurityError
from jinja2.sandbox import SandboxedEnvironment

from rosterd.config.template import MAX_TEXT, Template
from rosterd.config.template_types import NAMES_IN_TEMPLATE, CheckView, ProxyView, Route, ServiceView, Variables
from rosterd.errors import TemplateError
from rosterd.model import AdminState, Balancer, Server

# The files that a template includes, imports or extends, as its text names them.
#
# Pure. Rules:
#
# - The name of each such file is a literal, so that all files of a template are known before it is rendered: they are
#   watched, compared, and kept together with it.
# - A name is a path below the template's own folder: relative, without `..`. Links are followed.
# - An absent file is a mistake, except in `{% include … ignore missing %}` and in a list of names.


@dataclass(frozen=True, slots=True)
class Reference:
    """A name in an `include`, `import` or `extends`, and the line of that tag."""

    name: str
    line: int
    is_optional: bool


def references(environment: Environment, source: str, label: str) -> tuple[Reference, ...]:
    """Return the names in a template's text, in their order. Raises `TemplateError` with the line of an invalid name.

    The text must be one that Jinja can parse.
    """
    return tuple(_references(environment.parse(source), label))


def _references(tree: nodes.Template, label: str) -> Iterator[Reference]:
    for node in tree.find_all((nodes.Extends, nodes.FromImport, nodes.Import, nodes.Include)):
        names, is_list = _names(node, f"{label}:{node.lineno}")
        for name in names:
            _check(name, f"{label}:{node.lineno}")
            may_be_absent = is_list or (isinstance(node, nodes.Include) and node.ignore_missing)
            yield Reference(name, node.lineno, may_be_absent)


def _names(node: nodes.Node, place: str) -> tuple[list[str], bool]:
    given = getattr(node, "template", None)
    items = given.items if isinstance(given, nodes.List | nodes.Tuple) else [given]
    names = [item.value for item in items if isinstance(item, nodes.Const) and isinstance(item.value, str)]
    if len(names) != len(items):
        raise TemplateError(
            f"{place}: the name of an included file has to be written out, such as "
            '{% include "parts/limits.cfg.j2" %}, so that rosterd knows which files to watch'
        )
    return names, items != [given]


def _check(name: str, place: str) -> None:
    steps = name.split("/")
    if any(step in ("", ".", "..") for step in steps) or "\\" in name or "\0" in name:
        raise TemplateError(
            f"{place}: {name!r} is not a path below the template's folder: "
            "put the file there, and write its name without a leading '/' and without '.' and '..'"
        )


# The texts that templates make: Jinja2 in a sandbox.
#
# Pure. The rendering process runs this module (`render_process`); the daemon itself never executes a template. Rules:
#
# - `StrictUndefined`: a misspelled name in the template is an error with its line, not an empty text.
# - The same input gives the same text, byte for byte: without time, random numbers or unordered values.
# - The sandbox refuses names that begin with an underscore, `range` beyond 100,000, and every other way from a value to
#   Python itself. The limits of the rendering process bound time and memory, which a sandbox cannot.
# - The length of the text is bounded.

_OBJECT = re.compile(r"'(?:\w+\.)*(\w+) object'")
_OPEN = frozenset({AdminState, Balancer, CheckView, IPv4Address, IPv6Address, ProxyView, Route, Server, ServiceView})
"""Types without a way to Python itself: their attributes are read without the sandbox's slower checks."""

_KEPT = 8
"""Number of cached compiled templates: the one in force and a candidate, with various parts."""


def included_names(source: str, label: str) -> tuple[str, ...]:
    """Return the names of the files that a text includes; none if it has a mistake, which `compiled` then reports."""
    try:
        return tuple(reference.name for reference in references(_environment(lambda _: None), source, label))
    except (TemplateSyntaxError, TemplateError, SyntaxError, ValueError, RecursionError):
        return ()


def compiled(template: Template, kind: type[Sandbox] | None = None) -> CompiledTemplate:
    """Compile a template and its parts. Raises `TemplateError` with the file and the line of a mistake."""
    parts = tuple((part.name, part.source, part.label) for part in sorted(template.parts, key=lambda part: part.name))
    return _compiled(template.label, template.source, parts, template.absent, kind or Sandbox)  # type: ignore[arg-type]


def rendered(template: Template, variables: Variables, max_text: int = MAX_TEXT) -> str:
    """Return the text that a template makes. Raises `TemplateError` with the file and the line of a mistake."""
    return "".join(generated(template, variables, max_text))


def generated(
    template: Template, variables: Variables, max_text: int, kind: type[Sandbox] | None = None
) -> Iterator[str]:
    """Yield the pieces of the text as the template writes them. Raises `TemplateError` as `rendered` does."""
    values = {each.name: getattr(variables, each.name) for each in fields(variables)}
    try:
        yield from _bounded(compiled(template, kind).generate(values), max_text)
    except SecurityError as error:
        place = _place_of(template, error.__traceback__)
        raise TemplateError(f"{place}: {error}; templates are rendered in a sandbox: leave it out") from error
    except (JinjaError, TypeError, ValueError, ArithmeticError, LookupError, AttributeError, RuntimeError) as error:
        # An expression or macro in a template can raise these; the traceback has the line, with the template's path.
        place = _place_of(template, error.__traceback__)
        raise TemplateError(f"{place}: {_OBJECT.sub(_named, str(error))}") from error


def _bounded(pieces: Iterable[str], max_text: int) -> Iterator[str]:
    room = max_text
    for piece in pieces:
        room -= len(piece)
        if room < 0:
            raise ValueError(f"the text is longer than {max_text} characters")
        if not piece.isascii():
            piece.encode()  # otherwise the write fails later, without the template's name in the error
        yield piece


class Sandbox(SandboxedEnvironment):
    """Jinja's sandbox, with faster access to the attributes of servers and settings."""

    def getattr(self, obj: Any, attribute: str) -> Any:  # noqa: ANN401  Jinja's signature
        """Read an attribute for a template."""
        if type(obj) in _OPEN and attribute[:1] != "_":
            try:
                return getattr(obj, attribute)
            except AttributeError:
                pass
        return super().getattr(obj, attribute)


def _environment(load: Callable[[str], tuple[str, str, None] | None], kind: type[Sandbox] = Sandbox) -> Sandbox:
    """Return the Jinja environment of a template; `load` returns text and path of an included file by its name."""
    environment = kind(
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
        loader=FunctionLoader(load),
    )
    del environment.globals["lipsum"]  # random, and unbounded
    del environment.filters["random"]
    return environment


@lru_cache(maxsize=_KEPT)
def _compiled(
    label: str,
    source: str,
    parts: tuple[tuple[str, str, str], ...],
    absent: tuple[tuple[str, str], ...],
    kind: type[Sandbox],
) -> CompiledTemplate:
    texts = {name: (text, path) for name, text, path in parts}

    def load(name: str) -> tuple[str, str, None] | None:
        found = texts.get(name)
        return None if found is None else (*found, None)

    environment = _environment(load, kind)
    code = _code(environment, source, label)
    for text, path in texts.values():  # a mistake in a file is also found if no condition includes it yet
        _code(environment, text, path)
    for text, path in ((source, label), *texts.values()):
        _check_references(environment, text, path, texts.keys(), dict(absent))
    return CompiledTemplate.from_code(environment, code, environment.globals)


def _check_references(
    environment: SandboxedEnvironment, source: str, label: str, known: Collection[str], absent: Mapping[str, str]
) -> None:
    for reference in references(environment, source, label):
        if reference.name not in known and not reference.is_optional:
            why = absent.get(reference.name, "is not there")
            raise TemplateError(
                f"{label}:{reference.line}: {reference.name} {why}; it has to be in the folder of proxy.template_file"
            )


def _code(environment: SandboxedEnvironment, source: str, label: str) -> CodeType:
    try:
        return environment.compile(source, filename=label)
    except TemplateSyntaxError as error:
        raise TemplateError(f"{label}:{error.lineno}: {error.message}") from error
    except (SyntaxError, RecursionError) as error:  # nested deeper than Python can follow
        raise TemplateError(f"{label}: cannot be compiled: {error}") from error


def _named(match: re.Match[str]) -> str:
    return NAMES_IN_TEMPLATE.get(match[1], match[1])


def _place_of(template: Template, traceback: TracebackType | None) -> str:
    """Return file and line of the innermost frame of the traceback that is in one of the template's files."""
    label, line, labels = template.label, "?", template.labels
    while traceback is not None:
        if traceback.tb_frame.f_code.co_filename in labels:
            label, line = traceback.tb_frame.f_code.co_filename, str(traceback.tb_lineno)
        traceback = traceback.tb_next
    return f"{label}:{line}"
