from pathlib import Path

import pytest

from rosterd.system.resolver import dns_names

NAMES = ("db", "db.example.org", "listed.example.org", "printer.local", "localhost")
SERVER = "nameserver 192.0.2.53\n"


@pytest.mark.parametrize(
    ("resolv_conf", "followed"),
    [
        (f"{SERVER}search example.org\n", {"db.example.org"}),
        (f"{SERVER}search example.org\noptions edns0 ndots:0\n", {"db", "db.example.org"}),
        (f"{SERVER}search example.org\noptions ndots:5\n", set()),
        (f"# {SERVER}", set()),
    ],
)
def test_only_names_that_dns_knows_as_written_are_followed(tmp_path: Path, resolv_conf: str, followed: set[str]):
    (tmp_path / "hosts").write_text("192.0.2.1 other Listed.Example.org # db.example.org\n")
    (tmp_path / "resolv.conf").write_text(resolv_conf)
    assert dns_names(NAMES, tmp_path / "hosts", tmp_path / "resolv.conf") == followed
