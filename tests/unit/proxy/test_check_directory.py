"""The directory in which a command checks a configuration."""

from pathlib import Path

from rosterd.proxy.config_check import mirror_of


def test_relative_paths_in_the_mirror_lead_to_the_original_files(tmp_path: Path) -> None:
    """This holds for files beside the configuration, below it and beside its directory.

    The mirror is removed afterwards.
    """
    home = tmp_path / "etc" / "haproxy"
    for name in ("haproxy/page.http", "haproxy/certs/a.pem", "shared/b.pem"):
        (home.parent / name).parent.mkdir(parents=True, exist_ok=True)
        (home.parent / name).write_text(name, encoding="utf-8")
    with mirror_of(home) as mirror:
        assert (mirror / "page.http").read_text(encoding="utf-8") == "haproxy/page.http"
        assert (mirror / "certs/a.pem").read_text(encoding="utf-8") == "haproxy/certs/a.pem"
        assert (mirror / "../shared/b.pem").read_text(encoding="utf-8") == "shared/b.pem"
        (mirror / "haproxy.cfg").write_text("checked", encoding="utf-8")
    assert not mirror.exists()
    assert not (home / "haproxy.cfg").exists()
    assert (home / "page.http").exists()


def test_missing_directory_has_an_empty_mirror(tmp_path: Path) -> None:
    """The directory may be missing before the first start, when a check can already run."""
    with mirror_of(tmp_path / "absent" / "haproxy") as mirror:
        assert list(mirror.iterdir()) == []
