"""A container that gets its gossip key as a secret keeps a rotated key, and `replace` knows which key it would use."""

import json
import stat
from base64 import b64encode
from pathlib import Path

import pytest

from rosterd_node import replacement
from rosterd_node.container import prepare

FIRST, ROTATED, OTHER = (b64encode(bytes([number]) * 32).decode() for number in range(3))


class Container:
    """Containers of one test share their volume."""

    def __init__(self, folder, name, secret, **variables):
        run, state = folder / name, folder / "state"
        run.mkdir()
        state.mkdir(exist_ok=True)
        (run / "secret").write_text(secret)
        self.keyring = run / "keyring"
        self.environ = {
            "NODE_RUN": str(run),
            "NODE_LOGS": str(run / "logs"),
            "NODE_SPOOL": str(run / "spool"),
            "NODE_STATE": str(state),
            "LOGS_HOST": "",
            "SERF_ENCRYPT_KEY_FILE": str(run / "secret"),
            "SERF_STORED_KEYRING_FILE": str(state / "keyring"),
            **variables,
        }

    def start(self):
        """Return the keys that the agent gets."""
        return json.loads(Path(prepare(self.environ)["SERF_KEYRING_FILE"]).read_text())

    def rotate(self, *keys):
        """Write the keyring in place, as Serf does."""
        self.keyring.write_text(json.dumps(keys))


@pytest.fixture
def rotated(tmp_path):
    container = Container(tmp_path, "old", FIRST)
    assert container.start() == [FIRST]
    container.rotate(ROTATED)
    return container


def test_rotated_key_outlives_a_restart_and_the_container(rotated, tmp_path):
    assert rotated.start() == [ROTATED]
    assert Container(tmp_path, "new", f"\ufeff{FIRST}\r\n").start() == [ROTATED]


def test_only_the_owner_reads_what_is_stored(rotated, tmp_path):
    rotated.start()
    modes = {file.name: stat.S_IMODE(file.stat().st_mode) for file in (tmp_path / "state").iterdir()}
    assert modes == {"keyring": 0o600, "keyring.secret-digest": 0o600}


@pytest.mark.usefixtures("rotated")
def test_changed_secret_wins_also_if_it_is_an_earlier_one(tmp_path):
    assert Container(tmp_path, "second", OTHER).start() == [OTHER]
    assert Container(tmp_path, "third", FIRST).start() == [FIRST]


def test_changed_secret_keeps_the_other_key_of_an_interrupted_rotation(rotated, tmp_path):
    rotated.rotate(FIRST, ROTATED)
    assert Container(tmp_path, "new", ROTATED).start() == [ROTATED, FIRST]


def test_old_container_keeps_the_key_after_a_replacement_was_given_up(rotated, tmp_path):
    Container(tmp_path, "tried", ROTATED).start()
    assert rotated.start() == [ROTATED]


def test_damaged_keyring_gives_way_to_the_secret(rotated, capsys):
    rotated.keyring.write_text('["AAA')
    assert rotated.start() == [FIRST]
    assert "damaged" in capsys.readouterr().err


def test_secret_that_is_no_key_is_refused_and_costs_no_stored_key(rotated, tmp_path):
    with pytest.raises(ValueError, match="serf keygen"):
        Container(tmp_path, "new", "KEY").start()
    assert rotated.start() == [ROTATED]


def test_without_the_variable_the_secret_returns(tmp_path):
    container = Container(tmp_path, "old", FIRST, SERF_STORED_KEYRING_FILE="")
    container.start()
    container.rotate(ROTATED)
    assert container.start() == [FIRST]
    assert not list((tmp_path / "state").iterdir())


@pytest.mark.parametrize(
    ("secret", "variables", "running", "can_take_over"),
    [
        (FIRST, {}, ROTATED, True),
        (ROTATED, {}, ROTATED, True),
        (OTHER, {}, ROTATED, False),
        (FIRST, {"SERF_STORED_KEYRING_FILE": ""}, ROTATED, False),
        (FIRST, {"SERF_ENCRYPT_KEY_FILE": ""}, ROTATED, False),
        (FIRST, {"SERF_ENCRYPT_KEY_FILE": "", "SERF_JOIN": "10.0.0.11"}, None, True),
        (FIRST, {"SERF_ENCRYPT_KEY_FILE": ""}, None, False),
        (FIRST, {}, None, False),
        (FIRST, {"ROSTERD_POLICY__STABLE_ADDRESSES": "False"}, ROTATED, False),
    ],
)
def test_replacement_needs_the_running_key_and_stable_addresses(
    rotated, tmp_path, secret, variables, running, can_take_over
):
    obstacles = replacement.obstacles(Container(tmp_path, "new", secret, **variables).environ, running)
    assert (not obstacles) == can_take_over
    assert not any(key in text for text in obstacles for key in (FIRST, ROTATED, OTHER))
    assert rotated.start() == [ROTATED]


def members(*rows):
    return json.dumps({"members": [dict(zip(("name", "status", "role"), row.split(), strict=True)) for row in rows]})


@pytest.mark.parametrize(
    ("before", "now", "is_same"),
    [
        (members("lb alive balancer", "a alive web"), members("lb2 alive balancer", "a alive web"), True),
        (members("lb alive balancer", "a alive web"), members("lb alive balancer"), False),
        (members("a alive web"), members("a unseen web"), False),
        (members("a alive web"), members("b alive web"), False),
        (members("a alive web"), "", False),
        (members("a alive web", "b alive web", "c alive web"), members("a alive web", "b alive web"), True),
        (members("lb alive balancer", "a failed web"), members(), True),
    ],
)
def test_new_balancer_has_to_see_most_members_again(before, now, is_same):
    assert replacement.is_same_cluster(replacement.alive_nodes(before), replacement.alive_nodes(now)) == is_same
