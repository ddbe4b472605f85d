from collections.abc import Callable
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.errors import ProxyGarbled
from rosterd.model import AdminState, RunningServer
from rosterd.model.running import CheckFailure
from rosterd.proxy.runtime_api.master import (
    Messages,
    ReloadAnswer,
    ReloadOutcome,
    Worker,
    parse_messages,
    parse_proc,
    parse_reload,
)
from rosterd.proxy.runtime_api.servers_state import parse_servers_state, parse_state
from rosterd.proxy.runtime_api.worker import parse_info, parse_observation

FIXTURES = Path(__file__).parents[3] / "fixtures" / "haproxy"
VERSIONS = ("2.6", "2.8", "3.0", "3.2", "3.4")
COLUMNS = (
    "srv_time_since_last_change",
    "be_name",
    "srv_id",
    "srv_name",
    "srv_addr",
    "srv_op_state",
    "srv_admin_state",
    "srv_uweight",
    "srv_port",
    "srv_check_result",
    "srv_check_status",
    "srv_check_state",
    "srv_iweight",
    "srv_agent_state",
)


def recorded(version: str, name: str) -> str:
    """Return a recorded answer of a real HAProxy."""
    return (FIXTURES / version / name).read_text(encoding="utf-8")


@pytest.fixture(params=VERSIONS)
def version(request: pytest.FixtureRequest) -> str:
    """A version of HAProxy whose answers were recorded."""
    return str(request.param)


def state_table(*rows: dict[str, str]) -> str:
    """Return a complete answer to `show servers state` with these rows. Columns that a row leaves out are 0."""
    defaults = dict.fromkeys(COLUMNS, "0")
    lines = [" ".join({**defaults, **row}[column] for column in COLUMNS) for row in rows]
    return "\n".join(["1", f"# {' '.join(COLUMNS)}", *lines, "", ""])


class TestObservation:
    """The state of HAProxy, read from the answers to both questions."""

    def test_observation_has_the_process_and_the_structure(self, version: str) -> None:
        """The version, the worker's pid and the digest in the description are read."""
        running = parse_observation(recorded(version, "observation.txt"))
        assert running.version.startswith(version)
        assert running.pid > 1
        assert running.structure == "first"

    def test_stopping_worker_is_recognised(self, version: str) -> None:
        """Such a worker must not be taken for the one that serves."""
        text = recorded(version, "observation.txt")
        assert parse_observation(text).stopping is False
        assert parse_observation(text.replace("\nStopping: 0\n", "\nStopping: 1\n")).stopping is True

    def test_servers_have_their_state_from_the_file_and_the_operator(self, version: str) -> None:
        """Weight, state, address and health are read, also for servers that an operator changed by hand."""
        servers = parse_observation(recorded(version, "observation.txt")).backends["nodes"]
        local = IPv4Address("127.0.0.1")
        ready, drain, maint = AdminState.READY, AdminState.DRAIN, AdminState.MAINT
        assert servers == {
            "ready": RunningServer(
                "ready",
                17,
                local,
                3001,
                20,
                ready,
                up=False,
                checked=True,
                check_failure=CheckFailure.REFUSED,
            ),
            "drained": RunningServer("drained", 18, local, 3002, 0, ready, up=True, checked=False),
            "disabled": RunningServer(
                "disabled", 19, local, 3003, 5, maint, up=False, checked=False, disabled_in_file=True
            ),
            "v6": RunningServer("v6", 20, IPv6Address("::1"), 3004, 7, ready, up=True, checked=True),
            "last": RunningServer("last", 2147483647, local, 3005, 1, ready, up=True, checked=True),
            "by_hand": RunningServer("by_hand", 21, local, 3006, 9, drain, up=True, checked=True),
            "enabled_by_hand": RunningServer("enabled_by_hand", 22, local, 3007, 9, ready, up=True, checked=True),
            "unix_socket": RunningServer("unix_socket", 23, None, 0, 1, ready, up=True, checked=True),
        }

    def test_backend_without_servers_is_not_listed(self, version: str) -> None:
        """HAProxy leaves the backend out of a complete answer."""
        assert parse_observation(recorded(version, "observation_no_servers.txt")).backends == {}

    @pytest.mark.parametrize("description", ["description: shop balancer\n", ""])
    def test_configuration_of_another_program_has_no_structure(self, description: str) -> None:
        """With another description, or none, the structure is empty and equals no digest."""
        text = recorded("2.6", "observation.txt").replace("description: rosterd:first\n", description)
        assert parse_observation(text).structure == ""

    def test_truncated_observation_is_garbled(self, version: str) -> None:
        """A worker that dies while it answers must not look like one with fewer servers."""
        whole = recorded(version, "observation.txt")
        for end in range(len(whole)):
            with pytest.raises(ProxyGarbled):
                parse_observation(whole[:end])


