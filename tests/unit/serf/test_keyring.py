"""The files with the gossip keys. Their directory belongs to the agent's user, and root reads them."""

import json
from pathlib import Path

import pytest

from rosterd.errors import KeysError
from rosterd.serf.keys import Keyring


@pytest.fixture
def ring(tmp_path: Path) -> Keyring:
    """Return a keyring without a started rotation."""
    return Keyring(tmp_path / "keyring")


def test_next_key_is_found_until_the_rotation_ends(ring: Keyring, tmp_path: Path) -> None:
    assert ring.next_key() is None
    key = ring.make_next_key()
    assert ring.next_key() == key
    assert (tmp_path / "keyring.next").stat().st_mode & 0o777 == 0o600
    ring.remove_next_key()
    assert ring.next_key() is None


def test_link_in_place_of_the_next_key_is_refused(ring: Keyring, tmp_path: Path) -> None:
    """All members get the next key, so a link would send them a file that only root may read."""
    (tmp_path / "secret").write_text("of root\n", encoding="ascii")
    (tmp_path / "keyring.next").symlink_to(tmp_path / "secret")
    with pytest.raises(KeysError, match=r"keyring\.next"):
        ring.next_key()


@pytest.mark.parametrize("content", [b"", b"\0" * 45, b"of root\n", b"\xff", b"c2hvcnQ=\n"])
def test_invalid_text_is_no_next_key(content: bytes, ring: Keyring, tmp_path: Path) -> None:
    """No member would accept it, and the rotation would never end."""
    (tmp_path / "keyring.next").write_bytes(content)
    assert ring.next_key() is None


@pytest.mark.parametrize("content", [b"", b"\xff\xfe\xfd", b"{}", b"[]", b"[1]"])
def test_file_that_is_no_keyring_is_refused(content: bytes, ring: Keyring, tmp_path: Path) -> None:
    (tmp_path / "keyring").write_bytes(content)
    with pytest.raises(KeysError, match="is not a Serf keyring"):
        ring.read()


def test_key_in_use_is_the_first_one(ring: Keyring, tmp_path: Path) -> None:
    (tmp_path / "keyring").write_text(json.dumps(["b", "a"]), encoding="ascii")
    assert ring.read() == ("b", "a")
