"""Explanation of a configuration that HAProxy rejects."""

from rosterd.errors import ConfigRefused
from rosterd.proxy.config_text.diagnostics import explain
from rosterd.proxy.config_text.origins import Origins
from rosterd.proxy.config_text.without_values import RefusedFile
from rosterd.proxy.failure_text import failure_for_log

TEMPLATE = """\
{% for service in services %}
backend {{ service.name }}
    balance {{ service.balance }}
    option httpchk
{% for server in service.servers %}
    server {{ server.name }} {{ server.address }}
    {%- if server.state == "maint" %} disabled{% endif +%}
{% endfor %}
{% endfor %}
frontend a
    option httplog
    {{ anything }}
frontend b
    option httplog
"""
TEXT = "backend nodes\n    balance wrong\n    option httpchk\n    server a 10.0.0.1 disabled\nfrontend a\n"
ORIGINS = Origins({"t.j2": TEMPLATE})


def template_line(line: str, template: str) -> int | None:
    origin = Origins({"t.j2": template}).of(line)
    return origin and origin.line


def test_explanation_quotes_each_line_named_in_the_message() -> None:
    """HAProxy's message is kept. The quote explains its line number after the candidate file is deleted."""
    message = "parsing [/x/h.cfg:2] : unknown algorithm\nparsing [/x/h.cfg:2] : again"
    assert explain(message, "/x/h.cfg", TEXT, ORIGINS) == (
        f"t.j2:3: HAProxy refuses this line\n{message}\nline 2 is: balance wrong, from line 3 of the template"
    )


def test_line_that_does_not_exist_is_not_quoted() -> None:
    """The last line of a text is empty, and a message may name another file."""
    for message in ("[/x/h.cfg:6] : short", "[/x/h.cfg:99] : long", "[/x/other:2] : other", "no number"):
        assert explain(message, "/x/h.cfg", TEXT, ORIGINS) == message


def test_template_line_is_named_only_if_no_other_line_can_produce_the_text() -> None:
    """Both frontends contain the same line, and a line that consists of an expression can produce any text."""
    assert template_line("    option httpchk", TEMPLATE) == 4
    assert template_line("backend nodes", TEMPLATE) == 2
    assert template_line("    option httplog", TEMPLATE) is None
    assert template_line("bogus", TEMPLATE) is None
    assert template_line("", TEMPLATE) is None


def test_line_continued_by_the_next_template_line_is_found() -> None:
    """The template removes the line break between the two lines."""
    assert template_line("    server a 10.0.0.1 disabled", TEMPLATE) == 6


def test_line_that_ends_with_literal_words_is_found_with_the_words_of_the_next_line() -> None:
    """The template line is found whether or not its condition adds a word."""
    template = "global\n    log {{ log }} local0\n    {%- if quiet %} notice{% endif +%}\n    maxconn 9\n"
    assert template_line("    log 10.0.0.1 local0 notice", template) == 2
    assert template_line("    log 10.0.0.1 local0", template) == 2
    assert template_line("    log 10.0.0.1 local1", template) is None
    plain = "frontend a\n    bind :80\n    {%- if tls %} ssl{% endif +%}\n"
    assert template_line("    bind :80 ssl", plain) == 2
    joined = "frontend a\n    bind :80\n    {{- tls }} crt a.pem\n"
    assert template_line("    bind :80 ssl crt a.pem", joined) == 2


def test_line_added_by_the_daemon_is_quoted_without_a_template_line() -> None:
    """The daemon adds lines that the template does not have."""
    text = "global\n    server-state-file wrong\n"
    assert explain("[/x/h.cfg:2] : no", "/x/h.cfg", text, ORIGINS).endswith("line 2 is: server-state-file wrong")


def test_template_line_is_found_by_at_least_four_literal_characters() -> None:
    """A template line with three literal characters and an expression matches too many lines."""
    assert template_line("ab1234", "ab{{ x }}\n") is None
    assert template_line("abcd1234", "abcd{{ x }}\n") == 1


def test_quotes_are_bounded_in_number_and_length() -> None:
    """HAProxy may name a hundred lines, and a line may have thousands of characters."""
    lines = [f"line {number} {'x' * 300}" for number in range(1, 8)]
    message = " ".join(f"[/h.cfg:{number}]" for number in range(1, 8))
    _, *quotes = explain(message, "/h.cfg", "\n".join(lines), Origins({})).split("\n")
    assert quotes == [f"line {number} is: {lines[number - 1][:200]}" for number in range(1, 6)]


def logged(error: ConfigRefused, text: str, sources: dict[str, str]) -> str:
    return failure_for_log(error, RefusedFile("/h.cfg", text, Origins(sources)))


def test_refusal_for_the_log_begins_with_the_template_and_has_no_value() -> None:
    """A line of an included file has that file. The daemon's own line has no origin, and comes last."""
    text = "global\n    server-state-file hunter1\nlisten a\n    stats auth hunter2\n    hunter3\n"
    error = ConfigRefused("[/h.cfg:2] : 'hunter1'\n[/h.cfg:4] : 'hunter2'\n[/h.cfg:5] : unknown keyword 'hunter3'")
    sources = {"t.j2": "global\nlisten a\n    stats auth {{ password }}\n", "part.j2": "    hunter3\n"}
    assert logged(error, text, sources) == (
        "t.j2:3: HAProxy refuses this `stats auth` line, and part.j2:1, and /h.cfg:2 `server-state-file` "
        "(unknown keyword); run `rosterd check`"
    )


def test_line_that_several_sections_have_is_found_by_its_position() -> None:
    sections = "frontend a\n    bind :80\nfrontend b\n    bind :80\n"
    error = ConfigRefused("").logged_as("[/h.cfg:5] : bind :80: it is taken")
    assert logged(error, f"global\n{sections}", {"t.j2": sections}) == "t.j2:4: bind :80: it is taken"
    assert logged(error, f"global\n{sections}{sections}", {"t.j2": sections}) == error.for_log
