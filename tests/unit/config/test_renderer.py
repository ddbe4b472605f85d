"""Rendering in a separate process: errors, and the recovery after them."""

import asyncio
import os
import resource
import signal
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest

from rosterd.config.rendering.render_child import RenderChild, max_cpu_s
from rosterd.config.rendering.renderer import Renderer, combine_edit
from rosterd.config.rollout import EditRollout
from rosterd.config.templates.template import MAX_FRAME, Part, Template
from rosterd.config.templates.template_types import Loops
from rosterd.config.templates.template_variables import variables
from rosterd.errors import RenderFailed, TemplateError
from rosterd.policy import PolicyInput
from rosterd.settings import ProxySettings, ServiceSettings, Settings
from testbed.members import record, table_of
from tests.support.rendering import InProcessRenderer, outcome_of, rendering_processes
from tests.support.waiting import until

MARK = "description rosterd:{{ structure }}\n"


@pytest.fixture(scope="module")
def child() -> Iterator[RenderChild]:
    with closing(RenderChild()) as process:
        yield process


@pytest.fixture
def renderer(child) -> Renderer:
    """The tests share the process, but no renderer, whose lock belongs to one event loop."""
    return Renderer(child)


@pytest.mark.parametrize(
    ("source", "error"),
    [
        ("{% for i in range(10**9) %}{% endfor %}", "Range too big"),
        ("{{ 'x' * 10**10 }}", "more than 512 MiB of memory"),
        ("{% for i in range(2000) %}{{ 'x' * 1000 }}{% endfor %}", "the rendered configuration is longer than"),
        ("{{ ''.__class__.__mro__ }}", "rendered in a sandbox"),
        ("{{ proxy.__init__.__globals__ }}", "rendered in a sandbox"),
        ("{{ proxy.__class__ }}", "rendered in a sandbox"),
        ("{{ ''|attr('__class__') }}", "rendered in a sandbox"),
        ("{{ lipsum(10) }}", "'lipsum' is undefined"),
        ("{{ cycler() }}", "at least one item has to be provided"),
        ("{{ " + "9" * 5000 + " }}", "digits"),
    ],
)
async def test_harmful_or_broken_template_is_refused_and_the_next_one_rendered(
    renderer: Renderer, source: str, error: str
) -> None:
    with pytest.raises(TemplateError, match=f"^t.j2.*{error}"):
        await renderer.revision(Settings(), Template("t.j2", MARK + source))
    assert (await renderer.revision(Settings(), Template("t.j2", MARK))).structure != ""


@pytest.mark.parametrize("source", ["", "{% if %}", "{{ 9 ** (9 ** 9) }}"], ids=["valid", "broken", "endless"])
async def test_template_compiled_ahead_does_not_disturb_the_request_for_another_one(source: str) -> None:
    """At its start, the daemon renders the last good template before the one on disk."""
    child = RenderChild()
    child.compile_ahead(Template("new.j2", MARK + "# new\n" + source))
    with closing(Renderer(child)) as renderer:
        assert (await renderer.revision(Settings(), Template("good.j2", MARK))).structure != ""


async def test_length_limit_does_not_apply_to_the_lines_of_a_large_file(renderer: Renderer) -> None:
    source = "# a line of the operator's own\n" * 100_000
    (text,) = await renderer.texts(Template("t.j2", source), [variables("", ProxySettings(), (), ())], MAX_FRAME)
    assert text == source


async def test_length_limit_does_not_apply_to_the_text_of_many_services(renderer: Renderer) -> None:
    """The limit for a text without members grows with the number of services.

    It is meant for templates, not for settings.
    """
    source = "{% for service in services %}{{ service.name }}{{ 'x' * 1000 }}{% endfor %}"
    services = [ServiceSettings(name=f"s{number}") for number in range(2000)]
    (text,) = await renderer.texts(Template("t.j2", source), [variables("", ProxySettings(), services, ())], MAX_FRAME)
    assert len(text) > MAX_FRAME