class TestInfo:
    """The answer to `show info`."""

    def test_missing_field_is_named(self) -> None:
        """The error names the command and the field."""
        with pytest.raises(ProxyGarbled, match="'show info' lacks Pid"):
            parse_info("Version: 2.6.12\nUptime_sec: 4\n")

    def test_invalid_number_is_quoted(self) -> None:
        """The quoted value shows where to look."""
        with pytest.raises(ProxyGarbled, match=r"'show info'.*'many'"):
            parse_info("Version: 2.6.12\nPid: many\nUptime_sec: 4\n")


class TestServersState:
    """The answer to `show servers state`."""

    def test_unchanged_server_is_the_same_object(self) -> None:
        """The time since the last change differs each second and is ignored."""
        first, *later, changed, back = (
            parse_servers_state(state_table({"srv_time_since_last_change": age, "srv_uweight": weight}))["0"]["0"]
            for age, weight in (("1", "10"), ("200", "10"), ("201", "10"), ("3", "10"), ("4", "20"), ("5", "10"))
        )
        assert all(each is first for each in later)
        assert (changed.weight, back) == (20, first)

    def test_running_checks_are_listed_whichever_rows_are_known(self) -> None:
        rests = {"srv_check_status": "15", "srv_check_result": "3", "srv_check_state": "6", "srv_id": "7"}
        runs = {**rests, "srv_check_result": "0", "srv_check_state": "7"}
        polls = (rests, runs), (rests, runs), (runs, runs), (runs, rests), (rests, rests)
        tables = (state_table({**one, "srv_name": "a"}, {**other, "srv_name": "b"}) for one, other in polls)
        found = [parse_state(table).checking.get("0") for table in tables]
        assert found == [["b"], ["b"], ["a", "b"], ["a"], None]

    @pytest.mark.parametrize("place", [2, 3, 4])
    def test_short_row_is_refused_beside_known_ones(self, place: int) -> None:
        table = state_table({"srv_name": "a"}, {"srv_name": "b"})
        parse_state(table)
        lines = table.split("\n")
        lines.insert(place, "1 short")
        with pytest.raises(ProxyGarbled, match="short'"):
            parse_state("\n".join(lines))

    def test_server_is_unchanged_while_a_later_check_runs(self) -> None:
        """During a later check HAProxy has the last status but no result; during the first check it has neither."""
        columns = {"srv_op_state": "2", "srv_check_status": "15", "srv_check_result": "3", "srv_check_state": "6"}
        running = {**columns, "srv_check_result": "0", "srv_check_state": "7"}
        quiet, later = (parse_servers_state(state_table(row)) for row in (columns, running))
        assert later is quiet
        for status in ("0", "1", "2"):
            first = parse_servers_state(state_table({**running, "srv_check_status": status}))["0"]["0"]
            assert (first.checked, first.checking) == (False, True)

    @pytest.mark.parametrize(
        ("bits", "state"),
        [
            (0x00, AdminState.READY),
            (0x01, AdminState.MAINT),
            (0x02, AdminState.READY),
            (0x04, AdminState.READY),
            (0x05, AdminState.MAINT),
            (0x08, AdminState.DRAIN),
            (0x09, AdminState.MAINT),
            (0x10, AdminState.READY),
            (0x11, AdminState.MAINT),
            (0x20, AdminState.MAINT),
            (0x40, AdminState.READY),
        ],
    )
    def test_admin_bits_are_read_as_a_state(self, bits: int, state: AdminState) -> None:
        """Maintenance takes precedence over drain.

        The bits for `disabled` in the file (4) and a name set by hand (64) keep no server out.
        """
        backends = parse_servers_state(state_table({"srv_admin_state": str(bits)}))
        assert backends["0"]["0"].state is state

    @pytest.mark.parametrize(("bits", "is_disabled"), [(0x01, False), (0x04, False), (0x05, True), (0x24, True)])
    def test_maintenance_by_the_file_is_recognised(self, bits: int, is_disabled: bool) -> None:  # noqa: FBT001  a table's column
        """The bit of the file stays set after `enable server`, and applies only while the server is in maintenance."""
        server = parse_servers_state(state_table({"srv_admin_state": str(bits)}))["0"]["0"]
        assert server.disabled_in_file is is_disabled

    @pytest.mark.parametrize(
        ("bits", "state", "out_by_tracked"),
        [
            (0x00, AdminState.READY, AdminState.READY),
            (0x02, AdminState.READY, AdminState.MAINT),
            (0x03, AdminState.MAINT, AdminState.MAINT),
            (0x10, AdminState.READY, AdminState.DRAIN),
            (0x09, AdminState.MAINT, AdminState.READY),
        ],
    )
    def test_state_of_the_tracked_server_is_kept_apart(
        self, bits: int, state: AdminState, out_by_tracked: AdminState
    ) -> None:
        """The server's own state is unchanged, but the server is not up."""
        row = {"srv_admin_state": str(bits), "srv_op_state": "2"}
        server = parse_servers_state(state_table(row))["0"]["0"]
        assert (server.state, server.out_by_tracked) == (state, out_by_tracked)
        assert server.up is (out_by_tracked is AdminState.READY)

    @pytest.mark.parametrize(
        ("agent_state", "bits", "state", "out_by_agent", "weight"),
        [
            pytest.param(0, 0x08, AdminState.DRAIN, AdminState.READY, 50, id="no agent, drain by hand"),
            pytest.param(0x16, 0x00, AdminState.READY, AdminState.READY, 100, id="agent on"),
            pytest.param(0x17, 0x08, AdminState.READY, AdminState.DRAIN, 100, id="drain by the agent, asked just now"),
            pytest.param(0x16, 0x01, AdminState.READY, AdminState.MAINT, 100, id="maintenance by the agent"),
            pytest.param(0x16, 0x05, AdminState.MAINT, AdminState.READY, 100, id="disabled in the file"),
            pytest.param(
                0x16, 0x04, AdminState.MAINT, AdminState.READY, 100, id="disabled in the file, agent reports up"
            ),
            pytest.param(0x12, 0x08, AdminState.DRAIN, AdminState.READY, 50, id="agent off, drain by hand"),
            pytest.param(0x12, 0x00, AdminState.READY, AdminState.READY, 50, id="agent off"),
        ],
    )
    def test_agent_does_not_change_the_configured_weight_and_state(
        self, agent_state: int, bits: int, state: AdminState, out_by_agent: AdminState, weight: int
    ) -> None:
        """A server that its agent takes out is not up."""
        row = {"srv_agent_state": str(agent_state), "srv_admin_state": str(bits), "srv_uweight": "50"}
        server = parse_servers_state(state_table({**row, "srv_iweight": "100", "srv_op_state": "2"}))["0"]["0"]
        assert (server.state, server.out_by_agent, server.weight) == (state, out_by_agent, weight)
        assert server.up is (out_by_agent is AdminState.READY)
        assert server.initial_weight == (100 if agent_state else 0)

    @pytest.mark.parametrize(
        ("agent_state", "weights", "out_by_agent"),
        [
            pytest.param(0x16, ("0", "100"), AdminState.DRAIN, id="0%"),
            pytest.param(0x16, ("1", "100"), AdminState.READY, id="1%"),
            pytest.param(0x16, ("0", "0"), AdminState.READY, id="a percentage of nothing"),
            pytest.param(0x12, ("0", "100"), AdminState.READY, id="agent off"),
            pytest.param(0, ("0", "100"), AdminState.READY, id="no agent"),
        ],
    )
    def test_weight_zero_by_the_agent_is_a_drain(
        self, agent_state: int, weights: tuple[str, str], out_by_agent: AdminState
    ) -> None:
        """A server with 0% by its agent gets no requests, so it is not up."""
        weight, initial = weights
        row = {"srv_agent_state": str(agent_state), "srv_uweight": weight, "srv_iweight": initial, "srv_op_state": "2"}
        server = parse_servers_state(state_table(row))["0"]["0"]
        assert (server.out_by_agent, server.state) == (out_by_agent, AdminState.READY)
        assert server.up is (out_by_agent is AdminState.READY)

    @pytest.mark.parametrize(
        ("result", "check_state", "is_checked"),
        [(0, 6, False), (0, 7, False), (2, 7, False), (2, 6, True), (3, 6, True), (3, 7, True)],
    )
    def test_failed_check_counts_once_it_has_ended(
        self,
        result: int,
        check_state: int,
        is_checked: bool,  # noqa: FBT001  a table's column
    ) -> None:
        """HAProxy 3.2 shows the result a moment before the server is down."""
        row = {"srv_check_result": str(result), "srv_check_state": str(check_state), "srv_op_state": "2"}
        server = parse_servers_state(state_table(row))["0"]["0"]
        assert (server.checked, server.checking) == (is_checked, not is_checked and check_state == 7)

    def test_failed_check_is_reported_before_the_server_is_down(self) -> None:
        """HAProxy takes a server down only after several failures."""
        failures = [
            parse_servers_state(state_table({"srv_op_state": state, "srv_check_status": "8"}))["0"]["0"].check_failure
            for state in ("2", "0")
        ]
        assert failures == [CheckFailure.REFUSED] * 2

    @pytest.mark.parametrize(
        ("check_state", "is_off", "is_checked"), [(0, False, True), (2, True, False), (6, False, False)]
    )
    def test_configured_check_may_be_disabled(self, check_state: int, is_off: bool, is_checked: bool) -> None:  # noqa: FBT001  a table
        """The check of a server that was just added is disabled. A server without a check needs no result."""
        server = parse_servers_state(state_table({"srv_check_state": str(check_state)}))["0"]["0"]
        assert (server.check_off, server.checked, server.checking) == (is_off, is_checked, False)

    def test_error_for_a_truncated_answer_quotes_its_last_line(self) -> None:
        """The last line shows how much HAProxy has sent."""
        with pytest.raises(
            ProxyGarbled, match=r"^HAProxy's answer to 'show servers state' was cut short after '# be'$"
        ):
            parse_servers_state("1\n# be")
        with pytest.raises(ProxyGarbled, match=r"was cut short after ''$"):
            parse_servers_state("\n")

    @pytest.mark.parametrize(
        ("change", "rising"),
        [
            ({}, True),
            ({"srv_check_status": "17"}, False),
            ({"srv_op_state": "2"}, False),
            ({"srv_admin_state": "1"}, False),
            ({"srv_check_state": "2"}, False),
            ({"srv_agent_state": "22"}, False),
        ],
    )
    def test_server_is_rising_while_it_is_down_and_its_check_passes(self, change, rising) -> None:
        row = {"srv_op_state": "0", "srv_check_state": "6", "srv_check_status": "15", "srv_check_result": "3"}
        assert parse_servers_state(state_table(row | change))["0"]["0"].rising is rising

    @pytest.mark.parametrize(("op_state", "up"), [(0, False), (1, True), (2, True), (3, False)])
    def test_server_is_up_if_its_operational_state_takes_traffic(self, op_state: int, up: bool) -> None:  # noqa: FBT001  a table's column
        """Starting and running servers take traffic; stopped and stopping servers do not."""
        assert parse_servers_state(state_table({"srv_op_state": str(op_state)}))["0"]["0"].up is up

    @pytest.mark.parametrize(
        "text",
        [
            "",
            "\n\n",
            "Unknown command: 'show'\n\n",
            "2\n# be_name\n\n",
            "1\nbe_name\n\n",
            "1\n# be_id be_name srv_id\n\n",
            state_table({"srv_uweight": "-1"}),
            state_table({}).replace("1\n", "2\n", 1),
            state_table({"srv_id": "x"}),
            state_table({"srv_id": "1" * 20}),
            state_table({"srv_port": "٣"}),
            state_table({"srv_name": "a b"}),
        ],
    )
    def test_invalid_server_state_is_garbled(self, text: str) -> None:
        """This holds for another format, a missing column, a row of another length and an invalid number."""
        with pytest.raises(ProxyGarbled, match="'show servers state'"):
            parse_servers_state(text)

    @given(
        st.dictionaries(
            st.from_regex(r"[A-Za-z0-9_.:-]{1,20}", fullmatch=True),
            st.tuples(st.integers(1, 2**31 - 1), st.ip_addresses(), st.integers(0, 65535), st.integers(0, 256)),
            max_size=6,
        )
    )
    def test_each_server_is_read_as_it_was_written(
        self, servers: dict[str, tuple[int, IPv4Address | IPv6Address, int, int]]
    ) -> None:
        """Names, ids, addresses, ports and weights are kept."""
        rows = [
            {
                "be_name": "nodes",
                "srv_name": name,
                "srv_id": str(number),
                "srv_addr": str(address),
                "srv_port": str(port),
                "srv_uweight": str(weight),
            }
            for name, (number, address, port, weight) in servers.items()
        ]
        read = parse_servers_state(state_table(*rows)).get("nodes", {})
        assert {name: (s.id, s.address, s.port, s.weight) for name, s in read.items()} == {
            name: (number, ip_address(str(address)), port, weight)
            for name, (number, address, port, weight) in servers.items()
        }


