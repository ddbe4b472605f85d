"""The projects that a balancer serves after the loss of the settings, as a file beside its new ones."""

import json
import tomllib
from collections.abc import Collection, Mapping
from typing import Final

from rosterd_ctl.errors import Refused
from rosterd_node.shared.toml_keys import refuse_deep_keys

FILE: Final = "open-projects.toml"
ALL: Final = "*"


def only(projects: Collection[str]) -> dict[str, bytes]:
    """Return the file that closes all other projects."""
    if ALL in projects:  # the key would override the user's own `policy.open_projects`
        return {FILE: b"# All projects are open.\n"}
    names = json.dumps(sorted(projects))
    return {FILE: f"[policy]\nopen_projects = {names}\n# `rosterctl setup` adds to this list.\n".encode()}


def listed_in(files: Mapping[str, bytes]) -> set[str]:
    try:
        text = files.get(FILE, b"").decode()
        refuse_deep_keys(text)
        return set(tomllib.loads(text).get("policy", {}).get("open_projects", [ALL]))
    except (ValueError, TypeError, AttributeError, RecursionError) as error:
        raise Refused(f"{FILE} in a balancer's settings folder is damaged ({error}): correct it there") from None


def closed_among(projects: Collection[str], files: Mapping[str, bytes]) -> set[str]:
    listed = listed_in(files)
    return set() if ALL in listed else set(projects) - listed


def in_words(projects: Collection[str]) -> str:
    if ALL in projects:
        return "all projects"
    return ", ".join(sorted(projects)) or "no project"
