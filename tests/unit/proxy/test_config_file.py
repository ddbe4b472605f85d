import errno
import os
import resource
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from rosterd.errors import ConfigFileError
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.config_text.host_map import with_hosts
from rosterd.settings import ProxySettings, ServiceSettings
from rosterd.system.files import place_beside


@pytest.fixture
def file(tmp_path: Path) -> ConfigFile:
    """A configuration file in its own directory, not written yet."""
    (tmp_path / "etc").mkdir()
    (tmp_path / "state").mkdir()
    return ConfigFile(tmp_path / "etc" / "haproxy.cfg", tmp_path / "state")


def names(file: ConfigFile) -> list[str]:
    """Return the names in the file's directory."""
    return sorted(path.name for path in file.path.parent.iterdir())


def test_missing_file_is_read_as_none(file: ConfigFile) -> None:
    """A first start is no error."""
    assert file.read() is None
    assert file.read_good() is None


def test_candidate_changes_nothing_until_it_is_installed(file: ConfigFile) -> None:
    """The candidate is beside the file, with a name that HAProxy ignores when it reads a directory."""
    file.write("old\n")
    candidate = file.write_candidate("new\n")
    assert candidate.parent == file.path.parent
    assert candidate.name.startswith(".")
    assert candidate.suffix != ".cfg"
    assert file.read() == "old\n"
    file.install(candidate)
    assert file.read() == "new\n"
    assert names(file) == ["haproxy.cfg"]


def test_discarded_candidate_is_deleted(file: ConfigFile) -> None:
    """Discarding it twice is no error."""
    candidate = file.write_candidate("new\n")
    file.discard(candidate)
    file.discard(candidate)
    assert names(file) == []


def test_mode_and_owner_of_the_file_are_kept(file: ConfigFile) -> None:
    """The same users can read the file before and after, and no others."""
    file.write("old\n")
    file.path.chmod(0o604)
    if os.geteuid() == 0:
        os.chown(file.path, 12345, 23456)
    before = file.path.stat()
    file.write("new\n")
    after = file.path.stat()
    assert (after.st_mode, after.st_uid, after.st_gid) == (before.st_mode, before.st_uid, before.st_gid)
    assert after.st_ino != before.st_ino


def test_copies_have_no_wider_permissions_than_the_file(file: ConfigFile, tmp_path: Path) -> None:
    """This holds for a copy that an older version left with wider permissions, too."""
    file.write("text\n")
    file.path.chmod(0o600)
    good, rejected = tmp_path / "state" / "haproxy.cfg.good", tmp_path / "etc" / "haproxy.cfg.rejected"
    for copy in good, rejected:
        copy.write_text("text\n", encoding="utf-8")
        copy.chmod(0o644)
    file.mark_good("text\n")
    assert file.keep_rejected("text\n") == rejected
    assert [stat.S_IMODE(copy.stat().st_mode) for copy in (good, rejected)] == [0o600, 0o600]
    file.write("other\n")
    file.mark_good("other\n")
    assert stat.S_IMODE(good.stat().st_mode) == 0o600


def test_new_file_is_not_readable_by_all_users(file: ConfigFile) -> None:
    """If there was no file, the owner may write and the group may read."""
    file.write("new\n")
    assert file.path.stat().st_mode & 0o777 == 0o640


def test_equal_text_is_not_written_again(file: ConfigFile) -> None:
    """Neither the file nor the good copy is replaced."""
    file.write("text\n")
    file.mark_good("text\n")
    good = file.path.parents[1] / "state" / "haproxy.cfg.good"
    inodes = file.path.stat().st_ino, good.stat().st_ino
    file.write("text\n")
    file.mark_good("text\n")
    assert (file.path.stat().st_ino, good.stat().st_ino) == inodes


def test_good_text_is_kept_over_a_restart(file: ConfigFile) -> None:
    """A newer good text replaces it."""
    file.mark_good("proven\n")
    again = ConfigFile(file.path, file.path.parents[1] / "state")
    assert again.read_good() == "proven\n"
    again.mark_good("newer\n")
    assert file.read_good() == "newer\n"