class TestProc:
    """The answer to `show proc`."""

    def test_haproxy_has_one_worker_after_a_start(self, version: str) -> None:
        """No reload and no failure is counted yet."""
        processes = parse_proc(recorded(version, "proc.txt"))
        assert (processes.reloads, processes.failed, processes.old_workers) == (0, 0, ())
        assert f"\n{processes.master_pid} " in recorded(version, "proc.txt")
        assert [worker.reloads for worker in processes.workers] == [0]

    def test_old_worker_is_distinguished_from_the_new_one(self, version: str) -> None:
        """A client that stays connected keeps the old worker alive after a reload."""
        before = parse_proc(recorded(version, "proc.txt"))
        after = parse_proc(recorded(version, "proc_old_worker.txt"))
        assert after.reloads == 1
        assert after.old_workers == (Worker(before.workers[0].pid, reloads=1),)
        assert after.workers[0].pid != before.workers[0].pid

    def test_missing_count_of_failed_reloads_is_zero(self) -> None:
        """HAProxy omits `[failed: N]` if no reload has failed."""
        text = recorded("2.6", "proc.txt")
        assert " [failed: 0]" in text
        assert parse_proc(text.replace(" [failed: 0]", " ")) == parse_proc(text)

    def test_version_of_the_master_is_read(self, version: str) -> None:
        """The master may be older than its worker after an update without a restart."""
        assert parse_proc(recorded(version, "proc.txt")).version[:2] == tuple(map(int, version.split(".")))

    def test_failed_reload_is_counted_and_the_worker_stays(self, version: str) -> None:
        """The next successful reload resets the count."""
        before = parse_proc(recorded(version, "proc_old_worker.txt"))
        failed = parse_proc(recorded(version, "proc_failed.txt"))
        assert failed.failed == 1
        assert failed.workers[0].pid == before.workers[0].pid
        assert parse_proc(recorded(version, "proc_after_repair.txt")).failed == 0

    def test_old_worker_serves_only_after_a_failed_reload(self) -> None:
        """During a start there may be no worker yet beside an old one that is ending."""
        text = recorded("3.4", "proc_failed.txt")
        assert parse_proc(text).workers
        processes = parse_proc(text.replace("[failed: 1]", "[failed: 0]"))
        assert (processes.workers, len(processes.old_workers)) == ((), 1)

    def test_newest_worker_serves_after_a_failed_reload(self) -> None:
        """HAProxy 3.x lists it among the old workers. The pids do not show which worker is newer."""
        row = "19348           worker          1               0d00h00m01s     3.4.7-1        \n"
        older = row.replace("19348", "20000").replace("worker          1", "worker          2")
        processes = parse_proc(recorded("3.4", "proc_failed.txt").replace(row, older + row))
        assert processes.workers == (Worker(19348, 1),)
        assert processes.old_workers == (Worker(20000, 2),)

    @pytest.mark.parametrize(
        "text",
        [
            "",
            "\n\n",
            "no such command\n\n",
            "# workers\n12 worker 0 0d00h00m01s 2.6\n\n",
            "#<PID>\n1 master x 0d 2.6\n\n",
            recorded("2.6", "proc.txt").rstrip("\n"),
        ],
    )
    def test_invalid_server_state_is_garbled(self, text: str) -> None:
        """The error names the command if there is not exactly one master, or if a row has another format."""
        with pytest.raises(ProxyGarbled, match="'show proc'"):
            parse_proc(text)


