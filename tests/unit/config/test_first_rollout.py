"""The first blueprint of a daemon: the template on disk, or the last good one."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from rosterd.config.editing.files import Sources
from rosterd.config.editing.last_good import GoodTemplate, first_rollout
from rosterd.config.rendering.renderer import Renderer
from rosterd.config.revision import ConfigRevision
from rosterd.config.rollout import EditRollout
from rosterd.config.templates.template import Template
from rosterd.settings import ProxySettings, Settings
from rosterd.system.state_writer import StateWriters
from testbed.shipped import SHIPPED_SOURCE

GOOD = "description rosterd:{{ structure }}\n"


class RecordingRenderer(Renderer):
    """A renderer that records the names of the templates it compiles."""

    def __init__(self) -> None:
        super().__init__()
        self.template_names: list[str] = []

    async def revision(self, settings: Settings, template: Template) -> ConfigRevision:
        """Record the template's name and make the blueprint."""
        self.template_names.append(template.label)
        return await super().revision(settings, template)


@pytest.fixture
def renderer() -> Iterator[RecordingRenderer]:
    """Return a process that renders."""
    made = RecordingRenderer()
    yield made
    made.close()


async def start(directory: Path, source: str, renderer: Renderer) -> EditRollout:
    """Start with this text in the file `t.j2` and `GOOD` as the last good template."""
    (directory / "t.j2").write_text(source, encoding="utf-8")
    settings = Settings(proxy=ProxySettings(state_dir=directory))
    await GoodTemplate(directory, StateWriters()).keep(Template("of an earlier run", GOOD))
    return await first_rollout(settings, Sources(None, directory / "t.j2").template_files(), renderer)


async def test_unchanged_template_is_compiled_once_at_a_start(tmp_path: Path, renderer: RecordingRenderer) -> None:
    """A template is compiled for each file name, which takes a tenth of the time of a start."""
    rollout = await start(tmp_path, GOOD, renderer)
    assert renderer.template_names == [str(tmp_path / "t.j2")]
    assert rollout.last_good_or_candidate.template == Template("any", GOOD)


async def test_broken_template_is_replaced_by_the_last_good_one_at_a_start(
    tmp_path: Path, renderer: RecordingRenderer
) -> None:
    rollout = await start(tmp_path, GOOD + "{% if %}", renderer)
    assert rollout.newest.template == Template("any", GOOD)


async def test_edited_template_is_a_candidate_beside_the_last_good_one(
    tmp_path: Path, renderer: RecordingRenderer
) -> None:
    edited = SHIPPED_SOURCE
    rollout = await start(tmp_path, edited, renderer)
    assert rollout.newest.template == Template("any", edited)
    assert rollout.last_good is not None
    assert rollout.last_good.template == Template("any", GOOD)
