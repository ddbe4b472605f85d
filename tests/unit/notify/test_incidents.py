"""Which problems become messages, in virtual time with one observation a second."""

import random
from dataclasses import replace

import pytest

from rosterd.notify.incidents import Finding, Incidents, Observation, advance, inherit

DISK = Finding("disk full", "", 1, "no room", "free some")
HOST = Finding("host", "web2", 1, "web2 is lost", "start it")
LOST = Finding("missing", "web2", 1, "web2 has failed", "start it", is_lost_machine=True)
DOWN = Finding("down", "shop", 1, "shop/1 is down", "explain", is_symptom=True)


def messages(spells, until_s, incidents=None, after_s=60, circumstances=lambda _: {}):
    """Return the messages by their time, such as `+down` for a problem and `-down` for its end."""
    incidents, sent = incidents or Incidents(), {}
    for now in range(until_s):
        present = {finding.key: finding for finding, start, end in spells if start <= now < end}
        incidents, news = advance(incidents, Observation(present, 1.0, now, **circumstances(now)), after_s)
        if news:
            sent[now] = sorted(f"{'+' if each.ended_at is None else '-'}{each.finding.kind}" for each in news)
    return sent


def after_restart(finding):
    announced, _ = advance(Incidents(), Observation({finding.key: finding}, 1.0, 0.0), 0)
    return inherit(announced.announced)


@pytest.mark.parametrize("after_s", [0, 60, 1200])
def test_problem_and_its_end_are_sent_once_each_has_lasted(after_s):
    expected = {10 + after_s: ["+disk full"], 2000 + after_s: ["-disk full"]}
    assert messages([(DISK, 10, 2000)], 4000, after_s=after_s) == expected


@pytest.mark.parametrize(("length_s", "every_s", "times"), [(59, 100, 2), (4, 60, 10), (50, 1000, 12)])
def test_short_problems_are_not_sent(length_s, every_s, times):
    spells = [(DOWN, n * every_s, n * every_s + length_s) for n in range(times)]
    assert messages(spells, every_s * times + 100) == {}


def test_lost_host_with_twenty_sites_is_one_message_and_its_return_another():
    sites = [(Finding("not serving", f"site{n}", 2, "", ""), n, 600 + n) for n in range(20)]
    removed_after_a_while = (DOWN, 0, 75)
    spells = [*sites, removed_after_a_while, (LOST, 90, 590)]
    lost, back = messages(spells, 1000, circumstances=lambda now: {"has_fresh_failure": 10 < now < 100}).values()
    assert lost == ["+down", "+missing", *["+not serving"] * 20]
    assert back == ["-missing", *["-not serving"] * 20]


def test_end_of_a_problem_does_not_wait_for_an_unrelated_one():
    assert messages([(DISK, 0, 100), (HOST, 0, 999)], 500) == {60: ["+disk full", "+host"], 160: ["-disk full"]}


def test_stream_of_new_problems_delays_a_message_by_a_minute_at_most():
    spells = [(replace(HOST, subject=str(n)), 10 * n, 999) for n in range(30)]
    assert min(messages(spells, 300)) == 120


@pytest.mark.parametrize("down_s", [2, 20, 70, 300])
@pytest.mark.parametrize("up_s", [5, 70, 300])
def test_hour_of_flapping_is_a_few_messages(down_s, up_s):
    rng, spells, now = random.Random(1), [], 0  # noqa: S311
    while now < 3600:
        spells.append((DOWN, now, now + down_s))
        now += down_s + round(up_s * rng.uniform(0.6, 1.4))
    sent = messages(spells, 5000)
    assert list(sent.values()) in ([["+down"], ["-down"]], [["+down"], ["-down"]] * 2)
    assert min(sent) < 3600
    assert max(sent) > spells[-1][2]


def test_problem_is_sent_again_if_it_gets_worse_but_not_for_another_text():
    spells = [(DISK, 0, 100), (replace(DISK, text="other"), 100, 200), (replace(DISK, severity=2), 200, 300)]
    assert list(messages([*spells, (DISK, 300, 400), (replace(DISK, severity=2), 400, 500)], 500)) == [60, 200]


def test_problem_does_not_end_while_the_balancer_cannot_see_it():
    spells = [(DOWN, 0, 100), (DOWN, 500, 999)]
    assert messages(spells, 700, circumstances=lambda now: {"is_complete": not 100 <= now < 500}) == {60: ["+down"]}


def test_machine_that_is_only_a_note_by_now_has_not_returned():
    sent = messages([(LOST, 50, 100)], 999, circumstances=lambda now: {"hidden": [LOST.key] if now < 500 else []})
    assert sent == {60: ["+missing"], 560: ["-missing"]}


def test_lost_machine_does_not_hide_the_next_server_that_goes_down():
    sent = messages([(DOWN, 0, 75), (LOST, 50, 999), (DOWN, 300, 400)], 900)
    assert sent == {60: ["+down", "+missing"], 360: ["+down"], 460: ["-down"]}


def test_restart_does_not_repeat_a_problem_that_takes_time_to_find_again():
    assert messages([(HOST, 90, 300)], 999, after_restart(HOST)) == {360: ["-host"]}


def test_end_during_a_restart_is_sent():
    assert messages([], 999, after_restart(HOST)) == {120: ["-host"]}


@pytest.mark.parametrize("is_failure_fresh", [False, True])
def test_daemon_that_dies_twice_a_minute_sends_a_problem_once(is_failure_fresh):
    incidents, sent = Incidents(), []
    for now in range(200):
        if now % 30 == 0:
            incidents = inherit(incidents.announced, incidents.pending(now), now)
        seen = Observation({DOWN.key: DOWN}, 1.0, now, has_fresh_failure=is_failure_fresh)
        incidents, news = advance(incidents, seen, 60)
        sent += news
    assert [each.began_at for each in sent] == [0]


def test_unsent_problem_of_yesterday_is_forgotten():
    incidents, _ = advance(Incidents(), Observation({DOWN.key: DOWN}, 1.0, 0.0), 60)
    assert inherit((), incidents.pending(0.0), 86400.0) == Incidents()
