"""The rollout: settings and template in force after each step."""

from hypothesis import given
from hypothesis import strategies as st

from rosterd.config.revision import ConfigRevision
from rosterd.config.rollout import EditRollout
from rosterd.config.templates.template import Template
from rosterd.settings import Settings
from tests.support.rendering import blueprint_of, compile_template


def template(source: str) -> Template:
    """Return a template with this text and the line for the structure."""
    return compile_template(f"{source}\ndescription rosterd:{{{{ structure }}}}\n", "t.j2")


def blueprint(source: str) -> ConfigRevision:
    """Return a blueprint with this template."""
    return blueprint_of(Settings(), template(source))


A, B, C = map(blueprint, "abc")


def proven() -> EditRollout:
    """Return a rollout with A in force and no candidate."""
    rollout = EditRollout(A, None)
    rollout.prove(A, 0.0)
    return rollout


class TestStart:
    """A daemon that has just started."""

    def test_candidate_is_used_if_there_is_no_other_blueprint(self) -> None:
        """There is nothing else to use."""
        rollout = EditRollout(A, None)
        assert (rollout.in_force(0), rollout.newest, rollout.last_good) == (A, A, None)

    def test_candidate_is_tried_beside_a_good_blueprint(self) -> None:
        """The file was edited while the daemon was stopped."""
        rollout = EditRollout(B, A)
        assert (rollout.in_force(0), rollout.newest, rollout.last_good) == (B, B, A)

    def test_candidate_equal_to_the_good_blueprint_has_to_be_proven_again(self) -> None:
        """There is no other blueprint to fall back to."""
        rollout = EditRollout(A, blueprint("a"))
        assert (rollout.in_force(0), rollout.last_good, rollout.candidate) == (A, None, A)

    def test_rejected_candidate_stays_in_force_without_a_good_blueprint(self) -> None:
        """HAProxy itself may be the cause, and there is nothing else to use."""
        rollout = EditRollout(A, None)
        rollout.reject(A, "refused")
        assert (rollout.in_force(0), rollout.newest, rollout.rejected) == (A, A, None)

    def test_candidate_without_a_good_blueprint_cannot_be_shelved(self) -> None:
        """There is no blueprint to use meanwhile."""
        rollout = EditRollout(A, None)
        rollout.shelve(A, until=10, error="the reload failed")
        assert rollout.in_force(0) == A
        assert rollout.retry_at is None


class TestEdit:
    """An edit while a good blueprint is in force."""

    def test_edit_becomes_the_candidate_in_force(self) -> None:
        """The last known good blueprint is kept meanwhile."""
        rollout = proven()
        rollout.propose(B)
        assert (rollout.in_force(0), rollout.newest, rollout.last_good) == (B, B, A)

    def test_proven_edit_becomes_the_good_blueprint(self) -> None:
        """It is no longer a candidate."""
        rollout = proven()
        rollout.propose(B)
        rollout.prove(B, 0.0)
        assert (rollout.in_force(0), rollout.last_good, rollout.candidate) == (B, B, None)

    def test_return_to_the_good_blueprint_ends_the_candidate(self) -> None:
        """The good blueprint needs no new proof."""
        rollout = proven()
        rollout.propose(B)
        rollout.propose(blueprint("a"))
        assert (rollout.in_force(0), rollout.candidate, rollout.newest) == (A, None, A)

    def test_newer_edit_replaces_the_candidate(self) -> None:
        """Only the newest edit matters."""
        rollout = proven()
        rollout.propose(B)
        rollout.propose(C)
        assert (rollout.in_force(0), rollout.newest) == (C, C)

    def test_proof_of_an_older_edit_keeps_the_newest_as_candidate(self) -> None:
        """The newest edit was made during the reload of the older one."""
        rollout = proven()
        rollout.propose(B)
        rollout.propose(C)
        rollout.prove(B, 0.0)
        assert (rollout.last_good, rollout.candidate, rollout.in_force(0)) == (B, C, C)


