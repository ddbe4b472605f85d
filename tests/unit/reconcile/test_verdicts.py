"""What follows a failed write or reload, by a clock that the test advances."""

from pathlib import Path

import pytest
from structlog.testing import capture_logs

from rosterd.config.revision import ConfigRevision
from rosterd.errors import (
    ConfigFileError,
    ConfigRefused,
    ProxyDied,
    ProxyError,
    ProxyUnreachable,
    ReloadFailed,
    ReloadPostponed,
    ReloadUnproven,
    RenderFailed,
    StartRefused,
    TemplateError,
)
from rosterd.model import Reason, ReasonKind, Reload
from rosterd.policy import PolicyInput
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.failure_text import failure_for_log
from rosterd.reconcile.apply.debounced_reload import POSTPONE_S
from rosterd.reconcile.journal.reload_history import LastReload
from rosterd.reconcile.state.outcome import Outcome
from rosterd.settings import Settings
from testbed.members import record, table_of
from tests.support.haproxy_fake import HAProxyFake
from tests.support.loop import Loop, blueprint
from tests.support.rendering import outcome_of

SETTINGS = Settings.model_validate(
    {"reload": {"backoff_first_s": 2.0, "backoff_max_s": 5.0, "on_worker_limit": "wait"}}
)
RELOAD = Reload((Reason(ReasonKind.STRUCTURE, "template or settings"),))
REFUSED = ConfigRefused("unknown keyword")
FATAL = (REFUSED, ProxyDied("HAProxy died"), StartRefused("address in use"))
TRANSIENT = (ReloadFailed("worker ended"), ReloadUnproven("no new worker"), ConfigFileError("disk full"))
FAILED, UNPROVEN, DISK_FULL = TRANSIENT


def outcome(revision: ConfigRevision, members: int = 1) -> Outcome:
    table = table_of(*(record(f"web-{number}", f"10.0.0.{number}") for number in range(1, members + 1)))
    return outcome_of(table, revision, PolicyInput(served={}, answering={}, health_score=0), 0)


GOOD, CANDIDATE, OTHER = (outcome(blueprint(SETTINGS, edit)) for edit in ("", "# edited\n", "# edited again\n"))
GOOD_WITH_TWO, CANDIDATE_WITH_TWO = outcome(GOOD.revision, 2), outcome(CANDIDATE.revision, 2)


class FailingMaster:
    """Makes every reload fail with `error`, before anything has changed."""

    error: ProxyError = ProxyUnreachable("no master")

    async def processes(self):
        raise self.error

    def process_context(self) -> None:
        return None


class Rig:
    """A loop with a proven revision and a real file, whose reloads fail."""

    def __init__(self, directory: Path) -> None:
        self._loop = Loop(directory, HAProxyFake(directory, "3.0"), SETTINGS, GOOD.revision, now=100.0)
        self.parts = self._loop.parts
        self.rollout, self.file, self.check = self._loop.rollout, self._loop.file, self._loop.check
        self.rollout.prove(GOOD.revision, 0.0)
        self.master = self.parts.reloader.installer.master = FailingMaster()

    @property
    def now(self) -> float:
        return self._loop.now

    @now.setter
    def now(self, now: float) -> None:
        self._loop.now = now

    @property
    def due_at(self) -> float | None:
        """When a write, a reload or a retry is due."""
        return self.parts.apply.due_at(self.now)

    async def fail_reload(self, wanted: Outcome, error: ProxyError) -> None:
        self.master.error = error
        await self.parts.reloader.reload(RELOAD, wanted)
        assert self.parts.reloads.last.error

    async def writes(self, wanted: Outcome, error: ProxyError | None = None, **options: bool) -> bool:
        """Ask for a write whose check ends with `error`, and return whether the file has the configuration."""
        self.check.error = error
        await self.parts.writer.write_now(wanted, **options)
        return self.file.read() == wanted.text

    def reload_delay_s(self) -> float:
        """Return how long an urgent reload would have to wait."""
        self.parts.debounced.request(GOOD.desired, at_once=True)
        delay_s = self.due_at - self.now
        self.parts.debounced.cancel()
        return delay_s


@pytest.fixture
def rig(tmp_path: Path) -> Rig:
    return Rig(tmp_path)


@pytest.fixture
def on_trial(rig: Rig) -> Rig:
    rig.rollout.propose(CANDIDATE.revision)
    return rig


