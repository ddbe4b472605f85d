"""Results that are reused in the next round."""

from rosterd.proxy.runtime_api.responses import Recent


class Upper:
    """Converts letters to upper case and records the letters of its calls."""

    def __init__(self) -> None:
        self.converted = ""

    def __call__(self, letter: str) -> str:
        """Return the letter in upper case."""
        self.converted += letter
        return letter.upper()


def test_only_inputs_missing_from_the_last_round_are_converted_again() -> None:
    """Inputs missing from a round are forgotten, so that the cache holds one round."""
    upper = Upper()
    recent = Recent(upper)
    for inputs, new in (("aab", "ab"), ("bca", "c"), ("b", ""), ("ab", "a")):
        upper.converted = ""
        assert "".join(recent.results(inputs)) == inputs.upper()
        assert upper.converted == new


def test_unfinished_round_keeps_the_results_of_the_last_one() -> None:
    """The reader stopped early because it had what it needed. The next text is like the one before."""
    upper = Upper()
    recent = Recent(upper)
    list(recent.results("ab"))
    next(recent.results("c"))
    list(recent.results("ab"))
    assert upper.converted == "abc"
