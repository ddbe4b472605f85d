"""Running requests and first checks of the servers, for which the steps of a plan wait."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from rosterd.errors import ProxyGarbled
from rosterd.proxy.runtime_api.servers_state import parse_servers_state
from rosterd.proxy.runtime_api.stats import parse_sessions
from rosterd.proxy.runtime_api.worker import observation_of, parse_observation

RECORDED = (
    "# pxname,svname,qcur,qmax,scur,smax,slim,stot,bin,bout,\n"
    "nodes,web-1,0,0,2,5,,17,100,200,\n"
    "nodes,web-2,3,9,0,1,30,4,0,0,\n"
    "cache,web-1,1,1,1,1,,1,0,0,\n"
    "\n"
)
"""An answer of HAProxy 2.6.12, with the first ten of its columns."""

CELLS = st.one_of(st.integers(0, 10**6).map(str), st.sampled_from(["", "-1", "+1", " 1", "1.0", "0x1", "\u0663"]))
"""Values of a cell that should contain a number."""

OBSERVATION = (
    "Version: 2.6.12-1\nPid: 7\ndescription: rosterd:digest\n\n"
    "1\n# be_name srv_id srv_name srv_addr srv_op_state srv_admin_state srv_uweight srv_time_since_last_change "
    "srv_port srv_check_result srv_check_status srv_check_state srv_iweight srv_agent_state\n"
    "nodes 1 web-1 10.0.0.1 2 0 100 9 80 3 6 6 100 0\n\n"
)


def table(*rows: tuple[str, str, str, str], columns: str = "pxname,svname,qcur,scur") -> str:
    """Return an answer to `show stat` with these columns and rows."""
    return "\n".join((f"# {columns}", *(",".join(row) for row in rows), "", ""))


class TestSessions:
    """The answer to `show stat` for servers."""

    def test_running_and_queued_requests_are_added(self) -> None:
        """In both cases a client waits for a response. Two services may have servers of the same name."""
        assert parse_sessions(RECORDED) == {("nodes", "web-1"): 2, ("nodes", "web-2"): 3, ("cache", "web-1"): 2}

    def test_columns_are_found_by_name(self) -> None:
        """A newer HAProxy may have more columns, in another order."""
        assert parse_sessions(table(("5", "a", "4", "b"), columns="scur,svname,qcur,pxname")) == {("b", "a"): 9}

    def test_answer_without_servers_has_no_sessions(self) -> None:
        """HAProxy then sends the header alone."""
        assert parse_sessions(table()) == {}

    @pytest.mark.parametrize(
        "text",
        [
            "",
            "Unknown command\n\n",
            table(columns="pxname,svname,qcur"),
            table(("nodes", "web-1", "", "1")),
            table(("nodes", "web-1", "0", "-1")),
            table(("nodes", "web-1", "0", "\u0663")),
            "# pxname,svname,qcur,scur\nnodes,web-1,0\n\n",
            "\n\n",
        ],
    )
    def test_invalid_statistics_are_garbled(self, text: str) -> None:
        """The error names the command if a column, a number, a cell or the whole answer is missing."""
        with pytest.raises(ProxyGarbled, match="'show stat"):
            parse_sessions(text)

    def test_truncated_statistics_are_garbled(self) -> None:
        """A server with a missing line would look idle."""
        for end in range(len(RECORDED)):
            with pytest.raises(ProxyGarbled):
                parse_sessions(RECORDED[:end])

    @given(
        st.dictionaries(
            st.tuples(st.sampled_from(["nodes", "cache"]), st.from_regex(r"[A-Za-z0-9_.:-]{1,20}", fullmatch=True)),
            st.tuples(st.integers(0, 10**6), st.integers(0, 10**6)),
            max_size=6,
        )
    )
    def test_sessions_are_read_as_they_were_written(self, counts: dict[tuple[str, str], tuple[int, int]]) -> None:
        """Names and numbers are kept."""
        rows = [(service, name, str(queued), str(running)) for (service, name), (queued, running) in counts.items()]
        assert parse_sessions(table(*rows)) == {key: sum(pair) for key, pair in counts.items()}

    @given(st.text(), st.sampled_from(["", "# ", "# pxname,svname,qcur,scur\n"]))
    def test_any_other_text_is_garbled(self, text: str, head: str) -> None:
        """None of these texts has four cells, and no other exception is raised."""
        with pytest.raises(ProxyGarbled):
            parse_sessions(f"{head}x{text.replace(',', ' ')}\n\n")

    @given(st.lists(st.tuples(st.sampled_from(["a", "b"]), st.sampled_from(["1", "2"]), CELLS, CELLS), max_size=3))
    @example([("a", "1", "2", "3")])
    @example([("a", "1", "-2", "3")])
    def test_each_cell_is_a_count_or_garbled(self, rows: list[tuple[str, str, str, str]]) -> None:
        """A number consists of ASCII digits only: no sign, no blank, no digit of another script."""
        if all(cell.isascii() and cell.isdecimal() for row in rows for cell in row[2:]):
            expected = {(service, name): int(queued) + int(running) for service, name, queued, running in rows}
            assert parse_sessions(table(*rows)) == expected
        else:
            with pytest.raises(ProxyGarbled):
                parse_sessions(table(*rows))


class TestObservation:
    """Sessions in an observation of HAProxy."""

    def test_observation_without_statistics_has_no_sessions(self) -> None:
        """The mapping is empty, not filled with zeros."""
        assert parse_observation(OBSERVATION).sessions == {}

    def test_few_servers_are_queried_one_by_one(self) -> None:
        """The answer has a table for each of them. More than twenty servers are queried by one command."""
        few = observation_of([("nodes", 7), ("other", 8)])
        assert few == "show info;show servers state;show stat -1 4 7;show stat -1 4 8"
        assert observation_of([]) == "show info;show servers state"
        assert observation_of([("nodes", number) for number in range(21)]).endswith(";show stat -1 4 -1")
        assert observation_of([("nodes", number) for number in range(20)]).endswith(";show stat -1 4 19")
        answer = OBSERVATION + table(("nodes", "a", "1", "2")) + table(("other", "b", "0", "0")) + table()
        assert parse_observation(answer).sessions == {("nodes", "a"): 3, ("other", "b"): 0}

    def test_observation_with_statistics_is_read_completely(self) -> None:
        """The servers' state and their sessions are read from one answer."""
        running = parse_observation(OBSERVATION + RECORDED)
        assert list(running.backends["nodes"]) == ["web-1"]
        assert running.sessions["nodes", "web-1"] == 2

    def test_truncated_observation_never_shows_fewer_requests(self) -> None:
        """The answer is garbled, or it looks like an answer without statistics."""
        whole = OBSERVATION + RECORDED
        for end in range(len(OBSERVATION), len(whole)):
            try:
                running = parse_observation(whole[:end])
            except ProxyGarbled:
                continue
            assert running.sessions == {}


