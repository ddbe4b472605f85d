"""Trial of directories, permissions and limits before HAProxy starts with them."""

import os
import socket
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import psutil
import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.errors import ConfigRefused
from rosterd.proxy.config_text.start_requirements import read_needs
from rosterd.proxy.process import ProcessContext, process_context_of
from rosterd.proxy.start_check import try_start

FILE = Path("/etc/haproxy/haproxy.cfg")
NOTHING_KNOWN = ProcessContext(
    root=Path("/"),
    directory=None,
    program_path=None,
    uid=None,
    gid=None,
    capabilities=None,
    max_open_files=None,
    is_in_other_network=False,
)
WITHOUT_RIGHTS = replace(NOTHING_KNOWN, uid=65534, gid=65534, capabilities=0)
ROOT = replace(NOTHING_KNOWN, uid=0, gid=0, capabilities=2**41 - 1)


def try_global(line: str, seen_by: ProcessContext, version: tuple[int, int] = (2, 6)) -> None:
    """Try a text with this line in its global section."""
    try_start(f"global\n    {line}\n", "", seen_by, version, FILE)


@pytest.mark.parametrize(
    "line",
    [
        "chroot {}/absent",
        "chroot {}/file",
        "pidfile {}/absent/haproxy.pid",
        "stats socket {}/absent/haproxy.sock level admin",
        "stats socket unix@{}/absent/haproxy.sock",
    ],
)
def test_missing_directory_is_refused_with_file_and_line(tmp_path: Path, line: str) -> None:
    """The path is looked up below HAProxy's own root directory."""
    (tmp_path / "file").touch()
    with pytest.raises(ConfigRefused, match=rf"^\[{FILE}:2\] : .*(does not exist|is no directory)"):
        try_global(line.format(tmp_path), ROOT)
    (tmp_path / "root" / "there").mkdir(parents=True)
    seen = replace(ROOT, root=tmp_path / "root")
    try_global("chroot /there", seen)
    with pytest.raises(ConfigRefused, match="/absent does not exist"):
        try_global("chroot /absent", seen)


def test_every_problem_is_named() -> None:
    """One edit can then correct all of them."""
    text = "global\n    chroot /absent\n    pidfile /absent/pid\nfrontend a\n    bind unix@/absent/a.sock\n"
    with pytest.raises(ConfigRefused) as refused:
        try_start(text, "", ROOT, (2, 6), FILE)
    assert [line.partition(" ")[0] for line in str(refused.value).splitlines()] == [
        f"[{FILE}:{number}]" for number in (2, 3, 5)
    ]


def test_prefix_of_unix_sockets_applies_to_bind_lines_only(tmp_path: Path) -> None:
    """HAProxy does not add it to the paths of its runtime sockets."""
    prefix = f"global\n    unix-bind prefix {tmp_path}\n"
    try_start(f"{prefix}frontend a\n    bind unix@/a.sock\n", "", ROOT, (2, 6), FILE)
    with pytest.raises(ConfigRefused, match="/absent does not exist"):
        try_start(f"{prefix}    stats socket /absent/a.sock\n", "", ROOT, (2, 6), FILE)


def test_relative_path_starts_in_the_directory_of_haproxy(tmp_path: Path) -> None:
    """If that directory is unknown, a relative path is accepted."""
    (tmp_path / "there").mkdir()
    seen = replace(ROOT, directory=tmp_path)
    try_global("chroot there", seen)
    with pytest.raises(ConfigRefused):
        try_global("chroot absent", seen)
    try_global("chroot absent", ROOT)


def test_chroot_auto_is_a_path_before_3_4() -> None:
    """HAProxy 3.4 and newer create their own directory for `auto`."""
    try_global("chroot auto", ROOT, (3, 4))
    with pytest.raises(ConfigRefused, match=r"since 3\.4"):
        try_global("chroot auto", ROOT, (3, 2))


