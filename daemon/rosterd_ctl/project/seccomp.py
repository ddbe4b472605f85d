"""A seccomp profile is a file that Compose reads when it creates a container. A release carries its content."""

import re
from copy import deepcopy
from dataclasses import replace
from pathlib import Path
from typing import Final

from rosterd_ctl.errors import Refused
from rosterd_ctl.project.model import EXTENSION, Document, Project

_PROFILE: Final = re.compile(r"seccomp[=:](?!unconfined$|builtin$)(.+)")


def with_profiles(project: Project, checkout: Path) -> Project:
    services = dict(project.services)
    for name, service in project.services.items():
        for option in filter(None, map(_PROFILE.fullmatch, service.definition.get("security_opt", ()))):
            file = checkout / option[1]
            if not file.is_file():
                file = Path(option[1])  # where 0.5.0 has looked
            if not file.is_file():
                raise Refused(f"{name}: the seccomp profile {option[1]} is no file: add it to this checkout")
            services[name] = service.with_options({"seccomp": file.read_text("utf-8", "replace")})
    return replace(project, services=services)


def with_file(document: Document, service: str, folder: Path) -> Document:
    """Write a service's profile into a folder, and return a document that names it there."""
    document = deepcopy(document)
    definition = document["services"][service]
    if profile := definition.pop(EXTENSION, {}).get("seccomp"):
        file = folder / f"rosterctl-{service}.json"
        file.write_text(profile, "utf-8")
        others = [option for option in definition["security_opt"] if not _PROFILE.fullmatch(option)]
        definition["security_opt"] = [*others, f"seccomp={file}"]
    return document