class TestRejected:
    """HAProxy refuses an edit."""

    def test_good_blueprint_stays_in_force_after_a_rejected_edit(self) -> None:
        """It stays in force for later changes of membership. The error is kept for the operator."""
        rollout = proven()
        rollout.propose(B)
        rollout.reject(B, "line 7: unknown keyword")
        assert (rollout.in_force(0), rollout.in_force(1e9), rollout.newest, rollout.last_good) == (A, A, A, A)
        assert (rollout.rejected, rollout.error) == (B, "line 7: unknown keyword")
        assert rollout.retry_at is None

    def test_error_of_a_rejected_edit_is_kept_until_the_next_edit_is_proven(self) -> None:
        """The next edit is tried at once, but only a successful reload shows that it is correct."""
        rollout = proven()
        rollout.propose(B)
        rollout.reject(B, "refused")
        rollout.propose(C)
        assert (rollout.in_force(0), rollout.error) == (C, "refused")
        rollout.prove(C, 0.0)
        assert rollout.error == ""

    def test_error_of_a_newer_edit_replaces_the_old_error(self) -> None:
        """Only the newest edit's error is shown."""
        rollout = proven()
        rollout.refuse("line 3")
        rollout.propose(B)
        assert rollout.error == "line 3"
        rollout.reject(B, "refused")
        assert rollout.error == "refused"
        rollout.propose(C)
        rollout.shelve(C, until=10, error="the reload failed")
        assert rollout.error == "the reload failed"
        rollout.refuse("line 4")
        assert rollout.error == "line 4"
        rollout.confirm(C)
        rollout.prove(C, 0.0)
        assert rollout.error == ""

    def test_return_to_a_rejected_edit_is_an_edit(self) -> None:
        """The edit is tried and logged again. Otherwise the log would not show that the file is not in force."""
        rollout = proven()
        rollout.propose(B)
        rollout.reject(B, "refused")
        rollout.propose(C)
        assert rollout.rejected is None
        rollout.propose(B)
        assert rollout.in_force(0) == B

    def test_return_to_the_good_blueprint_clears_the_error(self) -> None:
        """The files match the blueprint in force again."""
        rollout = proven()
        rollout.propose(B)
        rollout.reject(B, "refused")
        rollout.propose(A)
        assert (rollout.in_force(0), rollout.error, rollout.rejected) == (A, "", None)

    def test_rejection_of_the_good_blueprint_changes_nothing(self) -> None:
        """HAProxy was proven to run it, so one refusal is no reason to give it up."""
        rollout = proven()
        rollout.reject(A, "refused")
        assert (rollout.in_force(0), rollout.last_good) == (A, A)

    def test_rejection_of_an_older_edit_keeps_the_newest_as_candidate(self) -> None:
        """The newest edit has not been tried yet."""
        rollout = proven()
        rollout.propose(B)
        rollout.propose(C)
        rollout.reject(B, "refused")
        assert rollout.in_force(0) == C

    def test_edit_with_a_mistake_sets_the_error(self) -> None:
        """The blueprint in force stays, and the next good edit clears the error."""
        rollout = proven()
        rollout.propose(C)
        rollout.reject(C, "refused")
        rollout.refuse("t.j2:3: unexpected end")
        assert rollout.rejected is None, "a return to the rejected edit is an edit"
        assert (rollout.in_force(0), rollout.error) == (A, "t.j2:3: unexpected end")
        rollout.propose(A)
        assert rollout.error == ""