@pytest.mark.parametrize(
    ("line", "version"),
    [("chroot /", (3, 2)), ("user root", (3, 4)), ("uid 1", (2, 6)), ("group root", (2, 6)), ("gid 1", (2, 6))],
)
def test_line_that_needs_root_is_refused_for_another_user(line: str, version: tuple[int, int]) -> None:
    """A worker without the rights of root exits right after its start."""
    with pytest.raises(ConfigRefused, match="does not run as root"):
        try_global(line, WITHOUT_RIGHTS, version)
    try_global(line, ROOT, version)
    try_global(line, NOTHING_KNOWN, version)


def test_current_user_and_group_need_no_rights() -> None:
    """A line that names HAProxy's current user or group changes nothing."""
    try_global("uid 65534", WITHOUT_RIGHTS)
    try_global("gid 65534", WITHOUT_RIGHTS)


def test_privileged_port_needs_a_capability(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The kernel has a setting for the first unprivileged port, which only root could change."""
    limit = tmp_path / "limit"
    setting, read_text = Path("/proc/sys/net/ipv4/ip_unprivileged_port_start"), Path.read_text
    monkeypatch.setattr(Path, "read_text", lambda path, **how: read_text(limit if path == setting else path, **how))
    text = "frontend a\n    bind 127.0.0.1:81\n"
    limit.write_text("82\n", encoding="ascii")
    with pytest.raises(ConfigRefused, match=r"ports below 82.*CAP_NET_BIND_SERVICE"):
        try_start(text, text, WITHOUT_RIGHTS, (2, 6), FILE)
    try_start(text, text, ROOT, (2, 6), FILE)
    limit.write_text("81\n", encoding="ascii")
    try_start(text, text, WITHOUT_RIGHTS, (2, 6), FILE)


def test_open_files_are_compared_with_the_limit_of_the_process() -> None:
    """Each connection needs at least two. HAProxy refuses to start unless the text has `no strict-limits`."""
    seen = replace(WITHOUT_RIGHTS, max_open_files=20_000)
    with pytest.raises(ConfigRefused, match=r":2\].*100000 open files or more, and HAProxy may open 20000"):
        try_global("maxconn 50000", seen)
    with pytest.raises(ConfigRefused, match="30000 open files"):
        try_global("ulimit-n 30000", seen)
    try_global("maxconn 9000", seen)
    try_global("maxconn 50000\n    no strict-limits", seen)
    try_global("maxconn 50000", replace(ROOT, max_open_files=20_000))


@pytest.mark.parametrize("number", ["maxconn 1000", "ulimit-n 2000"])
def test_open_files_are_compared_with_the_limit_in_the_text(number: str) -> None:
    """`fd-hard-limit` applies to root as well."""
    with pytest.raises(ConfigRefused, match=r":3\].*2000 open files or more, and 'fd-hard-limit' allows 500"):
        try_global(f"fd-hard-limit 500\n    {number}", ROOT)
    with pytest.raises(ConfigRefused, match="'fd-hard-limit' allows 500"):
        try_global(f"{number}\n    fd-hard-limit 500", ROOT)
    try_global(f"fd-hard-limit 500\n    fd-hard-limit 4000\n    {number}", ROOT)
    try_global(f"fd-hard-limit 500\n    no strict-limits\n    {number}", ROOT)


def test_missing_program_is_refused(tmp_path: Path) -> None:
    """HAProxy up to 3.2 loses its master socket if it cannot start a program."""
    (tmp_path / "folder").mkdir()
    (tmp_path / "text").write_text("no program\n", encoding="utf-8")
    seen = replace(ROOT, directory=tmp_path, program_path=f"{tmp_path}:/bin")
    for command in ("/bin/sh -c true", "sh", '"sh" -c true'):
        try_start(f"program a\n    command {command}\n", "", seen, (2, 6), FILE)
    for command in (f"{tmp_path}/absent", "./absent", "absent", f'"{tmp_path}/absent"', "folder", "./text", "text"):
        with pytest.raises(ConfigRefused, match=r":2\].*(absent|folder|text) is not there"):
            try_start(f"program a\n    command {command}\n", "", seen, (2, 6), FILE)
    for command in ("absent", "./absent"):
        try_start(f"program a\n    command {command}\n", "", ROOT, (2, 6), FILE)  # its directories are unknown


def test_words_with_escapes_or_variables_are_not_tried() -> None:
    """Only HAProxy resolves escapes and the environment."""
    for path in ("/absent\\ path", "${ABSENT}/a", '"${ABSENT}/a"', '"/absent'):
        try_global(f"chroot {path}", ROOT)


def test_quoted_words_are_tried_without_their_quotes(tmp_path: Path) -> None:
    """HAProxy removes the quotes as well, and for some of these lines its master exits."""
    (tmp_path / "a b").mkdir()
    for line in ('chroot "/absent"', "chroot '/absent'", '"chroot" /ab"se"nt', 'chroot "/absent" # "a\\'):
        with pytest.raises(ConfigRefused, match=rf"^\[{FILE}:2\] : .*/absent does not exist"):
            try_global(line, ROOT)
    try_global(f'chroot "{tmp_path}/a b"', ROOT)


def test_variables_in_conditions_and_headings_hide_no_section() -> None:
    """The lines below are tried in their own section, or not at all below a condition."""
    text = 'frontend "$NAME"\n    bind unix@/absent/a\n.if streq("$A",b)\n    bind unix@/absent/b\n.endif\n'
    with pytest.raises(ConfigRefused) as refused:
        try_start(text, "", ROOT, (2, 6), FILE)
    assert [line.partition(" ")[0] for line in str(refused.value).splitlines()] == [f"[{FILE}:2]"]


@pytest.mark.parametrize("line", ["pidfile {}", "stats socket {}"])
def test_directory_in_place_of_a_file_is_refused(tmp_path: Path, line: str) -> None:
    """The master of HAProxy 3.4 exits if it cannot write its pidfile."""
    with pytest.raises(ConfigRefused, match=rf":2\].*{tmp_path} is a directory"):
        try_global(line.format(tmp_path), ROOT)
    try_global(line.format(tmp_path / "file"), ROOT)


def test_directory_without_write_permission_is_refused(tmp_path: Path) -> None:
    """The check is possible if HAProxy runs as the user of the daemon."""
    if os.geteuid() != 0:
        pytest.skip("needs root to become another user")
    closed = tmp_path / "closed"
    closed.mkdir(mode=0o755)
    for folder in (tmp_path, *tmp_path.parents[:-1]):
        if folder.stat().st_uid == os.geteuid() and folder != Path("/tmp"):  # noqa: S108  made by pytest
            folder.chmod(0o755)
    probe = (
        "import os, pathlib, sys, encodings.ascii, encodings.idna\n"
        "from tests.unit.proxy.test_start_check import FILE, WITHOUT_RIGHTS, ConfigRefused, try_global\n"
        "os.setgid(65534), os.setuid(65534)\n"
        "try:\n    try_global(f'pidfile {sys.argv[1]}/pid', WITHOUT_RIGHTS)\n"
        "except ConfigRefused as refused:\n    print(refused)\n"
    )
    done = subprocess.run([sys.executable, "-c", probe, str(closed)], capture_output=True, text=True, check=True)
    assert f"may not create files in {closed}" in done.stdout


def test_context_of_the_own_process_is_read() -> None:
    seen = process_context_of(psutil.Process())
    assert (seen.uid, seen.gid, seen.is_in_other_network) == (os.geteuid(), os.getegid(), False)
    assert seen.path("x") == Path("/proc") / str(os.getpid()) / "cwd" / "x"
    assert seen.root.is_dir()
    assert seen.capabilities is not None


def test_context_of_an_ended_process_is_unknown() -> None:
    """Unknown values refuse nothing."""
    with subprocess.Popen(["true"]) as ended:
        process = psutil.Process(ended.pid)
    seen = process_context_of(process)
    assert replace(seen, max_open_files=None) == NOTHING_KNOWN
    assert socket.gethostname()


@given(
    st.text(), st.lists(st.sampled_from(["global", "peers", "bind", "stats", "socket", "maxconn", "9" * 5000, ":1"]))
)
def test_any_text_can_be_read(text: str, words: list[str]) -> None:
    """A template may produce any text."""
    for source in (text, "\n".join(words), " ".join(words)):
        read_needs(source)
