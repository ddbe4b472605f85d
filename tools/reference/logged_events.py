"""The events that a program may log, read from its source: each call of a logger, with level and fields."""

import ast
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from structlog.testing import capture_logs

from rosterd.model import Change, Transition
from rosterd.reconcile.journal.journal import log_member_changes

_LEVELS: Final = {name: name for name in ("debug", "info", "warning", "error")} | {"exception": "error"}


@dataclass(frozen=True, slots=True)
class Logged:
    """One event. `name` is None if the source does not have it as a literal."""

    name: str | None
    level: str
    fields: tuple[str, ...]
    file: str = ""


def of_logger(folder: Path) -> Iterator[Logged]:
    """Yield every use of a level of the module's `log`, as in `log.info("daemon.started")`.

    A level that is taken without being called (`write = log.info`) is found too, as one without a name.
    """
    for file, nodes in _modules(folder, having="log."):
        called = {node.func: node for node in nodes if isinstance(node, ast.Call)}
        for node in nodes:
            match node:
                case ast.Attribute(ast.Name("log"), method) if method in _LEVELS:
                    if call := called.get(node):
                        yield Logged(_literal(call, 0), _LEVELS[method], tuple(_fields(call)), file)
                    else:
                        yield Logged(None, _LEVELS[method], (), file)


def of_members() -> Iterator[Logged]:
    """Yield the events of members. Their names are no literals, so a change of each kind is logged."""
    with capture_logs() as lines:
        log_member_changes(Change(transition, "web1-1a2b3c", "web1", "") for transition in Transition)
    for line in lines:
        name, level = line.pop("event"), line.pop("log_level")
        yield Logged(name, level, tuple(line))


def of_json_log(folder: Path) -> Iterator[Logged]:
    """Yield the events of `rosterd_node.json_log`, with the findings and problems that are logged through it."""
    for file, nodes in _modules(folder):
        for call in (node for node in nodes if isinstance(node, ast.Call)):
            match call.func:
                case ast.Name("log"):
                    yield Logged(_literal(call, 0), _literal(call, 1) or "info", tuple(_fields(call)), file)
                case ast.Name("Finding" | "Closure"):
                    yield Logged(_literal(call, 0), _literal(call, 1) or "", ("container", "reason"), file)
                case ast.Attribute(attr="_reported"):
                    yield Logged(_literal(call, 0), "error", ("reason",), file)
                case ast.Name("_note"):
                    yield Logged(_literal(call, 1), "error", ("reason",), file)


def _modules(folder: Path, having: str = "") -> Iterator[tuple[str, list[ast.AST]]]:
    for path in sorted(folder.rglob("*.py")):
        source = path.read_text(encoding="utf-8")
        if having in source:
            yield path.name, list(ast.walk(ast.parse(source)))


def _literal(call: ast.Call, position: int) -> str | None:
    match call.args[position:]:
        case [ast.Constant(str(text)), *_]:
            return text
    return None


def _fields(call: ast.Call) -> Iterator[str]:
    """The fields of a line; with the standard library's logging they stand in `extra={"fields": {...}}`."""
    for keyword in call.keywords:
        if keyword.arg == "extra" and isinstance(keyword.value, ast.Dict):
            inner = (value for value in keyword.value.values if isinstance(value, ast.Dict))
            keys = (key for fields in inner for key in fields.keys)
            yield from (str(key.value) for key in keys if isinstance(key, ast.Constant))
        elif keyword.arg and keyword.arg != "exc_info":  # a traceback is no field
            yield keyword.arg
