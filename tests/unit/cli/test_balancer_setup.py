"""Files written by `rosterd init`."""

from pathlib import Path

from rosterd.cli.setup.balancer_setup import write_settings


def test_target_of_a_symbolic_link_is_replaced_and_the_link_is_kept(tmp_path: Path) -> None:
    """The settings may be in a repository of the operator."""
    file, link = tmp_path / "repository.toml", tmp_path / "rosterd.toml"
    file.write_text("old", encoding="utf-8")
    file.chmod(0o640)
    link.symlink_to(file.name)
    write_settings(link, "new")
    assert (link.is_symlink(), file.read_text(encoding="utf-8")) == (True, "new")
    assert file.stat().st_mode & 0o777 == 0o640
    assert set(tmp_path.iterdir()) == {file, link}