class TestChecked:
    """End of a server's first health check."""

    @pytest.mark.parametrize(
        ("state", "result", "checked"),
        [
            pytest.param(0, 0, True, id="no check"),
            pytest.param(6, 0, False, id="not yet"),
            pytest.param(14, 0, False, id="not yet, and in maintenance"),
            pytest.param(6, 2, True, id="failed"),
            pytest.param(6, 3, True, id="passed"),
            pytest.param(6, 4, True, id="passed, but going"),
            pytest.param(7, 0, True, id="a later one under way"),
            pytest.param(
                2,
                0,
                False,
                id="configured, but not enabled",
            ),
        ],
    )
    def test_first_check_has_ended_if_state_and_result_show_it(self, state: int, result: int, checked: bool) -> None:  # noqa: FBT001  a table's column
        """HAProxy's management guide lists the bits of srv_check_state and the numbers of srv_check_result."""
        text = OBSERVATION.partition("\n\n")[2].replace(" 3 6 6 100 0\n", f" {result} 6 {state} 100 0\n")
        found = parse_servers_state(text)["nodes"]["web-1"]
        assert (found.checked, found.checking) == (checked, False)

    def test_first_check_has_not_ended_before_its_server_is_up(self) -> None:
        """Otherwise a server that has just become healthy would be reported as down."""
        row = "nodes 1 web-1 10.0.0.1 2 0 100 9 80 3 6 6 100 0\n"
        text = OBSERVATION.partition("\n\n")[2]
        for state, is_untried in (7, True), (6, False):
            stopping = f"nodes 1 web-1 10.0.0.1 3 0 100 9 80 3 6 {state} 100 0\n"
            found = parse_servers_state(text.replace(row, stopping))["nodes"]["web-1"]
            assert (found.up, found.is_untried) == (False, is_untried)