class TestReload:
    """The answer to `reload`."""

    def test_answer_of_haproxy_2_6_proves_nothing(self) -> None:
        """The answer is empty, whether or not the reload succeeded."""
        assert parse_reload(recorded("2.6", "reload.txt")) == ReloadAnswer(ReloadOutcome.UNKNOWN, Messages((), ()))
        assert parse_reload(recorded("2.6", "reload_failed.txt")).outcome is ReloadOutcome.UNKNOWN

    @pytest.mark.parametrize("version", VERSIONS[1:])
    def test_answer_of_newer_versions_proves_the_result(self, version: str) -> None:
        """The answer reports whether the file was loaded, and the reason if it was not."""
        assert parse_reload(recorded(version, "reload.txt")).outcome is ReloadOutcome.LOADED
        failed = parse_reload(recorded(version, "reload_failed.txt"))
        assert failed.outcome is ReloadOutcome.FAILED
        assert failed.messages.alerts == (
            "parsing [/run/rosterd/haproxy.cfg:22] : unknown keyword 'bogus' in 'backend' section",
        )

    def test_reload_refused_during_another_reload_is_no_failure(self) -> None:
        """HAProxy 3.1 and newer answer at once without reading the file."""
        answer = parse_reload("Success=0\n--\nAnother reload is still in progress.\n\n")
        assert answer.outcome is ReloadOutcome.BUSY
        assert parse_reload("Success=1\n--\nAnother reload is still in progress.\n\n").outcome is ReloadOutcome.LOADED

    def test_unknown_answer_to_reload_is_garbled(self) -> None:
        """A socket that does not know `reload` is not a master socket."""
        with pytest.raises(ProxyGarbled, match=r"'reload'.*Unknown command"):
            parse_reload("Unknown command: 'reload'\n")


