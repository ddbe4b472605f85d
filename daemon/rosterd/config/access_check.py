"""Refuses a template that would leave a protected service open. Pure.

Unlike a broken rule of `template_rules`, this also keeps the daemon from starting with it, or falling back on it.
"""

import re
from collections.abc import Iterable

from rosterd.config.ignored_settings import ignored_settings
from rosterd.config.templates.template import Template
from rosterd.errors import TemplateError
from rosterd.services.keys import Duty
from rosterd.services.networks import Network
from rosterd.settings import ServiceSettings, Settings

_COMMENT = re.compile(r"(?m)^[ \t]*#.*")
_NETWORK = re.compile(r"(?<![0-9a-f.:])[0-9a-f.:]+/[0-9]+")
_REFUSES_CLIENT = re.compile(r"status 403|\b(deny|reject|silent-drop) (if|unless)\b")
_REFUSES_USER = re.compile(r"status 401|http-request auth\b")
_REFUSES_UNKNOWN_RULES = "deny_status 503 if { var(txn.rules) -m found }"
_OF_FORWARD_AUTH = ("/forward_auth.lua", "http-request lua.forward_auth ", "!is_authorized", "frontend rosterd:auth")
"""A word from each of the fragments that forward authentication needs, any of which may be an older copy."""


def check_access_rules(template: Template, settings: Settings, text: str) -> None:
    """Raise `TemplateError` unless the template names each access key, and its output `text` shows their effect."""
    problems = list(ignored_settings(template, settings, Duty.MUST))
    protected = [each for each in settings.trial_services if each.allow or each.basic_auth_file or each.forward_auth]
    if protected and not problems:
        for name, key in _unenforced(protected, _COMMENT.sub("", text)):
            fragments = "`global`, `access` and `auth`" if key.endswith("forward_auth") else "`access` and `tables`"
            remedy = f'extend "rosterd:shipped", or copy the lines of its fragments {fragments}'
            problems.append(f"{template.label}: writes no rule for {key} of {name}, which would be open: {remedy}")
    if problems:
        raise TemplateError("\n".join(problems[:10]))


def enforces_declared_allow(template: Template, text: str) -> bool:
    """Return whether an `allow` that a member declares takes effect, although no key of the settings has shown it."""
    sources = (template.source, *(part.source for part in template.parts))
    return _REFUSES_UNKNOWN_RULES in text and any("service.allow" in source for source in sources)


def _unenforced(services: Iterable[ServiceSettings], config: str) -> Iterable[tuple[str, str]]:
    networks = set(_NETWORK.findall(config) if _REFUSES_CLIENT.search(config) else ())
    asks_for_passwords = "http_auth" in config and _REFUSES_USER.search(config)
    asks_auth_server = all(word in config for word in _OF_FORWARD_AUTH)
    for each in services:
        if any(networks.isdisjoint(_spellings(network)) for network in each.allow or ()):
            yield each.name, "services.allow"
        if each.basic_auth_file and not asks_for_passwords:
            yield each.name, "services.basic_auth_file"
        if each.forward_auth and not asks_auth_server:
            yield each.name, "services.forward_auth"


def _spellings(network: Network) -> tuple[str, str]:
    """The fragment `networks` writes IPv4 in its mapped form."""
    return str(network), f"::ffff:{network.network_address}/{96 + network.prefixlen}"
