"""The keys of `x-rosterd` that Compose accepts, and that never reach rosterctl. Pure."""

import math
from collections.abc import Iterator

import yaml

from rosterd_ctl.project.model import EXTENSION, Document


def dotted_keys(document: Document) -> Iterator[str]:
    """Yield a message for each key such as `x-rosterd.kind`, which YAML takes for one word."""
    sections = {"": document} | {f"{name}: ": service for name, service in document.get("services", {}).items()}
    for where, section in sections.items():
        for key, value in section.items():
            prefix, _, inner = key.partition(".")
            if prefix == EXTENSION and inner:
                yield f"{where}the key {key} has no effect, since a dot does not nest: {_remedy(section, inner, value)}"


def lost_keys(document: Document, file: str, included: Document) -> Iterator[str]:
    """Yield a message for each key at the top of an included file that the project's own file does not replace."""
    own = document.get(EXTENSION, {})
    written = included.get(EXTENSION)
    keys = dict(written) if isinstance(written, dict) else {}
    keys |= {key.partition(".")[2]: value for key, value in included.items() if key.startswith(f"{EXTENSION}.")}
    for key, value in keys.items():
        lost = f"{EXTENSION}.{key} in {file} has no effect, since Compose drops it from an included file"
        if key not in own:
            yield f"{lost}: in the main file, {_remedy(document, key, value)}"
        elif key == "data" and (unlisted := [str(name) for name in value if name not in own[key]]):
            yield f"{lost}: add {', '.join(unlisted)} to the main file's list"


def _remedy(section: Document, key: str, value: object) -> str:
    """Return what to paste. A second `x-rosterd` in one section would be an error."""
    typed = value == "true" if value in ("true", "false") else value
    mapping = yaml.safe_dump({key: typed}, default_flow_style=True, width=math.inf).strip()
    if EXTENSION in section:
        return f"put `{mapping[1:-1]}` below `{EXTENSION}:`"
    return f"write `{EXTENSION}: {mapping}`"