def test_symbolic_link_is_kept(file: ConfigFile, tmp_path: Path) -> None:
    """The target of the link is replaced in its own directory."""
    real = tmp_path / "real.cfg"
    real.write_text("old\n", encoding="utf-8")
    file.path.symlink_to(real)
    linked = ConfigFile(file.path, tmp_path / "state")
    linked.write("new\n")
    assert linked.path.is_symlink()
    assert real.read_text(encoding="utf-8") == "new\n"


def test_bytes_that_are_not_utf8_are_restored(file: ConfigFile) -> None:
    """A file of another program can be restored with its line endings."""
    strange = b"# caf\xe9\r\nglobal\n"
    file.path.write_bytes(strange)
    text = file.read()
    assert text is not None
    file.write("ours\n")
    file.write(text)
    assert file.path.read_bytes() == strange


def test_files_left_by_a_crash_are_removed(file: ConfigFile) -> None:
    """The next start removes only the daemon's own candidates and leaves the file unchanged."""
    file.write("old\n")
    file.write_candidate("half-way\n")
    (file.path.parent / "other.cfg").touch()
    file.recover()
    assert names(file) == ["haproxy.cfg", "haproxy.cfg.server-state", "other.cfg"]
    assert file.read() == "old\n"


def test_server_state_left_by_a_crash_is_emptied(file: ConfigFile) -> None:
    """HAProxy's next start must not read the old health. HAProxy 2.6 warns if the file is missing."""
    file.write("text\n")
    file.path.chmod(0o604)
    file.write_server_state("1\nold health\n")
    file.recover()
    assert file.server_state.read_text() == "1\n"
    assert file.server_state.stat().st_mode & 0o7777 == 0o604
    seen = file.server_state.stat()
    file.recover()
    assert file.server_state.stat() == seen


def test_server_state_is_beside_the_target_of_a_link(tmp_path: Path) -> None:
    """The daemon may write there. The settings name the same path for HAProxy."""
    (tmp_path / "real").mkdir()
    link = tmp_path / "haproxy.cfg"
    link.symlink_to(tmp_path / "real" / "h.cfg")
    file = ConfigFile(link, tmp_path)
    assert file.server_state == tmp_path / "real" / "h.cfg.server-state"
    assert ProxySettings(config_file=link).server_state_file == file.server_state


def test_start_succeeds_if_the_server_state_cannot_be_written(file: ConfigFile) -> None:
    """Only a reload needs the file, and its error names the path."""
    file.server_state.mkdir()
    file.recover()
    with pytest.raises(ConfigFileError, match="server-state: it is a directory"):
        file.write_server_state("1\n")


def test_start_succeeds_if_a_file_left_by_a_crash_cannot_be_removed(file: ConfigFile) -> None:
    """Such as on a disk that the kernel has made read-only."""
    file.write("old\n")
    place_beside(file.path).mkdir()
    file.recover()
    assert file.read() == "old\n"


def test_interrupted_copy_in_place_is_completed(file: ConfigFile) -> None:
    """The finished candidate still exists, so the next start writes its whole text."""
    file.path.write_text("new text, cut sh", encoding="utf-8")
    file.path.with_name(".haproxy.cfg.pending").write_text("new text, whole\n", encoding="utf-8")
    file.recover()
    assert file.read() == "new text, whole\n"
    assert names(file) == ["haproxy.cfg", "haproxy.cfg.server-state"]


def test_missing_directory_is_named_with_the_remedy(tmp_path: Path) -> None:
    """This holds for the file, a candidate and the good copy."""
    file = ConfigFile(tmp_path / "nowhere" / "haproxy.cfg", tmp_path / "nowhere")
    for write in (file.write, file.write_candidate, file.mark_good):
        with pytest.raises(ConfigFileError, match=r"nowhere: .*create the directory"):
            write("text\n")


