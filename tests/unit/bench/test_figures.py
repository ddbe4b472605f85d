"""Calculations of the benchmark: quantiles, ratios, failed requests, responses and options."""

import json
import math
import tomllib
from pathlib import Path

import pytest

from tools.bench.children import Traffic
from tools.bench.edited_balancer import settings_with
from tools.bench.figures import (
    NOT_MEASURED,
    Figures,
    cpu_ms_per_event,
    median,
    of_median_trial,
    of_requests,
    quantile,
    ratio,
    rounded,
    send_lag,
    spread,
)
from tools.bench.generator import read_answer
from tools.bench.options import WrongUsage, options_of
from tools.bench.report import as_json, measured_in, reasons_in, rows_of, shown
from tools.bench.samples import RECORD_SIZE, Outcome, Sample, failures, number_of, packed, unpacked
from tools.bench.scenarios.live import of_changes
from tools.bench.scenarios.startup import total_mib

ANSWER = b"HTTP/1.1 200 OK\r\nX-Backend-IP: 127.77.0.1\r\nContent-Length: 3\r\n\r\nok\n"


def sample(wait: float = 0.001, outcome: Outcome = Outcome.ANSWERED, status: int = 200) -> Sample:
    """Return a request that was due at 10 s and sent 100 microseconds later."""
    return Sample(10.0, 10.0001, 10.0 + wait, number_of("127.77.0.1"), status, outcome, 1)


class TestQuantiles:
    """Quantiles by nearest rank, which are always measured values."""

    @pytest.mark.parametrize(
        ("share", "expected"), [(0.5, 2.0), (0.25, 1.0), (0.75, 3.0), (0.99, 4.0), (1.0, 4.0), (0.01, 1.0)]
    )
    def test_quantile_is_the_nearest_rank(self, share: float, expected: float) -> None:
        """The order of the values does not matter."""
        assert quantile([3.0, 1.0, 4.0, 2.0], share) == expected

    def test_single_value_is_every_quantile(self) -> None:
        """This includes the median."""
        assert median([7.0]) == quantile([7.0], 0.99) == 7.0

    @pytest.mark.parametrize(("values", "share"), [([], 0.5), ([1.0], 0.0), ([1.0], 1.1)])
    def test_quantile_without_values_or_with_an_invalid_share_is_an_error(
        self, values: list[float], share: float
    ) -> None:
        """A made-up figure would look like a measured one."""
        with pytest.raises(ValueError, match="no quantile"):
            quantile(values, share)

    def test_names_of_figures_have_the_quantile_and_the_unit(self) -> None:
        """A reader of the JSON has no other explanation."""
        assert spread([0.2, 0.1], 0.5, 0.95, prefix="visible_") == {"visible_p50_s": 0.1, "visible_p95_s": 0.2}

    def test_no_values_have_no_quantiles(self) -> None:
        """Zeros would look like measured values."""
        assert spread([], 0.5) == {}

    @pytest.mark.parametrize(("value", "expected"), [(0.00123456, 0.001235), (12345.6, 12350.0), (0.0, 0.0)])
    def test_figures_are_rounded_to_four_digits(self, value: float, expected: float) -> None:
        """More digits would be noise."""
        assert rounded(value) == expected

    def test_ratio_compares_a_figure_with_the_first_one(self) -> None:
        """A value above 1 means that the second figure is larger."""
        assert ratio(0.1, 0.7) == pytest.approx(7.0)
        assert ratio(0.0, 1.0) == math.inf


class TestRequests:
    """Figures calculated from requests."""

    def test_requests_and_failures_are_counted(self) -> None:
        """A failed request has no latency, but its wait may be the longest."""
        figures = of_requests([sample(0.001), sample(0.003), sample(5.0, Outcome.LATE, 0)])
        assert (figures["requests"], figures["failed"]) == (3, 1)
        assert (figures["p50_s"], figures["p99_s"], figures["longest_s"]) == (0.001, 0.003, 5.0)

    def test_wait_starts_when_the_request_was_due(self) -> None:
        """Otherwise a delayed load generator would make a proxy look fast."""
        late = Sample(due=1.0, sent=1.5, done=1.6, backend=0, status=200, outcome=Outcome.ANSWERED, kept=0)
        assert of_requests([late])["longest_s"] == 0.6
        assert send_lag([late]) == {"send_lag_p99_s": 0.5}

    def test_run_without_requests_has_only_counts(self) -> None:
        """There is no latency to report."""
        assert of_requests([]) == {"requests": 0, "failed": 0}

    def test_failures_are_listed_by_frequency(self) -> None:
        """The most frequent kind comes first, and a wrong status is named by its number."""
        samples = [sample(outcome=Outcome.RESET)] + [sample(outcome=Outcome.STATUS, status=503)] * 2 + [sample()]
        assert failures(samples) == ("2 x status 503", "1 x connection reset")

    def test_samples_are_read_back_from_bytes(self) -> None:
        """Several records follow each other."""
        samples = [sample(), sample(outcome=Outcome.LATE)]
        data = b"".join(map(packed, samples))
        assert len(data) == 2 * RECORD_SIZE
        assert list(unpacked(data)) == samples

    def test_processor_time_of_a_change_excludes_that_of_an_idle_process(self) -> None:
        """The result is never negative."""
        assert cpu_ms_per_event(used_s=1.2, idle_share=0.01, span_s=60.0, events=120) == 5.0
        assert cpu_ms_per_event(used_s=0.1, idle_share=0.01, span_s=60.0, events=120) == 0.0