class TestMessages:
    """Messages that HAProxy writes while it reads a configuration."""

    def test_message_of_several_lines_stays_together(self) -> None:
        """HAProxy indents the lines that continue a message."""
        messages = parse_messages(
            "[NOTICE]   (7) : haproxy version is 2.6.12\n"
            "[WARNING]  (7) : config : missing timeouts for frontend 't'.\n"
            "   | While not properly invalid, you will encounter problems\n"
            "Warnings were found.\n"
        )
        assert messages.warnings == (
            "missing timeouts for frontend 't'.\nWhile not properly invalid, you will encounter problems",
        )
        assert messages.alerts == ()

    @pytest.mark.parametrize(
        "summary",
        [
            "Error(s) found in configuration file : /h.cfg",
            "config : Fatal errors found in configuration.",
            "Loading failure!",
            "[haproxy.main()] Some protocols failed to start their listeners! Exiting.",
            "Former worker (7) exited with code 0 (Exit)",
            "exit-on-failure: killing every processes with SIGTERM",
            "Fatal error(s) found, exiting.",
            "config : config: Can't open global server state file '/h.cfg.server-state': No such file or directory",
        ],
    )
    def test_message_without_new_information_is_left_out(self, summary: str) -> None:
        """Emergencies and alerts are returned as alerts. Notices are ignored."""
        messages = parse_messages(
            f" | begins in the middle\n[EMERG] (9) : bad\n[ALERT] (9) : {summary}\n[WARNING] (9) : {summary}\n"
            "[NOTICE] (9) : fine\n[ALERT] (9) : config : worse\n"
        )
        assert (messages.alerts, messages.warnings) == (("bad", "worse"), ())

    def test_indented_line_continues_the_message_before_it(self) -> None:
        """The line belongs to the last message above it."""
        messages = parse_messages("[ALERT] (9) : a\n[ALERT] (9) : b\n[ALERT] (9) : c\n  | more\n")
        assert messages.alerts == ("a", "b", "c\nmore")

    def test_summary_after_the_reason_for_an_exit_is_left_out(self) -> None:
        """The reason is the only message that helps an operator."""
        messages = parse_messages(
            "[ALERT]    (9) : [haproxy.main()] Cannot chroot(/absent).\n"
            "[ALERT]    (9) : exit-on-failure: killing every processes with SIGTERM\n"
            "[ALERT]    (9) : Fatal error(s) found, exiting.\n"
        )
        assert messages.alerts == ("[haproxy.main()] Cannot chroot(/absent).",)

    def test_port_in_use_is_reported_without_the_summary(self) -> None:
        """The remaining line names the address."""
        messages = parse_messages(
            "[ALERT]    (9) : Binding [/f:11] for frontend traffic: cannot bind socket for [127.0.0.1:80].\n"
            "[ALERT]    (9) : [haproxy.main()] Some protocols failed to start their listeners! Exiting.\n"
            "[WARNING]  (9) : Loading failure!\n"
        )
        assert messages.alerts == ("Binding [/f:11] for frontend traffic: cannot bind socket for [127.0.0.1:80].",)
        assert messages.warnings == ()


@given(st.text())
@pytest.mark.parametrize("parse", [parse_observation, parse_info, parse_servers_state, parse_proc])
def test_random_text_is_garbled(parse: Callable[[str], object], text: str) -> None:
    """No random text is accepted as an answer or raises another exception."""
    with pytest.raises(ProxyGarbled, match="HAProxy's answer to"):
        parse(text)


@given(st.text())
def test_messages_can_be_read_from_any_text(text: str) -> None:
    """The messages are only shown to people, so unknown text is left out without an error."""
    assert parse_messages(text).alerts == ()