async def test_renderer_recovers_from_a_lack_of_file_descriptors() -> None:
    """The next request starts the process."""
    template = Template("t.j2", MARK)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    starved = Renderer()
    starved.close()
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, hard))
    try:
        with pytest.raises(RenderFailed, match=r"^t.j2: cannot be rendered: .*: .*Too many open files"):
            await starved.revision(Settings(), template)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    try:
        assert (await starved.revision(Settings(), template)).structure != ""
    finally:
        starved.close()


async def test_modules_of_the_current_directory_are_not_loaded(
    renderer: Renderer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Root may run a command in the directory of another user."""
    for name in "pickle", "jinja2", "rosterd":
        (tmp_path / f"{name}.py").write_text("raise SystemExit(1)\n", encoding="utf-8")
    monkeypatch.chdir(tmp_path)
    renderer.close()
    assert (await renderer.revision(Settings(), Template("t.j2", MARK))).structure != ""


async def test_killed_process_is_replaced() -> None:
    others = set(rendering_processes(os.getpid()))
    with closing(Renderer()) as renderer:
        before = await renderer.revision(Settings(), Template("t.j2", MARK))
        (process,) = set(rendering_processes(os.getpid())) - others
        os.kill(process, signal.SIGKILL)
        assert await renderer.revision(Settings(), Template("t.j2", MARK)) == before
        (successor,) = set(rendering_processes(os.getpid())) - others
        assert successor != process


async def test_process_killed_for_its_processor_time_is_an_error_of_the_template() -> None:
    """The template is not rendered again. tests/scenarios/test_files_that_hang.py tests an endless template."""
    others = set(rendering_processes(os.getpid()))
    with closing(Renderer()) as renderer:
        await renderer.revision(Settings(), Template("t.j2", MARK))
        (process,) = set(rendering_processes(os.getpid())) - others
        os.kill(process, signal.SIGPROF)
        with pytest.raises(TemplateError, match=r"^t\.j2: rendering takes more than 2 s of processor time: is there"):
            await renderer.revision(Settings(), Template("t.j2", MARK))
        assert (await renderer.revision(Settings(), Template("t.j2", MARK))).structure != ""


async def test_in_process_renderer_of_the_tests_returns_the_same_texts(renderer: Renderer) -> None:
    """Tests of the loop render without a separate process."""
    source = "{% for server in services[0].servers %}server {{ server.name }}\n{% endfor %}"
    blueprint = await renderer.revision(Settings(), Template("t.j2", MARK + source))
    view, in_process = PolicyInput(served={}, answering={}, health_score=0), InProcessRenderer()
    outcome = outcome_of(table_of(record("web-1")), blueprint, view, 0.0)
    assert outcome.desired == await renderer.desired(blueprint, outcome.decision.backends)
    with_servers, without, nodes = (
        blueprint.variables(outcome.decision.backends),
        blueprint.variables(()),
        frozenset({"nodes"}),
    )
    change = without, Loops(nodes, with_servers.services)
    for request in change, change:
        found = await renderer.separated(blueprint, *request)
        assert (found, found.lines) == (await in_process.separated(blueprint, *request), "server web-1\n")
    aside = outcome.temporary_variables()
    assert await in_process.configuration(blueprint, aside) == await renderer.configuration(blueprint, aside)


@pytest.mark.parametrize("added", ["", "maxconn 1\n"], ids=["settings", "template"])
async def test_edit_starts_no_python(renderer, monkeypatch, added):
    """The start would take most of the time of an edit."""
    rollout = EditRollout(await renderer.revision(Settings(), Template("t.j2", MARK)), None)
    monkeypatch.setattr("sys.executable", "/nowhere")
    edited = Template("t.j2", MARK + added)
    combined = await combine_edit(renderer, rollout, Settings(), edited)
    assert combined.structure == (await renderer.revision(Settings(), edited)).structure
    with pytest.raises(TemplateError, match="more than 512 MiB of memory"):
        await combine_edit(renderer, rollout, Settings(), Template("t.j2", "{{ 'x' * 10**9 }}"))


def copies():
    supervisors = [pid for process in rendering_processes(os.getpid()) for pid in rendering_processes(process)]
    found = []
    for supervisor in supervisors:
        with suppress(OSError):  # that of an earlier edit has ended
            found += rendering_processes(supervisor)
    return found


@pytest.mark.parametrize("end", ["limit", "cancellation"])
async def test_endless_edit_runs_beside_the_applied_template_and_leaves_no_process(renderer, end):
    applied = await renderer.revision(Settings(), Template("t.j2", MARK))
    endless = Template("t.j2", "{{ 9 ** (9 ** 9) }}")
    await until(lambda: not copies())  # those of earlier edits
    edit = asyncio.create_task(combine_edit(renderer, EditRollout(applied, None), Settings(), endless))
    await until(copies)
    assert await renderer.revision(Settings(), applied.template) == applied
    (copy,) = copies()
    if end == "limit":
        os.kill(copy, signal.SIGPROF)
        with pytest.raises(TemplateError, match="more than 2 s of processor time"):
            await edit
    else:
        edit.cancel()
        await asyncio.wait([edit])
    await until(lambda: not Path(f"/proc/{copy}").exists())


@pytest.mark.parametrize(
    "source",
    [
        "{{ 9 ** (9 ** 9) }}",
        "{% if 9 ** (9 ** 9) %}{% endif %}",
        "{% set text = 'x' | center(9 ** (9 ** 9)) %}",
        "{% autoescape 9 ** (9 ** 9) %}{% endautoescape %}",
    ],
)
async def test_compiling_runs_nothing_of_a_template(source):
    """The process that serves would compute until its time limit ends it."""
    others = set(rendering_processes(os.getpid()))
    with closing(Renderer()) as renderer:
        await renderer.compile(Template("t.j2", source))
        assert len(set(rendering_processes(os.getpid())) - others) == 1


async def test_expressions_have_their_values_although_compiling_computes_none(renderer):
    source = "{{ 2 ** 3 }} {% autoescape 1 < 2 %}{{ '<' }}<{% endautoescape %} "
    source += "{% autoescape true %}{{ '>' }}{% endautoescape %}"
    given = [variables("s", ProxySettings(), [], ())]
    assert await renderer.texts(Template("t.j2", source), given) == ("8 &lt;< &gt;",)


def test_time_limit_grows_with_the_files_of_the_user():
    large = "#" * 100_000
    assert max_cpu_s(Template("t.j2", "", (Part("rosterd:shipped", large, "shipped"),))) == 2
    assert max_cpu_s(Template("t.j2", large, (Part("more.j2", large, "more.j2"),))) == 6


async def test_edit_is_tried_although_the_process_was_killed(renderer):
    renderer.close()
    others = set(rendering_processes(os.getpid()))
    rollout = EditRollout(await renderer.revision(Settings(), Template("t.j2", MARK)), None)
    (process,) = set(rendering_processes(os.getpid())) - others
    os.kill(process, signal.SIGKILL)
    edited = Template("t.j2", f"{MARK}maxconn 1\n")
    assert (await combine_edit(renderer, rollout, Settings(), edited)).template == edited


async def test_service_that_a_template_has_changed_is_whole_in_the_next_request(renderer):
    """The process keeps the services that it has received."""
    given = [variables("s", ProxySettings(), [ServiceSettings(name="shop", request_headers={"App": "shop"})], ())]
    template = Template("t.j2", "{{ services[0].request_headers.popitem()[1] }}")
    assert [await renderer.texts(template, given) for _ in range(2)] == [("shop",), ("shop",)]
