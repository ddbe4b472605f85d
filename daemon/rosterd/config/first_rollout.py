"""The template that the daemon starts with."""

from __future__ import annotations

import contextlib

from rosterd.config.blueprint import Blueprint
from rosterd.config.files import TemplateText
from rosterd.config.good_template import GoodTemplate, check_state_dir
from rosterd.config.renderer import Renderer
from rosterd.config.rollout import Rollout
from rosterd.config.template import Template
from rosterd.errors import TemplateError
from rosterd.settings import Settings


async def first_rollout(settings: Settings, text: TemplateText, renderer: Renderer) -> Rollout:
    """Return the rollout at the start: from the template on disk, or from the last good one if that is broken.

    Without a last good template, a template that can be rendered is used even if it breaks rules. The first reading of
    the files reports what is wrong with it.
    """
    check_state_dir(settings.proxy.state_dir)
    kept = GoodTemplate(settings.proxy.state_dir).read()
    if kept is None or (not text.error and text.template() == kept):  # as at each start without an edit
        return Rollout(await renderer.blueprint(settings, text.template()), None)
    good = await _blueprint_or_none(settings, kept, renderer)
    try:
        blueprint = await renderer.blueprint(settings, text.template())
        if good is not None:
            blueprint.check_rules()
    except TemplateError:
        if good is None:
            raise
        return Rollout(good, None)
    return Rollout(blueprint, good)


async def _blueprint_or_none(settings: Settings, template: Template, renderer: Renderer) -> Blueprint | None:
    with contextlib.suppress(TemplateError):
        return await renderer.blueprint(settings, template)
    return None