class TestShelved:
    """The reload with a candidate failed: the good blueprint is in force until the next attempt."""

    def test_good_blueprint_is_in_force_while_the_candidate_is_shelved(self) -> None:
        """The candidate is in force again after that time."""
        rollout = proven()
        rollout.propose(B)
        rollout.shelve(B, until=10, error="the reload failed")
        assert rollout.retry_at == 10
        assert (rollout.in_force(9.9), rollout.in_force(10)) == (A, B)
        assert (rollout.newest, rollout.error) == (B, "the reload failed")

    def test_candidate_proven_by_a_retry_is_no_longer_shelved(self) -> None:
        """Its error is cleared too."""
        rollout = proven()
        rollout.propose(B)
        rollout.shelve(B, until=10, error="the reload failed")
        rollout.prove(B, 0.0)
        assert (rollout.in_force(0), rollout.retry_at, rollout.error) == (B, None, "")

    def test_proof_of_the_good_blueprint_keeps_the_candidate_shelved(self) -> None:
        """HAProxy runs the last known good blueprint while the candidate waits."""
        rollout = proven()
        rollout.propose(B)
        rollout.shelve(B, until=10, error="the reload failed")
        rollout.prove(A, 0.0)
        assert (rollout.in_force(9.9), rollout.in_force(10), rollout.retry_at) == (A, B, 10)

    def test_new_edit_replaces_the_shelved_candidate(self) -> None:
        """The new candidate is tried at once."""
        rollout = proven()
        rollout.propose(B)
        rollout.shelve(B, until=10, error="the reload failed")
        rollout.propose(C)
        assert (rollout.in_force(0), rollout.retry_at) == (C, None)

    def test_rejected_candidate_is_not_retried(self) -> None:
        """HAProxy has refused the text itself, which a retry would not change."""
        rollout = proven()
        rollout.propose(B)
        rollout.shelve(B, until=10, error="the reload failed")
        rollout.reject(B, "refused")
        assert (rollout.in_force(99), rollout.retry_at) == (A, None)

    def test_only_the_candidate_is_shelved(self) -> None:
        """A failed reload of the good blueprint is retried without a change."""
        rollout = proven()
        rollout.propose(B)
        rollout.shelve(A, until=10, error="the reload failed")
        assert rollout.in_force(0) == B


steps = st.lists(st.sampled_from([A, B, C, "prove", "reject", "shelve"]), max_size=12)


@given(st.sampled_from([A, B]), st.sampled_from([None, A, B]), steps)
def test_a_blueprint_is_always_in_force(
    candidate: ConfigRevision, good: ConfigRevision | None, taken: list[ConfigRevision | str]
) -> None:
    """This holds after any edits, proofs and refusals.

    A refused candidate is not in force if there is a good blueprint.
    """
    rollout = EditRollout(candidate, good)
    for now, step in enumerate(taken):
        tried = rollout.in_force(now)
        match step:
            case ConfigRevision():
                rollout.propose(step)
            case "prove":
                rollout.prove(tried, 0.0)
            case "reject":
                rollout.reject(tried, "refused")
            case _:
                rollout.shelve(tried, until=now + 2, error="the reload failed")
        assert rollout.in_force(now) in (rollout.candidate, rollout.last_good)
        assert rollout.newest == (rollout.candidate or rollout.last_good)
        if step == "reject" and rollout.last_good not in (None, tried):
            assert rollout.in_force(now) == rollout.in_force(now + 99) == rollout.last_good


class TestErrors:
    """The error of the newest edit takes precedence over that of the candidate."""

    def test_error_of_the_file_hides_that_of_the_candidate(self) -> None:
        """No event of the candidate clears the error of the file."""
        rollout = EditRollout(B, A)
        rollout.shelve(B, until=10, error="the reload failed")
        rollout.refuse("the file is broken")
        assert rollout.error == "the file is broken"
        rollout.confirm(B)
        assert rollout.error == "the reload failed"
        rollout.refuse("the file is broken")
        rollout.prove(B, 0.0)
        assert rollout.error == "the file is broken"

    def test_confirmed_good_blueprint_clears_the_error(self) -> None:
        """The files match the blueprint in force again."""
        rollout = EditRollout(B, A)
        rollout.reject(B, "refused")
        rollout.confirm(A)
        assert rollout.error == ""

    def test_retry_puts_the_shelved_candidate_in_force(self) -> None:
        """A rejected blueprint may be proposed again too."""
        rollout = EditRollout(B, A)
        rollout.shelve(B, until=10, error="the reload failed")
        rollout.retry()
        assert rollout.in_force(0) == B

    def test_repeated_edit_is_tried_again_after_it_was_undone(self) -> None:
        """The daemon logs its error again."""
        rollout = EditRollout(B, A)
        rollout.reject(B, "refused")
        rollout.confirm(B)
        assert rollout.rejected == B
        rollout.confirm(A)
        assert rollout.rejected is None
