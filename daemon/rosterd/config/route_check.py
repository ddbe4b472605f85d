"""Refuses a service that no client could reach through a template which routes by the settings. Pure.

A template with frontends and rules of its own reaches its backends without `hosts`, `paths` or `bind`.
"""

from rosterd.config.templates.template import Template
from rosterd.errors import SettingsError
from rosterd.services.routes import missing_binds, missing_routes
from rosterd.settings import Settings


def check_routes(template: Template, settings: Settings) -> None:
    """Raise `SettingsError` for the services that lack a key by which the template leads clients to them."""
    problems: list[str] = []
    if template.uses_binds:
        problems += missing_binds(settings.services)
    if template.uses_routes:
        problems += missing_routes(settings.services)
    if problems:
        raise SettingsError(tuple(problems))