class TestAnswers:
    """Responses as read by the load generator."""

    def test_complete_answer_has_succeeded(self) -> None:
        """The response has status 200 and the address of its server."""
        answer = read_answer(ANSWER, ended=False)
        assert answer is not None
        assert (answer.outcome, answer.backend, answer.closes) == (Outcome.ANSWERED, number_of("127.77.0.1"), False)

    @pytest.mark.parametrize("length", range(len(ANSWER)))
    def test_incomplete_response_is_waited_for(self, length: int) -> None:
        """If the connection ends there, the request has failed."""
        assert read_answer(ANSWER[:length], ended=False) is None
        answer = read_answer(ANSWER[:length], ended=True)
        assert answer is not None
        assert answer.outcome == Outcome.CLOSED

    def test_answer_with_another_status_has_failed(self) -> None:
        """This holds for a complete response too."""
        answer = read_answer(b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n", ended=False)
        assert answer is not None
        assert (answer.outcome, answer.status) == (Outcome.STATUS, 503)

    def test_header_that_closes_the_connection_is_read(self) -> None:
        """The connection is then not used again."""
        answer = read_answer(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n", ended=False)
        assert answer is not None
        assert answer.closes

    def test_response_without_a_length_ends_with_its_connection(self) -> None:
        """HTTP/1.0 allows this."""
        data = b"HTTP/1.0 200 OK\r\nConnection: close\r\n\r\nsome"
        assert read_answer(data, ended=False) is None
        answer = read_answer(data, ended=True)
        assert answer is not None
        assert answer.outcome == Outcome.ANSWERED

    @pytest.mark.parametrize("data", [b"hello\r\n\r\n", b"HTTP/1.1 200 OK\r\n\r\n", b"HTTP/1.1 2x0 OK\r\n\r\n"])
    def test_invalid_http_response_has_failed(self, data: bytes) -> None:
        """The text is not HTTP, or its end is unknown."""
        answer = read_answer(data, ended=False)
        assert answer is not None
        assert answer.outcome == Outcome.GARBLED


class TestReport:
    """Results as tables and as JSON."""

    results: dict[str, dict[str, Figures]] = {  # noqa: RUF012  never changed
        "about": {"machine": {"cores": 2}},
        "join_5": {
            "rosterd": {"p50_s": 0.1, "failed": 0},
            "handlers": {"p50_s": 1.1, "failed": 2},
            "nginx": {NOT_MEASURED: "not installed"},
        },
        "join_50": {"nginx": {NOT_MEASURED: "not installed"}},
    }

    def test_table_has_a_row_for_each_figure(self) -> None:
        """There is a column for each contender, and a row with the ratio to rosterd."""
        assert list(rows_of(measured_in(self.results["join_5"]))) == [
            ["p50", "100 ms", "1.1 s"],
            ["failed", "0", "2"],
            ["p50 / rosterd", "1.0 x", "11 x"],
        ]

    def test_reasons_for_missing_results_are_listed(self) -> None:
        """Each reason is listed once, with its scenarios."""
        assert reasons_in(self.results) == {"not installed": "nginx in join_5, join_50"}

    def test_json_has_the_results_unchanged(self) -> None:
        """Its levels are scenario, contender and figure."""
        assert json.loads(as_json(self.results)) == self.results

    @pytest.mark.parametrize(
        ("name", "figure", "text"),
        [
            ("p50_s", 0.0012345, "1.2 ms"),
            ("p50_s", 0.2467, "250 ms"),
            ("p50_s", 0.9996, "1.0 s"),
            ("p50_s", 4.426, "4.4 s"),
            ("p50_s", 123.4, "120 s"),
            ("p50_s", 0.0, "0 ms"),
            ("pid_unchanged", True, "yes"),
            ("requests", 180_123, "180,123"),
            ("few_pss_mib", 177, "180 MiB"),
            ("shipped_rps", 12_071, "12,000"),
            ("idle_wakeups", 0.304, "0.30"),
            ("rss_mb", 61.25, "61 MB"),
            ("cpu_ms_per_event", 3.0, "3.0 ms"),
        ],
    )
    def test_values_in_tables_have_readable_units(self, name: str, figure: float, text: str) -> None:
        """A measurement has two significant digits, also if it is a whole number. A count is exact."""
        assert shown(name, figure) == text


class TestOptions:
    """Options from the environment."""

    def test_everything_is_measured_by_default(self) -> None:
        options = options_of({}, ["join", "crash"], ["rosterd"])
        assert options.scenarios == {"join", "crash"}
        assert options.contenders == {"rosterd"}
        assert (options.report, options.quick) == (None, False)

    def test_what_runs_on_request_is_no_default_and_can_be_named(self) -> None:
        names = (["join", "check"], ["rosterd", "static"], ["check", "static"])
        default, named = options_of({}, *names), options_of({"SCENARIO": "check", "CONTENDER": "static"}, *names)
        assert (default.scenarios, default.contenders) == ({"join"}, {"rosterd"})
        assert (named.scenarios, named.contenders) == ({"check"}, {"static"})

    def test_words_choose_contenders_and_scenarios(self) -> None:
        """Several names are separated by commas."""
        given = {"SCENARIO": "join, crash", "CONTENDER": "nginx", "BENCH_REPORT": "x.json"}
        options = options_of(given, ["join", "leave", "crash"], ["rosterd", "nginx"])
        assert options.scenarios == {"join", "crash"}
        assert options.contenders == {"nginx"}
        assert options.report == Path("x.json")

    def test_cost_of_earlier_releases_runs_the_scenario_that_has_its_figures(self):
        assert options_of({"SCENARIO": "cost"}, ["join", "scale"], ["rosterd"]).scenarios == {"scale"}

    def test_rate_replaces_that_of_each_scenario(self) -> None:
        """By default, each scenario has its own rate."""
        assert options_of({"BENCH_RATE": "500"}, ["live"], ["rosterd"]).rate == 500
        assert options_of({}, ["live"], ["rosterd"]).rate is None

    def test_release_is_for_one_scenario_or_for_all_that_take_one(self) -> None:
        names = (["join", "deploy", "idle"], ["rosterd", "nginx"], (), ["deploy", "idle"])
        given = {"BENCH_RELEASE": "abc, idle:def"}
        assert options_of(given, *names).releases == {"deploy": ["abc"], "idle": ["abc", "def"]}
        for unmeasured in ({"SCENARIO": "deploy"}, {"CONTENDER": "nginx"}, {"BENCH_RELEASE": "join:abc"}):
            with pytest.raises(WrongUsage, match="BENCH_RELEASE"):
                options_of(given | unmeasured, *names)

    @pytest.mark.parametrize(
        ("given", "words"),
        [
            ({"SCENARIO": "jion"}, "SCENARIO=jion: may be any of join"),
            ({"BENCH_QUICK": "yes"}, "may be 1"),
            ({"BENCH_RATE": "0"}, "BENCH_RATE=0: may be a number"),
            ({"BENCH_RATE": "fast"}, "BENCH_RATE=fast: may be a number"),
        ],
    )
    def test_invalid_option_is_reported(self, given: dict[str, str], words: str) -> None:
        """The message has the valid values."""
        with pytest.raises(WrongUsage, match=words):
            options_of(given, ["join"], ["rosterd"])


def test_requests_during_changes_are_reported_apart_from_earlier_ones() -> None:
    """Only failures during the changes are counted. A failed handshake is a failed request."""
    before = [sample(0.001), sample(5.0, Outcome.LATE, 0)]
    during = [sample(0.002), sample(0.1, Outcome.HANDSHAKE, 0), sample(0.1, Outcome.RESET, 0)]
    figures = of_changes([*before, *(each._replace(due=each.due + 1, done=each.done + 1) for each in during)], 11.0)
    assert (figures["requests"], figures["failed"], figures["handshakes_failed"]) == (3, 2, 1)
    assert (figures["p99_s"], figures["calm_p99_s"]) == (0.002, 0.001)


def test_settings_have_all_hosts_of_one_service_and_one_host_for_each_other() -> None:
    settings = tomllib.loads(settings_with('[[services]]\nname = "nodes"\n', ["shop", "new"], ["extra"]))
    assert [(each["name"], each.get("hosts")) for each in settings["services"]] == [
        ("nodes", None),
        ("shop", ["shop.example.org", "new.example.org"]),
        ("extra", ["extra.example.org"]),
    ]


def test_failed_load_generator_is_an_error() -> None:
    """Its exit code fails the measurement, even if there are samples."""
    with pytest.raises(RuntimeError, match="the load generator ended with exit code"), Traffic(("192.0.2.1", 80), 1.0):
        pass


def test_memory_of_processes_is_added_up_field_by_field() -> None:
    rollups = "Rss:  9216 kB\nPss:  3072 kB\nPss_Anon:  1024 kB\nSwapPss:  512 kB\n" * 2
    assert (total_mib(rollups, "Pss"), total_mib(rollups, "Pss_Anon")) == (6, 2)


def test_median_trial_has_the_failures_of_the_worst() -> None:
    trials = [
        {"p99_s": 0.14, "p50_s": 0.005, "failed": 0},
        {"p99_s": 0.009, "p50_s": 0.001, "failed": 3},
        {"p99_s": 0.011, "p50_s": 0.002, "failed": 1},
    ]
    assert of_median_trial(trials) == {
        "p99_s": 0.011,
        "p50_s": 0.002,
        "failed": 3,
        "p99_lowest_s": 0.009,
        "p99_highest_s": 0.14,
        "trials": 3,
    }
