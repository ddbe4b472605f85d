"""Refuses a template that would leave a protected service open. Pure.

Unlike a broken rule of `template_rules`, this also keeps the daemon from starting with it, or falling back on it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from rosterd.config.ignored_settings import ignored_settings
from rosterd.config.template import Template
from rosterd.errors import TemplateError
from rosterd.services.keys import Duty
from rosterd.settings import ServiceSettings, Settings

_COMMENT = re.compile(r"(?m)^[ \t]*#.*")
_NETWORK = re.compile(r"(?<![0-9a-f.:])[0-9a-f.:]+/[0-9]+")
_REFUSES_CLIENT = re.compile(r"status 403|\b(deny|reject|silent-drop) (if|unless)\b")
_REFUSES_USER = re.compile(r"status 401|http-request auth\b")


def check_access_rules(template: Template, settings: Settings, text: str) -> None:
    """Raise `TemplateError` unless the template names each access key, and its output `text` shows their effect."""
    problems = list(ignored_settings(template, settings, Duty.MUST))
    if not problems and (protected := [each for each in settings.trial_services if each.allow or each.basic_auth_file]):
        remedy = 'extend "rosterd:shipped", or copy the lines of its fragments `access` and `tables`'
        for name, key in _unenforced(protected, _COMMENT.sub("", text)):
            problems.append(f"{template.label}: writes no rule for {key} of {name}, which would be open: {remedy}")
    if problems:
        raise TemplateError("\n".join(problems[:10]))


def _unenforced(services: Iterable[ServiceSettings], config: str) -> Iterable[tuple[str, str]]:
    networks = set(_NETWORK.findall(config) if _REFUSES_CLIENT.search(config) else ())
    asks_for_passwords = "http_auth" in config and _REFUSES_USER.search(config)
    for each in services:
        if not networks.issuperset(map(str, each.allow or ())):
            yield each.name, "services.allow"
        if each.basic_auth_file and not asks_for_passwords:
            yield each.name, "services.basic_auth_file"
