"""What Compose says about a project, without the values that it quotes. Any of them may be a password. Pure."""

import re
from collections.abc import Iterator, Mapping
from typing import Final

_UNSET: Final = re.compile(r'The \\?"(\w+)\\?" variable is not set')
_QUOTE_IT: Final = "put the value in single quotes"
_QUOTATIONS: Final = {
    r"Invalid template.*": f"a value has a `${{` that begins no variable: {_QUOTE_IT}",
    r"unterminated quoted value.*": "a value lacks its closing quote: add it",
    r'line 1: unexpected character .* in variable name "(\\xff\\xfe|\\xfe\\xff|.?\\x00).*': (
        "the file is in UTF-16, as Windows PowerShell writes with `>`: save it as UTF-8"
    ),
    r"unexpected character .* in variable name.*": "this is not NAME=VALUE in UTF-8: quote a value of several lines",
    r"(failed to read [^\n]*)required variable.*": rf"\1a value needs an unset variable: set it, or {_QUOTE_IT}",
    r"(invalid interpolation format for \S+?)[.:]\s.*": r"\1: write a literal `$` as `$$`",
    r"variable '.*' contains whitespaces.*": "a variable's name has a space: write NAME=VALUE",
    r"no variable name on line.*": "a line lacks the variable's name: write NAME=VALUE",
}


def error_in(output: str) -> str:
    error = "\n".join(line for line in output.splitlines() if not _UNSET.search(line)).strip()
    for quotation, replacement in _QUOTATIONS.items():
        error = re.sub(quotation, replacement, error, flags=re.DOTALL)
    return error


def unset_in(output: str) -> list[str]:
    """Return what Compose takes for variables that are not set. In `PASSWORD=s3$cret`, that is `cret`."""
    return sorted(set(_UNSET.findall(output)))


def is_surely_variable(name: str, template: str) -> bool:
    """`template` is the project before its variables are filled in."""
    return f"${{{name}}}" in template


def describe_unset(name: str, template: str, files: Mapping[str, str]) -> str:
    """Name the variable, or only its place among these files if it may be a part of a value."""
    if is_surely_variable(name, template):
        return f"the variable {name} is not set: set it, name its file with --env-file, or write ${{{name}:-DEFAULT}}"
    place = next(_places_of(name, files), "a file that the project includes")
    return (
        f"{place}: a `$` begins a variable that is not set. Set it, or name its file with --env-file. "
        "For a literal `$`, write `$$`"
    )


def _places_of(name: str, files: Mapping[str, str]) -> Iterator[str]:
    use = re.compile(rf"\$\{{?{name}\b", re.ASCII)
    for path, text in files.items():
        for number, line in enumerate(text.split("\n"), 1):
            if use.search(line.replace("$$", "")) and not line.lstrip().startswith("#"):
                yield f"{path}, line {number}"
