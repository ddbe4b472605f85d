"""The report of the daemon as JSON: the fields that programs rely on, and the member list read back."""

import json
from dataclasses import replace
from typing import Any
from unittest.mock import ANY

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.api.members import records_of
from rosterd.api.status import plan_answer, ready_answer
from rosterd.errors import MembersFileError
from rosterd.escaping import printable
from rosterd.members.table import EMPTY, Table, advance, inherit
from rosterd.model import (
    AdminState,
    Member,
    MemberRecord,
    Nothing,
    Plan,
    Reason,
    ReasonKind,
    Reload,
    RemoveServer,
    RunningServer,
    Runtime,
    SetWeight,
    Status,
    Wait,
)
from rosterd.model.fingerprint import of_desired, of_running
from rosterd.model.plan import Planned
from rosterd.reconcile.state.health import Health
from testbed.members import EVERY_NAME, hostile_text, record, table_of
from testbed.reports import DESIRED, EARLY, RUNNING, SEEN, TRAFFIC, at_work
from tests.support.answers import facts_answer, members_answer, status_answer

WANTED = of_desired(DESIRED, 0, None).servers_digest
RUNS = of_running(RUNNING, 0, None).servers_digest
BARRED = "address 127.0.0.1 is loopback, which policy.networks does not name"


def as_json(answer: object) -> Any:
    """Return the answer as a program reads it."""
    return json.loads(json.dumps(answer, allow_nan=False))


