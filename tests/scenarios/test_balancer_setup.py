"""`rosterd init` that fails or is killed at any step, with a fake service manager and a fake `rosterd-node`."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from rosterd.cli.setup.balancer_setup import AGENT_SETTINGS, DROP_IN, PACKAGED
from rosterd.system.keepalived import CONFIGURATION

DROP_IN_TEXT = "[Service]\n" + "# a line that fills the file\n" * 100
ROOM = 2_000
"""The size limit of files that imitates a full disk: enough for the fakes' notes, too small for the drop-in."""

SETUP = """
import resource, sys
from pathlib import Path
from rosterd.cli.setup.balancer_setup import BalancerSetup, undone_on_failure

root, room = Path(sys.argv[1]), int(sys.argv[2])
if room:
    resource.setrlimit(resource.RLIMIT_FSIZE, (room, room))
with undone_on_failure() as undo:
    setup = BalancerSetup(root / "haproxy.cfg", undo, root)
    setup.set_up_agent(["create"])
    setup.start_daemon()
    setup.start_haproxy()
    setup.share_address("of the shared address")
print(*sorted(setup.changes))
"""

PROGRAM = f"""#!/bin/sh
root=${{0%/bin/*}}
notes=$root/notes step=${{0##*/}}
for word; do case $word in --*) ;; *) step="$step $word" ;; esac; done

end_haproxy() {{ [ ! -e "$notes/haproxy" ] || {{ kill -9 "$(cat "$notes/haproxy")"; rm "$notes/haproxy"; }}; }}

[ "$FAILS" != "$step" ] || exit 1
case $step in
    "rosterd-node create") echo NODE=lb1 > "$root/{AGENT_SETTINGS}"; rm -f "$notes/serf" ;;
    "rosterd-node leave") rm -f "$root/{AGENT_SETTINGS}" ;;
    "systemctl is-enabled rosterd") [ -e "$notes/enabled" ] || exit 1 ;;
    "systemctl is-enabled serf") [ -e "$notes/serf" ] || exit 1 ;;
    "systemctl enable serf") : > "$notes/serf" ;;
    "systemctl enable keepalived") ;;
    "systemctl is-enabled haproxy") [ -e "$notes/boots" ] || exit 1 ;;
    "systemctl enable "*) echo "$step" > "$notes/enabled"; : > "$notes/boots" ;;
    "systemctl disable rosterd") rm -f "$notes/enabled" ;;
    "systemctl disable haproxy") rm -f "$notes/boots" ;;
    "systemctl start rosterd") echo of the daemon > "$root/haproxy.cfg"; : > "$notes/daemon" ;;
    "systemctl stop rosterd") rm -f "$notes/daemon" ;;
    "systemctl show rosterd") [ -e "$notes/daemon" ] && echo 4711 || echo 0 ;;
    "systemctl stop haproxy") end_haproxy ;;
    "systemctl restart haproxy")
        end_haproxy
        file=own.cfg
        [ ! -e "$root/{DROP_IN}" ] || file=$root/haproxy.cfg
        setsid bash -c 'exec -a "$0" sleep infinity' "$file" < /dev/null > /dev/null 2>&1 &
        until tr '\\0' ' ' < "/proc/$!/cmdline" | grep -q "^$file "; do sleep 0.01; done
        echo $! > "$notes/haproxy" ;;
    "systemctl show haproxy") cat "$notes/haproxy" ;;
esac
[ "$KILLED" != "$step" ] || kill -9 $PPID
"""

STEPS = (
    "rosterd-node create",
    "systemctl daemon-reload",
    "systemctl enable rosterd haproxy",
    "systemctl start rosterd",
    "systemctl restart haproxy",
    "systemctl enable keepalived",
    "systemctl reload-or-restart keepalived",
)