def test_directory_in_place_of_the_file_is_an_error(file: ConfigFile) -> None:
    file.path.mkdir()
    with pytest.raises(ConfigFileError, match=r"haproxy\.cfg: it is a directory"):
        file.read()


def test_fifo_in_place_of_the_file_is_an_error(file: ConfigFile) -> None:
    """Reading a FIFO would wait forever for a writer."""
    os.mkfifo(file.path)
    with pytest.raises(ConfigFileError, match=r"haproxy\.cfg: it is a FIFO"):
        file.read()


def test_failed_write_leaves_the_old_file(file: ConfigFile) -> None:
    """The incomplete candidate is deleted, and the error names the directory."""
    file.write("old\n")
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (65536, hard))
    try:
        with pytest.raises(ConfigFileError, match=r"/etc: File too large"):
            file.write("x" * 1_000_000)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))
    assert file.read() == "old\n"
    assert names(file) == ["haproxy.cfg"]


def test_failed_flush_leaves_file_and_host_map(file: ConfigFile, monkeypatch: pytest.MonkeyPatch) -> None:
    """Some network disks report only then that they are full. HAProxy may start at any time, and needs both."""
    path = f"{file.path}.hosts"
    one, two = (with_hosts(f"use {path}\n", path, [ServiceSettings(name="shop", hosts=(host,))]) for host in "ab")
    file.write(one)

    def refuse_text(descriptor: int) -> None:
        if Path(f"/proc/self/fd/{descriptor}").readlink() == place_beside(file.path):
            raise OSError(errno.EDQUOT, os.strerror(errno.EDQUOT))

    monkeypatch.setattr(os, "fsync", refuse_text)
    with pytest.raises(ConfigFileError, match="the quota is used up"):
        file.write(two)
    assert (file.read(), Path(path).read_text()) == (one, "a shop\n")


_IN_A_MOUNT = """
mount --bind "$1/haproxy.cfg" "$1/haproxy.cfg" && exec "$2" -c '
import sys
from pathlib import Path
from rosterd.proxy.config_file import ConfigFile
directory = Path(sys.argv[1])
ConfigFile(directory / "haproxy.cfg", directory).write("short\\n")
' "$1"
"""


def test_mounted_file_is_written_in_place(file: ConfigFile) -> None:
    """A mount point cannot be replaced by a rename, so the file keeps its inode.

    A shorter text leaves no rest of the old one.
    """
    file.write("a longer text than the next one\n")
    inode = file.path.stat().st_ino
    unshare = ["unshare", "--mount"] if os.geteuid() == 0 else ["unshare", "--mount", "--map-root-user"]
    if subprocess.run([*unshare, "true"], check=False, capture_output=True).returncode != 0:
        pytest.skip("this user may not create mounts here")
    subprocess.run(
        [*unshare, "sh", "-c", _IN_A_MOUNT, "sh", str(file.path.parent), sys.executable],
        check=True,
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
    )
    assert file.read() == "short\n"
    assert file.path.stat().st_ino == inode
    assert names(file) == ["haproxy.cfg"]


def test_host_map_matches_the_installed_text(file: ConfigFile) -> None:
    """The map exists before HAProxy checks the first text. A candidate does not change it, and a start repairs it."""
    path = f"{file.path}.hosts"
    one, two = (with_hosts(f"use {path}\n", path, [ServiceSettings(name="shop", hosts=(host,))]) for host in "ab")
    file.discard(file.write_candidate(one))
    assert Path(path).read_text() == "a shop\n"
    file.write(one)
    file.discard(file.write_candidate(two))
    assert Path(path).read_text() == "a shop\n"
    file.write(two)
    assert Path(path).read_text() == "b shop\n"
    file.write("global\n")
    assert Path(path).read_text() == "b shop\n"
    file.write(one)
    Path(path).unlink()
    file.recover()
    assert Path(path).read_text() == "a shop\n"