class TestStatus:
    """`/v1/status` and `rosterd status --json`."""

    def test_status_has_every_field_by_its_name(self) -> None:
        """Programs rely on these names."""
        ids = {server.name: server.id for server in at_work().decision.backends[0].servers}  # type: ignore[union-attr]
        assert as_json(facts_answer(at_work(), TRAFFIC)) == {
            "version": "1.2.3",
            "pid": 4711,
            "uptime_s": 10.0,
            "acme": None,
            "other_backends": [],
            "other_certificates": [],
            "declaration_errors": [],
            "host_problems": [],
            "missing_nodes": [],
            "kept_balancers": None,
            "manual_notes": [],
            "node_entries": [],
            "still_out": [],
            "silent_nodes": None,
            "untagged": [],
            "crashing": [],
            "full_disks": [],
            "stale_mounts": [],
            "new_findings": [],
            "live_edit": None,
            "paused_frontends": [],
            "closed_check_port": None,
            "same_cookies": [],
            "awaits_restart": [],
            "restart_drops_rpc_key": False,
            "paused_containers": [],
            "blocked_udp": None,
            "message_error": "",
            "changed_files": [],
            "run_time_entries": [],
            "requested_reloads": {"received": 0, "answered": 0, "outcome": "", "error": "", "obstacle": ""},
            "deploys": [],
            "ready": True,
            "healthy": False,
            "agent": {
                "reachable": True,
                "state_age_s": 8.5,
                "members_age_s": 0.0,
                "stale": False,
                "health_score": 1,
                "encrypted": None,
                "admits_anyone": False,
                "alone": False,
                "address": None,
                "gossip_port": None,
                "error": "",
            },
            "haproxy": {
                "reachable": True,
                "state_age_s": 10.0,
                "error": "",
                "version": "2.6.12",
                "pid": 99,
                "structure": "digest",
                "servers_digest": RUNS,
                "keeps_counters": False,
                "old_workers": [],
            },
            "services": [
                {
                    "name": "nodes",
                    "source": "settings",
                    "forgotten_in_s": None,
                    "images": [],
                    "releases": [],
                    "removed": False,
                    "rollback": None,
                    "maintenance": False,
                    "sticky": None,
                    "server_maxconn": None,
                    "missing_auth_server": None,
                    "degraded": None,
                    "routing": {
                        "bind": ":80",
                        "hosts": [],
                        "paths": [],
                        "urls": ["http://*/"],
                        "strip_path": False,
                        "canary_of": None,
                        "canary_percent": None,
                        "is_default": True,
                        "match": {"role": "backend"},
                        "port": 3000,
                        "balance": "roundrobin",
                        "mode": "http",
                        "by_template": False,
                    },
                    "serving": 0,
                    "canary": None,
                    "min_servers": 1,
                    "expected_up": None,
                    "idle": False,
                    "overloaded": False,
                    "check_interval_s": 2.0,
                    "check_interval_factor": 1,
                    "states": {"up": 0, "down": 1, "unknown": 1, "drain": 0, "maint": 0},
                    "zone": None,
                    "ejected": [],
                    "checks_ignored": 0,
                    "waiting": 0,
                    "servers": [
                        {
                            "name": "web-1",
                            "id": ids["web-1"],
                            "address": "10.0.0.1",
                            "port": 3000,
                            "weight": 100,
                            "running_weight": 100,
                            "weight_reason": "",
                            "state": "ready",
                            "up": False,
                            "kept": "",
                            "kept_for_s": None,
                            "manual_state": None,
                            "out_by_agent": None,
                            "out_by_tracked": None,
                            "out_by_check": None,
                            "sessions": 7,
                            "queue": 2,
                            "rate_per_s": 40,
                            "errors": 3,
                            "check": "L7OK",
                            "down_reason": "not by its check",
                            "health_age_s": 65,
                        },
                        {
                            "name": "web-2",
                            "id": ids["web-2"],
                            "address": "10.0.0.2",
                            "port": 3000,
                            "weight": 100,
                            "running_weight": None,
                            "weight_reason": "",
                            "state": "ready",
                            "up": None,
                            "kept": "failed",
                            "kept_for_s": 550.0,
                            "manual_state": None,
                            "out_by_agent": None,
                            "out_by_tracked": None,
                            "out_by_check": None,
                            "sessions": None,
                            "queue": None,
                            "rate_per_s": None,
                            "errors": None,
                            "check": None,
                            "down_reason": "",
                            "health_age_s": None,
                        },
                    ],
                    "leaving": [],
                    "template_servers": [],
                    "sessions": 8,
                    "queue": 5,
                    "rate_per_s": 41,
                    "errors": 4,
                }
            ],
            "guard": "",
            "guard_overridden": "",
            "displaced": [{"service": "nodes", "server": "web-3", "by": "web-1", "reason": ANY}],
            "barred": [{"service": "nodes", "server": "lo", "reason": BARRED}],
            "full": [],
            "damped": [{"service": "nodes", "server": "web-4", "for_s": 40.0}],
            "quarantined": [
                {"name": "bad", "address": "10.0.0.1", "reason": "tag port 'x' is not a number from 1 to 65535"}
            ],
            "rule_differences": [],
            "unused_tags": [],
            "stray_states": [],
            "unmatched": {"total": 0, "members": []},
            "page": {"total": 2, "next": None},
            "certificates": {
                "total": 1,
                "valid": 1,
                "files": [
                    {
                        "file": "site.pem",
                        "names": ["www.example.org"],
                        "expires_at": "2027-03-16T08:00:00Z",
                        "expires_in_s": 60 * 86400,
                        "error": "",
                    }
                ],
            },
            "traffic": {"age_s": 0.75, "error": ""},
            "plan": {
                "action": "nothing",
                "reasons": [],
                "commands": [],
                "waits": [],
                "lines": [],
                "lines_total": 0,
                "left": [],
                "survived": [],
            },
            "refused": [],
            "file": {"in_sync": True},
            "generations": {
                "desired": {
                    "structure": "digest",
                    "servers_digest": WANTED,
                    "age_s": 5.0,
                },
                "file": {
                    "structure": "digest",
                    "servers_digest": WANTED,
                    "age_s": 2.5,
                },
                "running": {
                    "structure": "digest",
                    "servers_digest": RUNS,
                    "age_s": 10.0,
                },
            },
            "blueprint": {"structure": "digest", "error": ""},
            "action_error": "",
            "reloads": 3,
            "reloads_failed": 1,
            "last_reload": {"age_s": 4.75, "reasons": ["nodes/web-2 at 10.0.0.2 port 3000"], "error": ""},
        }

    def test_unmatched_members_are_listed_without_balancers(self) -> None:
        """A balancer is not meant to serve, but a web node without the right role is a mistake that should be seen."""
        others = table_of(record("lb-1", role="balancer"), record("db-1", role="database"), record("web-1"))
        unmatched = status_answer(replace(at_work(), table=others), TRAFFIC)["unmatched"]
        assert [(member["name"], member["tags"]) for member in unmatched["members"]] == [("db-1", {"role": "database"})]

    def test_status_has_the_same_fields_from_the_start(self) -> None:
        """Programs need not test for missing fields."""
        early = as_json(status_answer(EARLY))
        assert early.keys() == as_json(status_answer(at_work())).keys()
        assert (early["ready"], early["services"], early["last_reload"]) == (False, [], None)
        assert early["plan"]["action"] == "unknown"

    def test_leaving_server_has_its_number_of_requests(self) -> None:
        """The number includes queued requests. Without the traffic it is what the loop has counted, or null."""
        report = at_work()
        assert report.running is not None
        going = replace(report, departed={("nodes", "web-1"): 98.0})
        counted = replace(going, running=replace(report.running, sessions={("nodes", "web-1"): 4}))
        shown = [status_answer(going, TRAFFIC), status_answer(counted), status_answer(going)]
        assert [status["services"][0]["leaving"] for status in shown] == [
            [{"name": "web-1", "leaving_for_s": 2.0, "sessions": sessions, "finishing": False}]
            for sessions in (9, 4, None)
        ]

    @pytest.mark.parametrize(
        ("change", "reasons"),
        [
            ({}, ()),
            ({"complete": False}, ("no complete state has been applied yet",)),
            ({"complete": False, "agent_error": "gone"}, ("no complete state has been applied yet", "gone")),
            ({"proxy_error": "no HAProxy"}, ("no HAProxy",)),
            ({"agent_error": "gone", "agent_since": 70.1}, ()),
            ({"agent_error": "gone", "agent_since": 70.0}, ("gone",)),
            ({"agent_error": "gone", "agent_since": 70.0, "proxy_error": "no HAProxy"}, ("gone", "no HAProxy")),
        ],
    )
    def test_balancer_is_ready_with_a_complete_state_haproxy_and_a_recent_agent(
        self, change: dict[str, Any], reasons: tuple[str, ...]
    ) -> None:
        """A short silence of the agent does not matter."""
        report = replace(at_work(), **change)
        assert (report.not_ready, report.ready) == (reasons, not reasons)

    def test_age_of_the_members_counts_while_the_agent_is_silent(self) -> None:
        """It is 0 while the agent answers."""
        assert replace(at_work(), agent_error="gone", agent_since=97.5).members_age_s == 2.5
        assert at_work().members_age_s == 0

    def test_status_is_stale_when_the_agent_has_not_answered_for_too_long(self) -> None:
        """It is not stale while the agent answers."""
        silent = replace(at_work(), agent_error="gone", agent_since=70.1)
        assert not silent.is_stale
        assert replace(silent, now=silent.now + 1.0).is_stale
        assert not replace(at_work(), agent_since=0.0).is_stale


