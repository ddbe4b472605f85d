"""Descriptions by the container engine, lines of the collector, and the package mirror of the base image."""

import json
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from compose.containers.engine import EngineError
from compose.containers.images import debian_mirror
from demo.containers import Container, parse_container
from demo.local.network import free_ports
from demo.logs.lines import parse_collected

ID = "0123456789abcdef" * 4
DESCRIBED: dict[str, Any] = {
    "Id": ID,
    "Name": "/rosterd_webapp_12",
    "State": {"Running": True, "Paused": False, "ExitCode": 0, "Health": {"Status": "healthy"}},
    "Config": {"Hostname": "0123456789ab", "Labels": {"com.docker.compose.service": "webapp"}},
    "NetworkSettings": {"Networks": {"rosterd_nodes": {"IPAddress": "172.18.0.5"}}},
}


@pytest.fixture
def berlin() -> Iterator[None]:
    """A machine in another time zone than its containers."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "Europe/Berlin")
        time.tzset()
        yield
    time.tzset()


class TestContainer:
    """A container as described by `docker inspect`."""

    def test_address_of_a_running_container_is_that_on_the_network_of_nodes(self) -> None:
        """A container may have several networks."""
        found = parse_container(DESCRIBED, "rosterd_nodes")
        assert found == Container(ID, "rosterd_webapp_12", "0123456789ab", "webapp", "172.18.0.5", True, 0, "healthy")

    @pytest.mark.parametrize("state", [{"Running": False, "Paused": False}, {"Running": True, "Paused": True}])
    def test_stopped_and_paused_containers_are_not_running(self, state: dict[str, bool]) -> None:
        """Such a container may have no health check and no network."""
        described = DESCRIBED | {"State": state | {"ExitCode": 137}, "NetworkSettings": {"Networks": {}}}
        found = parse_container(described, "rosterd_nodes")
        assert (found.is_running, found.exit_code, found.address, found.health) == (False, 137, "", "")

    @pytest.mark.parametrize(("name", "number"), [("/p_webapp_2", 2), ("/p-webapp-10", 10), ("/p_webapp_run_x", 0)])
    def test_container_has_the_number_in_its_name(self, name: str, number: int) -> None:
        """Compose 1 separates it by an underscore, Compose 2 by a hyphen."""
        assert parse_container(DESCRIBED | {"Name": name}, "n").number == number


class TestMirror:
    """The mirror from which debootstrap gets its packages."""

    def test_mirror_is_the_first_address_in_the_sources_of_apt(self, tmp_path: Path) -> None:
        """Both formats of apt's sources are read."""
        old, new = tmp_path / "sources.list", tmp_path / "debian.sources"
        old.write_text("# deb\ndeb [signed-by=/x] http://mirror.example/debian/ bookworm main\n")
        new.write_text("Types: deb\nURIs: https://other.example/debian\nSuites: trixie\nComponents: main\n")
        assert debian_mirror([old, new]) == "http://mirror.example/debian"
        assert debian_mirror([new, old]) == "https://other.example/debian"

    def test_machine_without_a_mirror_is_reported(self, tmp_path: Path) -> None:
        """Files that apt does not read are ignored."""
        other = tmp_path / "sources.list.save"
        other.write_text("deb http://mirror.example/debian bookworm main\n")
        with pytest.raises(EngineError, match="no mirror"):
            debian_mirror([other])


class TestCollected:
    """Lines of the collector's file."""

    def test_line_of_json_is_shown_as_the_program_wrote_it(self) -> None:
        """Its time is that of the program."""
        record = {"event": "member.joined", "level": "info", "time": "2026-01-02T03:04:05.6Z", "member": "a"}
        line = parse_collected(json.dumps({"time": "x", "node": "n1", "program": "rosterd", "record": record}))
        assert line is not None
        assert (line.node, line.program, line.event, line.text) == ("n1", "rosterd", "member.joined", "member=a")
        assert str(line.at) == "2026-01-02 03:04:05.600000+00:00"

    @pytest.mark.usefixtures("berlin")
    @pytest.mark.parametrize(
        ("program", "text", "level", "shown"),
        [
            ("haproxy", "[WARNING] x", "warning", "x"),
            ("serf", "    2026/01/02 03:04:04 [WARN] agent: x", "warning", "agent: x"),
            ("supervisord", "2026-01-02 03:04:04,999 INFO spawned: x", "info", "spawned: x"),
        ],
    )
    def test_text_line_has_the_time_at_which_it_was_read(self, program: str, text: str, level: str, shown: str) -> None:
        """The program writes the container's local time, which has no time zone."""
        raw = {"time": "2026-01-02T03:04:05+00:00", "node": "n1", "program": program, "text": text}
        line = parse_collected(json.dumps(raw))
        assert line is not None
        assert (line.level, line.text, str(line.at)) == (level, shown, "2026-01-02 03:04:05+00:00")

    def test_record_without_a_time_has_the_time_at_which_it_was_read(self) -> None:
        """An application may log JSON without a time."""
        raw = {"time": "2026-01-02T03:04:05+00:00", "node": "n1", "program": "app", "record": {"event": "a.b"}}
        line = parse_collected(json.dumps(raw))
        assert line is not None
        assert str(line.at) == "2026-01-02 03:04:05+00:00"

    @pytest.mark.parametrize("raw", ["", "x", "[]", "{}", '{"node": "a"}', '{"node": "a", "program": "b"}'])
    def test_invalid_line_is_skipped(self, raw: str) -> None:
        """The following lines are shown."""
        assert parse_collected(raw) is None


def test_second_balancer_has_other_ports() -> None:
    """Both may run on one machine."""
    first = free_ports("127.0.0.1")
    second = free_ports("127.0.0.1", above=first)
    assert second.http > first.http
    assert second.admin > first.admin