@pytest.mark.parametrize("error", [*FATAL, *TRANSIENT], ids=str)
async def test_failed_reload_is_retried_with_back_off_and_does_not_delay_the_file(rig: Rig, error: ProxyError) -> None:
    delays = [0.0]
    for _ in range(3):
        rig.now += delays[-1]
        await rig.fail_reload(GOOD, error)
        delays.append(rig.reload_delay_s())
    assert delays[1:] == [2.0, 4.0, 5.0]
    assert failure_for_log(error) in rig.parts.retries.error
    assert rig.parts.reloads.last == LastReload(rig.now, ("template or settings",), rig.parts.retries.error)
    assert rig.rollout.error == ""
    assert await rig.writes(GOOD_WITH_TWO)


@pytest.mark.parametrize("error", [DISK_FULL, REFUSED], ids=str)
async def test_failed_write_delays_the_file_and_not_the_reload(rig: Rig, error: ProxyError) -> None:
    """A refused configuration is tried again too: a file that it names may exist by then."""
    assert not await rig.writes(GOOD, error)
    assert rig.reload_delay_s() == 0.0
    assert not await rig.writes(GOOD)
    rig.now += 2.0
    assert await rig.writes(GOOD)


async def test_error_and_back_off_last_until_file_and_reload_are_done(rig: Rig) -> None:
    await rig.fail_reload(GOOD, DISK_FULL)
    rig.parts.debounced.request(GOOD.desired)
    assert await rig.writes(GOOD)
    assert rig.parts.retries.error == "disk full"
    rig.parts.debounced.cancel()
    assert await rig.writes(GOOD)
    assert rig.parts.retries.error == ""
    await rig.fail_reload(GOOD, DISK_FULL)
    assert rig.reload_delay_s() == 2.0


@pytest.mark.parametrize("error", FATAL, ids=str)
async def test_candidate_that_haproxy_refuses_is_rejected(on_trial: Rig, error: ProxyError) -> None:
    with capture_logs() as logs:
        await on_trial.fail_reload(CANDIDATE, error)
    assert [(line["event"], line["reasons"]) for line in logs] == [
        ("config.candidate_rejected", ["template or settings"])
    ]
    assert on_trial.rollout.in_force(on_trial.now) == GOOD.revision
    assert failure_for_log(error) in on_trial.rollout.error
    assert (on_trial.parts.retries.error, on_trial.due_at, on_trial.reload_delay_s()) == ("", None, 0.0)


@pytest.mark.parametrize("error", TRANSIENT, ids=str)
async def test_candidate_whose_reload_failed_is_tried_again_later(on_trial: Rig, error: ProxyError) -> None:
    with capture_logs() as logs:
        await on_trial.fail_reload(CANDIDATE, error)
    assert [(line["event"], line["kind"], line["retry_in_s"]) for line in logs] == [
        ("reload.failed", type(error).__name__, 2.0)
    ]
    assert [on_trial.rollout.in_force(now) for now in (101.0, 102.0)] == [GOOD.revision, CANDIDATE.revision]
    assert (on_trial.parts.retries.error, on_trial.due_at, on_trial.reload_delay_s()) == (
        "",
        102.0,
        0.0,
    )


async def test_each_candidate_has_a_back_off_of_its_own(on_trial: Rig) -> None:
    for _ in range(3):
        await on_trial.fail_reload(CANDIDATE, UNPROVEN)
    on_trial.rollout.propose(OTHER.revision)
    on_trial.parts.verdicts.on_edit()
    await on_trial.fail_reload(OTHER, UNPROVEN)
    assert on_trial.rollout.retry_at == 102.0


async def test_refusal_names_the_line_and_names_a_copy(rig: Rig) -> None:
    await rig.fail_reload(GOOD, ConfigRefused(f"[ALERT] (1) : config : parsing [{rig.file.path}:2] : unknown keyword"))
    assert f"{rig.file.path}:2 (unknown keyword)" in rig.parts.retries.error
    assert ConfigFile(Path(rig.parts.retries.error.rpartition(" ")[2]), rig.file.path.parent).read() == GOOD.text


@pytest.mark.parametrize("error", FATAL, ids=str)
async def test_config_that_haproxy_cannot_start_from_is_not_written_until_an_edit(rig: Rig, error: ProxyError) -> None:
    await rig.fail_reload(GOOD, error)
    assert not await rig.writes(GOOD, is_last_chance=True)
    rig.parts.verdicts.on_edit()
    assert rig.reload_delay_s() == 0.0
    assert await rig.writes(GOOD)


