"""An anonymous recording has nothing that a user wrote, and replays to the same decisions."""

import copy
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel, ValidationError

from rosterd.policy import decide
from rosterd.recording.anonymous import HARMLESS_OF_SERVICE, anonymized
from rosterd.recording.frames import Frame, FrameEncoder, TimedDecision, advanced, inputs_of, json_of
from rosterd.recording.recorder import text_of
from rosterd.recording.replay import replayed
from rosterd.settings import PolicySettings, ServiceSettings, Settings
from testbed.members import record
from tests.support.loop import SETTINGS, loop_beside_haproxy
from tests.support.settings_files import all_keys

KEY = b"key"
SERVICES = [
    {"name": "secret", "match": {"role": "secret", "secret-team": "secret-a"}, "tags": {"secret-zone": "secret[a-z]"}},
    {"name": "secret2", "hosts": ["secret.org"], "static_servers": ["secret.org:80"], "match": {"node": "secret-n"}},
]
OURS = {"role": "secret", "secret-team": "secret-a"}
MEMBERS = (
    record("secret-1", "10.1.77.1", **OURS, **{"secret-zone": "secreta", "secret": "secret", "port.secret": "81"}),
    record("secret-2", "::ffff:10.1.77.2", **OURS, **{"node ": " secret-n", "port.secret-other": "secret"}),
    record("port", "10.1.77.1", **OURS, port="81"),
    record("secret-outside", "10.1.78.1", **OURS),
    record("secret-nat", "64:ff9b::a01:4e02", **OURS),
    record("secret-zone", "10.1.77.4", **OURS, **{"secret-zone": "secret-bad"}),
    record("secret-state", "10.1.77.5", **OURS, state="secret"),
    record("secret-weight", "10.1.77.6", **OURS, **{"weight.secret": "secret"}),
    record("secret é", "10.1.77.7", **OURS),
    record("secret-team", "10.1.77.8", role="secret", **{"secret-team": "secret-b"}),
)


@pytest.fixture
async def frames(tmp_path: Path) -> Sequence[Frame]:
    """Return a recording in which members serve, are barred, displaced, quarantined and held."""
    given = Settings.model_validate({"services": SERVICES, "policy": {"networks": ["10.1.77.0/24"]}})
    settings = SETTINGS.model_copy(update={"services": given.services, "policy": given.policy})
    async with loop_beside_haproxy(tmp_path, settings) as loop:
        for members in (MEMBERS, (MEMBERS[0], MEMBERS[1]._replace(status=b"failed")), ()):
            loop.members(*members)
            await loop.turns(4)
    encoder, time = FrameEncoder(), "2026-01-01T00:00:00.000+00:00"
    return [encoder.frame(TimedDecision(outcome, json_of(settings), now, time)) for outcome, now in loop.decisions]


def decided(frames: Sequence[Frame], section: str) -> list[Any]:
    return [value for frame in frames for value in frame["set"].get(section, {}).values()]


def test_names_tags_addresses_and_reasons_are_replaced(frames: Sequence[Frame]) -> None:
    assert len(set(decided(frames, "why"))) >= 4
    other = anonymized(frames, KEY)
    ids = [str(line[0]) for line in decided(frames, "decided")]
    private = ("secret", "10.1.77.", "10.1.78.", "0a014d", "0a014e", "a01:4e", *ids)
    assert [word for word in private if word in text_of(other)] == []
    assert replayed(other).differences == ()
    assert len(replayed(other, ["services.weight=1"]).differences) == len(
        replayed(frames, ["services.weight=1"]).differences
    )


@pytest.mark.parametrize(
    ("reason", "shape"),
    [
        ("the template has it track secret/secret-1, which is not served", "track service-1/node-"),
        ("10.1.77.9 port 80 is the balancer's own", " port 80 is the balancer's own"),
        ("10.1.77.9 is this machine's own address: policy.own_ports does not name port 80", "port 80"),
        ("2002:a01:4d09::1, which leads to 10.1.77.9, port 80 is the balancer's own", "which leads to 10.1."),
        ("a new reason about secret", "not shown"),
    ],
)
def test_reason_keeps_only_its_known_words(frames: Sequence[Frame], reason: str, shape: str) -> None:
    frames[0]["set"]["why"] = {"secret/secret-1": reason}
    (found,) = decided(anonymized(frames[:1], KEY), "why")[:1]
    assert shape in found
    assert not any(word in found for word in ("secret", "10.1.77.", "4d09"))


