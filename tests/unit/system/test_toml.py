"""The limits of TOML that users write."""

import tomllib
import tracemalloc

import pytest

from rosterd.system.files import MIB, parse_toml

DOTS = "a." * 100


@pytest.mark.parametrize("part", ["a.", "a . ", '"a".', "'#'.", r'"\"".'])
@pytest.mark.parametrize("line", ["{}a = 1", "[{}a]", "[[{}a]]", "b = {{ {}a = 1 }}", "{}"])
def test_key_with_thousands_of_dots_is_refused_before_it_takes_memory(line, part):
    text = f'c = """\n"quoted" ""\n"""\n{line.format(part * 5000)}\n'
    tracemalloc.start()
    try:
        with pytest.raises(ValueError, match=r"^line 4: a key is nested more than 32 levels"):
            parse_toml(text)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 4 * MIB


@pytest.mark.parametrize(
    "text",
    [
        f'a = "{DOTS}"',
        f"a = '{DOTS}'",
        f'a = "\\" {DOTS}"',
        f'a = """\n"{DOTS}\n{DOTS}""""\nb = "{DOTS}"',
        f"a = '''\n'{DOTS}\n{DOTS}'''\nb = '\\'\nc = '{DOTS}'",
        f"a = 1 # {DOTS}",
        f'"{DOTS}" = 1',
        f"a = [{'1.5, ' * 100}]",
        "".join(f"a.b{number} = 1.5\n" for number in range(100)),
    ],
    ids=range(9),
)
def test_dots_that_nest_nothing_are_accepted(text):
    assert parse_toml(text) == tomllib.loads(text)