@pytest.mark.parametrize("error", [*FATAL, FAILED, UNPROVEN], ids=str)
async def test_candidate_that_failed_is_not_written_with_any_members(on_trial: Rig, error: ProxyError) -> None:
    """`haproxy -c` accepts it and HAProxy does not, so HAProxy must not be started from it."""
    await on_trial.fail_reload(CANDIDATE, error)
    assert not await on_trial.writes(CANDIDATE_WITH_TWO)
    assert await on_trial.writes(GOOD)
    on_trial.parts.verdicts.on_reloaded(GOOD, RELOAD, "")
    assert await on_trial.writes(CANDIDATE_WITH_TWO)


@pytest.mark.parametrize(("error", "delay_s"), [(UNPROVEN, 0.0), *((each, 2.0) for each in (*FATAL, FAILED))], ids=str)
async def test_return_of_haproxy_ends_the_back_off_unless_the_config_drove_it_away(
    rig: Rig, error: ProxyError, delay_s: float
) -> None:
    await rig.fail_reload(GOOD, error)
    rig.parts.verdicts.on_haproxy_back()
    assert rig.reload_delay_s() == delay_s


@pytest.mark.parametrize(("error", "count"), [(REFUSED, 0), (FATAL[1], 1), (FAILED, 1), (DISK_FULL, 0)], ids=str)
async def test_only_reloads_that_reached_haproxy_are_counted(rig: Rig, error: ProxyError, count: int) -> None:
    await rig.fail_reload(GOOD, error)
    assert rig.parts.reloads.failed == count


async def test_postponed_reload_is_no_failure_and_is_logged_once(rig: Rig) -> None:
    rig.master.error = ReloadPostponed("3 old workers")
    rig.parts.debounced.request(GOOD.desired, at_once=True)
    with capture_logs() as logs:
        assert not await rig.parts.debounced.is_ready(RELOAD)
        rig.now += POSTPONE_S
        await rig.parts.reloader.reload(RELOAD, GOOD)
    assert [line["event"] for line in logs] == ["reload.postponed"]
    assert rig.due_at == rig.now + POSTPONE_S
    assert (rig.parts.retries.error, rig.parts.reloads.failed, rig.parts.reloads.last) == ("", 0, None)


async def test_silent_master_does_not_postpone_a_reload(rig: Rig) -> None:
    """The reload has to run into the error, to report it."""
    rig.parts.debounced.request(GOOD.desired, at_once=True)
    assert await rig.parts.debounced.is_ready(RELOAD)


def test_reload_without_effect_fails_and_rejects_the_candidate(on_trial: Rig) -> None:
    parts, error = on_trial.parts, "HAProxy reloaded, but it still differs"
    parts.verdicts.on_reloaded(CANDIDATE, RELOAD, "it still differs")
    assert (on_trial.rollout.error, on_trial.rollout.in_force(on_trial.now)) == (error, GOOD.revision)
    assert (parts.reloads.succeeded, parts.reloads.failed, parts.verdicts.last_failure) == (0, 1, error)


def test_template_error_of_the_active_revision_is_logged_once_per_back_off(rig: Rig) -> None:
    with capture_logs() as logs:
        for rig.now in (100.0, 100.0, 101.0, 102.0):
            rig.parts.verdicts.on_template_error(GOOD.revision, TemplateError("t.j2:1: 'nonsense' is undefined"))
    assert [line["event"] for line in logs] == ["reload.failed", "reload.failed"]


def test_candidate_that_the_machine_could_not_render_is_shelved_and_not_rejected(on_trial: Rig) -> None:
    on_trial.parts.verdicts.on_template_error(CANDIDATE.revision, RenderFailed("t.j2: was not rendered within 30 s"))
    assert [on_trial.rollout.in_force(now) for now in (100.0, 102.0)] == [GOOD.revision, CANDIDATE.revision]


async def test_bug_delays_everything_but_the_last_write(rig: Rig) -> None:
    rig.parts.retries.back_off_both()
    assert rig.reload_delay_s() == 2.0
    assert not await rig.writes(GOOD)
    assert await rig.writes(GOOD, is_last_chance=True)