class TestMembers:
    """`/v1/members` and `rosterd members --json`."""

    def test_members_of_each_kind_are_ordered_by_name(self) -> None:
        """The kinds are a valid member, one in quarantine and one that is known only by its name."""
        table, _ = advance(
            inherit(["z-inherited"], 40.0),
            (record("web-1", "10.0.0.1", node="shop", weight="7"), record("bad", node="till", port="x")),
            60.0,
            served=EVERY_NAME,
        )
        assert as_json(members_answer(replace(EARLY, table=table))) == {
            "members": [
                {
                    "name": "bad",
                    "node": "till",
                    "address": "10.0.0.1",
                    "role": None,
                    "status": "alive",
                    "status_age_s": 40.0,
                    "departures": 0.0,
                    "quarantined": "tag port 'x' is not a number from 1 to 65535",
                    "tags": {},
                },
                {
                    "name": "web-1",
                    "node": "shop",
                    "address": "10.0.0.1",
                    "role": "backend",
                    "status": "alive",
                    "status_age_s": 40.0,
                    "departures": 0.0,
                    "quarantined": "",
                    "tags": {"role": "backend", "node": "shop", "weight": "7"},
                },
                {
                    "name": "z-inherited",
                    "node": "z-inherited",
                    "address": None,
                    "role": None,
                    "status": "unseen",
                    "status_age_s": 60.0,
                    "departures": 0.0,
                    "quarantined": "",
                    "tags": {},
                },
            ],
            "page": {"total": 3, "next": None},
            "format": 1,
        }