def test_what_is_not_listed_is_left_out(frames: Sequence[Frame]) -> None:
    first = frames[0]
    first["new"] = first["set"]["facts"]["new"] = first["set"]["settings"]["new"] = "secret"
    first["set"]["new"], first["gone"]["new"] = {"secret": "secret"}, ["secret"]
    first["set"]["answering"], first["set"]["damped"] = {"secret-gone/secret-own": True}, {"secret-reaped": 1.0}
    assert "secret" not in text_of(anonymized(frames, KEY))


def with_marker(section: type[BaseModel], path: tuple[str, ...], bases: Sequence[Any]) -> Iterator[Any]:
    """Yield the valid sections that have a marker in this key, in any of the forms that texts have."""
    for text in ("secret", "/secret", "secret:80"):
        for value in (text, [text], {"secret": text}):
            for base in bases:
                given = table = copy.deepcopy(base)
                for name in path[:-1]:
                    table = table.setdefault(name, {})
                table[path[-1]] = value
                with suppress(ValidationError):
                    yield section.model_validate(given).model_dump(mode="json", exclude_unset=True)


def test_no_text_of_the_settings_is_kept(frames: Sequence[Frame]) -> None:
    """The keys come from the schema, so a new one is covered."""
    bases = [
        {"name": "a", "hosts": ["a.org"], "prefer": "zone"},
        {"name": "a", "mode": "tcp", "bind": ":81"},
        {"name": "a", "canary_percent": 1},
    ]
    marked = set()
    for name, section in (("services", ServiceSettings), ("policy", PolicySettings)):
        for path, _ in all_keys(section):
            for given in with_marker(section, path, bases if name == "services" else [{}]):
                first = copy.deepcopy(frames[0])
                first["set"]["settings"][name] = [given] if name == "services" else given
                other = anonymized([first], KEY)
                assert "secret" not in text_of(other), path
                assert replayed(other).decisions == 1
                marked.add(".".join(path))
    assert {"check.send", "check.path", "match", "bind", "prefer", "canary_of", "server_tls.ca_file"} < marked


def test_harmless_settings_are_no_free_text() -> None:
    types = dict(all_keys(ServiceSettings))
    assert all(types[key,] <= {int, float, bool, type(None)} for key in HARMLESS_OF_SERVICE)


def test_every_setting_that_decides_is_kept(frames: Sequence[Frame]) -> None:
    """Otherwise an anonymous recording would replay to other decisions."""
    read: set[str] = set()

    class Watched(ServiceSettings):
        def __getattribute__(self, name: str) -> Any:
            read.add(name)
            return super().__getattribute__(name)

    state: dict[str, Any] = {}
    for frame in frames:
        inputs = inputs_of(state := advanced(state, frame), frame["at"])
        services = [Watched.model_construct(**dict(each)) for each in inputs.services]
        decide(inputs.table, services, inputs.view, inputs.limits, inputs.now)
    settings = anonymized(frames, KEY)[0]["set"]["settings"]
    assert settings["policy"].keys() == frames[0]["set"]["settings"]["policy"].keys()
    kept = settings["services"][0].keys()
    assert {"match", "port"} < read & ServiceSettings.model_fields.keys() <= kept


def test_recording_with_values_that_are_refused_today_still_opens(frames: Sequence[Frame]) -> None:
    service = frames[0]["set"]["settings"]["services"][1]
    service |= {"paths": ["/api,/v2", "/api/:id"], "server_maxconn": 2**32, "prefer": "z", "spill_priority": ["a,b"]}
    for each in (frames[:1], anonymized(frames[:1], KEY)):
        assert replayed(each, ["services.min_servers=1"]).decisions == 1
