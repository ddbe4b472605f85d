"""The suites that the matrix runs with each version: test suites of pytest, and the demo."""

from dataclasses import dataclass
from typing import Final

_CONTRACT: Final = "tests/contract"
_INTEGRATION: Final = "tests/integration"
_SCENARIOS: Final = "tests/scenarios"
_EXAMPLES: Final = "tests/examples"


@dataclass(frozen=True, slots=True)
class Suite:
    """A named part of the tests. `paths` are the arguments of pytest. The suite without paths is the demo."""

    name: str
    paths: tuple[str, ...] = ()
    what: str = ""


DEMO: Final = Suite("demo", what="`make demo DEMO=local`, a step each")
SUITES: Final = (
    Suite(
        "contract",
        (
            f"{_CONTRACT}/test_list_contract.py",
            f"{_CONTRACT}/test_proxy_contract.py",
            f"{_CONTRACT}/test_render_contract.py",
            f"{_CONTRACT}/test_runtime_contract.py",
            f"{_INTEGRATION}/test_address_families.py",
        ),
        "what rosterd relies on at HAProxy's sockets and in its file",
    ),
    Suite("twins", ("tests/twins",), "a member beside a line of the file, with each option of a server"),
    Suite(
        "runtime",
        (
            f"{_SCENARIOS}/test_daemon_runtime.py",
            f"{_SCENARIOS}/test_drain.py",
            f"{_SCENARIOS}/test_tcp_services.py",
            f"{_SCENARIOS}/test_routes.py",
        ),
        "changes over the runtime API",
    ),
    Suite(
        "reload",
        (
            f"{_INTEGRATION}/test_reload.py",
            f"{_INTEGRATION}/test_handover.py",
            f"{_SCENARIOS}/test_kept_health.py",
            f"{_SCENARIOS}/test_run_time_entries.py",
            f"{_SCENARIOS}/test_list_rules.py",
            f"{_SCENARIOS}/test_daemon_health.py",
            f"{_SCENARIOS}/test_daemon_edits.py",
            f"{_SCENARIOS}/test_daemon_healing.py",
            f"{_SCENARIOS}/test_daemon_restraint.py",
            f"{_INTEGRATION}/test_daemon_start.py",
            f"{_SCENARIOS}/test_edits_judged.py",
            f"{_SCENARIOS}/test_daemon_traffic.py",
        ),
        "reloads, edits, and what goes wrong with them",
    ),
    Suite(
        "template",
        (
            f"{_SCENARIOS}/test_template.py",
            f"{_EXAMPLES}/test_examples.py",
            f"{_EXAMPLES}/test_ported_templates.py",
            f"{_EXAMPLES}/test_text_by_servers.py",
        ),
        "the shipped template and the examples under load",
    ),
    DEMO,
)


@dataclass(frozen=True, slots=True)
class Row:
    """A row of the matrix: a version of HAProxy, one of Serf (empty for the installed one), and their suites."""

    haproxy: str
    serf: str = ""
    suites: tuple[Suite, ...] = SUITES

    @property
    def name(self) -> str:
        """The name in VERSIONS and in the table: `3.4` or `3.0+serf-0.10.1`."""
        return f"{self.haproxy}+serf-{self.serf}" if self.serf else self.haproxy


NEW_SERF: Final = Row(
    "3.0",
    serf="0.10.1",
    suites=(
        Suite(
            "contract",
            (
                f"{_CONTRACT}/test_serf_contract.py",
                f"{_CONTRACT}/test_serf_misbehaving.py",
                f"{_CONTRACT}/test_serf_rpc_contract.py",
                f"{_CONTRACT}/test_serf_rpc_readme.py",
                f"{_CONTRACT}/test_state_contract.py",
            ),
        ),
        DEMO,
    ),
)
"""The protocol of Serf does not depend on HAProxy, so its newest version is tested once.

`make test` tests the installed one.
"""
