"""The diff of `rosterd apply`."""

from pathlib import Path

from rosterd.cli.apply.diff import diff_of
from rosterd.cli.apply.edit import Change, File
from rosterd.system.files import Rights


def diff(old, new):
    files = (File(each, Rights(0o644)) for each in (old, new))
    return diff_of(Change(Path("a.lst"), *files), Path("/etc"))


def test_scattered_changes_in_a_list_of_a_million_are_found():
    lines = [b"%d\n" % number for number in range(1_000_000)]
    found = diff(b"".join(lines), b"".join(line for number, line in enumerate(lines) if number % 1000))
    assert found[:2] == ["--- /etc/a.lst", "+++ /etc/a.lst"]
    assert [line for line in found[2:] if line[0] in "+-"] == [f"-{number}" for number in range(0, 1_000_000, 1000)]


def test_file_that_is_not_utf8_has_a_diff():
    assert diff(b"a\n", b"\xe4\n")[-2:] == ["-a", "+\ufffd"]
