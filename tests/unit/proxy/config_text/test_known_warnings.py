"""Selection of the HAProxy warnings that are logged."""

from rosterd.proxy.config_text.diagnostics import KnownWarnings

ROOT = "HAProxy was started as root without any 'chroot' directive."


def test_repeated_warning_is_logged_once() -> None:
    """HAProxy repeats its warnings at each reload."""
    known = KnownWarnings()
    assert known.of_reload([ROOT, "other"]) == (ROOT, "other")
    assert known.of_reload([ROOT, "other"]) == ()


def test_warning_that_returns_is_logged_again() -> None:
    """The second reload did not have the warning."""
    known = KnownWarnings()
    for warnings, news in (([ROOT], (ROOT,)), ([], ()), ([ROOT], (ROOT,))):
        assert known.of_reload(warnings) == news


def test_configuration_check_does_not_forget_warnings_of_a_reload() -> None:
    """A check does not repeat the warnings that only a start produces."""
    known = KnownWarnings()
    known.of_reload([ROOT])
    assert known.of_check(["missing timeouts"]) == ("missing timeouts",)
    assert known.of_reload([ROOT, "missing timeouts"]) == ()


def test_warning_with_another_line_number_is_not_logged_again() -> None:
    """A new server line moves every line below it."""
    known = KnownWarnings()
    known.of_reload(["parsing [/x/h.cfg:12] : as on line 3"])
    assert known.of_reload(["parsing [/x/h.cfg:13] : as on line 4"]) == ()
    assert known.of_reload(["parsing [/x/h.cfg:13] : port 80"]) != ()