@pytest.fixture
def root(tmp_path: Path) -> Iterator[Path]:
    """The files of a machine whose HAProxy runs with a file of its own, and does not start with the machine."""
    for name in (DROP_IN, AGENT_SETTINGS, CONFIGURATION, PACKAGED, "bin/program", "notes/haproxy"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / DROP_IN).parent.rmdir()
    (tmp_path / PACKAGED).write_text(DROP_IN_TEXT, encoding="utf-8")
    for name in ("systemctl", "rosterd-node"):
        (tmp_path / "bin" / name).write_text(PROGRAM, encoding="utf-8")
        (tmp_path / "bin" / name).chmod(0o755)
    for command in (("enable", "serf"), ("restart", "haproxy")):
        subprocess.run([tmp_path / "bin/systemctl", *command], check=True)
    yield tmp_path
    os.kill(int((tmp_path / "notes/haproxy").read_text()), signal.SIGKILL)


def run(root: Path, room: int = 0, **environ: str) -> subprocess.CompletedProcess[str]:
    """Set the machine up in a process of its own."""
    return subprocess.run(
        [sys.executable, "-c", SETUP, str(root), str(room)],
        env=os.environ | {"PATH": f"{root / 'bin'}:{os.environ['PATH']}"} | environ,
        capture_output=True,
        text=True,
        check=False,
    )


def state_of(root: Path) -> dict[str, str]:
    """Return all files of the machine; for HAProxy the file that it runs with."""
    found = {str(path.relative_to(root)): path.read_text() for path in root.rglob("*") if path.is_file()}
    found["notes/haproxy"] = Path(f"/proc/{found['notes/haproxy'].strip()}/cmdline").read_text().partition("\0")[0]
    return found


def test_machine_becomes_a_balancer_and_a_second_run_changes_nothing(root: Path) -> None:
    assert run(root).stdout.split() == ["agent", "daemon", "haproxy", "keepalived"]
    done, pid = state_of(root), (root / "notes/haproxy").read_text()
    assert done["notes/haproxy"] == str(root / "haproxy.cfg")
    assert (done[DROP_IN], done[CONFIGURATION]) == (DROP_IN_TEXT, "of the shared address")
    assert run(root).stdout == "\n"
    assert (state_of(root), (root / "notes/haproxy").read_text()) == (done, pid)


@pytest.mark.parametrize("step", STEPS)
def test_step_that_fails_leaves_the_machine_as_it_was(step: str, root: Path) -> None:
    before = state_of(root)
    done = run(root, FAILS=step)
    assert (done.returncode, "the machine is as it was" in done.stderr) == (1, True), done.stderr
    assert state_of(root) == before


def test_full_disk_leaves_the_machine_as_it_was(root: Path) -> None:
    before = state_of(root)
    done = run(root, room=ROOM)
    assert (done.returncode, "File too large" in done.stderr) == (1, True), done.stderr
    assert state_of(root) == before


def test_operators_haproxy_comes_back_after_a_killed_run_and_a_failed_one(root: Path) -> None:
    run(root, KILLED="systemctl daemon-reload")
    assert run(root, FAILS="systemctl enable keepalived").returncode == 1
    assert state_of(root)["notes/haproxy"] == "own.cfg"


def test_failure_on_a_balancer_keeps_its_drop_in(root: Path) -> None:
    run(root)
    (root / PACKAGED).write_text("[Service]\n# of a later release\n", encoding="utf-8")
    before = state_of(root)
    assert run(root, FAILS="systemctl daemon-reload").returncode == 1
    assert state_of(root) == before


@pytest.mark.parametrize("step", STEPS)
def test_run_that_was_killed_is_completed_by_the_next_one(step: str, root: Path) -> None:
    assert run(root, KILLED=step).returncode == -signal.SIGKILL
    assert run(root).returncode == 0
    completed = state_of(root)
    assert completed["notes/haproxy"] == str(root / "haproxy.cfg")
    assert {DROP_IN, AGENT_SETTINGS, CONFIGURATION, "notes/enabled", "haproxy.cfg"} <= completed.keys()