class TestPlan:
    """A plan as JSON."""

    @pytest.mark.parametrize(
        ("plan", "shown"),
        [
            (None, {"action": "unknown", "reasons": [], "commands": [], "waits": []}),
            (Nothing(), {"action": "nothing", "reasons": [], "commands": [], "waits": []}),
            (
                Runtime((SetWeight("a", "b", 1),), (Wait("a", "c", "its first check"),)),
                {
                    "action": "runtime",
                    "reasons": [],
                    "commands": ["set server a/b weight 1"],
                    "waits": [{"service": "a", "server": "c", "for": "its first check"}],
                },
            ),
            (
                Reload((Reason(ReasonKind.SERVER_REMOVED, "nodes/web-1"),), (RemoveServer("a", "b"),)),
                {
                    "action": "reload",
                    "reasons": [{"kind": "server_removed", "detail": "nodes/web-1"}],
                    "commands": ["del server a/b"],
                    "waits": [],
                },
            ),
        ],
    )
    def test_each_kind_of_plan_has_the_same_fields(self, plan: Plan | None, shown: dict[str, object]) -> None:
        """Programs need not test for missing fields."""
        empty = {"lines": [], "lines_total": 0, "left": [], "survived": []}
        assert as_json(plan_answer(Planned(plan))) == shown | empty


# --- members read back ------------------------------------------------------------------------------------------


def read_back(table: Table) -> Table:
    """Return the table that is read back from the printed members of a table."""
    text = json.dumps(members_answer(replace(EARLY, table=table)))
    back, _ = advance(EMPTY, records_of(text, "members.json"), 0.0, served=EVERY_NAME)
    return back


def row(**fields: object) -> str:
    """Return a member list with one valid member and these other fields."""
    good: dict[str, object] = {"name": "web-1", "address": "10.0.0.1", "status": "alive", "tags": {"role": "backend"}}
    return json.dumps({"members": [good | fields]})


class TestRecordsOf:
    """`rosterd render --members` reads what `rosterd members --json` prints."""

    def test_members_are_read_back_unchanged(self) -> None:
        """This covers all that a decision depends on: name, node, address, tags and status."""
        table = table_of(
            record("a", "10.0.0.1", node="shop", port="80", weight="7", state="drain"),
            record("b", "2001:db8::1", "failed"),
            record("c", "10.0.0.3", "left"),
            record("d", "10.0.0.4", rack='7 "\\ \n'),
        )
        back = read_back(table)
        assert {name: (entry.status, entry.subject) for name, entry in back.entries.items()} == {
            name: (entry.status, entry.subject) for name, entry in table.entries.items()
        }

    @given(st.dictionaries(hostile_text, hostile_text, max_size=4))
    def test_any_tags_are_read_back_unchanged(self, tags: dict[bytes, bytes]) -> None:
        """Some of their characters are printed as escapes."""
        tags = {key: value for key, value in tags.items() if printable(key) not in {"node", "port", "weight", "state"}}
        table = table_of(record("web-1")._replace(tags=tags))
        subject = read_back(table).entries["web-1"].subject
        assert isinstance(subject, Member)
        assert subject == table.entries["web-1"].subject

    def test_member_without_a_valid_record_is_not_read_back(self) -> None:
        """Members in quarantine and inherited ones have no address to be served at."""
        table, _ = advance(inherit(["z"], 0), [record("bad", port="x")], 0, served=EVERY_NAME)
        assert read_back(table) == EMPTY

    def test_unseen_member_is_not_read_back(self) -> None:
        """Its status is printed, but is no status of Serf."""
        table, _ = advance(table_of(record("web-1")), [], 1.0, served=EVERY_NAME)
        assert table.entries["web-1"].status is Status.UNSEEN
        assert read_back(table) == EMPTY

    def test_member_needs_only_four_fields(self) -> None:
        """Such a file is easy to write by hand."""
        assert records_of(row(), "f") == (
            MemberRecord(b"web-1", bytes([10, 0, 0, 1]), 0, {b"role": b"backend"}, b"alive"),
        )

    @pytest.mark.parametrize("text", ["", "{", "members", '{"members": [}'])
    def test_file_that_is_no_json_is_an_error(self, text: str) -> None:
        """The message names the file."""
        with pytest.raises(MembersFileError, match=r"^m\.json: is not JSON: "):
            records_of(text, "m.json")

    @pytest.mark.parametrize(
        "text", ["[]", "null", "5", '"members"', "{}", '{"members": null}', '{"members": {}}', '{"members": "web-1"}']
    )
    def test_json_without_a_list_of_members_is_an_error(self, text: str) -> None:
        """Other JSON is not taken for a cluster without members."""
        with pytest.raises(MembersFileError, match=r"^m\.json: is not what `rosterd members --json` prints"):
            records_of(text, "m.json")

    @pytest.mark.parametrize(
        ("text", "words"),
        [
            ('{"members": ["web-1"]}', "it should be an object"),
            ('{"members": [null]}', "it should be an object"),
            ('{"members": [{}]}', "tags should be an object"),
            (row(name=None), "name should be text"),
            (row(name=5), "name should be text"),
            (row(name="\ud800"), "surrogates not allowed"),
            (row(address="web-1.example"), "'web-1.example' does not appear to be an IPv4 or IPv6 address"),
            (row(address=5), "address should be text"),
            (row(address=""), "does not appear to be"),
            (row(status=None), "status should be text"),
            (row(tags=None), "tags should be an object"),
            (row(tags=["role"]), "tags should be an object"),
            (row(tags={"port": True}), "port should be text"),
        ],
    )
    def test_invalid_member_is_an_error(self, text: str, words: str) -> None:
        """The message has the file, the number of the member, what is wrong, and what a member needs."""
        with pytest.raises(MembersFileError) as caught:
            records_of(text, "m.json")
        assert str(caught.value).startswith("m.json: member 1: ")
        assert words in str(caught.value)
        assert str(caught.value).endswith("; a member has name, address, status and tags")

    def test_error_counts_members_from_one_with_those_that_are_left_out(self) -> None:
        """So the number leads to the place in the file."""
        rows = [json.loads(row())["members"][0], {"name": "z", "address": None}, {"name": "bad"}]
        with pytest.raises(MembersFileError, match="member 3"):
            records_of(json.dumps({"members": rows}), "m.json")

    @given(
        st.recursive(
            st.none() | st.booleans() | st.integers() | st.text(max_size=5),
            lambda inner: (
                st.lists(inner, max_size=3)
                | st.dictionaries(
                    st.sampled_from(["members", "name", "address", "status", "tags", "x"]), inner, max_size=4
                )
            ),
            max_leaves=8,
        )
    )
    def test_any_json_is_read_as_members_or_raises_members_file_error(self, answer: object) -> None:
        """No input may cause another exception."""
        try:
            records = records_of(json.dumps({"members": [answer]}), "m.json")
        except MembersFileError:
            return
        assert all(isinstance(record, MemberRecord) for record in records)


