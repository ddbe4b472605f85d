"""Traffic figures, read from answers of several HAProxy versions."""

from itertools import pairwise
from pathlib import Path

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from rosterd.errors import ProxyGarbled
from rosterd.proxy.runtime_api.stats import NOT_ASKED, Figures, Reading, Traffic, TrafficAnswer, figures_in

RECORDED = Path(__file__).parents[3] / "fixtures" / "haproxy"
COLUMNS = "pxname,svname,qcur,scur,econ,eresp,lastchg,rate,check_status"


def answer_with(*rows: str, columns: str = COLUMNS) -> str:
    """Return an answer with these rows."""
    return "\n".join((f"# {columns}", *rows, "", ""))


@pytest.mark.parametrize("version", ["2.6", "2.8", "3.0", "3.2", "3.4"])
def test_recorded_answers_are_read(version: str) -> None:
    """The answer has a row for each server and one for the service. A server without a check has no result."""
    figures = dict(figures_in((RECORDED / version / "stat.txt").read_text(encoding="utf-8")))
    assert len(figures) == 9
    assert figures["nodes", "ready"] == Figures(0, 0, 0, 0, "L4CON", 0)
    assert figures["nodes", "drained"].check == "INI"
    assert figures["nodes", "v6"].check == ""
    assert figures["nodes", None] == Figures(0, 0, 0, 0, "", 0)


def test_each_traffic_figure_is_read() -> None:
    """Failed connections and failed responses are added. A running check does not hide the last result."""
    text = answer_with(
        "nodes,web-1,3,7,1,20,65,40,* L7OK", "nodes,BACKEND,5,12,1,20,99,80,", "other,web-1,0,0,0,0,0,0,"
    )
    assert dict(figures_in(text)) == {
        ("nodes", "web-1"): Figures(sessions=7, queue=3, rate=40, errors=21, check="L7OK", health_age_s=65),
        ("nodes", None): Figures(sessions=12, queue=5, rate=80, errors=21, check="", health_age_s=99),
        ("other", "web-1"): Figures(0, 0, 0, 0, "", 0),
    }


@pytest.mark.parametrize(
    "text",
    [
        "",
        "Unknown command\n\n",
        answer_with(columns="pxname,svname,qcur,scur,econ,eresp,lastchg,rate"),
        answer_with("nodes,web-1,0,0,0,0,0"),
        answer_with("nodes,web-1,0,0,0,0,0,,"),
        answer_with("nodes,web-1,0,-1,0,0,0,0,"),
        answer_with("nodes,web-1,0,0,0,0,0,0,")[:-1],
    ],
)
def test_invalid_traffic_figures_are_garbled(text: str) -> None:
    """A column or a number is missing, or the answer was cut short."""
    with pytest.raises(ProxyGarbled, match="'show stat -1 6 -1'"):
        list(figures_in(text))


@given(st.text())
def test_any_other_text_is_garbled(text: str) -> None:
    """None of these texts has nine cells, and no other exception is raised."""
    with pytest.raises(ProxyGarbled):
        list(figures_in(answer_with(f"nodes,web-1,{text.replace(',', ' ')}")))


CELLS = st.one_of(st.integers(0, 10**6).map(str), st.sampled_from(["", "-1", "+1", " 1", "1.0", "0x1", "\u0663"]))
"""Values of a cell that should contain a number."""


@given(st.lists(CELLS, min_size=6, max_size=6))
@example(["1", "2", "3", "4", "5", "6"])
@example(["1", "2", "3", "-4", "5", "6"])
def test_each_cell_is_a_figure_or_garbled(cells: list[str]) -> None:
    """A number consists of ASCII digits only: no sign, no blank, no digit of another script."""
    text = answer_with(f"nodes,web-1,{','.join(cells)},L7OK")
    if all(cell.isascii() and cell.isdecimal() for cell in cells):
        queue, sessions, unconnected, unanswered, age, rate = map(int, cells)
        expected = Figures(sessions, queue, rate, unconnected + unanswered, "L7OK", age)
        assert dict(figures_in(text)) == {("nodes", "web-1"): expected}
    else:
        with pytest.raises(ProxyGarbled):
            list(figures_in(text))


@given(st.lists(st.integers(0, 40)))
def test_answer_that_is_read_in_parts_has_the_same_figures(numbers: list[int]) -> None:
    """The parts are lines, as many as have arrived; they may end between two tables."""
    table = (RECORDED / "3.0" / "stat.txt").read_text(encoding="utf-8")
    lines = (2 * table).splitlines(keepends=True)
    answer, whole = TrafficAnswer(), TrafficAnswer()
    whole.read(2 * table)
    cuts = sorted({0, len(lines), *(number % len(lines) for number in numbers)})
    for begin, end in pairwise(cuts):
        answer.read("".join(lines[begin:end]))
    assert answer.traffic() == whole.traffic()
    assert len(answer.traffic().servers) == 8


def test_answer_that_ends_too_early_has_no_figures() -> None:
    answer = TrafficAnswer()
    for lines in "", f"# {COLUMNS}\n", "nodes,web-1,0,0,0,0,0,0,\n":
        answer.read(lines)
        with pytest.raises(ProxyGarbled, match="'show stat -1 6 -1' was cut short"):
            answer.traffic()
    answer.read("\n")
    assert len(answer.traffic().servers) == 1


def test_unknown_servers_and_services_have_no_figures() -> None:
    """There are no figures for a name that is not in HAProxy's answer, or while HAProxy does not answer."""
    figures = Figures(1, 2, 3, 4, "L7OK", 5)
    reading = Reading(0.0, Traffic({"nodes": figures}, {("nodes", "web-1"): figures}), "")
    assert reading.of_server("nodes", "web-1") == reading.of_service("nodes") == figures
    assert reading.of_server("nodes", "web-2") is reading.of_service("other") is None
    assert NOT_ASKED.of_server("nodes", "web-1") is NOT_ASKED.of_service("nodes") is None
