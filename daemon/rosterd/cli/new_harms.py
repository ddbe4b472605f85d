"""Decides which harmful findings are errors: those that the last good files lack, so that none stops an upgrade."""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from rosterd.cli.check_report import Harms, Options
from rosterd.cli.review import review
from rosterd.config.editing.good_overrides import first_settings
from rosterd.config.editing.last_good import last_good_revision, read_good_template
from rosterd.config.editing.rule_files import with_rule_files
from rosterd.config.rendering.renderer import Renderer
from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.config.review.server_lines import unequal_static_weights
from rosterd.config.revision import ConfigRevision
from rosterd.errors import SettingsError, TemplateError
from rosterd.settings import Settings
from rosterd.system.file_reader import FilesHang, read_within
from rosterd_node.shared.setups import Setup, in_use

_OF_THIS_MACHINE: Final = frozenset({Kind.LOST_LOG, Kind.USESRC_FAILS})


def reviewed(
    renderer: Renderer, revision: ConfigRevision, settings_file: Path | None, options: Options
) -> list[Finding]:
    """Return the findings of the review, in which only the errors have a `harm`."""
    findings = findings_of(renderer, revision, options)
    if options.lacks_secrets:  # this is not the balancer's machine
        findings = [each._replace(harm="") if each.kind in _OF_THIS_MACHINE else each for each in findings]
    if options.harms is Harms.ALWAYS or not any(each.harm for each in findings):
        return findings
    excused = findings
    if options.harms is Harms.IF_NEW:
        excused = _excused(findings, renderer, revision.settings, settings_file, options)
    return excusing(findings, excused)


def excusing(findings: Iterable[Finding], excused: Iterable[Finding]) -> list[Finding]:
    """Return the findings, without a `harm` where `excused` has the same one."""
    known = {(each.kind, each.harm) for each in excused}
    return [each._replace(harm="") if (each.kind, each.harm) in known else each for each in findings]


def findings_of(renderer: Renderer, revision: ConfigRevision, options: Options) -> list[Finding]:
    sampled = revision.with_samples()
    found = asyncio.run(review(renderer, sampled, is_strict=options.is_strict, is_for_init=options.is_for_init))
    return [*found, *unequal_static_weights(revision.settings.services)]


def _excused(
    findings: Sequence[Finding], renderer: Renderer, settings: Settings, settings_file: Path | None, options: Options
) -> list[Finding]:
    """Return the findings of the last good files."""
    with suppress(FilesHang, SettingsError, TemplateError):
        template = read_within(lambda: read_good_template(settings.proxy.state_dir))
        if template is None:
            # rosterctl checks in a container without the balancer's state, and has no option to accept a finding.
            return list(findings) if in_use() is Setup.ROSTERCTL else []
        good_settings = with_rule_files(options.good_settings or first_settings(settings_file).last_good)
        if good := asyncio.run(last_good_revision(good_settings, template, renderer)):
            return findings_of(renderer, good, options)
    return []
