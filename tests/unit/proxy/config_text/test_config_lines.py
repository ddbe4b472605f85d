"""How HAProxy's configuration is split into lines, words and sections."""

import pytest

from rosterd.proxy.config_text.lines import ConfigSection, config_lines, template_numbers
from rosterd.proxy.config_text.parser import read_contents


@pytest.mark.parametrize(
    ("line", "written", "words"),
    [
        ("  server  web1\t10.0.0.1:80  check # no", ["server", "web1", "10.0.0.1:80", "check"], None),
        ('acl a path "/x y" # no', ["acl", "a", "path", '"/x y"'], ["acl", "a", "path", "/x y"]),
        (
            "http-request set-header X 'a # b'",
            ["http-request", "set-header", "X", "'a # b'"],
            [None, None, None, "a # b"],
        ),
        (r"acl a path /x\ y\#z", ["acl", "a", "path", r"/x\ y\#z"], ["acl", "a", "path", "/x y#z"]),
        (r'log-format "say \"hi\" $NAME"', ["log-format", r'"say \"hi\" $NAME"'], ["log-format", 'say "hi" $NAME']),
        ('"server" we"b"1 x', ['"server"', 'we"b"1', "x"], ["server", "web1", "x"]),
    ],
)
def test_line_is_split_into_the_words_that_haproxy_reads(
    line: str, written: list[str], words: list[str | None] | None
) -> None:
    """Comments are left out; `written` keeps quotes and escapes."""
    (found,) = config_lines(line)
    assert list(found.written) == written
    expected = written if words is None else [word or kept for word, kept in zip(words, written, strict=True)]
    assert list(found.words) == expected


def test_each_line_has_its_section_condition_and_number() -> None:
    """Blank lines and comments are counted but not returned."""
    text = (
        'global\n\n# comment\n daemon\ndefaults base\nbackend "no des" from base\n'
        " .if defined(X)\n server a b\n .endif\n server c d"
    )
    lines = list(config_lines(text))
    assert [line.number for line in lines] == [1, 4, 5, 6, 7, 8, 9, 10]
    assert [line.is_conditional for line in lines] == [False] * 4 + [True, True, False, False]
    assert lines[-1].section == ConfigSection("backend", "no des", "base", 'backend "no des" from base')
    assert [line.number for line in lines if line.begins_section] == [1, 5, 6]


@pytest.mark.parametrize(
    "keyword",
    [
        *(
            "global",
            "defaults",
            "frontend",
            "backend",
            "listen",
            "peers",
            "resolvers",
            "userlist",
            "mailers",
            "program",
        ),
        *("http-errors", "ring", "cache", "log-forward", "log-profile", "fcgi-app", "crt-store", "traces", "acme"),
        "healthcheck",
    ],
)
def test_section_ends_where_another_one_begins(keyword: str) -> None:
    """This holds for every section keyword of the supported HAProxy versions.

    Otherwise the lines of the new section would be read as lines of the backend above it.
    """
    lines = list(config_lines(f"backend nodes\n    balance leastconn\n{keyword} other\n    balance first\n"))
    assert [line.section.keyword for line in lines] == ["backend", "backend", keyword, keyword]
    assert [line.begins_section for line in lines] == [True, False, True, False]


def test_vertical_tab_and_form_feed_do_not_end_a_line() -> None:
    """Python's `splitlines` ends lines at characters that HAProxy reads as part of the line."""
    assert len(list(config_lines("server a b\x0bserver c d\x85e"))) == 1


@pytest.mark.parametrize(
    ("text", "numbers"), [("3", range(1, 4)), ("2-4", range(2, 5)), ("x", range(0)), ("1-", range(0)), ("", range(0))]
)
def test_server_template_makes_the_servers_of_its_range(text: str, numbers: range) -> None:
    """`N` counts from 1 and `LOW-HIGH` from LOW. Any other text makes no server."""
    assert template_numbers(text) == numbers


QUOTED = (
    'global\n stats socket "/run/r.sock" level admin\nbackend "nodes"\n "server" "web1" 10.0.0.1:80 id 7 weight 5\n'
)


def test_quoted_names_are_read_like_plain_names() -> None:
    """HAProxy ignores quotes around the name of a section, a keyword or a server."""
    contents = read_contents(QUOTED, {"nodes": {"web1"}})
    assert list(contents.options) == [("nodes", "web1")]
