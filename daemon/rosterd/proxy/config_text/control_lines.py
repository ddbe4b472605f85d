"""The lines of `global` by which rosterd controls HAProxy, for a template that lacks them. Pure.

The `description` tells which configuration a worker runs, and the runtime socket takes rosterd's commands.
"""

from collections.abc import Iterator

from rosterd.proxy.config_text.lines import ConfigLine, section_texts
from rosterd.proxy.runtime_api.worker import MARK


def with_description(text: str, structure: str) -> str:
    """Return the configuration with a `description` that has this structure, unless it has one of rosterd's."""
    others: list[ConfigLine] = []
    for line in _global_lines(text):
        if _is_our_description(line):
            return text
        if line.words[0] == "description" and not line.is_conditional:
            others.append(line)
    added = f"    description {MARK}{structure}  # by rosterd\n"
    if others:  # HAProxy shows the last one
        return _inserted(text, added, below=others[-1].number)
    return _added_to_global(text, added)


def with_runtime_socket(text: str, path: str, group: str | None) -> str:
    """Return the configuration with a `stats socket` at this path, unless it has one. Other sockets stay."""
    may_have_it = False
    for line in _global_lines(text):
        match line.words:
            case ["stats", "socket", address, *_]:
                if address.removeprefix("unix@") == path:
                    return text
                may_have_it |= "$" in line.text or line.is_conditional
    # A template that writes the description was made to write the socket too. HAProxy may know it by another path.
    if may_have_it and any(map(_is_our_description, _global_lines(text))):
        return text
    options = "mode 660 level admin expose-fd listeners"
    if group:
        options += f" group {group}"
    return _added_to_global(text, f"    stats socket {path} {options}  # by rosterd\n")


def with_prompt_checks(text: str, spread_s: float) -> str:
    """Return the configuration with `max-spread-checks`, unless it has that line or rosterd's description.

    Servers that return together would otherwise come up one by one, and the first would take the others' sessions.
    Earlier releases required the description, and their templates keep the checks that they had.
    """
    if any(_is_our_description(line) or line.words[0] == "max-spread-checks" for line in _global_lines(text)):
        return text
    return _added_to_global(text, f"    max-spread-checks {max(1, round(spread_s * 1000))}ms  # by rosterd\n")


def _is_our_description(line: ConfigLine) -> bool:
    return " ".join(line.words).startswith(f"description {MARK}")


def _global_lines(text: str) -> Iterator[ConfigLine]:
    for number, section in section_texts(text):
        if section.head.keyword in ("", "global"):
            yield from section.lines(number)


def _added_to_global(text: str, added: str) -> str:
    for line in _global_lines(text):
        if line.begins_section and not line.is_conditional:
            return _inserted(text, added, below=line.number)
    return f"global\n{added}\n{text}"


def _inserted(text: str, added: str, *, below: int) -> str:
    lines = text.split("\n", below)
    return "\n".join(lines[:below]) + "\n" + added + "".join(lines[below:])
