"""Steps of the wall clock by an hour change nothing, since the daemon measures time with the monotonic clock."""

from datetime import datetime, timedelta
from pathlib import Path

import pytest

from testbed.balancer import Balancer, throughout

LIBRARIES = sorted(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"))
HELD_S = 3.0


def test_steps_of_the_wall_clock_change_no_hold_and_fail_no_request(tmp_path: Path) -> None:
    """The times of the log lines show that the steps were effective."""
    if not LIBRARIES:
        pytest.skip("needs libfaketime (package faketime)")
    offset = tmp_path / "offset"
    set_clock(offset, "+0")
    with Balancer(tmp_path, {"policy": {"hold_s": HELD_S, "max_hold_s": HELD_S}}) as balancer:
        balancer.daemon.environ = {
            "LD_PRELOAD": str(LIBRARIES[0]),
            "FAKETIME_TIMESTAMP_FILE": str(offset),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_FORCE_MONOTONIC_FIX": "0",  # otherwise each timed wait of a thread ends at once
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "DONT_FAKE_MONOTONIC": "1",
        }
        balancer.start()
        webs = [balancer.add_web() for _ in range(3)]
        balancer.wait_served(*webs)
        names = {web.name for web in webs}
        with balancer.traffic():
            for number, step in enumerate(("+3600", "-3600", "+0")):
                mark = balancer.daemon.mark()
                set_clock(offset, step)
                throughout(lambda: balancer.running_names() == names, 3.0, "every server in HAProxy")
                webs[0].agent.set_tags(weight=str(110 + number))
                event = balancer.daemon.wait_event("member.updated", mark)
                assert offset_of(event["time"]) == pytest.approx(int(step), abs=120)
            webs[2].agent.kill()
            webs[2].server.kill()
            set_clock(offset, "+3600")
            held = balancer.daemon.wait_event("server.kept", within=120.0, server=webs[2].name)
            set_clock(offset, "-3600")
            released = balancer.daemon.wait_event("server.released", within=HELD_S + 90.0, server=webs[2].name)
        assert at(released["time"]) - at(held["time"]) < timedelta(0)
        balancer.wait_gone(webs[2].name)
        assert balancer.daemon.status()["reloads"] == 0


def set_clock(path: Path, offset: str) -> None:
    """Set the offset of the daemon's wall clock in seconds."""
    beside = path.with_name("offset~")
    beside.write_text(f"{offset}\n")
    beside.replace(path)


def at(text: str) -> datetime:
    """Return the time of a log line."""
    return datetime.fromisoformat(text)


def offset_of(text: str) -> float:
    """Return the seconds by which a log line's time is ahead of the real time."""
    written = at(text)
    return (written - datetime.now(written.tzinfo)).total_seconds()