@pytest.mark.parametrize("has_failed", [False, True])
def test_rising_server_is_a_problem_only_after_a_failure(*, has_failed: bool) -> None:
    """At the end of a drain with cookies, a server is down until its checks have passed."""
    running = replace(RUNNING, backends={"nodes": {SEEN.name: replace(SEEN, rising=True)}})
    health = {("nodes", SEEN.name): Health(is_up=False, since=0.0)} if has_failed else {}
    problems = status_answer(replace(at_work(), running=running, health=health))["problems"]
    assert any(each["kind"] == "down" for each in problems) == has_failed


class TestReady:
    """`/readyz`, of the balancer and of one service."""

    def test_service_whose_only_server_is_down_does_not_serve(self) -> None:
        """The balancer is ready all the same."""
        assert ready_answer(at_work()) == {"ready": True, "reasons": [], "not_serving": ["nodes"]}
        assert ready_answer(at_work(), "nodes") == {
            "ready": False,
            "reasons": ["no server of the service nodes serves"],
            "not_serving": ["nodes"],
        }

    @pytest.mark.parametrize(
        ("server", "serves"),
        [
            (replace(SEEN, up=True), True),
            (replace(SEEN, up=True, weight=0), False),
            (replace(SEEN, up=True, state=AdminState.DRAIN), False),
            (replace(SEEN, up=True, state=AdminState.MAINT), False),
            (replace(SEEN, up=True, out_by_agent=AdminState.DRAIN), False),
            (SEEN, False),
        ],
    )
    def test_server_serves_when_new_requests_reach_it(self, server: RunningServer, serves: bool) -> None:  # noqa: FBT001  a parameter of the test
        """Such a server is up, in service and has weight."""
        report = replace(at_work(), running=replace(RUNNING, backends={"nodes": {"web-1": server}}))
        assert ready_answer(report, "nodes")["ready"] is serves

    def test_no_service_is_reported_as_down_while_haproxy_does_not_answer(self) -> None:
        """The running state is unknown then."""
        report = replace(at_work(), running=None, proxy_error="HAProxy is away")
        assert ready_answer(report, "nodes") == {"ready": False, "reasons": ["HAProxy is away"], "not_serving": []}
