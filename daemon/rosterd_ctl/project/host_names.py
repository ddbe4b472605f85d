"""Finds the host names in a service's variables and command. Pure."""

import re
from collections.abc import Iterable, Mapping
from typing import Final

_NAME: Final = r"([a-z0-9_][a-z0-9_.-]*)"
_PLACES: Final = (
    re.compile(rf"//(?:[^/\s]*@)?{_NAME}"),  # postgres://shop:secret@db/shop
    re.compile(rf"(?<![\w./-]){_NAME}:\d+\b(?![^/\s]*@)"),  # db:5432, also in a list
    re.compile(rf"\b(?:host|hostname|server)[= ]{_NAME}"),  # host=db dbname=shop, and --host db
    re.compile(rf"(?<!\S)-h ?{_NAME}"),
)
_HOST_VARIABLE: Final = re.compile(r"HOST|SERVER|ADDR|ENDPOINT|UPSTREAM", re.IGNORECASE)
_OWN_NAMES_VARIABLE: Final = re.compile(r"ALLOWED|TRUSTED|VIRTUAL_HOST|SERVER_NAME|^HOSTNAME$", re.IGNORECASE)
"""These list the names under which an app is reached."""


def mentioned_hosts(environment: Mapping[str, str], command: Iterable[str]) -> set[str]:
    """Return the names to which a program with these variables and this command is likely to connect, in lower case."""
    names = set()
    texts = [" ".join(command)]
    for variable, value in environment.items():
        if _OWN_NAMES_VARIABLE.search(variable):
            continue
        texts.append(value)
        if _HOST_VARIABLE.search(variable):
            names.update(value.lower().replace(",", " ").split())
    for text in texts:
        for place in _PLACES:
            names.update(place.findall(text.lower()))
    return names
